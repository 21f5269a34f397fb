"""Clients leave their connections and calls in every way. The node gets everything back."""

import os
import socket
import struct
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

from aetcd.rpc import rpc_pb2, rpc_pb2_grpc

import stores
from stores import HOST, TIMEOUT_S, fetch, gateway, port_of, same, until
from transports import Node

COUNT = int(sys.argv[1]) if len(sys.argv) > 1 else 10_000
endpoint = stores.under_test().endpoints[0]
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
CLIENT_MEMORY = 'coterie_memory_used_bytes{component="clients"}'


def metric(name: str) -> int:
    page = fetch(os.environ["HTTP_ENDPOINTS"].split(",")[0], "/metrics")[1].decode()
    return int(page.partition(f"\n{name} ")[2].partition("\n")[0])


def post(path: str, body: str) -> bytes:
    return f"POST /v3/{path} HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


# What is sent, and whether an answer begins. The key is "key".
STARTS = [
    (b"", False),
    (PREFACE[:9], False),
    (PREFACE, True),
    (post("kv/put", '{"key": "a2V5"}')[:-3], False),
    (post("kv/range", '{"key": "a2V5"}'), True),
    (post("watch", '{"create_request": {"key": "a2V5", "start_revision": 1}}'), True),
    (post("lock/lock", '{"name": "a2V5", "lease": 2}'), False),
]


def begin(number: int) -> socket.socket:
    request, is_answered = STARTS[number % len(STARTS)]
    connection = socket.create_connection((HOST, port_of(endpoint)), TIMEOUT_S)
    connection.sendall(request)
    assert not is_answered or connection.recv(1)
    return connection


def connections() -> None:
    def leave(number: int) -> None:
        with begin(number) as connection, suppress(ConnectionError):
            if number % 3 == 1:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            elif number % 3 == 2:
                connection.sendall(b"more")

    list(ThreadPoolExecutor(8).map(leave, range(COUNT)))


def silence() -> None:
    with ExitStack() as stack:
        for number in range(200):
            # The node may disconnect those that do not read.
            with suppress(ConnectionError):
                stack.enter_context(begin(number))
        gateway(endpoint, "kv/put", key="other")


def calls() -> None:
    node = Node(endpoint)
    watch = rpc_pb2.WatchRequest(create_request={"key": b"key", "prev_kv": True})

    def leave(number: int) -> None:
        if number % 2:
            node.methods["Range"].future(rpc_pb2.RangeRequest(key=b"key")).cancel()
        else:
            call = rpc_pb2_grpc.WatchStub(node.channel).Watch(iter([watch]), timeout=TIMEOUT_S)
            assert next(call).created
            call.cancel()

    list(ThreadPoolExecutor(8).map(leave, range(COUNT)))
    until("the calls end before their connection", lambda: metric("coterie_etcd_calls_open") == 0)
    node.close()


gateway(endpoint, "kv/put", key="key", value="x" * 70_000)
for lease in (1, 2):
    gateway(endpoint, "lease/grant", ID=lease, TTL=3_600)
gateway(endpoint, "lock/lock", name="key", lease=1)
memory = metric(CLIENT_MEMORY)
for check in [connections, silence, calls]:
    print(check.__name__, flush=True)
    check()
    until(
        "all have left", lambda: metric("coterie_etcd_connections") + metric("coterie_etcd_calls_open") == 0
    )
    until("the memory is free", lambda: metric(CLIENT_MEMORY) <= memory + 65_536)
    same(gateway(endpoint, "kv/range", key="key/", range_end="key0")["count"], "1")
