"""django-redis, Django Channels and phpredis with their default settings. Arguments select libraries."""

import asyncio
import subprocess
from pathlib import Path

from channels_redis.core import RedisChannelLayer
from django.conf import settings
from django.core.cache import caches
from programs import require

import rig
import stores
from stores import TIMEOUT_S, gateway, same

# KEYS once was refused in a store of more than 10,000 keys.
OTHER_KEYS = 100_000


def django_redis(server: rig.Server) -> None:
    backends = {
        name: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{address}/1"}
        for name, address in zip(("default", "other"), server.endpoints, strict=False)
    }
    settings.configure(CACHES=backends)
    cache, other, neighbour = caches["default"], caches["other"], rig.connect(server.endpoints[2])
    neighbour.set(":1:count", "of database 0")
    etcd = stores.Coterie().endpoints[0] if isinstance(server, rig.Cluster) else None
    if etcd:
        gateway(etcd, "lease/grant", ID=7, TTL=3_600)
        gateway(etcd, "kv/put", key="/registry/pod", value="running", lease=7)

    cache.set_many({f"page:{it}": {"number": it} for it in range(500)}, timeout=600)
    assert cache.add("count", 1) and not other.add("count", 5)
    same((other.incr("count"), other.get("page:7")), (2, {"number": 7}))
    assert 500 < other.ttl("page:7") <= 600
    same(sorted(other.keys("page:49?")), [f"page:{it}" for it in range(490, 500)])
    same((cache.delete_pattern("page:1*"), len(list(other.iter_keys("page:*")))), (111, 389))
    same((cache.sadd("tags", "a", "b"), other.smembers("tags")), (2, {"a", "b"}))
    with cache.lock("lock"):
        assert not other.lock("lock").acquire(blocking=False)

    cache.clear()
    same((other.keys("*"), neighbour.get(":1:count")), ([], "of database 0"))
    if etcd:
        same(gateway(etcd, "kv/range", key="/registry/pod")["kvs"][0]["lease"], "7")
        assert int(gateway(etcd, "lease/timetolive", ID=7)["TTL"]) > 3_000


async def chat(endpoints: list[str]) -> None:
    layers = [RedisChannelLayer(hosts=[f"redis://{it}"]) for it in endpoints]
    members = [(layer, await layer.new_channel()) for layer in layers for _ in range(5)]
    for layer, channel in members:
        await layer.group_add("room", channel)

    async def listen(layer: RedisChannelLayer, channel: str, count: int) -> list[int]:
        return [(await layer.receive(channel))["number"] for _ in range(count)]

    listening = asyncio.gather(*(listen(*member, 30) for member in members))
    for number in range(30):
        await layers[number % 3].group_send("room", {"type": "chat", "number": number})
    same(await listening, [list(range(30))] * len(members))

    layer, channel = members[0]
    await layers[1].group_discard("room", channel)
    await layers[1].group_send("room", {"type": "chat", "number": 30})
    await layers[2].send(channel, {"type": "chat", "number": 31})
    same(await listen(layer, channel, 1), [31])
    await layer.flush()
    same(rig.connect(endpoints[1]).keys("asgi*"), [])


def channels(server: rig.Server) -> None:
    asyncio.run(asyncio.wait_for(chat(server.endpoints), TIMEOUT_S))


def phpredis(server: rig.Server) -> None:
    require("php")
    client = rig.connect(server.endpoints[0])
    for page in range(OTHER_KEYS // 1_000):
        client.mset({f"page:{page}:{it}": 1 for it in range(1_000)})
    before = client.dbsize()
    words = ["php", str(Path(__file__).with_name("keys.php")), str(stores.port_of(server.endpoints[1]))]
    same(subprocess.check_output(words, text=True, timeout=TIMEOUT_S), "1000 1000")
    same((client.dbsize(), client.keys("page:7:*")), (before - 1_000, []))
    # Patterns without a prefix, and those that match more than 10,000 keys, work too.
    same(len(client.keys("*:999")), OTHER_KEYS // 1_000 - 1)
    same(len(set(client.keys("page:1*"))), 11_000)


stores.run_checks([django_redis, channels, phpredis], rig.under_test())
