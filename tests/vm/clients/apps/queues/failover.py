"""2,000 jobs through Sentinel, while each node is killed in turn. Arguments select libraries."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from programs import Queue

import rig
import stores
from stores import TIMEOUT_S, same, until

JOBS = 2_000
# Of each third of the jobs, so many come while a node is down.
JOBS_WITHOUT_NODE = 300


class Run:
    def __init__(self, name: str, server: rig.Server) -> None:
        self.server, self.queue = server, Queue(name, server, has_sentinels=True)
        self.sent = 0
        self.errors: list[str] = []

    def send_until(self, end: int) -> None:
        """As an application would, it repeats a push that was not acknowledged."""
        for number in range(self.sent, end):
            deadline = time.monotonic() + TIMEOUT_S
            while (answer := self.queue.ask(number)) != "ok":
                assert time.monotonic() < deadline, f"job {number} is not accepted: {answer}"
                self.errors.append(answer)
                time.sleep(0.1)
        self.sent = end

    def outlast(self, node: int, end: int) -> None:
        """Kills a node while jobs flow. The workers must go on without it."""
        self.send_until(end - JOBS_WITHOUT_NODE - 100)
        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(self.send_until, end - JOBS_WITHOUT_NODE)
            self.server.kill(node)
            # Redis itself has no other node.
            if isinstance(self.server, rig.Redis):
                self.server.start(node)
            sending.result()
        self.send_until(end)
        until("the workers go on", lambda: max(self.queue.jobs_done(), default=0) >= end - 20, 2 * TIMEOUT_S)
        if isinstance(self.server, rig.Cluster):
            self.server.start(node)
        self.server.wait_until_serves()

    def missing(self) -> list[int]:
        return sorted(set(range(JOBS)).difference(self.queue.jobs_done(), self.postponed()))

    def postponed(self) -> list[int]:
        """Celery sends the jobs that it had prefetched on a broken connection again after an hour."""
        messages = rig.connect(self.server.endpoints[0]).hvals("unacked")
        return [int(json.loads(it)[0]["headers"]["argsrepr"].strip("(,)")) for it in messages]


def check(name: str, server: rig.Server, *, key: str, processes: int, pops: int) -> None:
    """At least so many processes must get jobs. So many pops lose a job if their reply is lost."""
    run, spared = Run(name, server), [0, 1, 2]
    run.send_until(1)
    until("the workers have started", run.queue.reports)
    started = run.queue.processes()
    for turn in range(1, 4):
        # The node that the clients use comes as early as possible.
        node = primary if (primary := server.primary()) in spared else spared[0]
        spared.remove(node)
        run.outlast(node, JOBS * turn // 3)
    until("the queue is empty", lambda: rig.connect(server.endpoints[0]).llen(key) == 0)
    with suppress(AssertionError):
        until("all jobs are done", lambda: not run.missing(), 10)
    same(run.queue.processes(), started)
    run.queue.stop()
    lost, reports = run.missing(), run.queue.reports()
    done = len(set(run.queue.jobs_done()))
    print(f"{name}: {done} jobs done, {len(lost)} lost, {len(reports) - done} repeated")
    print(f"{name}: {len(run.errors)} pushes failed: {set(run.errors)}")
    assert len(lost) <= 3 * pops, f"these jobs were lost: {lost}"
    busy = {process for _, process in reports}
    assert busy <= started and len(busy) >= processes, f"of {started}, these have run jobs: {busy}"


def celery(server: rig.Server) -> None:
    # One process pops, and may pass every job to the same child.
    check("celery", server, key="celery", processes=1, pops=1)


def huey(server: rig.Server) -> None:
    check("huey", server, key="huey.redis.huey", processes=1, pops=2)


def sidekiq(server: rig.Server) -> None:
    check("sidekiq", server, key="queue:default", processes=1, pops=10)


def blmove(server: rig.Server) -> None:
    check("blmove", server, key="jobs", processes=3, pops=0)


stores.run_checks([blmove, huey, celery, sidekiq], rig.under_test())
