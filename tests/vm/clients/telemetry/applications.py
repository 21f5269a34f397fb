"""Applications with official SDKs and default settings send their telemetry through a default node.

The third argument names the case. Node.js runs telemetry-js/shop.cjs, beside its libraries.
"""

import itertools
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import requests
from google.protobuf.json_format import MessageToDict

from rig import MESSAGES, ROOT, Cluster, Receiver, decode, free_port, serving, wait

EXPRESS = ["node", "telemetry-js/shop.cjs"]
INSTRUMENT = [sys.executable, "telemetry/bin/opentelemetry-instrument"]
FLASK = [*INSTRUMENT, sys.executable, str(Path(__file__).with_name("shop.py"))]
SERVER = 2
"""The kind of a span."""


@contextmanager
def shop(cluster: Cluster, command: list[str], **options: str) -> Iterator[int]:
    """Runs an application with these options of its exporter, and yields its port. It flushes at its end."""
    port, options = free_port(), {"endpoint": cluster.url(1), **options}
    inherited = [f"--unset={name}" for name in os.environ if name.startswith("OTEL_")]
    variables = [f"OTEL_EXPORTER_OTLP_{name.upper()}={value}" for name, value in options.items()]
    environment = ["env", "--default-signal=INT", *inherited, "OTEL_SERVICE_NAME=shop", *variables]
    with serving(port, *environment, *command, port) as process:
        yield port
        process.send_signal(signal.SIGINT)
        assert process.wait(30) == 0


def order(port: int, count: int, per_second: int, queries: int) -> float:
    """Sends requests on schedule. Returns how many seconds that took."""
    started = time.monotonic()
    with requests.Session() as session:
        for number in range(count):
            time.sleep(max(0, started + number / per_second - time.monotonic()))
            url = f"http://127.0.0.1:{port}/orders/{number}?queries={queries}"
            session.get(url, timeout=10).raise_for_status()
    return time.monotonic() - started


def check_arrival(receiver: Receiver, command: list[str], count: int, queries: int) -> None:
    """Nothing is waited for: what the node has acknowledged is at the collector."""
    spans, metrics, logs = ([it for node, it in receiver.items(name) if node == 0] for name in MESSAGES)
    found = [sum(it.kind == SERVER for it in spans), sum(it.name == "query" for it in spans)]
    warnings = [it.body.string_value for it in logs if not it.body.string_value.startswith("order ")]
    assert found == [count, count * queries], (found, warnings)
    assert sum(len(it.events) for it in spans) == count
    durations = [it for it in metrics if it.name.startswith("http.server.") and it.name.endswith("duration")]
    assert sum(sum(point.bucket_counts) for point in durations[-1].histogram.data_points) == count
    if command == FLASK:
        assert len(logs) - len(warnings) == count, (len(logs), warnings)
    receiver.bodies.clear()


def express(cluster: Cluster, receiver: Receiver) -> None:
    """A default batch fills up at 24 requests per second."""
    for per_second, options in [
        (24, {}),
        (100, {"protocol": "http/json"}),
        (100, {"protocol": "http/json", "compression": "gzip"}),
        (100, {"protocol": "grpc"}),
    ]:
        with shop(cluster, EXPRESS, **options) as port:
            order(port, 400, per_second, queries=3)
        check_arrival(receiver, EXPRESS, 400, queries=3)
    assert len(cluster.get(1, "/v1/traces?service=shop&limit=50")["traces"]) == 50


def instrument(cluster: Cluster, receiver: Receiver) -> None:
    """The default is gRPC without compression. The SDK has deflate only for HTTP."""
    http = [{"protocol": "http/protobuf", "compression": it} for it in ["none", "gzip", "deflate"]]
    for options in [{}, {"compression": "gzip"}, *http]:
        with shop(cluster, FLASK, **options) as port:
            order(port, 100, 100, queries=9)
        check_arrival(receiver, FLASK, 100, queries=9)


def load(cluster: Cluster, receiver: Receiver, duration_s: str = "60") -> None:
    """More than 1,000 spans per second for so long, with each protocol."""
    orders = 20 * int(duration_s)
    for command, options in [(FLASK, {}), (EXPRESS, {}), (EXPRESS, {"protocol": "http/json"})]:
        with shop(cluster, command, **options) as port:
            seconds = order(port, orders, 20, queries=50)
        assert seconds < int(duration_s) + 1, f"the application has taken {seconds} s"
        check_arrival(receiver, command, orders, queries=50)
    assert all(row["refused"] == 0 for row in cluster.get(1, "/v1/tracing/export")["signals"])


