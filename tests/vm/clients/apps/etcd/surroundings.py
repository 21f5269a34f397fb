"""What operators point at etcd: Prometheus, probes, and etcdctl's maintenance. Arguments select checks."""

import json
import math
import urllib.parse

import grpc

import stores
from etcdctl import Etcdctl
from stores import TIMEOUT_S, Store, fetch, gateway, same, until

# A `HealthCheckResponse`.
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


class Prometheus:
    def __init__(self, store: Store) -> None:
        folder = stores.temporary_folder()
        job = {"job_name": "etcd", "scrape_interval": "1s", "static_configs": [{"targets": store.endpoints}]}
        (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        self.address = stores.free_address()
        stores.start("prometheus", ["prometheus", f"--web.listen-address={self.address}"], cwd=folder)

    def wait_for(self, query: str, count: int = 3) -> None:
        """Waits until the query has so many results."""

        def has_results() -> bool:
            status, body = fetch(self.address, f"/api/v1/query?query={urllib.parse.quote(query)}")
            results = json.loads(body)["data"]["result"] if status == 200 else []
            return sum(math.isfinite(float(it["value"][1])) for it in results) == count

        until(query, has_results)


def metrics(store: Store) -> None:
    """The series that etcd's alert rules and dashboard read follow what happens."""
    prometheus = Prometheus(store)
    prometheus.wait_for("etcd_server_has_leader == 1")
    for turn in range(2):
        for ctl in map(Etcdctl, store.endpoints):
            ctl("put watched value")
            ctl.fails("put watched value --lease=7", "lease not found")
        prometheus.wait_for(
            f'grpc_server_handled_total{{grpc_method="Put",grpc_code="NotFound"}} == {turn + 1}'
        )
    watch = ["etcdctl", f"--endpoints={store.endpoints[0]}", "watch", "watched"]
    watcher = stores.start("etcdctl", watch)
    streams = '{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}'
    open_streams = f"sum(grpc_server_started_total{streams}) - sum(grpc_server_handled_total{streams})"
    prometheus.wait_for(f"{open_streams} == 1", 1)
    stores.kill(watcher)
    prometheus.wait_for(f"{open_streams} == 0", 1)
    for name in ["grpc_server_handling", "etcd_disk_wal_fsync_duration", "etcd_network_peer_round_trip_time"]:
        rates = f"sum by (instance, le) (rate({name}_seconds_bucket[5m]))"
        prometheus.wait_for(f"0 < histogram_quantile(0.5, {rates}) < 1")
    for kind in ["client_grpc_received", "client_grpc_sent", "peer_received", "peer_sent"]:
        prometheus.wait_for(f"sum by (instance) (rate(etcd_network_{kind}_bytes_total[5m])) > 0")
    for query in [
        "0 < etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes < 0.5",
        "etcd_mvcc_db_total_size_in_use_in_bytes == etcd_mvcc_db_total_size_in_bytes",
        "etcd_server_proposals_failed_total + etcd_server_proposals_pending == 0",
        "sum by (instance) (rate(etcd_network_peer_sent_failures_total[10s])) == 0",
        "rate(etcd_server_proposals_applied_total[5m]) > 0",
        "process_resident_memory_bytes > 1e6",
        "0 < rate(process_cpu_seconds_total[5m]) < 1",
        "0 < time() - process_start_time_seconds < 3600",
    ]:
        prometheus.wait_for(query)
    leader = store.leader()
    store.kill(leader)
    prometheus.wait_for("increase(etcd_server_leader_changes_seen_total[5m]) > 0 and up == 1", 2)
    failures = f'rate(etcd_network_peer_sent_failures_total{{To="{leader + 1:x}"}}[10s])'
    prometheus.wait_for(f"{failures} > 0.01", 1)
    store.start(leader)
    store.wait_until_serves()
    prometheus.wait_for(f"{failures} > 0", 0)


def probes(store: Store) -> None:
    address = store.endpoints[0]

    def statuses() -> list[int]:
        return [fetch(address, it)[0] for it in ["/livez", "/readyz", "/health", "/health?serializable=true"]]

    with grpc.insecure_channel(address) as channel:
        check = channel.unary_unary("/grpc.health.v1.Health/Check")
        watch = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=3 * TIMEOUT_S)
        same((check(b"", timeout=TIMEOUT_S), next(watch), statuses()), (SERVING, SERVING, [200] * 4))
        for node in [1, 2]:
            store.kill(node)
        same(next(watch), NOT_SERVING)
        same((check(b"", timeout=TIMEOUT_S), statuses()), (NOT_SERVING, [200, 503, 503, 200]))
        for node in [1, 2]:
            store.start(node)
        same(next(watch), SERVING)
    store.wait_until_serves()


