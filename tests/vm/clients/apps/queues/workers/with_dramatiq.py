"""A Dramatiq application. Its broker does everything in one script."""

import os

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend
from settings import ADDRESS, report

broker = RedisBroker(url=f"redis://{ADDRESS}")
broker.add_middleware(Results(backend=RedisBackend(url=f"redis://{ADDRESS}")))
dramatiq.set_broker(broker)

job = dramatiq.actor(report, store_results=True)


def enqueue(number: int) -> None:
    job.send_with_options(args=(number,), delay=1_000 if "IS_DELAYED" in os.environ else None)


def check_features() -> None:
    assert job.send_with_options(args=(21,), delay=1_000).get_result(block=True, timeout=60_000) == 42
    group = dramatiq.group(job.message(it) for it in range(10)).run()
    assert sum(group.get_results(block=True, timeout=60_000)) == 90
    broker.join(job.queue_name, timeout=60_000)
