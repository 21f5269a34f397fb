"""Job queues with their default settings: results, delays, retries, groups. Arguments select libraries."""

import os
import re
import signal
from unittest.mock import patch

from programs import Queue

import rig
import stores
from stores import same, until

JOBS = 200
BACKLOG = 1_500
# Libraries log such replies, and go on.
REFUSALS = re.compile(r"ResponseError|CommandError|ERR |WRONGTYPE|NOSCRIPT")


def check(name: str, server: rig.Server) -> None:
    queue = Queue(name, server, has_sentinels=False)
    for number in range(JOBS):
        same(queue.ask(number), "ok")
    until("all jobs are done", lambda: len(queue.reports()) >= JOBS)
    same(queue.jobs_done(), list(range(JOBS)))
    same(queue.ask("features"), "ok")
    queue.stop()
    log = (stores.LOGS / f"{name}.log").read_text()
    same([line for line in log.splitlines() if REFUSALS.search(line)], [])


def celery(server: rig.Server) -> None:
    check("celery", server)


def huey(server: rig.Server) -> None:
    check("huey", server)


def dramatiq(server: rig.Server) -> None:
    check("dramatiq", server)


def dramatiq_backlog(server: rig.Server) -> None:
    """With the setting that the manual names, workers fetch many delayed jobs that they find at once."""
    with patch.dict(os.environ, dramatiq_lua_max_stack="1000", IS_DELAYED="yes"):
        queue = Queue("dramatiq", server, has_sentinels=False)
    os.killpg(queue.workers[0].pid, signal.SIGSTOP)
    for number in range(BACKLOG):
        same(queue.ask(number), "ok")
    os.killpg(queue.workers[0].pid, signal.SIGCONT)
    until("all jobs are done", lambda: len(queue.reports()) >= BACKLOG, 180)
    same(queue.jobs_done(), list(range(BACKLOG)))
    queue.stop()


def sidekiq(server: rig.Server) -> None:
    check("sidekiq", server)


stores.run_checks([celery, huey, dramatiq, dramatiq_backlog, sidekiq], rig.under_test())
