"""Locks and rate limiters that use scripts, with two contenders on each node. Arguments select libraries."""

import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import TestCase

import redis
from dogpile.cache import make_region
from limits import parse, storage, strategies

import stores
from stores import TIMEOUT_S, T, same, until

TURNS = 10


def contend(urls: list[str], work: Callable[[str], T]) -> list[T]:
    barrier = threading.Barrier(len(urls))

    def begin(url: str) -> T:
        barrier.wait()
        return work(url)

    with ThreadPoolExecutor(len(urls)) as pool:
        return list(pool.map(begin, urls))


def lock(urls: list[str]) -> None:
    def count(url: str) -> None:
        client = redis.from_url(url)
        for _ in range(TURNS):
            with client.lock("lock", timeout=600, sleep=0.02, blocking_timeout=TIMEOUT_S):
                value = int(client.get("count") or 0)
                time.sleep(0.005)
                client.set("count", value + 1)

    contend(urls, count)
    one, two = map(redis.from_url, urls[:2])
    same(int(one.get("count")), TURNS * len(urls))

    expired, heir = one.lock("lock", timeout=0.3), two.lock("lock", timeout=100)
    assert expired.acquire(blocking=False) and heir.acquire(blocking_timeout=TIMEOUT_S)
    TestCase().assertRaises(redis.exceptions.LockNotOwnedError, expired.release)
    assert heir.extend(100) and 100 < one.ttl("lock") <= 200
    assert heir.reacquire() and 0 < one.ttl("lock") <= 100
    # The library loads its scripts again.
    two.script_flush()
    heir.release()
    assert not expired.locked()


def dogpile(urls: list[str]) -> None:
    created = []

    def create(number: int) -> int:
        created.append(number)
        time.sleep(0.2)
        return number

    def read(url: str) -> list[int]:
        arguments = {"url": url, "distributed_lock": True, "thread_local_lock": False}
        region = make_region().configure("dogpile.cache.redis", arguments=arguments)
        return [region.get_or_create(f"page{it}", create, creator_args=([it], {})) for it in range(TURNS)]

    same(contend(urls, read), [list(range(TURNS))] * len(urls))
    same(created, list(range(TURNS)))
    same(redis.from_url(urls[0]).keys("_lock*"), [])


def limit_by(urls: list[str], strategy: str) -> None:
    hourly, brief = parse("25/hour"), parse("2 per 2 seconds")

    def connect(url: str) -> strategies.RateLimiter:
        return strategies.STRATEGIES[strategy](storage.storage_from_string(url))

    def hit(url: str) -> int:
        limiter = connect(url)
        return sum(limiter.hit(hourly, strategy) for _ in range(TURNS))

    same((strategy, sum(contend(urls, hit))), (strategy, 25))
    one, two = map(connect, urls[:2])
    assert not one.test(hourly, strategy)
    one.clear(hourly, strategy)
    assert two.hit(hourly, strategy, cost=10)
    same(one.get_window_stats(hourly, strategy).remaining, 15)
    same([it.hit(brief, strategy) for it in (one, two, one)], [True, True, False])
    until("the window has passed", lambda: two.hit(brief, strategy), 10)
    assert one.storage.reset()
    same(two.get_window_stats(hourly, strategy).remaining, 25)


def limits(urls: list[str]) -> None:
    for strategy in strategies.STRATEGIES:
        limit_by(urls, strategy)


def node_js(urls: list[str]) -> None:
    subprocess.run(["node", Path(__file__).with_name("locks.cjs"), *urls], check=True, timeout=2 * TIMEOUT_S)


stores.run_checks([lock, dogpile, node_js, limits], [f"redis://{it}" for it in stores.redis_endpoints()] * 2)
