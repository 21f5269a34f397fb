"""An application with the OpenTelemetry SDK calls a cluster through nginx; the cluster exports everything."""

import json
import tempfile
from pathlib import Path
from typing import Any

import requests
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import inject
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from rig import Cluster, Receiver, decode, free_port, serving, wait

ATTRIBUTES: dict[str, Any] = {"text": 'é"\x1b', "price": 1.5, "debt": -3, "gift": True}


def checkout(cluster: Cluster, node: int) -> str:
    """Writes through a proxy, within a span that goes to node 1 in a full batch. Returns the trace."""
    provider = TracerProvider(resource=Resource.create({"service.name": "shop"}))
    exporter = OTLPSpanExporter(cluster.url(1, "/v1/traces"), compression=Compression.Gzip)
    provider.add_span_processor(BatchSpanProcessor(exporter))
    tracer, port = provider.get_tracer("test"), free_port()
    with tempfile.TemporaryDirectory() as folder:
        kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        paths = "".join(f"{kind}_temp_path .;" for kind in kinds)
        server = f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {cluster.url(node)}; }} }}"
        main = "daemon off; master_process off; pid pid; events {}"
        Path(folder, "conf").write_text(f"{main} http {{ access_log off; {paths} {server} }}")
        with serving(port, "nginx/usr/sbin/nginx", "-p", folder, "-c", "conf", "-e", "stderr"):
            for _ in range(511):
                tracer.start_span("browse").end()
            with tracer.start_as_current_span("checkout", attributes=ATTRIBUTES) as span:
                headers: dict[str, str] = {}
                inject(headers)
                url = f"http://127.0.0.1:{port}/v1/kv/cart"
                requests.put(url, "1", headers=headers, timeout=10).raise_for_status()
    provider.shutdown()
    return f"{span.get_span_context().trace_id:032x}"


def check_tree(cluster: Cluster, trace_id: str) -> set[str]:
    """Returns the IDs of the spans."""
    path = f"/v1/traces/{trace_id}"
    wait("all spans", lambda: len(cluster.get(3, path)["spans"]) == 18)
    spans = cluster.get(2, path)["spans"]
    assert [span["name"] for span in spans[:4]] == ["checkout", "PUT /v1/kv/KEY", "dispatch", "forward"]
    assert spans[0]["attributes"] == ATTRIBUTES and all(span["depth"] > 0 for span in spans[1:])
    assert abs(spans[1]["moved_ns"]) < 50_000_000, "the cluster has the host's time"
    assert {span["node"] for span in spans if span["name"] == "disk.flush"} == {1, 2, 3}
    text = cluster.run("trace", trace_id)
    assert text == cluster.run("sh", 3, f"trace show {trace_id}") and max(map(len, text.splitlines())) == 80
    events = json.loads(cluster.run("trace", trace_id, "--format", "perfetto", "--output", "-"))
    assert sum(event["ph"] == "X" for event in events["traceEvents"]) == len(spans)
    file = cluster.run("trace", trace_id, "--format", "otlp", "--output", "-")
    assert len(decode("traces", file.encode()).resource_spans) == 4
    return {span["span_id"] for span in spans}


def check_export(receiver: Receiver, trace_id: str, span_ids: set[str]) -> None:
    def spans() -> list[Any]:
        return [span for _, span in receiver.items("traces")]

    wait("spans", lambda: {it.span_id.hex() for it in spans() if it.trace_id.hex() == trace_id} == span_ids)
    assert all(span.HasField("status") for span in spans()), "some back ends need it"
    elections = {(span.trace_id, span.span_id) for span in spans() if span.name == "raft.election"}
    wait("logs", lambda: elections & {(line.trace_id, line.span_id) for _, line in receiver.items("logs")})
    wait("metrics", lambda: {node for node, _ in receiver.items("metrics")} == {1, 2, 3})
    metrics = {metric.name: metric for _, metric in receiver.items("metrics")}
    assert metrics["coterie_trace_spans_total"].sum.is_monotonic
    assert 2 <= metrics["coterie_uptime_seconds"].gauge.data_points[0].as_double < 200
    point = metrics["coterie_turn_seconds"].histogram.data_points[0]
    assert sum(point.bucket_counts) == point.count > 0
    assert len(point.bucket_counts) == len(point.explicit_bounds) + 1


def check_exemplar(url: str, trace_id: str) -> None:
    page = requests.get(url, headers={"Accept": "application/openmetrics-text"}, timeout=10).text
    samples = [sample for family in text_string_to_metric_families(page) for sample in family.samples]
    assert {"trace_id": trace_id} in [sample.exemplar.labels for sample in samples if sample.exemplar]


def main() -> None:
    cluster = Cluster()
    for encoding in ["protobuf", "json"]:
        receiver = Receiver()
        follower = cluster.up("--otlp", receiver.url, "--append", f"coterie.otlp_encoding={encoding}") % 3 + 1
        trace_id = checkout(cluster, follower)
        check_export(receiver, trace_id, check_tree(cluster, trace_id))
        check_exemplar(cluster.url(follower, "/metrics"), trace_id)
        assert all(body.startswith(b"{") == (encoding == "json") for _, body in receiver.bodies)
        cluster.run("down")


if __name__ == "__main__":
    main()
