"""kube-apiserver stores, updates, lists and watches objects that are as large as etcd allows by default."""

import json

import stores
from kubernetes import NAMESPACE, Server, Watcher
from stores import Json, same, until

BLOBS = "/apis/test.example/v1/namespaces/default/blobs"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SCHEMA = {"openAPIV3Schema": {"type": "object", "properties": {"text": {"type": "string"}}}}
DEFINITION = {
    "metadata": {"name": "blobs.test.example"},
    "spec": {
        "group": "test.example",
        "scope": "Namespaced",
        "names": {"plural": "blobs", "kind": "Blob"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


def blob(length: int) -> Json:
    name = {"name": f"b{length}"}
    return {"apiVersion": "test.example/v1", "kind": "Blob", "metadata": name, "text": "x" * length}


def config_map(server: Server) -> None:
    watcher = Watcher(server, "configmaps")
    data = {f"file-{number:04}.conf": "x" * 1_140 for number in range(900)}
    server.insist("POST", "configmaps", {"metadata": {"name": "large"}, "data": data})
    same(json.loads(server.call("GET", f"{NAMESPACE}/configmaps/large"))["data"], data)
    same(until("the event", lambda: watcher.events)[0][:2], ("ADDED", "large"))


def custom_resources(server: Server) -> None:
    server.call("POST", DEFINITIONS, DEFINITION)
    until("the definition is served", lambda: server.call("GET", BLOBS))
    for length in [1_100_000, 1_400_000]:
        created = json.loads(server.call("POST", BLOBS, blob(length)))
        server.call("PUT", f"{BLOBS}/b{length}", created | {"text": "y" * length})
    texts = [it["text"] for it in json.loads(server.call("GET", BLOBS))["items"]]
    same(texts, ["y" * 1_100_000, "y" * 1_400_000])
    with server.open("POST", BLOBS, blob(1_700_000)) as response:
        assert b"request is too large" in response.read()
    server.call("DELETE", BLOBS)
    same(json.loads(server.call("GET", BLOBS))["items"], [])


stores.run_checks([config_map, custom_resources], Server(stores.under_test()))
