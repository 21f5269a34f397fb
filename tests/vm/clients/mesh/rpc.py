"""A server and a client on grpcio.

rpc.py serve PORT
    Serves the methods below, and the health that the last line of the input names.
rpc.py METHOD PORT SERVICE CALLS ARGUMENT DEADLINE_SECONDS
    Makes all calls at once on one channel, and prints how many have ended with each status.
"""

import json
import signal
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import grpc
from grpc_health.v1 import health, health_pb2_grpc

SERVICE = "test.Calls"


def serve(port: str) -> None:
    barriers: dict[bytes, threading.Barrier] = {}

    def meet(calls: bytes, _context: grpc.ServicerContext) -> bytes:
        """Answers once so many calls are in progress."""
        barriers.setdefault(calls, threading.Barrier(int(calls))).wait()
        return b""

    def sleep(seconds: bytes, _context: grpc.ServicerContext) -> bytes:
        time.sleep(int(seconds))
        return b""

    unary = grpc.unary_unary_rpc_method_handler
    methods = grpc.method_handlers_generic_handler(SERVICE, {"Meet": unary(meet), "Sleep": unary(sleep)})
    server, states = grpc.server(ThreadPoolExecutor(1000), [methods]), health.HealthServicer()
    states.set(SERVICE, "SERVING")
    health_pb2_grpc.add_HealthServicer_to_server(states, server)
    server.add_insecure_port(f"127.0.0.1:{port}")
    server.start()
    for line in sys.stdin:
        states.set(SERVICE, line.strip())


def call(method: str, port: str, service: str, calls: str, argument: str, deadline_seconds: str) -> None:
    options = [("grpc.default_authority", service), ("grpc.enable_http_proxy", 0)]
    with grpc.insecure_channel(f"ipv4:127.0.0.1:{port}", options) as channel:
        stub = channel.unary_unary(f"/{SERVICE}/{method}")
        futures = [stub.future(argument.encode(), int(deadline_seconds)) for _ in range(int(calls))]
        print(json.dumps(Counter(future.code().name for future in futures)))


# Python's own handler would wait for calls that hang.
signal.signal(signal.SIGINT, signal.SIG_DFL)
if sys.argv[1] == "serve":
    serve(sys.argv[2])
else:
    call(*sys.argv[1:])