def outage(cluster: Cluster, receiver: Receiver) -> None:
    """The collector is unavailable until the node has refused a batch, which the SDK then repeats.

    Each signal has its own outage: logs leave 4 s before spans, and the SDK gives up a batch after 10 s.
    """

    def refusals(name: str) -> int:
        return int(cluster.get(1, "/v1/tracing/export")["signals"][list(MESSAGES).index(name)]["refused"])

    def recover(name: str, before: int) -> None:
        wait("a refusal", lambda: refusals(name) > before)
        receiver.unavailable.remove(f"/v1/{name}")

    for command, names in [(FLASK, ["traces", "logs"]), (EXPRESS, ["traces"])]:
        with shop(cluster, command) as port:
            for name in names:
                receiver.unavailable.add(f"/v1/{name}")
                threading.Thread(target=recover, args=[name, refusals(name)]).start()
            order(port, 120, 10, queries=9)
        check_arrival(receiver, command, 120, queries=9)
    assert "the collector does not take it" in requests.get(cluster.url(1, "/v1/log"), timeout=10).text


def fill(message: Any, depth: int, choice: int) -> None:
    """Sets every field. Of alternatives, it takes the one with this index."""
    for field in message.DESCRIPTOR.fields:
        others = field.containing_oneof.fields if field.containing_oneof else [field]
        # Indices of strings are only for profiles.
        if field != others[choice % len(others)] or field.name.endswith("strindex") or depth == 9:
            continue
        current = getattr(message, field.name)
        if field.message_type:
            fill(current.add() if field.is_repeated else current, depth + 1, choice)
            continue
        value = {
            field.TYPE_STRING: "é",
            field.TYPE_BYTES: b"\xa1" * (16 if field.name == "trace_id" else 8),
            field.TYPE_BOOL: True,
            field.TYPE_DOUBLE: 0.25,
        }.get(field.type, -2 if field.cpp_type in {field.CPPTYPE_INT32, field.CPPTYPE_INT64} else 2)
        if field.is_repeated:
            current.extend([value] * 2)
        else:
            setattr(message, field.name, value)


def with_hex_ids(members: dict[str, Any]) -> dict[str, Any]:
    lengths = {"traceId": 16, "spanId": 8, "parentSpanId": 8}
    return members | {key: "a1" * lengths[key] for key in members.keys() & lengths}


def fields(cluster: Cluster, receiver: Receiver) -> None:
    """Every field of the official messages survives the conversion from JSON."""
    for name, choice in itertools.product(MESSAGES, range(10)):
        message = MESSAGES[name]()
        fill(message, 0, choice)
        text = json.dumps(MessageToDict(message, use_integers_for_enums=True))
        document = json.loads(text, object_hook=with_hex_ids)
        receiver.bodies.clear()
        requests.post(cluster.url(1, f"/v1/{name}"), json=document, timeout=10).raise_for_status()
        assert message in [decode(name, body) for path, body in receiver.bodies if path.endswith(name)], text


def containers(cluster: Cluster, receiver: Receiver) -> None:
    """A line of a container has its service, its replica, its time, its severity and its request's trace."""
    cluster.run("run", str(ROOT / "target/guests/worker.wasm"), "--name", "web")
    trace_ids = [bytes([number] * 16) for number in range(1, 201)]
    for trace_id in trace_ids:
        headers = {"Host": "web", "traceparent": f"00-{trace_id.hex()}-{'1' * 16}-01"}
        url = f"http://127.0.0.1:{cluster.base + 2001}/say/{trace_id[0]}"
        requests.get(url, headers=headers, timeout=10).raise_for_status()

    def lines() -> list[Any]:
        return [it for _, it in receiver.items("logs") if it.body.string_value.startswith("WARN")]

    wait("all lines are exported", lambda: len(lines()) >= len(trace_ids))
    found = [(it.body.string_value, it.severity_text, it.trace_id) for it in lines()]
    assert found == [(f"WARN {it[0]}", "WARN", it) for it in trace_ids], found
    assert all(abs(it.time_unix_nano / 1e9 - time.time()) < 60 for it in lines())
    batches = [decode("logs", body) for path, body in receiver.bodies if path == "/v1/logs"]
    resources = [group.resource for batch in batches for group in batch.resource_logs]
    values = {(it.key, it.value.string_value) for resource in resources for it in resource.attributes}
    assert values >= {("service.name", "web"), ("service.instance.id", "web/1")}, values


def main() -> None:
    cluster, receiver = Cluster(), Receiver()
    cases = {case.__name__: case for case in [express, instrument, load, outage, fields, containers]}
    cluster.up("--nodes", 1, "--otlp", receiver.url)
    cases[sys.argv[3]](cluster, receiver, *sys.argv[4:])


if __name__ == "__main__":
    main()
