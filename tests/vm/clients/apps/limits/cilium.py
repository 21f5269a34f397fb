"""The requests of Cilium: all keys of an agent share a lease, and a prefix is deleted under a lock.

However the keys go, a watcher gets them in one revision, a reader sees all or none, and there is no election.
"""

import threading
import time
from collections.abc import Callable

import stores
from stores import Json, Store, gateway, same, until
from transports import JsonStream, Node

KEYS = 50_000
BATCH = 125
PREFIX = b"cilium/state/ip/v1/"
ALL = {"key": PREFIX, "range_end": PREFIX[:-1] + b"0"}


def term(store: Store) -> str:
    return gateway(store.endpoints[0], "maintenance/status")["raftTerm"]


def fill(node: Node, ttl: int) -> int:
    """Returns the lease."""
    lease = int(node.call("LeaseGrant", {"TTL": ttl})["ID"])
    for start in range(0, KEYS, BATCH):
        keys = (PREFIX + b"%d" % it for it in range(start, start + BATCH))
        puts = [{"request_put": {"key": key, "value": b"{}", "lease": lease}} for key in keys]
        same(node.call("Txn", {"success": puts}).get("succeeded"), True)
        same(node.call("LeaseKeepAlive", {"ID": lease}).get("TTL"), str(ttl))
    return lease


def check(store: Store, ttl: int, remove: Callable[[Node, int], object]) -> None:
    writer, reader, watcher = (Node(it) for it in store.endpoints)
    lease = fill(writer, ttl)
    before = term(store)
    stream = JsonStream(watcher)
    stream.send({"create_request": ALL})
    assert stream.receive()["created"]
    answers: list[Json] = []
    waits: list[float] = []

    def read() -> None:
        """Also writes, so that a lease expires between requests."""
        while not answers or "count" in answers[-1]:
            started = time.monotonic()
            reader.call("Put", {"key": b"cilium/.heartbeat"})
            answers.append(reader.call("Range", ALL | {"count_only": True}))
            waits.append(time.monotonic() - started)

    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    until("the first answer", lambda: answers)
    remove(writer, lease)
    thread.join()
    same({it.get("count", it.get("message")) for it in answers}, {str(KEYS), None})
    events = stream.receive()["events"]
    same((len(events), {it["type"] for it in events}), (KEYS, {"DELETE"}))
    (revision,) = {int(it["kv"]["mod_revision"]) for it in events}
    assert int(answers[-2]["header"]["revision"]) < revision <= int(answers[-1]["header"]["revision"])
    same(term(store), before)
    stream.close()
    print(f"another client has waited for at most {max(waits):.2f} s")


def delete_if_locked(store: Store) -> None:
    def remove(node: Node, _: int) -> None:
        node.call("Put", {"key": b"cilium/lock"})
        locked = {"key": b"cilium/lock", "target": "VERSION", "version": 1}
        answer = node.call("Txn", {"compare": [locked], "success": [{"request_delete_range": ALL}]})
        same(answer["responses"][0]["response_delete_range"]["deleted"], str(KEYS))

    check(store, 600, remove)


def revoke(store: Store) -> None:
    check(store, 600, lambda node, lease: same(node.call("LeaseRevoke", {"ID": lease}).get("message"), None))


def expire(store: Store) -> None:
    check(store, 8, lambda _node, _lease: None)


stores.run_checks([delete_if_locked, revoke, expire], stores.under_test())
