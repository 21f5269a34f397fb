"""Makes the answers of two stores comparable. Every difference that is tolerated has its reason here."""

from collections.abc import Callable
from itertools import groupby
from random import Random
from typing import Any

from random_requests import NEVER
from stores import Json

SORT_FIELDS = ["key", "version", "create_revision", "mod_revision", "value"]
ASCEND = 1


class Mismatch(Exception):
    def __init__(self, request: object, expected: object, found: object) -> None:
        lines = {
            "request": request,
            "etcd": expected,
            "tested": found,
            "first at": difference(expected, found),
        }
        super().__init__("\n".join(f"  {name:9}{value!s:.3000}" for name, value in lines.items()))


def difference(expected: Any, found: Any) -> str:
    if isinstance(expected, list) and isinstance(found, list):
        expected, found = dict(enumerate(expected)), dict(enumerate(found))
    if isinstance(expected, dict) and isinstance(found, dict):
        for name in expected | found:
            if expected.get(name) != found.get(name):
                return f".{name}{difference(expected.get(name), found.get(name))}"
    return f": {found!r:.300} instead of {expected!r:.300}"


def with_revisions(value: Any, convert: Callable[[str, Any], Any], name: str = "") -> Any:
    if isinstance(value, dict):
        return {field: with_revisions(it, convert, field) for field, it in value.items()}
    if isinstance(value, list):
        return [with_revisions(it, convert) for it in value]
    return convert(name, value) if name.endswith("revision") else value


class Revisions:
    """A strictly monotonic mapping from etcd's revisions, which count by 1, to those with gaps."""

    def __init__(self, seed: str) -> None:
        self.tested: dict[int, int] = {}
        self.real: dict[str, str] = {}
        self.latest = 0
        # Gaps depend on timing, and must not change the requests that follow.
        self.random = Random(seed)

    def learn(self, expected: Json, found: Json) -> None:
        real, tested = (int(it.get("header", {}).get("revision", 0)) for it in (expected, found))
        if real > self.latest and tested > self.tested.get(self.latest, 0):
            self.latest, self.tested[real], self.real[str(tested)] = real, tested, str(real)

    def request(self, request: Json, compacted: int, uses_gaps: bool = True) -> Json:
        def convert(name: str, real: int) -> int:
            if real <= 0 or real == NEVER:
                return real
            if real > self.latest:
                return self.tested[self.latest] + 1
            # Clients add 1 to revisions, so a number in a gap must work like the proper neighbour.
            exact = other = self.tested[real]
            if name.startswith(("revision", "max_")) and real < self.latest:
                other = self.tested[real + 1] - 1
            elif name.startswith(("start_", "min_")) and real > compacted:
                other = self.tested[real - 1] + 1
            return self.random.choice([exact, other]) if uses_gaps else exact

        return with_revisions(request, convert)

    def answer(self, answer: Any) -> Any:
        return with_revisions(answer, lambda _, it: self.real.get(it, f"{it!r}, which maps to none"))


def for_etcd(value: Any) -> Any:
    """A sort target without an order means ascending, but etcd then applies the limit before it sorts."""
    if isinstance(value, list):
        return [for_etcd(it) for it in value]
    if not isinstance(value, dict):
        return value
    if value.get("sort_target") and value.get("limit", 0) > 0 and not value.get("sort_order"):
        return value | {"sort_order": ASCEND}
    return {name: for_etcd(it) for name, it in value.items()}


def order_ties(request: Json, answer: Json) -> None:
    """etcd's sort is not stable. So ties have no order, and a limit may keep any of the last ones."""
    field = SORT_FIELDS[request.get("sort_target", 0)]
    if field in ("key", "value") or "kvs" not in answer:
        return
    runs = [
        sorted(run, key=lambda it: it["key"]) for _, run in groupby(answer["kvs"], lambda it: it.get(field))
    ]
    if answer.get("more"):
        runs[-1] = [{field: it.get(field)} for it in runs[-1]]
    answer["kvs"] = [item for run in runs for item in run]


def normalise(request: Json, answer: Json, is_nested: bool = False) -> Json:
    header = answer.get("header", {})
    for field in ("cluster_id", "member_id", "raft_term"):
        # They differ between any two clusters, and only the outer header must have them.
        if header.pop(field, None) and not is_nested:
            header[field] = "set"
    order_ties(request, answer)
    branch = request.get("success" if answer.get("succeeded") else "failure", [])
    for operation, response in zip(branch, answer.get("responses", [])):
        for inner_request, inner_answer in zip(operation.values(), response.values()):
            normalise(inner_request, inner_answer, is_nested=True)
    # etcd lists leases, and the keys of a lease, in no specified order.
    answer.get("leases", []).sort(key=str)
    answer.get("keys", []).sort()
    # The remaining time depends on the moment. No round takes ten minutes.
    if "grantedTTL" in answer and 0 <= int(answer["grantedTTL"]) - int(answer.get("TTL", 0)) < 600:
        answer["TTL"] = "almost all"
    # The end of a compacted watch promises no progress, and etcd leaves the revision out.
    if "compact_revision" in answer:
        header.pop("revision", None)
    return answer


def at_compaction(events: list[Json], compacted: int, is_etcd: bool) -> list[Json]:
    """For a watch that starts at the compacted revision. The values before it need not be kept, and etcd 3.4
    may lose its deletions (etcd-io/etcd issue 18089), which Coterie must not."""
    kept = []
    for event in events:
        if event["kv"].get("mod_revision") != str(compacted):
            kept.append(event)
        elif not (is_etcd and "type" in event):
            kept.append(without_previous(event))
    return kept


def without_previous(event: Json) -> Json:
    return {name: it for name, it in event.items() if name != "prev_kv"}
