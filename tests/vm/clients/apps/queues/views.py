"""What HTTP and etcd clients see of collections, and collections during an upgrade from 0.3.0."""

import base64
import itertools
import json
import os
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

import redis

import rig
import stores
from stores import TIMEOUT_S, fetch, gateway, same, until

# The limits of release 0.3.0.
ELEMENTS_MAX = 16_384
ENCODED_MAX_BYTES = 1 << 20
# A write is repeated after an error, and only a push would then add its elements twice.
PUSH_ONCE = """if redis.call('lindex', KEYS[1], 0) ~= ARGV[#ARGV] then
    redis.call('lpush', KEYS[1], unpack(ARGV))
end"""
HTTP = os.environ["HTTP_ENDPOINTS"].split(",")
ETCD = os.environ["ETCD_ENDPOINTS"].split(",")


def netstrings(words: Iterable[object]) -> bytes:
    return "".join(f"{len(str(word))}:{word}," for word in words).encode()


class Model:
    """What the keys `hash`, `zset` and `list` must contain."""

    def __init__(self) -> None:
        self.fields: dict[str, int] = {}
        self.scores: dict[str, int] = {}
        self.items: list[str] = []

    def grow(self, client: redis.Redis, size: int) -> None:
        """The order of insertion is neither that of the names nor that of the scores."""
        while numbers := range(len(self.items), min(size, len(self.items) + 500)):
            new = {f"m{it * 7_919 % 100_003}": it % 97 for it in numbers}
            client.hset("hash", mapping=new)
            client.zadd("zset", new)
            client.eval(PUSH_ONCE, 1, "list", *new)
            self.fields |= new
            self.scores |= new
            self.items[:0] = reversed(new)

    def encodings(self) -> dict[str, bytes]:
        ranking = sorted(self.scores.items(), key=lambda it: (it[1], it[0]))
        return {
            "hash": netstrings(itertools.chain(*self.fields.items())),
            "zset": netstrings(itertools.chain(*ranking)),
            "list": netstrings(self.items),
        }

    def check_views(self, node: int) -> None:
        for key, wanted in self.encodings().items():
            same(fetch(HTTP[node], f"/v1/kv/{key}"), (200, wanted))
            same(base64.b64decode(gateway(ETCD[node], "kv/range", key=key)["kvs"][0]["value"]), wanted)

    def check_replies(self, client: redis.Redis) -> None:
        same(client.hgetall("hash"), {name: str(value) for name, value in self.fields.items()})
        same(dict(client.zrange("zset", 0, -1, withscores=True)), self.scores)
        same(client.lrange("list", 0, -1), self.items)


def check_refused(key: str) -> None:
    """Both protocols name the reason, and still say that the key exists."""
    request = {"key": base64.b64encode(key.encode()).decode()}
    for status, body in (fetch(HTTP[1], f"/v1/kv/{key}"), fetch(ETCD[2], "/v3/kv/range", request)):
        assert status >= 400 and b"collection" in body and b"Redis" in body, (status, body[:200])
    same(gateway(ETCD[2], "kv/range", key=key, keys_only=True)["count"], "1")
    assert key in json.dumps(json.loads(fetch(HTTP[1], "/v1/kv")[1]))


def limits(cluster: rig.Cluster) -> None:
    client, model = rig.connect(cluster.endpoints[0]), Model()
    for turn, size in enumerate((3, 128, 129, 3_000, ELEMENTS_MAX)):
        model.grow(client, size)
        # A field keeps its place when it is changed, and goes to the end when it is deleted and set again.
        first, second, *_ = model.fields
        client.pipeline().hset("hash", second, -size).hdel("hash", first).hset("hash", first, 0).execute()
        del model.fields[first]
        model.fields |= {second: -size, first: 0}
        model.check_views(turn % 3)

    client.pipeline().hset("hash", "more", 1).zadd("zset", {"more": 1}).rpush("list", "more").execute()
    client.sadd("set", *range(ELEMENTS_MAX + 1))
    for _ in range(3):
        client.rpush("long", "x" * (ENCODED_MAX_BYTES // 3))
    for key in ("hash", "zset", "list", "set", "long"):
        check_refused(key)

    client.pipeline().hdel("hash", "more").zrem("zset", "more").rpop("list").rpop("long").execute()
    model.check_views(1)
    same(fetch(HTTP[1], "/v1/kv/long"), (200, netstrings(["x" * (ENCODED_MAX_BYTES // 3)] * 2)))
    client.srem("set", ELEMENTS_MAX)
    members = fetch(HTTP[2], "/v1/kv/set")[1].split(b",")
    same(sorted(members), sorted(netstrings(range(ELEMENTS_MAX)).split(b",")))


def keep_growing(cluster: rig.Cluster, model: Model, is_over: threading.Event) -> None:
    """Adds one element at a time, through the nodes in turn."""
    deadline = time.monotonic() + TIMEOUT_S
    for address in itertools.cycle(cluster.endpoints):
        try:
            model.grow(rig.connect(address), len(model.items) + 1)
            deadline = time.monotonic() + TIMEOUT_S
            if is_over.wait(0.05):
                return
        except redis.RedisError as error:
            assert time.monotonic() < deadline, f"no write succeeds: {error!r}"
            time.sleep(0.05)


def upgrade(cluster: rig.Cluster) -> None:
    """The cluster runs release 0.3.0, and IMAGE names the new image."""
    client, model, is_over = rig.connect(cluster.endpoints[0]), Model(), threading.Event()
    model.grow(client, 10_000)
    model.check_views(0)
    with ThreadPoolExecutor(1) as pool:
        growing = pool.submit(keep_growing, cluster, model, is_over)
        try:
            cluster.run("upgrade", "--image", os.environ["IMAGE"])
        finally:
            is_over.set()
        growing.result()
    print(f"{len(model.items) - 10_000} elements were added during the upgrade")
    assert len(model.items) > 10_010
    client = rig.connect(cluster.endpoints[1])
    until("sets work", lambda: client.pipeline().sadd("set", "a").execute(raise_on_error=False) == [1])
    for node in range(3):
        model.check_views(node)

    model.grow(client, 3 * ELEMENTS_MAX)
    model.check_replies(client)
    cluster.lose_power()
    for address in cluster.endpoints:
        model.check_replies(rig.connect(address))
    same(len({rig.connect(it).info()["used_memory"] for it in cluster.endpoints}), 1)


stores.run_checks([limits, upgrade], rig.Cluster())
