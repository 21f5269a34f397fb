"""Client libraries follow the primary when it is killed, cut off, drained and removed. None is restarted.

Each counter increments a key of its own, and prints the count and the node that it uses. With the variables of
a user, all connections use TLS.
"""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import redis
from counter import credentials, sentinels
from redis.backoff import NoBackoff
from redis.retry import Retry

from stores import ROOT, Coterie, start, temporary_folder, until

HERE = Path(__file__).parent
TOOLCHAINS = ROOT / "scripts/toolchains/run"


class Counter:
    """A client program, and its last report."""

    def __init__(self, name: str, words: list[object]) -> None:
        self.name = name
        self.count = 0
        self.node = 0
        self.has_lost = False
        self.process = start(name, [*words, name], stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        for line in self.process.stdout or []:
            count, self.node = map(int, line.split())
            self.has_lost |= count <= self.count
            self.count = count


def prepare(*words: object) -> None:
    """Runs a tool. Its exit status says if this host lacks something."""
    if status := subprocess.run([str(it) for it in (TOOLCHAINS, *words)], check=False).returncode:
        sys.exit(status)


def start_counters() -> list[Counter]:
    python: list[object] = [sys.executable, "-B", HERE / "counter.py"]
    node: list[object] = ["node", HERE / "counter.cjs"]
    programs = {"redis-py-2": python, "redis-py-3": python, "ioredis": node, "node-redis": node}
    prepare("ruby-redis", "--version")
    programs["redis-client"] = [TOOLCHAINS, "ruby-redis", HERE / "counter.rb"]
    built = temporary_folder() / "counter"
    prepare("go-redis", "build", "-o", built, HERE / "counter.go")
    programs["go-redis"] = [built]
    return [Counter(name, words) for name, words in programs.items()]


def leader(besides: int) -> int:
    """The node that says that it leads, or 0."""
    for node, (host, port) in enumerate(sentinels(), 1):
        try:
            with redis.Redis(host, port, retry=Retry(NoBackoff(), 0), **credentials()) as client:
                if node != besides and client.info("replication")["raft_role"] == "leader":
                    return node
        except redis.RedisError:
            continue
    return 0


def wait_until_all_follow(counters: list[Counter], besides: int) -> int:
    """Waits until every counter makes progress at a leader other than `besides`, and returns that."""
    before = {it.name: it.count for it in counters}
    node = 0

    def follow() -> bool:
        nonlocal node
        node = leader(besides)
        late = [it.name for it in counters if it.node != node or it.count <= before[it.name]]
        if late or not node:
            raise OSError(f"{late} do not use node {node}")
        return True

    until("all clients use the leader", follow, within_s=90)
    return node


def main() -> None:
    os.environ.setdefault("REDIS_SENTINELS", os.environ["REDIS_ENDPOINTS"])
    cluster, counters = Coterie(), start_counters()

    def fail(command: str, mend: Callable[[str], None]) -> None:
        node = wait_until_all_follow(counters, besides=0)
        cluster.run(command, str(node))
        started = time.monotonic()
        wait_until_all_follow(counters, besides=node)
        print(f"{command} {node}: all clients have moved after {time.monotonic() - started:.1f} s")
        mend(str(node))

    for _ in range(3):
        fail("kill", lambda node: cluster.run("start", node))
    fail("partition", lambda _: cluster.run("heal"))
    fail("drain", lambda node: cluster.run("drain", node, "--undo"))
    fail("remove", lambda _: None)
    for counter in counters:
        assert counter.process.poll() is None, f"{counter.name} has ended"
        assert not counter.has_lost, f"{counter.name} has lost an acknowledged increment"


main()
