"""Usage: traefik etcd|redis

Traefik follows the routes in this back end. On Coterie, its node is then cut off and catches up by snapshot,
and no stale route may remain. That needs HTTP_ENDPOINTS, and nodes with coterie.snapshot=200.
"""

import os
import re
import sys

import redis

import stores
from stores import fetch, gateway, same, until

# More entries than the leader's log keeps.
WRITES = 900

(back_end,) = sys.argv[1:]
store, entrance = stores.under_test(), stores.free_address()
endpoints = store.endpoints if back_end == "etcd" else stores.redis_endpoints()
own, other = endpoints[:2]
client = redis.from_url(f"redis://{other}") if back_end == "redis" else None


def write(key: str, value: str | None) -> object:
    if not client:
        return (
            gateway(other, "kv/put", key=key, value=value)
            if value
            else gateway(other, "kv/deleterange", key=key)
        )
    try:
        return client.set(key, value) if value else client.delete(key)
    except redis.ResponseError as error:
        raise OSError(error) from error


def route(name: str, exists: bool) -> None:
    for field, value in ("service", "ping@internal"), ("rule", f"Path(`/{name}`)"):
        write(f"traefik/http/routers/{name}/{field}", value if exists else None)


def routes() -> list[str]:
    return [it for it in ("first", "second", "third") if fetch(entrance, f"/{it}")[0] == 200]


def snapshots_installed() -> int:
    _, page = fetch(os.environ["HTTP_ENDPOINTS"].split(",")[0], "/metrics")
    return int(re.findall(rb"\ncoterie_snapshots_installed_total (\d+)", page)[0])


if client:
    client.config_set("notify-keyspace-events", "KEA")
route("first", True)
words = [
    "traefik",
    "--global.checkNewVersion=false",
    "--global.sendAnonymousUsage=false",
    "--log.level=DEBUG",
]
words += [
    f"--entryPoints.web.address={entrance}",
    "--ping.manualRouting",
    f"--providers.{back_end}.endpoints={own}",
]
stores.start("traefik", words, cwd=stores.temporary_folder())
until("Traefik has read the route", lambda: routes() == ["first"])
route("second", True)
route("first", False)
until("Traefik has seen the changes", lambda: routes() == ["second"])

if isinstance(store, stores.Coterie):
    before = snapshots_installed()
    store.run("partition", "1|2,3")
    until("the majority serves", lambda: write("filler", "0"))
    route("third", True)
    route("second", False)
    for number in range(WRITES):
        write("filler", str(number))
    same(routes(), ["second"])
    store.run("heal")
    until("the node installs a snapshot", lambda: snapshots_installed() > before)
    until("the stale route is gone", lambda: routes() == ["third"])
    route("first", True)
    until("Traefik still watches", lambda: routes() == ["first", "third"])
