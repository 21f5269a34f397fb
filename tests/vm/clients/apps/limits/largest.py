"""The largest values are written by many clients, imported, sent in a snapshot, and read by every protocol."""

import base64
import http.client
import os
import random
from concurrent.futures import ThreadPoolExecutor

import redis

import stores
from stores import HOST, Coterie, fetch, gateway, port_of, same, until
from transports import GrpcStream, Node

LARGEST = 1_536 * 1_024
CLIENTS = 6


def value_of(seed: int, length: int = LARGEST) -> bytes:
    return random.Random(seed).randbytes(length)


def expect_everywhere(store: Coterie, key: str, value: bytes) -> None:
    others = zip(stores.redis_endpoints(), os.environ["HTTP_ENDPOINTS"].split(","))
    for endpoint, (resp, web) in zip(store.endpoints, others):
        same(base64.b64decode(gateway(endpoint, "kv/range", key=key)["kvs"][0]["value"]), value)
        same(redis.Redis(HOST, port_of(resp)).get(key), value)
        same(fetch(web, f"/v1/kv/{key}"), (200, value))


def many_writers(store: Coterie) -> None:
    def write(client: int) -> None:
        node = Node(store.endpoints[client % 2])
        for turn in range(4):
            request = {"key": b"k%d" % (client % 3), "value": value_of(turn)}
            same(node.call("Put", request, is_json=client >= CLIENTS // 2).get("message"), None)

    stream = GrpcStream(Node(store.endpoints[2]))
    stream.send({"create_request": {"key": b"k0"}})
    assert stream.receive()["created"]
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(write, range(CLIENTS)))
    same(base64.b64decode(stream.receive()["events"][0]["kv"]["value"]), value_of(0))
    stream.close()
    expect_everywhere(store, "k0", value_of(3))


def too_large(store: Coterie) -> None:
    for length in [LARGEST + 1, 2 * LARGEST]:
        answer = Node(store.endpoints[0]).call("Put", {"key": b"k0", "value": bytes(length)})
        same(answer["message"], "etcdserver: request is too large")


def snapshot(store: Coterie) -> None:
    """The log of the others moves on while a node is down."""
    store.kill(2)
    until("a write", lambda: gateway(store.endpoints[0], "kv/put", key="small"))
    node = Node(store.endpoints[0])
    same(node.call("Put", {"key": b"k0", "value": value_of(9)}).get("message"), None)
    for _ in range(1_000):
        node.call("Put", {"key": b"small"})
    store.start(2)
    store.wait_until_serves()
    expect_everywhere(store, "k0", value_of(9))


def imported(store: Coterie) -> None:
    etcd = stores.Etcd(1)
    # etcd counts the key and some more bytes.
    value = value_of(10, LARGEST - 100)
    for key, content in [(b"i", value), (b"i" * 5_000, b"long")]:
        if error := Node(etcd.endpoints[0]).call("Put", {"key": key, "value": content}).get("message"):
            raise http.client.HTTPException(error)
    store.run("import", etcd.endpoints[0], "--prefix", "i")
    expect_everywhere(store, "i", value)


stores.run_checks([many_writers, too_large, snapshot, imported], Coterie())
