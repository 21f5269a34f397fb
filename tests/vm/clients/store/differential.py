"""Sends the same random requests to a store and to a real etcd, and compares the answers.

It works in rounds, each on the next node. A round begins by DELETING ALL KEYS AND LEASES, and ends at its
first mismatch. Revisions are printed as etcd counts them.
"""

import argparse
import sys
from base64 import b64decode
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass

import stores
from answers import Mismatch, Revisions, at_compaction, for_etcd, normalise, without_previous
from random_requests import Requests, covers
from stores import Json
from transports import GrpcStream, JsonStream, Node

# A round has about as many events as requests, so Coterie never has to compact by itself.
ROUND = 2_000
JSON_SHARE = 0.15
WATCHES_MAX = 8
MISMATCHES_MAX = 10
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def revision_of(event: Json) -> int:
    return int(event["kv"]["mod_revision"])


class Inbox:
    """The responses on a stream. Batching is not specified, so the events of each watch form one list."""

    def __init__(
        self, stream: GrpcStream | JsonStream, convert: Callable[[Json], Json], is_etcd: bool
    ) -> None:
        self.stream, self.convert, self.is_etcd = stream, convert, is_etcd
        self.events: dict[int, list[Json]] = defaultdict(list)
        self.complete_to: dict[int, int] = {}

    def receive(self) -> Json | None:
        """Returns the next response, unless it has events."""
        response = self.stream.receive()
        number = int(response.get("watch_id", 0))
        if "events" not in response:
            if response.get("canceled"):
                self.complete_to.pop(number, None)
            elif response.get("created"):
                self.complete_to[number] = 0
            return normalise({}, self.convert(response))
        first, last = (revision_of(response["events"][at]) for at in (0, -1))
        if not self.complete_to.get(number, first) < first <= last <= int(response["header"]["revision"]):
            raise Mismatch(f"watch {number}", "whole revisions in order, while the watch exists", response)
        self.complete_to[number] = last
        self.events[number] += self.convert(response)["events"]
        return None

    def answer(self) -> Json:
        while (response := self.receive()) is None:
            pass
        return response


@dataclass
class Watch:
    request: Json
    number: int
    inboxes: list[Inbox]
    start: int
    # The compacted revision at its creation, if it starts there.
    edge: int
    is_catching_up: bool

    def select(self, history: list[Json]) -> list[Json]:
        return [
            event if self.request.get("prev_kv") else without_previous(event)
            for event in history
            if revision_of(event) >= self.start
            and covers(self.request, b64decode(event["kv"]["key"]))
            and int("type" in event) not in self.request.get("filters", [])
        ]


