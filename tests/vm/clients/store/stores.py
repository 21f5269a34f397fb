"""The store under test, and the programs around it. Everything listens on loopback.

ETCD_ENDPOINTS and REDIS_ENDPOINTS list the nodes as 127.0.0.1:PORT,… and COTERIE_CLUSTER names their cluster.
Without endpoints, a test starts a real etcd or Redis, which shows whether the test itself is right.
"""

import atexit
import base64
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, TypeVar

HOST = "127.0.0.1"
ROOT = Path(__file__).resolve().parents[4]
TIMEOUT_S = 60
Json = dict[str, Any]
T = TypeVar("T")

# Programs are stopped by the handlers of `atexit`, which a signal would skip.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
# In a background job SIGINT is ignored, which programs would inherit.
signal.signal(signal.SIGINT, signal.default_int_handler)


def temporary_folder() -> Path:
    folder = tempfile.mkdtemp(prefix="coterie-test-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


LOGS = Path(os.environ.get("LOGS") or temporary_folder())


def free_address() -> str:
    """The port stays reserved for a server that sets SO_REUSEADDR, also while that restarts."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    atexit.register(holder.close)
    return f"{HOST}:{holder.getsockname()[1]}"


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def start(name: str, words: list[Any], **options: Any) -> subprocess.Popen:
    """Starts a program that ends with the test, and logs to NAME.log."""
    with open(LOGS / f"{name}.log", "ab") as log:
        options.setdefault("stdout", log)
        process = subprocess.Popen([str(word) for word in words], stderr=log, **options)
    atexit.register(kill, process)
    return process


def kill(process: subprocess.Popen) -> None:
    process.kill()
    process.wait()


def until(what: str, attempt: Callable[[], T], within_s: float = TIMEOUT_S) -> T:
    """Repeats an attempt until its result is true. A server may not be listening yet."""
    deadline = time.monotonic() + within_s
    while True:
        try:
            if result := attempt():
                return result
            last = repr(result)
        except (OSError, http.client.HTTPException) as error:
            last = repr(error)
        assert time.monotonic() < deadline, f"timeout after {within_s} s: {what}: {last}"
        time.sleep(0.2)


def same(found: object, wanted: object) -> None:
    assert found == wanted, f"{found!r:.2000} instead of {wanted!r:.2000}"


def fetch(address: str, path: str, body: Json | None = None) -> tuple[int, bytes]:
    with closing(http.client.HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


def gateway(address: str, path: str, **fields: Any) -> Json:
    """Calls etcd's JSON gateway. Fields that are strings are encoded."""
    encoded = {
        name: base64.b64encode(it.encode()).decode() for name, it in fields.items() if isinstance(it, str)
    }
    status, body = fetch(address, f"/v3/{path}", fields | encoded)
    if status != 200:
        raise http.client.HTTPException(f"{path} has status {status}: {body!r}")
    return json.loads(body)


class Store:
    """A cluster that serves etcd's API. Nodes are indexes of `endpoints`."""

    endpoints: list[str]

    def kill(self, node: int) -> None:
        raise NotImplementedError

    def start(self, node: int) -> None:
        raise NotImplementedError

    def wait_until_serves(self) -> None:
        until("all nodes serve", lambda: [gateway(it, "kv/range", key="ready") for it in self.endpoints])

    def leader(self) -> int:
        def leaders() -> list[int]:
            states = (gateway(it, "maintenance/status") for it in self.endpoints)
            return [node for node, it in enumerate(states) if it.get("leader") == it["header"]["member_id"]]

        return until("a leader", leaders)[0]

    def check_members(self) -> None:
        """Comes before a client that connects to whatever the list of members says."""
        for endpoint in self.endpoints:
            members = gateway(endpoint, "cluster/member/list")["members"]
            urls = sorted(url for member in members for url in member["clientURLs"])
            same(urls, sorted(f"http://{it}" for it in self.endpoints))


class Coterie(Store):
    def __init__(self) -> None:
        self.endpoints = os.environ["ETCD_ENDPOINTS"].split(",")

    def run(self, *words: str) -> None:
        command = [str(ROOT / "scripts/cluster"), "--name", os.environ["COTERIE_CLUSTER"], *words]
        subprocess.run(command, cwd=ROOT, check=True)

    def kill(self, node: int) -> None:
        self.run("kill", str(node + 1))

    def start(self, node: int) -> None:
        self.run("start", str(node + 1))


class Etcd(Store):
    def __init__(self, size: int) -> None:
        self.folder = temporary_folder()
        self.endpoints = [free_address() for _ in range(size)]
        self.peers = [f"http://{free_address()}" for _ in range(size)]
        self.processes: dict[int, subprocess.Popen] = {}
        for node in range(size):
            self.start(node)
        self.wait_until_serves()

    def kill(self, node: int) -> None:
        kill(self.processes[node])

    def start(self, node: int) -> None:
        client, peer = f"http://{self.endpoints[node]}", self.peers[node]
        members = ",".join(f"{number}={url}" for number, url in enumerate(self.peers))
        words = ["etcd", f"--name={node}", f"--data-dir={self.folder}/{node}", "--unsafe-no-fsync"]
        words += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        words += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        words += [f"--initial-cluster={members}"]
        self.processes[node] = start(f"etcd-{node}", words, env={"PATH": os.environ["PATH"]})


def under_test(size: int = 3) -> Store:
    return Coterie() if "ETCD_ENDPOINTS" in os.environ else Etcd(size)


def redis_endpoints() -> list[str]:
    if "REDIS_ENDPOINTS" in os.environ:
        return os.environ["REDIS_ENDPOINTS"].split(",")
    address = free_address()
    words = ["redis-server", "--bind", HOST, "--port", port_of(address), "--save", ""]
    # Debian's redis-tools has the server under this name.
    start("redis", words, executable="redis-check-rdb", cwd=temporary_folder())
    until("Redis listens", lambda: socket.create_connection((HOST, port_of(address)))).close()
    return [address] * 3


def run_checks(checks: list[Callable[[T], None]], subject: T) -> None:
    """Runs the checks that the arguments name, or all."""
    by_name = {check.__name__: check for check in checks}
    for name in sys.argv[1:] or by_name:
        started = time.monotonic()
        by_name[name](subject)
        print(f"{name}: passed in {time.monotonic() - started:.1f} s")
