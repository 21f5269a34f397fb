"""A huey application."""

from huey import RedisHuey
from redis import Sentinel
from settings import ADDRESS, SENTINELS, report

if SENTINELS:
    huey = RedisHuey(connection_pool=Sentinel(SENTINELS).master_for("coterie").connection_pool)
else:
    huey = RedisHuey(url=f"redis://{ADDRESS}")

enqueue = huey.task()(report)


def check_features() -> None:
    assert enqueue.schedule([21], delay=1).get(blocking=True, timeout=60) == 42
    assert huey.enqueue(enqueue.s(1).then(enqueue)).get(blocking=True, timeout=60) == [2, 4]
    with huey.lock_task("lock"):
        assert huey.is_locked("lock")
    assert (huey.pending_count(), huey.scheduled_count()) == (0, 0)
