"""The most costly requests that are allowed, many at once, stop no node and cause no election."""

import http.client
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import redis

import stores
from stores import HOST, gateway, port_of, same, until
from transports import JsonStream, Node

store = stores.under_test()
leader = store.leader()
endpoint = store.endpoints[leader]
client = redis.Redis(HOST, port_of(stores.redis_endpoints()[leader]), retry=None, socket_timeout=60)
capacity = client.info("memory")["maxmemory"]
LONGEST = min(1 << 20, capacity * 3 // 4)


def term() -> str:
    return gateway(endpoint, "maintenance/status")["raftTerm"]


def repeat(*attempts: Callable[[], object]) -> None:
    """Eight clients make each attempt for some seconds. The node may refuse or disconnect some."""
    end = time.monotonic() + 5
    outcomes: list[Counter[str]] = [Counter() for _ in attempts]

    def run(number: int) -> None:
        while time.monotonic() < end:
            try:
                attempts[number]()
                outcomes[number]["served"] += 1
            except (OSError, http.client.HTTPException, redis.RedisError) as error:
                outcomes[number][repr(error)[:120]] += 1

    with ThreadPoolExecutor(8 * len(attempts)) as pool:
        list(pool.map(run, list(range(len(attempts))) * 8))
    print(*outcomes, sep="\n")
    assert all(it["served"] for it in outcomes)


def endless_scripts() -> None:
    def batch() -> None:
        pipeline = client.pipeline(transaction=False)
        for _ in range(8):
            pipeline.eval("redis.call('set', 'k', 1) while true do end", 0)
        assert all(isinstance(it, redis.RedisError) for it in pipeline.execute(raise_on_error=False))

    repeat(batch)
    same(client.get("k"), None)


def largest_hash() -> None:
    for start in range(0, 16_000, 1_000):
        client.hset("h", mapping={it: "x" * (LONGEST // 16_000 - 14) for it in range(start, start + 1_000)})
    repeat(lambda: client.hgetall("h"), lambda: client.hincrby("h", "n"))


def longest_values() -> None:
    def put() -> None:
        gateway(endpoint, "kv/put", key="k", value="x" * LONGEST, prev_kv=True)

    put()
    deaf = [JsonStream(Node(endpoint)) for _ in range(8)]
    for stream in deaf:
        stream.send({"create_request": {"key": b"k", "prev_kv": True}})
    repeat(put, lambda: gateway(endpoint, "kv/range", key="k"))
    for stream in deaf:
        stream.close()


def most_keys() -> None:
    count = min(30_000, capacity // 150_000 * 1_000)
    for start in range(0, count, 500):
        client.mset({f"k{it}": 1 for it in range(start, start + 500)})
    repeat(lambda: same(len(gateway(endpoint, "kv/range", key="k", range_end="l")["kvs"]), count))
    same(gateway(endpoint, "kv/deleterange", key="k", range_end="l")["deleted"], str(count))


def fullest_lease() -> None:
    node, lease = Node(endpoint), int(gateway(endpoint, "lease/grant", TTL=600)["ID"])
    for start in range(0, min(10_000, capacity // 150), 100):
        puts = [{"request_put": {"key": b"k%d" % it, "lease": lease}} for it in range(start, start + 100)]
        assert node.call("Txn", {"success": puts})["succeeded"]
    repeat(
        lambda: gateway(endpoint, "kv/range", key="k", range_end="l", sort_target=3, sort_order=2, limit=1)
    )
    gateway(endpoint, "lease/revoke", ID=lease)
    same(client.dbsize(), 0)


for check in [endless_scripts, largest_hash, longest_values, most_keys, fullest_lease]:
    before = term()
    until("the store is empty", client.flushall)
    print(check.__name__)
    check()
    store.wait_until_serves()
    same(term(), before)
