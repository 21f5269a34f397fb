"""Random requests for differential.py, with the revisions of the real etcd.

etcd does not specify which of several errors it reports, so a request has faults of only one kind.
"""

import itertools
from collections.abc import Iterator
from random import Random
from typing import Any

from stores import Json

# Few enough to collide, with prefixes of each other, the extreme bytes, and the longest key.
KEYS = [
    a + b for a in (b"a", b"a/", b"b", b"\xff") for b in (b"", b"\0", b"1", b"10", b"2", b"\x80", b"\xff")
]
KEYS += [b"\0", b"k" * 1024]
# A revision that neither store reaches.
NEVER = 10**15
TTL_MAX = 9 * 10**9
OPERATIONS_MAX = 128
BRANCHES = ("success", "failure")


def covers(span: Json, key: bytes) -> bool:
    end = span.get("range_end")
    return span["key"] <= key and (end == b"\0" or key < end) if end else key == span["key"]


def nested(operations: list[Json], kind: str) -> Iterator[Json]:
    for operation in operations:
        if kind in operation:
            yield operation[kind]
        for branch in BRANCHES:
            yield from nested(operation.get("request_txn", {}).get(branch, []), kind)


def is_misjudged(branch: list[Json]) -> bool:
    """etcd means to refuse a put into a range that the branch deletes. It gets that wrong if the range is
    open or inverted, and if both are in nested transactions and the put comes first."""
    for (at, one), (other_at, other) in itertools.permutations(enumerate(branch), 2):
        is_later_sibling = at < other_at and "request_txn" in one and "request_txn" in other
        for put, span in itertools.product(
            nested([one], "request_put"), nested([other], "request_delete_range")
        ):
            is_odd = b"" < span.get("range_end", b"") <= span["key"]
            if (is_odd or is_later_sibling) and (covers(span, put["key"]) or span["key"] == put["key"]):
                return True
    return False


