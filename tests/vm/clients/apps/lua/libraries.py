"""Scripts that need more than release 0.3.0 gave them. Arguments select checks."""

import json
import time
from collections.abc import Callable

import msgpack
import redis
from huey.storage import PriorityRedisStorage
from limits import parse, storage, strategies

import stores
from stores import same

SLIDING_WINDOW = """
redis.call('zremrangebyscore', KEYS[1], 0, ARGV[1] - 60000)
if redis.call('zcard', KEYS[1]) >= tonumber(ARGV[2]) then return 0 end
redis.call('zadd', KEYS[1], ARGV[1], ARGV[3])
redis.call('pexpire', KEYS[1], 60000)
return #redis.call('zrange', KEYS[1], 0, -1)"""


def sliding_window(urls: list[str]) -> None:
    client = redis.from_url(urls[0])
    now, limit = int(time.time() * 1000), 6_000
    for start in range(0, limit - 2, 1_000):
        client.zadd("window", {str(it): now for it in range(start, min(start + 1_000, limit - 2))})
    hit = client.register_script(SLIDING_WINDOW)
    same([hit(["window"], [now, limit, name]) for name in "abc"], [limit - 1, limit, 0])
    client.delete("window")


def moving_window(urls: list[str]) -> None:
    limiter = strategies.MovingWindowRateLimiter(storage.RedisStorage(urls[1]))
    limit = parse("6000/hour")
    costs = (1_000, 1_000, 1_000, 1_000, 1_000, 999, 2, 1)
    same([limiter.hit(limit, "user", cost=cost) for cost in costs], [True] * 6 + [False, True])
    same(limiter.get_window_stats(limit, "user").remaining, 0)
    limiter.clear(limit, "user")


def documents(urls: list[str]) -> None:
    client = redis.from_url(urls[2])
    cart = [{"id": it, "name": f"item {it}", "price": 19.5, "tags": ["a", "b"]} for it in range(800)]
    same(json.loads(client.eval("return cjson.encode(cjson.decode(ARGV[1]))", 0, json.dumps(cart))), cart)
    repacked = client.eval("return cmsgpack.pack(cmsgpack.unpack(ARGV[1]))", 0, msgpack.packb(cart))
    same(msgpack.unpackb(repacked), cart)


def long_strings(urls: list[str]) -> None:
    client = redis.from_url(urls[0])
    same(client.eval("local s = '' for i = 1, 7000 do s = s .. 'x' end return s", 0), b"x" * 7_000)
    value = bytes(range(256)) * 3_600
    same(client.eval("return redis.call('set', KEYS[1], ARGV[1])", 1, "long", value), b"OK")
    for url in urls:
        same(redis.from_url(url).eval("return redis.call('get', KEYS[1])", 1, "long") == value, True)
    client.delete("long")


def huey_priorities(urls: list[str]) -> None:
    """To lease a task, huey packs its priority with `struct`."""
    queue = PriorityRedisStorage("tasks", url=urls[1], blocking=False, acks=True)
    for priority in (1, 3, 2):
        queue.enqueue(b"task %d" % priority, priority)
    for priority in (3, 2, 1):
        task, receipt, _ = queue.reserve()
        same((task, queue.ack(receipt)), (b"task %d" % priority, True))


def collected_alike(urls: list[str]) -> None:
    """Each node runs the script, and so stores what its own collector has left."""
    script = """local weak, seen = setmetatable({}, {__mode = 'k'}), {}
        for i = 1, 9000 do weak[{}] = i end
        for key, i in pairs(weak) do seen[#seen + 1] = i end
        redis.call('set', KEYS[1], table.concat(seen, ' ') .. tostring({}) .. collectgarbage('count'))
        return #seen"""
    assert redis.from_url(urls[0]).eval(script, 1, "seen") < 9_000
    same(len({redis.from_url(url).get("seen") for url in urls}), 1)


CHECKS: list[Callable[[list[str]], None]] = [
    sliding_window,
    moving_window,
    documents,
    long_strings,
    huey_priorities,
    collected_alike,
]

if __name__ == "__main__":
    stores.run_checks(CHECKS, [f"redis://{it}" for it in stores.redis_endpoints()])
