"""The data that a release records, and its comparison with a running cluster.

Each release has added some. The files in its archive show which: `answers.json` since 0.2.0, and `more.json`
since 0.3.0. When a release gains a kind of data, write it here, and compare it if its file is there.
"""

import hashlib
import json
import shutil
import time
from pathlib import Path
from typing import Any

from archive import MASTER_KEYS
from cluster import ROOT, Cluster

NUMBERED_KEYS = 3_000
ENTRIES = 12
# About 95 years. Only the time in which the cluster runs counts.
TTL_S = 3_000_000_000
TTL_LEFT_S = 2_900_000_000
LEASE = 4711
STRINGS = {
    b"bin\x00\xff key \r\n": b"\x00\x01\xfe\xff",
    "umlaut:\u00e4\u4e2d".encode(): "gr\u00fc\u00dfe \U0001f600".encode(),
    b"big": b"0123456789abcdef" * 65_536,
    b"n": b"42",
    b"app": b"abcd",
    b"empty": b"",
}
PAGES = ["/v1/mesh/config", "/v1/containers/hello", "/v1/groups/web", "/v1/schedule/settings", "/v1/images"]


def numbered_value(number: int) -> bytes | None:
    """Every seventh key was deleted."""
    return None if number % 7 == 0 else hashlib.sha256(b"v%d" % number).hexdigest().encode()


def write_contents(cluster: Cluster, files: Path) -> None:
    """Creates and stops a cluster with nodes 1, 3 and 4. Its backup and its answers go into a folder."""
    options = ["--memory", 64, "--disk-size", 64, "--append", "coterie.snapshot=1000"]
    cluster.run("up", "--port-base", cluster.port_base, *options)
    for number in range(ENTRIES):
        cluster.json("/v1/ledger", "POST", b"entry %d" % number)
    write_store(cluster)
    cluster.run("add")
    cluster.run("remove", 2)
    write_mesh_and_container(cluster)
    (files / "answers.json").write_text(json.dumps({path: cluster.json(path) for path in PAGES}))
    (files / "more.json").write_text(json.dumps(write_etcd_and_users(cluster, files)))
    key = Path(json.loads(cluster.run("backup", files / "backup.tar", "--json"))["key_file"])
    (files / MASTER_KEYS).mkdir(mode=0o700)
    shutil.copy(key, files / MASTER_KEYS)
    cluster.run("down")


def write_store(cluster: Cluster) -> None:
    redis = cluster.redis()
    for number in range(NUMBERED_KEYS):
        redis("SET", f"k:{number}", numbered_value(number) or "to be deleted")
    redis("DEL", *(f"k:{number}" for number in range(0, NUMBERED_KEYS, 7)))
    for key, value in STRINGS.items():
        redis("SET", key, value)
    redis("SET", "ttl", "long", "EX", TTL_S)
    redis("HSET", "hash", "a", 1, "b", "zwei")
    redis("ZADD", "scores", 1.5, "x", -2, "y", "inf", "z")
    redis("EVAL", "return redis.call('SET', KEYS[1], 'by Lua')", 1, "scripted")


def write_mesh_and_container(cluster: Cluster) -> None:
    documents = {
        "/v1/groups/web": {"rule": "spread"},
        "/v1/mesh/services/orders": {"balancing": "least_connection", "check": {"path": "/health"}},
        "/v1/mesh/services/orders/instances/a": {"address": "host:3000", "weight": 7},
        "/v1/mesh/routes/shop": {"rules": [{"backends": [{"service": "hello"}]}]},
    }
    for path, document in documents.items():
        cluster.json(path, "PUT", json.dumps(document).encode())
    program = ROOT / "target/guests/server.wasm"
    cluster.run("run", program, "--name", "hello", "--replicas", 2, "--group", "web")


def write_etcd_and_users(cluster: Cluster, files: Path) -> dict[str, Any]:
    first = cluster.etcd("kv/put", key=b"/etcd/twice", value=b"one")
    cluster.etcd("kv/put", key=b"/etcd/twice", value=b"two")
    cluster.etcd("lease/grant", ID=LEASE, TTL=TTL_S)
    cluster.etcd("kv/put", key=b"/etcd/leased", value=b"held", lease=LEASE)
    cluster.run("user", "add", "shop", "--keys", "shop:*", "--output", files / "shop")
    cluster.run("secret", "set", "db", files / "shop/ca.pem")
    return {
        "first_revision": first["header"]["revision"],
        "kvs": etcd_keys(cluster),
        "authority": cluster.run("ca"),
        "audit": json.loads(cluster.run("audit-trail", "--json")),
    }


def etcd_keys(cluster: Cluster) -> Any:
    return cluster.etcd("kv/range", key=b"/etcd/", range_end=b"/etcd0").get("kvs")


