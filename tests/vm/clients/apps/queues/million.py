"""A hash, a set, a list and a sorted set with a million members each. MEMBERS chooses another size."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import redis

import rig
from stores import same, until

MEMBERS = int(os.environ.get("MEMBERS", "1000000"))
BATCH = 2_000
PATIENCE_S = 600
NAMES = [f"m{it}" for it in range(MEMBERS)]
# The scores are a permutation, so that members are inserted everywhere.
SCORES = {name: number * 7_919 % MEMBERS for number, name in enumerate(NAMES)}

WRITES: dict[str, Callable[[redis.Redis, list[str]], object]] = {
    "hash": lambda client, names: client.hset("hash", mapping={it: SCORES[it] for it in names}),
    "set": lambda client, names: client.sadd("set", *names),
    "list": lambda client, names: client.rpush("list", *names),
    "zset": lambda client, names: client.zadd("zset", {it: SCORES[it] for it in names}),
}

server = rig.under_test()


def connect(node: int) -> redis.Redis:
    return rig.connect(server.endpoints[node], socket_timeout=PATIENCE_S)


def of_all_nodes(field: str) -> list[object]:
    return [connect(node).info().get(field) for node in range(3)]


@contextmanager
def without_election(what: str) -> Iterator[None]:
    terms, started = of_all_nodes("raft_term"), time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - started:.1f} s, then {connect(0).info()['used_memory']} bytes")
    same(of_all_nodes("raft_term"), terms)


def read_whole(client: redis.Redis) -> None:
    same(client.hgetall("hash"), {name: str(score) for name, score in SCORES.items()})
    same(client.smembers("set"), set(NAMES))
    same(client.lrange("list", 0, -1), NAMES)
    same(client.zrange("zset", 0, -1), sorted(NAMES, key=SCORES.__getitem__))


def read_parts(client: redis.Redis) -> None:
    middle = NAMES[MEMBERS // 2]
    sizes = [client.hlen("hash"), client.scard("set"), client.llen("list"), client.zcard("zset")]
    same(sizes, [MEMBERS] * 4)
    same(client.hget("hash", middle), str(SCORES[middle]))
    same(client.smismember("set", [middle, "other"]), [1, 0])
    same(client.lindex("list", MEMBERS // 2), middle)
    same(client.zrank("zset", middle), SCORES[middle])


used = connect(0).info()["used_memory"]
for node, (key, write) in enumerate(WRITES.items()):
    with without_election(f"writing the {key}"):
        client = connect(node % 3)
        for first in range(0, MEMBERS, BATCH):
            write(client, NAMES[first : first + BATCH])
with without_election("reading everything"):
    read_whole(connect(1))

if isinstance(server, rig.Cluster):
    server.lose_power(PATIENCE_S)
with without_election("reading everything after a power failure"):
    for node in range(3):
        read_parts(connect(node))
    read_whole(connect(2))
with without_election("scanning the set"):
    same(set(connect(0).sscan_iter("set", count=1_000)), set(NAMES))

with without_election("deleting everything"):
    same(connect(0).delete(*WRITES), 4)
    if isinstance(server, rig.Cluster):
        until("the memory is free", lambda: of_all_nodes("used_memory") == [used] * 3)
