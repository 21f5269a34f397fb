"""What the tests of tracing share: a cluster, and a receiver that decodes with OTLP's official messages."""

import base64
import gzip
import json
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import requests
from google.protobuf.json_format import ParseDict
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

ROOT = Path(__file__).resolve().parents[4]
GZIP = b"\x1f\x8b"
MESSAGES: dict[str, Any] = {
    "traces": ExportTraceServiceRequest,
    "metrics": ExportMetricsServiceRequest,
    "logs": ExportLogsServiceRequest,
}


class Cluster:
    """The cluster whose port base and name are the program's first arguments. The caller stops it."""

    def __init__(self) -> None:
        self.base, self.name = int(sys.argv[1]), sys.argv[2]

    def run(self, *words: object) -> str:
        command = [ROOT / "scripts/cluster", "--name", self.name, *words]
        return subprocess.check_output([str(word) for word in command], text=True)

    def up(self, *options: object) -> int:
        """Returns the leader."""
        self.run("up", "--port-base", self.base, "--memory", 64, *options)
        wait("the agreed settings", lambda: self.get(1, "/v1/raft/status")["last_applied"] >= 2)
        return int(json.loads(self.run("status", "--json"))["leader"])

    def url(self, node: int, path: str = "") -> str:
        return f"http://127.0.0.1:{self.base + 1000 + node}{path}"

    def get(self, node: int, path: str) -> Any:
        response = requests.get(self.url(node, path), timeout=10)
        response.raise_for_status()
        return response.json()


def with_base64_ids(members: dict[str, Any]) -> dict[str, Any]:
    """OTLP's JSON differs from that of Protocol Buffers in its IDs."""
    for key in members.keys() & {"traceId", "spanId", "parentSpanId"}:
        members[key] = base64.b64encode(bytes.fromhex(members[key])).decode()
    return members


def decode(signal: str, body: bytes) -> Any:
    """Decodes a request in either encoding. Unknown fields are an error."""
    if body.startswith(b"{"):
        return ParseDict(json.loads(body, object_hook=with_base64_ids), MESSAGES[signal]())
    message = MESSAGES[signal].FromString(body)
    size = message.ByteSize()
    message.DiscardUnknownFields()
    assert message.ByteSize() == size, f"unknown fields in {signal}"
    return message


class Receiver:
    """Accepts all requests except to unavailable paths, and decodes them when asked."""

    def __init__(self) -> None:
        self.bodies: list[tuple[str, bytes]] = []
        self.unavailable: set[str] = set()
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if self.path in receiver.unavailable:
                    self.close_connection = True
                    return
                receiver.bodies.append((self.path, gzip.decompress(body) if body[:2] == GZIP else body))
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def items(self, signal: str) -> Iterator[tuple[int, Any]]:
        """All spans, metrics or log records so far, each with its node; that of an application is 0."""
        name = "spans" if signal == "traces" else signal
        for body in [body for path, body in self.bodies if path == f"/v1/{signal}"]:
            for group in getattr(decode(signal, body), f"resource_{name}"):
                node = sum(it.value.int_value for it in group.resource.attributes if it.key == "coterie.node")
                for scope in getattr(group, f"scope_{name}"):
                    for item in getattr(scope, "log_records" if signal == "logs" else name):
                        yield node, item


def wait(what: str, has_happened: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not has_happened():
        assert time.monotonic() < deadline, f"timeout: {what}"
        time.sleep(0.1)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def serving(port: int, *command: object) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program that listens on a port."""

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([str(word) for word in command], stdout=sys.stderr) as process:
        try:
            wait(f"{command[0]} listens", is_listening)
            yield process
        finally:
            process.kill()
