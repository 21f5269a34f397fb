"""A cluster of this checkout, with clients for its protocols."""

import base64
import json
import os
import socket
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
# Clusters of tests are not in the user's home directory.
STATE = Path(os.environ.setdefault("XDG_STATE_HOME", str(ROOT / "target/test-state"))) / "coterie"
# Where the first releases kept their clusters.
IN_CHECKOUT = ROOT / "target/cluster"
HOST = "127.0.0.1"
TIMEOUT_S = 30
HTTP_OFFSET = 1_000
MESH_OFFSET = 2_000
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class CommandError(Exception):
    """A command of `coterie` has failed."""


class Redis:
    """A connection to the Redis port of a node."""

    def __init__(self, port: int) -> None:
        self.stream = socket.create_connection((HOST, port), TIMEOUT_S).makefile("rwb")

    def __call__(self, *words: object) -> Any:
        """Sends a command. A status or an error is returned with its first character."""
        encoded = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.stream.write(b"*%d\r\n" % len(encoded))
        self.stream.writelines(b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded)
        self.stream.flush()
        return self.read_reply()

    def read_reply(self) -> Any:
        line = self.stream.readline()[:-2]
        kind, rest = line[:1], line[1:]
        if kind == b"$":
            return None if rest == b"-1" else self.stream.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return [self.read_reply() for _ in range(int(rest))]
        return int(rest) if kind == b":" else line


class Cluster:
    """A cluster, which need not exist. Requests go to node 1 unless another is named."""

    def __init__(self, name: str, port_base: int) -> None:
        self.name, self.port_base = name, port_base

    def exists(self) -> bool:
        return any((clusters / self.name).exists() for clusters in (STATE, IN_CHECKOUT))

    def attempt(self, *words: object) -> subprocess.CompletedProcess[str]:
        """Runs a command of `coterie` that may fail."""
        command = ["scripts/cluster", "--name", self.name, *map(str, words)]
        return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    def run(self, *words: object) -> str:
        """Runs a command of `coterie`, and returns its output. Raises CommandError if it fails."""
        done = self.attempt(*words)
        if done.returncode != 0:
            raise CommandError(f"{' '.join(done.args)}: {(done.stderr or done.stdout).strip()}")
        return done.stdout

    def redis(self, node: int = 1) -> Redis:
        return Redis(self.port_base + node)

    def text(self, path: str, method: str = "GET", body: bytes | None = None) -> str:
        """Sends a request to the HTTP port. Raises OSError unless it succeeds."""
        url = f"http://{HOST}:{self.port_base + HTTP_OFFSET + 1}{path}"
        return fetch(urllib.request.Request(url, body, method=method))

    def json(self, path: str, method: str = "GET", body: bytes | None = None) -> Any:
        return json.loads(self.text(path, method, body))

    def through_mesh(self, host: str) -> str:
        url = f"http://{HOST}:{self.port_base + MESH_OFFSET + 1}/"
        return fetch(urllib.request.Request(url, headers={"Host": host}))

    def etcd(self, method: str, **request: object) -> Any:
        """Calls etcd's JSON gateway. Bytes in the request are encoded."""
        address = json.loads(self.run("status", "--json"))["nodes"][0]["etcd"]
        body = json.dumps(request, default=lambda value: base64.b64encode(value).decode())
        return json.loads(fetch(urllib.request.Request(f"http://{address}/v3/{method}", body.encode())))


def fetch(request: urllib.request.Request) -> str:
    with WITHOUT_PROXY.open(request, timeout=TIMEOUT_S) as response:
        return str(response.read().decode())