class Round(ExitStack):
    def __init__(self, seed: str, addresses: list[str], tests_etcd: bool, tally: Counter[str]) -> None:
        super().__init__()
        self.random, self.revisions = Requests(seed), Revisions(seed)
        self.real, self.tested = (self.enter_context(closing(Node(it))) for it in addresses)
        self.tests_etcd, self.tally = tests_etcd, tally
        self.watches: list[Watch] = []
        self.shared = self.open(GrpcStream)
        # All of etcd's events. They tell how many to wait for on each watch.
        self.history = Inbox(self.enter_context(closing(GrpcStream(self.real))), dict, True)

    def open(self, kind: type[GrpcStream | JsonStream]) -> list[Inbox]:
        real, tested = (self.enter_context(closing(kind(it))) for it in (self.real, self.tested))
        return [Inbox(real, dict, True), Inbox(tested, self.revisions.answer, self.tests_etcd)]

    def begin(self) -> None:
        for node in self.real, self.tested:
            node.call("DeleteRange", EVERYTHING)
            for lease in node.call("LeaseLeases", {}).get("leases", []):
                node.call("LeaseRevoke", {"ID": int(lease["ID"])})
        self.history.stream.send({"create_request": EVERYTHING | {"prev_kv": True}})
        self.history.answer()
        for value in b"first", b"second":
            self.call("Put", {"key": b"a", "value": value})
        self.call("Compact", {"revision": self.random.revision})

    def call(self, method: str, request: Json, is_json: bool = False) -> None:
        if method == "Compact":
            self.settle()
        translated = self.revisions.request(request, self.random.compacted, uses_gaps=method != "Compact")
        found = self.tested.call(method, for_etcd(translated) if self.tests_etcd else translated, is_json)
        if method == "LeaseGrant":
            # A server may choose any ID, so etcd is told the choice.
            request = {"ID": int(found.get("ID", 0))} | request
        expected = self.real.call(method, for_etcd(request), is_json)
        self.revisions.learn(expected, found)
        self.remember(method, request, expected)
        self.tally[expected.get("message", method + " as JSON" * is_json)] += 1
        expected, found = normalise(request, expected), normalise(request, self.revisions.answer(found))
        if expected != found:
            raise Mismatch(f"{method}{' as JSON' * is_json} {request}", expected, found)

    def remember(self, method: str, request: Json, answer: Json) -> None:
        if "header" not in answer:
            return
        self.random.revision = self.revisions.latest
        if method == "Compact":
            self.random.compacted = request["revision"]
        elif method == "LeaseGrant":
            self.random.leases.append(request["ID"])
        elif method == "LeaseRevoke":
            self.random.leases.remove(request["ID"])
        for item in answer.get("kvs", []):
            numbers = {name: int(it) for name, it in item.items() if name not in ("key", "value")}
            self.random.items[b64decode(item["key"])] = numbers | {"value": b64decode(item.get("value", ""))}

    def ask(self, inboxes: list[Inbox], request: Json) -> Json:
        inboxes[0].stream.send(request)
        inboxes[1].stream.send(self.revisions.request(request, self.random.compacted))
        self.tally[f"Watch {next(iter(request))}" + " as JSON" * (inboxes is not self.shared)] += 1
        return self.compare_next(inboxes, request)

    def compare_next(self, inboxes: list[Inbox], request: Json) -> Json:
        expected, found = (inbox.answer() for inbox in inboxes)
        if expected != found or "ended" in expected:
            raise Mismatch(request, expected, found)
        return expected

    def create_watch(self, is_json: bool) -> None:
        random = self.random
        request, inboxes = random.watch(), self.open(JsonStream) if is_json else self.shared
        if covers(request, request["key"]):
            numbers = [
                random.randrange(10**6, 10**12),
                *(it.number for it in self.watches[:1] if it.inboxes is inboxes),
            ]
            request |= random.some(0.2, watch_id=random.choice(numbers))
        created = self.ask(inboxes, {"create_request": request})
        start = request.get("start_revision", random.revision + 1)
        if created.get("canceled"):
            return
        if start < random.compacted:
            self.compare_next(inboxes, request)
            return
        number, edge = int(created.get("watch_id", 0)), start if start == random.compacted else 0
        self.watches.append(Watch(request, number, inboxes, start, edge, start <= random.revision))

    def read_history(self) -> list[Json]:
        while self.history.complete_to[0] < self.revisions.latest:
            stores.same(self.history.receive(), None)
        return self.history.events[0]

    def compare_events(self, watch: Watch) -> None:
        selected = watch.select(self.read_history())
        for inbox in watch.inboxes:
            expected = at_compaction(selected, watch.edge, inbox.is_etcd)
            surprise = None
            while True:
                found = at_compaction(inbox.events[watch.number], watch.edge, inbox.is_etcd)
                if surprise or len(found) >= len(expected):
                    break
                surprise = inbox.receive()
            if found != expected:
                raise Mismatch(f"events of {watch.request}, followed by {surprise}", expected, found)
        watch.is_catching_up &= not at_compaction(selected, watch.edge, is_etcd=True)

    def cancel(self, watch: Watch) -> None:
        self.compare_events(watch)
        self.watches.remove(watch)
        if watch.inboxes is self.shared:
            self.ask(self.shared, {"cancel_request": {"watch_id": watch.number}})
            # Surplus events would have arrived by now.
            self.compare_events(watch)
        else:
            for inbox in watch.inboxes:
                inbox.stream.close()

    def settle(self) -> None:
        """Whether a compaction ends a watch that is behind depends on timing, so none may be behind."""
        self.read_history()
        for watch in list(self.watches):
            self.compare_events(watch)
            if watch.is_catching_up:
                self.cancel(watch)
        # Since 3.5, etcd does not answer on a stream without watches, or with one that starts in the future.
        starts = [it.start for it in self.watches if it.inboxes is self.shared]
        if starts and max(starts) <= self.revisions.latest:
            self.ask(self.shared, {"progress_request": {}})

    def run(self, goal: int) -> None:
        self.begin()
        while self.tally.total() < goal:
            is_json = self.random.random() < JSON_SHARE
            if self.random.random() > 0.03:
                self.call(*self.random.call(), is_json)
            elif len(self.watches) < WATCHES_MAX:
                self.create_watch(is_json)
            else:
                self.cancel(self.random.choice(self.watches))
        while self.watches:
            self.cancel(self.watches[0])
        self.call("Range", EVERYTHING)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=100_000, help="number of requests")
    parser.add_argument("--seed", type=int, default=0, help="of the first round; each further round adds 1")
    options = parser.parse_args()
    real, tested = stores.Etcd(1), stores.under_test(1)
    tally: Counter[str] = Counter()
    seed, mismatches = options.seed, 0
    while tally.total() < options.count and mismatches < MISMATCHES_MAX:
        addresses = [real.endpoints[0], tested.endpoints[seed % len(tested.endpoints)]]
        before = tally.total()
        try:
            with Round(str(seed), addresses, isinstance(tested, stores.Etcd), tally) as current:
                current.run(min(before + ROUND, options.count))
        except Mismatch as mismatch:
            print(f"mismatch with --seed {seed}, at request {tally.total() - before}:\n{mismatch}")
            mismatches += 1
        print(f"{tally.total()} requests after the round with seed {seed}")
        seed += 1
    for outcome, count in sorted(tally.items()):
        print(f"{count:7} {outcome}")
    print(f"{tally.total()} requests, {mismatches} mismatches")
    sys.exit(mismatches > 0)


main()