class Comparison:
    """Collects the differences between a cluster and the files of a release."""

    def __init__(self, cluster: Cluster, files: Path) -> None:
        self.cluster, self.files = cluster, files
        self.answers, self.more = self.load("answers.json"), self.load("more.json")
        self.problems: list[str] = []

    def load(self, name: str) -> Any:
        file = self.files / name
        return json.loads(file.read_text()) if file.exists() else None

    def same(self, what: str, found: object, wanted: object) -> None:
        if found != wanted:
            self.problems.append(f"{what}: {found!r:.80}, not {wanted!r:.80}")

    def includes(self, what: str, found: object, wanted: object) -> None:
        """Later versions may add fields."""
        if isinstance(wanted, dict) and isinstance(found, dict):
            for key, value in wanted.items():
                self.includes(f"{what}.{key}", found.get(key, "missing"), value)
        elif isinstance(wanted, list) and isinstance(found, list) and len(found) == len(wanted):
            for index, value in enumerate(wanted):
                self.includes(f"{what}[{index}]", found[index], value)
        else:
            self.same(what, found, wanted)

    def of_disks(self) -> None:
        """Compares the cluster that has booted the release's disks."""
        self.of_backup(nodes=(1, 3, 4))
        for position in range(1, ENTRIES + 1):
            entry = self.cluster.json(f"/v1/ledger/{position}")["entry"]
            self.same(f"ledger entry {position}", entry, f"entry {position - 1}")
        self.same("a new entry", "seq" in self.cluster.json("/v1/ledger", "POST", b"after"), True)
        if self.more:
            old = self.cluster.etcd("kv/range", key=b"/etcd/twice", revision=self.more["first_revision"])
            self.same("an old revision, in base 64", old["kvs"][0]["value"], "b25l")

    def of_backup(self, nodes: tuple[int, ...] = (1, 2, 3)) -> None:
        """Compares what a restored cluster has: everything but the ledger and etcd's history."""
        for node in nodes:
            self.of_strings(node)
        self.same("a write", self.cluster.redis()("SET", "after", "upgrade"), b"+OK")
        if self.answers:
            self.of_mesh_and_container()
        if self.more:
            self.of_collections_and_etcd()
            self.of_users()

    def of_strings(self, node: int) -> None:
        redis = self.cluster.redis(node)
        self.same(f"node {node}: number of keys", redis("DBSIZE"), 2_583 if self.more else 2_578)
        for first in range(0, NUMBERED_KEYS, 100):
            numbers = range(first, first + 100)
            found = redis("MGET", *(f"k:{number}" for number in numbers))
            self.same(f"node {node}: keys from {first}", found, list(map(numbered_value, numbers)))
        for key, value in {**STRINGS, b"gone": None}.items():
            self.same(f"node {node}: {key!r}", redis("GET", key), value)
        self.same(f"node {node}: a time to live", redis("TTL", "ttl") > TTL_LEFT_S, True)

    def of_mesh_and_container(self) -> None:
        for path, wanted in self.answers.items():
            for image in wanted.get("images", []):
                image.pop("nodes", None)
            self.includes(path, self.cluster.json(path), wanted)
        deadline, answer = time.monotonic() + 60, ""
        while answer != "hello\n" and time.monotonic() < deadline:
            try:
                answer = self.cluster.through_mesh("shop")
            except OSError as error:
                answer = str(error)
                time.sleep(0.2)
        self.same("the container, through its route", answer, "hello\n")

    def of_collections_and_etcd(self) -> None:
        redis = self.cluster.redis()
        self.same("a hash", redis("HMGET", "hash", "a", "b"), [b"1", b"zwei"])
        scores = redis("ZRANGE", "scores", 0, -1, "WITHSCORES")
        self.same("a sorted set", scores, [b"y", b"-2", b"x", b"1.5", b"z", b"inf"])
        self.same("a script's write", redis("GET", "scripted"), b"by Lua")
        self.includes("etcd's keys", etcd_keys(self.cluster), self.more["kvs"])
        lease = self.cluster.etcd("lease/timetolive", ID=LEASE)
        self.same("a lease", int(lease.get("TTL", 0)) > TTL_LEFT_S, True)

    def of_users(self) -> None:
        redis, password = self.cluster.redis(), (self.files / "shop/token").read_text().strip()
        self.same("a user's password", redis("AUTH", "shop", password), b"+OK")
        self.same("its rights", redis("GET", "n")[:7], b"-NOPERM")
        self.same("a secret", "db" in self.cluster.run("secret", "list").split(), True)
        self.same("the authority", self.cluster.run("ca"), self.more["authority"])
        wanted = self.more["audit"]["records"]
        records = json.loads(self.cluster.run("audit-trail", "--json"))["records"]
        self.same("the audit trail", records[: len(wanted)], wanted)
