"""Calls over gRPC and the JSON gateway. Both return the gateway's form, so that its encoding is compared too."""

import http.client
import json
import queue
import threading
from contextlib import suppress

import grpc
from aetcd.rpc import rpc_pb2, rpc_pb2_grpc
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from stores import Json

TIMEOUT_S = 20
HEADERS = {"Content-Type": "application/json"}


def to_json(message: Message, numbers: bool = False) -> Json:
    return MessageToDict(message, preserving_proto_field_name=True, use_integers_for_enums=numbers)


class Node:
    def __init__(self, address: str) -> None:
        self.address = address
        self.channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
        self.methods = vars(rpc_pb2_grpc.KVStub(self.channel)) | vars(rpc_pb2_grpc.LeaseStub(self.channel))
        self.http = http.client.HTTPConnection(address, timeout=TIMEOUT_S)

    def call(self, method: str, request: Json, is_json: bool = False) -> Json:
        name = "Compaction" if method == "Compact" else method
        message = getattr(rpc_pb2, f"{name}Request")(**request)
        if is_json:
            return self.post(name.lower(), message)
        try:
            if method == "LeaseKeepAlive":
                (answer,) = self.methods[method](iter([message]), timeout=TIMEOUT_S)
                return to_json(answer)
            return to_json(self.methods[method](message, timeout=TIMEOUT_S))
        except grpc.RpcError as error:
            return {"code": error.code().value[0], "message": error.details()}

    def post(self, name: str, message: Message) -> Json:
        path = f"lease/{name.removeprefix('lease')}" if name.startswith("lease") else f"kv/{name}"
        body = json.dumps(to_json(message, numbers=message.ByteSize() % 2 == 0))
        try:
            self.http.request("POST", f"/v3/{path}", body, HEADERS)
            response = self.http.getresponse()
            answer = json.load(response)
        except (OSError, ValueError, http.client.HTTPException) as error:
            return {"no answer": repr(error), "from": self.address}
        if response.status != 200:
            # Only etcd 3.4 repeats the message in `error`.
            return {"status": response.status, "code": answer.get("code"), "message": answer.get("message")}
        return answer["result"] if name == "leasekeepalive" else answer

    def close(self) -> None:
        self.channel.close()
        self.http.close()


class GrpcStream:
    """A stream for any number of watches."""

    def __init__(self, node: Node) -> None:
        self.requests: queue.Queue[Message | None] = queue.Queue()
        self.responses: queue.Queue[Json] = queue.Queue()
        self.call = rpc_pb2_grpc.WatchStub(node.channel).Watch(iter(self.requests.get, None))
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        with suppress(grpc.RpcError):
            for response in self.call:
                self.responses.put(to_json(response))
        self.responses.put({"ended": f"{self.call.code()}: {self.call.details()}"})

    def send(self, request: Json) -> None:
        self.requests.put(rpc_pb2.WatchRequest(**request))

    def receive(self) -> Json:
        try:
            return self.responses.get(timeout=TIMEOUT_S)
        except queue.Empty:
            return {"ended": "timeout"}

    def close(self) -> None:
        self.requests.put(None)
        self.call.cancel()


class JsonStream:
    """A stream for one watch."""

    def __init__(self, node: Node) -> None:
        self.http = http.client.HTTPConnection(node.address, timeout=TIMEOUT_S)

    def send(self, request: Json) -> None:
        self.http.request("POST", "/v3/watch", json.dumps(to_json(rpc_pb2.WatchRequest(**request))), HEADERS)
        self.response = self.http.getresponse()

    def receive(self) -> Json:
        try:
            line = self.response.readline()
        except (OSError, http.client.HTTPException) as error:
            return {"ended": repr(error)}
        return json.loads(line or "{}").get("result", {"ended": line})

    def close(self) -> None:
        self.http.close()
