"""Job queues with their default settings: results, delays, retries, groups. Arguments select libraries."""

import re

from programs import Queue

import rig
import stores
from stores import same, until

JOBS = 200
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


def sidekiq(server: rig.Server) -> None:
    check("sidekiq", server)


stores.run_checks([celery, huey, dramatiq, sidekiq], rig.under_test())