class Requests(Random):
    """The caller keeps `revision`, `compacted`, `leases` and `items` current."""

    def __init__(self, seed: str) -> None:
        super().__init__(seed)
        self.revision = self.compacted = 0
        self.leases: list[int] = []
        # The latest state seen of each key, so that comparisons are often close.
        self.items: dict[bytes, Json] = {}

    def some(self, chance: float, **fields: Any) -> Json:
        return {name: value for name, value in fields.items() if self.random() < chance}

    def kept_revision(self) -> int:
        return max(self.compacted, self.revision - self.randrange(self.choice([3, 30, 300])))

    def any_revision(self) -> int:
        edges = [self.compacted - 1, self.compacted, self.revision + 1, NEVER]
        return self.choice(edges) if self.random() < 0.3 else self.kept_revision()

    def lease(self) -> int:
        return self.choice([*self.leases, self.choice([1, 2, 3, -7, 2**63 - 1])])

    def span(self, chance_of_range: float) -> Json:
        if self.random() >= chance_of_range:
            return {"key": self.choice(KEYS)}
        low, high = sorted(self.choices(KEYS, k=2))
        edges = [(b"\0", b"\0"), (low, b"\0"), (b"a/", b"a0"), (high, low)]
        key, end = self.choice(edges + [(low, high)] * 4)
        return {"key": key, "range_end": end}

    def range(self, may_fail: bool = True) -> Json:
        request = self.span(0.75) | self.some(0.15, keys_only=True, count_only=True, serializable=True)
        request |= self.some(0.4, sort_order=self.randrange(3), sort_target=self.randrange(5))
        request |= self.some(0.4, limit=self.choice([-1, 1, 1, 2, 3, 10, 2**40]))
        for bound in ("min_mod", "max_mod", "min_create", "max_create"):
            request |= self.some(0.08, **{f"{bound}_revision": self.kept_revision()})
        return request | self.some(0.3, revision=self.any_revision() if may_fail else self.kept_revision())

    def put(self, fault: str) -> Json:
        request = self.span(0) | self.some(0.4, prev_kv=True)
        # No two keys have the same value, because `keys_only` would hide ties in a sort by value.
        sizes = [0, 1] if request["key"] == b"b" else [8, 9, 10, 50, 130]
        request["value"] = self.randbytes(20_000 if self.random() < 0.002 else self.choice(sizes))
        request |= self.some(0.3, lease=self.lease() if fault == "lease" else self.choice([0, *self.leases]))
        for field in ("value", "lease"):
            if fault == "key" and self.random() < 0.2:
                request.pop(field, None)
                request[f"ignore_{field}"] = True
        return request

    def delete(self) -> Json:
        return self.span(0.15) | self.some(0.5, prev_kv=True)

    def compare(self) -> Json:
        span, target = self.span(0.2), self.randrange(5)
        field, other = [
            ("version", self.randrange(4)),
            ("create_revision", self.choice([0, NEVER, self.kept_revision()])),
            ("mod_revision", self.choice([0, NEVER, self.kept_revision()])),
            ("value", self.randbytes(self.randrange(2))),
            ("lease", self.choice([0, self.lease()])),
        ][target]
        operand = self.choice([other, self.items.get(span["key"], {}).get(field, other)])
        return span | {"target": target, "result": self.randrange(4), field: operand}

    def operation(self, fault: str, depth: int) -> Json:
        match self.randrange(7 if depth < 3 else 6):
            case 0 | 1:
                return {"request_range": self.range(may_fail=fault == "revision")}
            case 2 | 3 | 4:
                return {"request_put": self.put(fault)}
            case 5:
                return {"request_delete_range": self.delete()}
        return {"request_txn": self.txn(fault, depth + 1)}

    def txn(self, fault: str, depth: int = 0) -> Json:
        while True:
            request = {
                it: [self.operation(fault, depth) for _ in range(self.randrange(4))] for it in BRANCHES
            }
            if not any(map(is_misjudged, request.values())):
                return request | {"compare": [self.compare() for _ in range(self.choice([0, 1, 1, 2, 3]))]}

    def invalid(self) -> tuple[str, Json]:
        """A request that is invalid in every state, or just valid."""
        key = self.span(0)
        if self.random() < 0.01:
            return "Put", key | {"value": bytes(1_600_000)}
        count = self.choice([OPERATIONS_MAX, OPERATIONS_MAX + 1, 3 * OPERATIONS_MAX])
        request: Any
        method, kind, request = self.choice(
            [
                ("Range", "range", {"range_end": b"b"}),
                ("DeleteRange", "delete_range", {}),
                ("Put", "put", {"value": b"v"}),
                ("Put", "put", key | {"value": b"v", "ignore_value": True}),
                ("Put", "put", key | {"lease": 1, "ignore_lease": True}),
                ("Txn", "txn", {"compare": [{"version": 0}]}),
                ("Txn", "txn", {"compare": [key | {"version": 0}] * count}),
                (
                    "Txn",
                    "txn",
                    {self.choice(BRANCHES): [{"request_range": key | {"keys_only": True}}] * count},
                ),
                ("Txn", "txn", {self.choice(BRANCHES): [{"request_put": key}] * 2}),
                ("Txn", "txn", {"success": [{"request_put": key}, {"request_delete_range": key}]}),
            ]
        )
        if self.random() < 0.3:
            return "Txn", {self.choice(BRANCHES): [{f"request_{kind}": request}]}
        return method, request

    def about_lease(self) -> tuple[str, Json]:
        lease = {"ID": self.lease()}
        # No lease expires during the test: the stores would not agree on the moment.
        ttl = {"TTL": self.choice([10_000, 86_400, TTL_MAX])}
        return self.choice(
            [
                ("LeaseGrant", lease | ttl),
                ("LeaseGrant", ttl if len(self.leases) < 4 else {"TTL": TTL_MAX + 1}),
                ("LeaseRevoke", lease),
                ("LeaseKeepAlive", lease),
                ("LeaseTimeToLive", lease | self.some(0.7, keys=True)),
                ("LeaseLeases", {}),
            ]
        )

    def watch(self) -> Json:
        request = self.span(0.7) | self.some(0.5, prev_kv=True, start_revision=self.any_revision())
        return request | self.some(0.3, filters=self.choice([[0], [1], [0, 1]]))

    def call(self) -> tuple[str, Json]:
        fault = self.choice(["lease", "key", "revision"])
        choices: list[tuple[float, Any]] = [
            (30, lambda: ("Range", self.range() | self.some(0.02, revision=-1))),
            (25, lambda: ("Put", self.put(fault))),
            (6, lambda: ("DeleteRange", self.delete())),
            (25, lambda: ("Txn", self.txn(fault))),
            (0.5, lambda: ("Compact", {"revision": self.any_revision()} | self.some(0.5, physical=True))),
            (9, self.about_lease),
            (2, self.invalid),
        ]
        weights, makers = zip(*choices)
        return self.choices(makers, weights)[0]()