def move_leader(store: Store) -> None:
    for _ in store.endpoints:
        target = (store.leader() + 1) % len(store.endpoints)
        member = int(gateway(store.endpoints[target], "maintenance/status")["header"]["member_id"])
        Etcdctl(*store.endpoints)(f"move-leader {member:x}")
        same(store.leader(), target)
    Etcdctl(*store.endpoints).fails("move-leader 99", "bad leader transferee")


def hashes(store: Store, options: str = "") -> set[int]:
    answers = json.loads(Etcdctl(*store.endpoints)(f"endpoint hashkv -w json {options}"))
    same(len(answers), len(store.endpoints))
    return {it["HashKV"]["hash"] for it in answers}


def hash_kv(store: Store) -> None:
    for number in range(100):
        written = gateway(
            store.endpoints[number % 3], "kv/put", key=f"h/{number % 70}", value="x" * 500 * number
        )
    before = hashes(store)
    Etcdctl(store.endpoints[0])("del h/7")
    store.kill(2)
    store.start(2)
    store.wait_until_serves()
    same((len(before), len(hashes(store) - before), len(hashes(store))), (1, 1, 1))
    same(hashes(store, f"--rev={written['header']['revision']}"), before)


def way_back(store: Store) -> None:
    """There is no snapshot for etcd, but make-mirror copies the keys and follows their changes."""
    ours, etcd = Etcdctl(*store.endpoints), stores.Etcd(1).endpoints[0]
    Etcdctl(store.endpoints[0]).fails(f"snapshot save {stores.temporary_folder()}/snapshot", "coterie backup")
    for number in range(1_100):
        gateway(store.endpoints[0], "kv/put", key=f"/m/{number}", value=str(number))
    mirror = stores.start("etcdctl", [*ours.words, "make-mirror", etcd], env=ours.environment)
    for change in ["put /m/new value", "del /m/10 --prefix"]:
        ours(change)
        until("etcd has the same keys", lambda: Etcdctl(etcd)("get / --from-key") == ours("get / --from-key"))
    stores.kill(mirror)


def no_space(store: Store) -> None:
    ctl, address = Etcdctl(*store.endpoints), store.endpoints[1]
    for number in range(1_000):
        if (result := ctl.attempt(f"put full/{number}", "x" * 500_000)).returncode != 0:
            break
    assert "database space exceeded" in result.stderr, result.stderr
    store.wait_until_serves()
    same(ctl("alarm list"), " ".join(f"memberID:{it} alarm:NOSPACE" for it in [1, 2, 3]))
    same(ctl("endpoint status").count("alarm:NOSPACE"), 3)
    same(fetch(address, "/health"), (503, b'{"health":"false","reason":"ALARM NOSPACE"}'))
    same([fetch(address, it)[0] for it in ["/health?exclude=NOSPACE", "/livez", "/readyz"]], [200] * 3)
    ctl.fails("alarm disarm", "delete keys")
    ctl("del full/ --prefix")
    store.wait_until_serves()
    same((ctl("alarm list"), ctl("alarm disarm"), fetch(address, "/health")[0]), ("", "", 200))


if __name__ == "__main__":
    stores.run_checks([metrics, probes, move_leader, hash_kv, way_back, no_space], stores.Coterie())
