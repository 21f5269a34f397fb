"""etcd's client libraries for Python and Node.js, with a client on each node. Arguments select libraries."""

import asyncio
import json
import subprocess
import time
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from aetcd import Client
from etcd3gw.client import Etcd3Client

import stores
from stores import HOST, TIMEOUT_S, Store, port_of, same

TURNS = 5


async def use_aetcd(one: Client, two: Client, three: Client) -> None:
    events = aiter(await three.watch_prefix(b"a/"))
    lease = await one.lease(60)
    await one.put(b"a/2", b"leased", lease=lease.id)
    await two.put(b"a/1", b"old")
    same([await it.replace(b"a/1", b"old", b"new") for it in (one, two)], [True, False])
    same([it.value for it in await three.get_prefix(b"a/")], [b"new", b"leased"])
    same((await lease.refresh()).TTL, 60)
    same(list(await lease.keys()), [b"a/2"])
    await lease.revoke()
    for wanted in ("PUT", b"a/2"), ("PUT", b"a/1"), ("PUT", b"a/1"), ("DELETE", b"a/2"):
        event = await anext(events)
        same((event.kind, event.kv.key), wanted)
    assert (await one.status()).leader.name

    async def count(client: Client) -> None:
        for _ in range(TURNS):
            lock = client.lock(b"a-lock")
            # It misses a release between its attempt and its watch, and then waits until the timeout.
            while not await lock.acquire(timeout=1):
                pass
            await client.put(b"a-count", (await client.get(b"a-count")).value + b"|")
            assert await lock.release()

    await one.put(b"a-count", b"")
    await asyncio.gather(*map(count, (one, two, three)))
    same(len((await one.get(b"a-count")).value), 3 * TURNS)


def aetcd(store: Store) -> None:
    async def connected() -> None:
        one, two, three = (Client(HOST, port_of(it)) for it in store.endpoints)
        async with one, two, three, asyncio.timeout(TIMEOUT_S):
            await use_aetcd(one, two, three)

    asyncio.run(connected())


def etcd3gw(store: Store) -> None:
    clients = one, two, three = [Etcd3Client(HOST, port_of(it), timeout=TIMEOUT_S) for it in store.endpoints]
    same([it.create("g/1", "old") for it in (one, two)], [True, False])
    ((_, created),) = three.get("g/1", metadata=True)
    lease = one.lease(60)
    events, cancel = three.watch_prefix("g/", start_revision=int(created["mod_revision"]))
    try:
        # The library expects each message in one chunk, however large.
        large = b"x" * 1_000_000
        two.put("g/2", large, lease)
        same([it.replace("g/1", "old", "new") for it in (one, two)], [True, False])
        same([value for value, _ in three.get_prefix("g/")], [b"new", large])
        same((lease.refresh(), lease.keys()), (60, [b"g/2"]))
        lease.revoke()
        same([next(events)["kv"].get("value") for _ in range(4)], [b"old", large, b"new", None])
        keys = [f"g/many/{it:0500}" for it in range(400)]
        for key in keys:
            one.put(key, "")
        one.delete_prefix("g/many/")
        same([next(events)["kv"]["key"].decode() for _ in 2 * keys], 2 * keys)
    finally:
        cancel()
    same(len(one.members()), 3)

    def count(client: Etcd3Client) -> None:
        for _ in range(TURNS):
            lock = client.lock("g-lock")
            stores.until("the lock is free", lock.acquire)
            (value,) = client.get("g-count")
            time.sleep(0.05)
            client.put("g-count", str(int(value) + 1))
            assert lock.release()

    one.put("g-count", "0")
    list(ThreadPoolExecutor(3).map(count, clients))
    same(int(one.get("g-count")[0]), 3 * TURNS)


def chunks(store: Store) -> None:
    """Other streams are read as etcd3gw reads watches. The key is "key"."""
    address, large = store.endpoints[0], "x" * 200_000
    client = Etcd3Client(HOST, port_of(address), timeout=TIMEOUT_S)
    leader = stores.gateway(address, "election/campaign", name="key", value=large, lease=client.lease(60).id)
    watch = {"create_request": {"key": leader["leader"]["key"], "prev_kv": True}}
    leaders, events = (
        client.session.post(f"http://{address}/v3/{path}", json=body, stream=True).iter_content(None)
        for path, body in [("election/observe", {"name": "a2V5"}), ("watch", watch)]
    )
    same(b64decode(json.loads(next(leaders))["result"]["kv"]["value"]).decode(), large)
    assert json.loads(next(events))["result"]["created"]
    stores.gateway(address, "election/proclaim", leader=leader["leader"], value=large)
    stores.gateway(address, "election/resign", leader=leader["leader"])
    for kind in None, "DELETE":
        (event,) = json.loads(next(events))["result"]["events"]
        same((event.get("type"), b64decode(event["prev_kv"]["value"]).decode()), (kind, large))


def etcd3(store: Store) -> None:
    subprocess.run(
        ["node", Path(__file__).with_name("etcd3.cjs"), *store.endpoints], check=True, timeout=TIMEOUT_S
    )


stores.run_checks([aetcd, etcd3gw, chunks, etcd3], stores.under_test())
