"""Counts through Sentinel with redis-py, in the protocol that the argument names. See failover.py."""

import os
import sys
import time
from typing import Any

import redis


def credentials() -> dict[str, Any]:
    """The options for a locked cluster, if the variables of a user are set."""
    if "COTERIE_CA" not in os.environ:
        return {}
    names = {"username": "COTERIE_USER", "password": "COTERIE_TOKEN", "ssl_ca_certs": "COTERIE_CA"}
    return {"ssl": True} | {option: os.environ[name] for option, name in names.items()}


def sentinels() -> list[tuple[str, int]]:
    addresses = (it.split(":") for it in os.environ["REDIS_SENTINELS"].split(","))
    return [(host, int(port)) for host, port in addresses]


def main(name: str) -> None:
    options = credentials() | {"protocol": int(name[-1])}
    client = redis.Sentinel(sentinels(), sentinel_kwargs=options, **options).master_for("coterie")
    while True:
        try:
            print(client.incr(f"shop:{name}"), client.info("server")["node"], flush=True)
        except redis.RedisError as error:
            print(repr(error), file=sys.stderr, flush=True)
        time.sleep(0.1)


if __name__ == "__main__":
    main(sys.argv[1])
