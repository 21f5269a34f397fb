"""1,000 sampled writes per second are exported to the collector rotel, and a follower is killed halfway.

The third argument is the duration in seconds. Prints the figures as JSON.
"""

import json
import socket
import sys
import threading
import time
from typing import Any

import requests

from rig import Cluster, Receiver, free_port, serving, wait

RATE = 1_000
BURST = 10


def write(port: int, seconds: int) -> float:
    """Sends on schedule, without waiting for replies. Returns the rate of the replies."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        started, count = time.monotonic(), RATE * seconds
        for sent in range(0, count, BURST):
            time.sleep(max(0, started + sent / RATE - time.monotonic()))
            connection.sendall(b"SET key value\r\n" * BURST)
        assert connection.makefile("rb").read(5 * count) == b"+OK\r\n" * count
        return count / (time.monotonic() - started)


def final_status(cluster: Cluster, node: int) -> Any:
    def is_drained() -> bool:
        status = cluster.get(node, "/v1/tracing")
        return bool(status["export_queued"] + status["spans_live"] + status["entries_followed"] == 0)

    requests.put(cluster.url(node, "/v1/tracing/sampling"), "off", timeout=10).raise_for_status()
    wait("an empty queue", is_drained)
    return cluster.get(node, "/v1/tracing")


def measure(cluster: Cluster, receiver: Receiver, leader: int, seconds: int) -> dict[str, float]:
    victim = leader % 3 + 1
    killer = threading.Timer(seconds / 2, cluster.run, ["kill", victim])
    killer.start()
    rate = write(cluster.base + leader, seconds)
    killer.join()
    statuses = [final_status(cluster, node) for node in {1, 2, 3} - {victim}]
    made, dropped = (sum(status[key] for status in statuses) for key in ["spans_total", "export_dropped"])

    def arrived() -> int:
        return len({(it.trace_id, it.span_id) for node, it in receiver.items("traces") if node != victim})

    wait("every span has arrived or is counted", lambda: arrived() + dropped == made)
    missing = [span for _, span in receiver.items("traces") if span.status.message.endswith("are missing")]
    assert cluster.get(leader, f"/v1/traces/{missing[-1].trace_id.hex()}")["missing_nodes"] == [victim]
    return {
        "export_requests_per_second": rate,
        "export_spans_of_survivors": made,
        "export_spans_arrived": arrived(),
        "export_spans_dropped": dropped,
        "export_spans_unaccounted": made - dropped - arrived(),
        "export_spans_marked_missing": len(missing),
    }


def main() -> None:
    cluster, receiver, port = Cluster(), Receiver(), free_port()
    listeners = ["--otlp-http-endpoint", f"127.0.0.1:{port}", "--otlp-grpc-endpoint", "127.0.0.1:0"]
    exporter = [f"endpoint={receiver.url}", "protocol=http"]
    options = listeners + [f"--otlp-exporter-{option}" for option in exporter]
    with serving(port, "telemetry/rotel/rotel-agent", "start", *options):
        leader = cluster.up("--trace", "100%", "--otlp", f"http://127.0.0.1:{port}")
        print(json.dumps(measure(cluster, receiver, leader, int(sys.argv[3]))))


if __name__ == "__main__":
    main()
