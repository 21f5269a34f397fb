"""Runs each endless script until a limit ends it, prints how long that takes, and expects no election."""

import os
import time

import redis

import stores
from stores import ROOT, same

COMMANDS = [
    "'get', 'a'",
    "'set', 'a', 'b'",
    "'incr', 'n'",
    "'hset', 'h', 'a', 'b'",
    "'zadd', 'z', 1, 'b'",
    "'publish', 'c', 'm'",
    "'nosuch'",
]


def endless_scripts() -> list[str]:
    files = sorted((ROOT / "apps/lua/tests/scripts").glob("endless*.txt"))
    scripts = [line for file in files for line in file.read_text().splitlines()]
    return scripts + [f"while true do redis.pcall({words}) end" for words in COMMANDS]


def duration_ms(client: redis.Redis, script: str) -> float:
    started = time.monotonic()
    try:
        client.eval(script, 1, "a", "a")
    except redis.ResponseError as error:
        assert "nothing was changed" in str(error) or "stack overflow" in str(error), error
        return (time.monotonic() - started) * 1000
    raise AssertionError(f"no limit has ended {script}")


def main() -> None:
    clients = [redis.from_url(f"redis://{it}") for it in os.environ["REDIS_ENDPOINTS"].split(",")]

    def terms() -> list[int]:
        return [client.info("replication")["raft_term"] for client in clients]

    def leaders() -> list[redis.Redis]:
        return [client for client in clients if client.info("replication")["raft_role"] == "leader"]

    leader = stores.until("a leader", leaders)[0]
    before = terms()
    times = [(min(duration_ms(leader, it) for _ in range(3)), it) for it in endless_scripts()]
    for milliseconds, script in sorted(times):
        print(f"{milliseconds:5.0f} ms  {script}")
    same(terms(), before)


if __name__ == "__main__":
    main()
