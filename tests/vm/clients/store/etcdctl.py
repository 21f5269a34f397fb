"""etcdctl's commands, through different nodes. Arguments select checks."""

import json
import os
import queue
import signal
import subprocess
import threading
import time

import stores
from stores import TIMEOUT_S, Store, same, until


class Etcdctl:
    def __init__(self, *endpoints: str, environment: dict[str, str] | None = None) -> None:
        self.words = ["etcdctl", f"--endpoints={','.join(endpoints)}"]
        self.environment = {"PATH": os.environ["PATH"]} | (environment or {})

    def attempt(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        words, limit = self.words + line.split(), 3 * TIMEOUT_S
        return subprocess.run(
            words,
            input=text,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=limit,
            check=False,
        )

    def __call__(self, line: str, text: str = "") -> str:
        """Returns the output on one line."""
        result = self.attempt(line, text)
        assert result.returncode == 0, f"{line}: {result.stdout[-1000:]}{result.stderr}"
        return " ".join(result.stdout.split())

    def fails(self, line: str, error: str, text: str = "") -> None:
        result = self.attempt(line, text)
        assert result.returncode != 0 and error in result.stderr, result

    def revision(self, line: str) -> int:
        return json.loads(self(f"{line} -w json"))["header"]["revision"]


class Running:
    """A command that runs until Ctrl-C."""

    def __init__(self, ctl: Etcdctl, line: str) -> None:
        words = ctl.words + line.split()
        self.process = stores.start("etcdctl", words, env=ctl.environment, stdout=subprocess.PIPE, text=True)
        self.lines: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.collect, daemon=True).start()

    def collect(self) -> None:
        for line in self.process.stdout or []:
            self.lines.put(line.strip())

    def read(self, count: int) -> list[str]:
        return [self.lines.get(timeout=TIMEOUT_S) for _ in range(count)]

    def interrupt(self) -> None:
        self.process.send_signal(signal.SIGINT)
        self.process.wait(TIMEOUT_S)


def keys(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    first = one.revision("put k/b old")
    same(two("put k/b new --prev-kv"), "OK k/b old")
    same(three("put k/a é"), "OK")
    same(one("get k/ --prefix"), "k/a é k/b new")
    same(two(f"get k/ --prefix --rev {first}"), "k/b old")
    same(two("get k/a k/c --order DESCEND --limit 1 --keys-only"), "k/b")
    same(two("get k/a --consistency s --print-value-only"), "é")
    large = "0123456789abcdef" * 2**16
    one("put k/large", large)
    same(two("get k/large --print-value-only"), large)
    same(three("del k/ --prefix"), "3")
    same(one("get k/ --prefix"), "")


def txn(store: Store) -> None:
    one, two, _ = map(Etcdctl, store.endpoints)
    one("put t old")
    swap = 'value("t") = "old"\ncreate("none") = "0"\n\nput t new\nget t\n\ndel t\n\n'
    same(two("txn", swap), "SUCCESS OK t new")
    same(one("txn", swap), "FAILURE 1")


def watch(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    watcher = Running(two, f"watch w/ --prefix --prev-kv --rev {one.revision('put w/a 1')}")
    same(watcher.read(3), ["PUT", "w/a", "1"])
    three("put w0 elsewhere")
    three("del w/a")
    same(watcher.read(5), ["DELETE", "w/a", "1", "w/a", ""])
    watcher.interrupt()


def lease(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    long = one("lease grant 600").split()[1]
    two(f"put l/long v --lease {long}")
    assert "attached keys([l/long])" in three(f"lease timetolive {long} --keys")
    assert long in two("lease list")
    three(f"lease revoke {long}")
    one.fails(f"put l/long v --lease {long}", "requested lease not found")

    short = one("lease grant 4").split()[1]
    keeper = Running(two, f"lease keep-alive {short}")
    three(f"put l/short v --lease {short}")
    same(keeper.read(6), [f"lease {short} keepalived with TTL(4)"] * 6)
    same(one("get l/ --prefix"), "l/short v")
    keeper.interrupt()
    until("the lease expires", lambda: not one("get l/short"), 15)
    assert "already expired" in one(f"lease timetolive {short}")


def expect_waiting(ctl: Etcdctl, name: str, waiter: Running) -> None:
    until("it has queued", lambda: len(ctl(f"get {name}/ --prefix --keys-only").split()) == 2)
    time.sleep(1)
    assert waiter.lines.empty(), f"{name} has two owners"


def lock(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    holder = Running(one, "lock mutex")
    holder.read(1)
    waiter = Running(two, "lock mutex --ttl 4")
    expect_waiting(three, "mutex", waiter)
    holder.interrupt()
    assert waiter.read(1)[0].startswith("mutex/")
    stores.kill(waiter.process)
    same(three("lock mutex echo inherited"), "inherited")


def elect(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    observer, first = Running(three, "elect --listen chair"), Running(one, "elect chair ann")
    same([it.read(2)[1] for it in (first, observer)], ["ann", "ann"])
    second = Running(two, "elect chair bob")
    expect_waiting(three, "chair", second)
    first.interrupt()
    same([it.read(2)[1] for it in (second, observer)], ["bob", "bob"])
    second.interrupt()
    observer.interrupt()


def compaction(store: Store) -> None:
    one, two, three = map(Etcdctl, store.endpoints)
    old, new = one.revision("put c old"), one.revision("put c new")
    same(two(f"compaction {new}"), f"compacted revision {new}")
    same(three(f"get c --rev {new}"), "c new")
    for line in f"get c --rev {old}", f"watch c --rev {old}", f"compaction {new}":
        three.fails(line, "required revision has been compacted")


def members(store: Store) -> None:
    store.check_members()
    ctl = Etcdctl(store.endpoints[0])
    same(ctl("member list").count(", started,"), 3)
    same([it["health"] for it in json.loads(ctl("endpoint health --cluster -w json"))], [True] * 3)
    states = [it["Status"] for it in json.loads(ctl("endpoint status --cluster -w json"))]
    numbers = {it["ID"] for it in json.loads(ctl("member list -w json"))["members"]}
    same({it["header"]["member_id"] for it in states}, numbers)
    same(len({(it["leader"], it["raftTerm"], it["header"]["cluster_id"]) for it in states}), 1)
    assert all(
        it["leader"] in numbers and it["version"] and it["dbSize"] and it["raftIndex"] for it in states
    )
    same(ctl("alarm list"), "")


def perf(store: Store) -> None:
    output = Etcdctl(*store.endpoints)("check perf")
    print(output[output.index("PASS") :])


if __name__ == "__main__":
    stores.run_checks([keys, txn, watch, lease, lock, elect, compaction, members, perf], stores.under_test())
