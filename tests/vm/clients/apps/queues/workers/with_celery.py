"""A Celery application."""

from celery import Celery, chord
from settings import ADDRESS, SENTINELS, report

if SENTINELS:
    app = Celery(broker=";".join(f"sentinel://{host}:{port}" for host, port in SENTINELS))
    app.conf.broker_transport_options = {"master_name": "coterie"}
else:
    app = Celery(broker=f"redis://{ADDRESS}/0", backend=f"redis://{ADDRESS}/1")

job = app.task(name="job")(report)
enqueue = job.delay


@app.task(name="total")
def total(numbers: list[int]) -> int:
    return sum(numbers)


@app.task(name="flaky", bind=True)
def flaky(task: Celery.Task) -> int:
    if task.request.retries < 2:
        raise task.retry(countdown=0.2)
    return task.request.retries


def check_features() -> None:
    assert chord(job.s(it) for it in range(10))(total.s()).get(timeout=60) == 90
    assert job.apply_async([21], countdown=1, priority=6).get(timeout=60) == 42
    assert flaky.delay().get(timeout=60) == 2
    assert app.control.ping(timeout=60, limit=1)
