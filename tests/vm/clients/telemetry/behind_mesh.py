"""Real programs behind the mesh keep their traces, and the spans of the mesh describe their requests.

The third and further arguments name the cases: flask, grpc, container.
"""

import logging
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import flask
import grpc
import requests
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.flask import FlaskInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from werkzeug.serving import make_server

from rig import ROOT, Cluster, Receiver, wait


def mesh_address(cluster: Cluster) -> str:
    return f"127.0.0.1:{cluster.base + 2001}"


def register(cluster: Cluster, name: str, port: int, protocol: str) -> None:
    cluster.run("allow", port)
    url = cluster.url(1, f"/v1/mesh/services/{name}")
    requests.put(url, json={"protocol": protocol}, timeout=10).raise_for_status()
    requests.put(f"{url}/instances/a", json={"address": f"host:{port}"}, timeout=10).raise_for_status()


def ask(cluster: Cluster, service: str, path: str, **fields: str) -> int:
    url = f"http://{mesh_address(cluster)}{path}"
    return requests.get(url, headers={"Host": service, **fields}, timeout=10).status_code


def check_flask(cluster: Cluster, receiver: Receiver) -> None:
    """With the SDK's default sampler, all 400 requests and all 20 exceptions reach the collector."""
    application, provider = flask.Flask("shop"), TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(f"{receiver.url}/v1/traces")))
    FlaskInstrumentor().instrument_app(application, tracer_provider=provider)
    application.add_url_rule("/items/<int:number>", "item", lambda number: str(1 / (number % 20)))
    application.logger.disabled = logging.getLogger("werkzeug").disabled = True
    server = make_server("127.0.0.1", 0, application, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    register(cluster, "shop", server.port, "http")
    statuses = [ask(cluster, "shop", f"/items/{number}") for number in range(400)]
    assert (statuses.count(200), statuses.count(500)) == (380, 20), statuses

    def own_spans() -> list[Any]:
        provider.force_flush()
        return [span for node, span in receiver.items("traces") if node == 0]

    wait("400 traces", lambda: len({span.trace_id for span in own_spans()}) == 400)
    assert sum(any(it.name == "exception" for it in span.events) for span in own_spans()) == 20
    parents = {span.parent_span_id for span in own_spans()} - {b""}
    assert 0 < len(parents) < 400, f"the mesh has sampled {len(parents)} requests"
    wait("every parent", lambda: parents <= {span.span_id for _, span in receiver.items("traces")})


def check_grpc(cluster: Cluster, _: Receiver) -> None:
    """INTERNAL fails the spans of a call, also when it follows a message."""

    def fail(request: bytes, context: Any) -> Any:
        yield request
        context.abort(grpc.StatusCode.INTERNAL, "broken")

    methods = {"List": grpc.unary_stream_rpc_method_handler(fail)}
    server = grpc.server(ThreadPoolExecutor(), [grpc.method_handlers_generic_handler("shop.Orders", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    register(cluster, "orders", port, "grpc")
    with grpc.insecure_channel(
        f"ipv4:{mesh_address(cluster)}", [("grpc.default_authority", "orders")]
    ) as channel:
        call = channel.unary_stream("/shop.Orders/List")(b"order", timeout=10)
        assert (next(call), call.code()) == (b"order", grpc.StatusCode.INTERNAL)
    server.stop(0)
    [found] = cluster.get(1, "/v1/traces?service=orders&error=true")["traces"]
    spans = cluster.get(1, f"/v1/traces/{found['trace_id']}")["spans"]
    assert [span["name"] for span in spans] == ["shop.Orders/List"] * 2, spans
    expected = {"rpc.status_code": "INTERNAL", "error.type": "INTERNAL", "coterie.instance": "a"}
    assert all(expected.items() <= span["attributes"].items() for span in spans), spans


def check_container(cluster: Cluster, _: Receiver) -> None:
    """A C program that knows nothing of tracing writes a key and asks another container, in one trace."""
    with tempfile.TemporaryDirectory() as folder:
        for source in [ROOT / "docs/examples/counter.c", ROOT / "tests/vm/clients/telemetry/front.c"]:
            binary = f"{folder}/{source.stem}.wasm"
            subprocess.check_call(
                ["clang", "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-o", binary, source]
            )
            cluster.run("run", binary)
    trace = "4bf92f3577b34da6a3ce929d0e0e4736"
    assert ask(cluster, "front", "/", traceparent=f"00-{trace}-00f067aa0ba902b7-01") == 200

    def outline() -> set[tuple[int, str]]:
        return {(span["depth"], span["name"]) for span in cluster.get(1, f"/v1/traces/{trace}")["spans"]}

    expected = {(2, "container front"), (3, "SET /kv"), (3, "net counter"), (6, "container counter")}
    wait("the whole trace", lambda: expected <= outline())
    print(cluster.run("trace", trace))
    assert [it["trace_id"] for it in cluster.get(1, "/v1/traces?service=counter")["traces"]] == [trace]


def main() -> None:
    cluster, receiver = Cluster(), Receiver()
    cluster.up("--nodes", 1, "--otlp", receiver.url)
    for case in sys.argv[3:]:
        {"flask": check_flask, "grpc": check_grpc, "container": check_container}[case](cluster, receiver)


if __name__ == "__main__":
    main()
