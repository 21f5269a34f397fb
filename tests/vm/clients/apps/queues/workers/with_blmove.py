"""The reliable queue of docs/use/queues.md: a job stays in the worker's own list until it is done."""

import sys
import time

from redis import RedisError, Sentinel
from settings import SENTINELS, report

client = Sentinel(SENTINELS).master_for("coterie")


def enqueue(number: int) -> None:
    client.lpush("jobs", number)


def work(own: str) -> None:
    while True:
        try:
            client.blmove("jobs", own, 1, "RIGHT", "LEFT")
            # The list also has the jobs whose replies were lost.
            for job in client.lrange(own, 0, -1):
                report(int(job))
                client.lrem(own, 1, job)
        except RedisError:
            time.sleep(0.1)


if __name__ == "__main__":
    work(sys.argv[1])
