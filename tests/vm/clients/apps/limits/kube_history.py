"""kube-apiserver lists events in pages, while one large Secret is updated again and again."""

import base64

import stores
from kubernetes import Server
from stores import same

EVENTS = 30
UPDATES = 24
SECRET_BYTES = 500_000


def main() -> None:
    server = Server(stores.under_test())
    for number in range(EVENTS):
        event = {"metadata": {"name": f"e{number}"}, "involvedObject": {"namespace": "default"}}
        server.insist("POST", "events", event)
    first = server.insist("GET", "events?limit=10")
    server.insist("POST", "secrets", {"metadata": {"name": "large"}})
    for number in range(UPDATES):
        data = {"a": base64.b64encode(bytes([number]) * SECRET_BYTES).decode()}
        server.insist("PUT", "secrets/large", {"metadata": {"name": "large"}, "data": data})
    rest = server.insist("GET", f"events?limit={EVENTS}&continue={first['metadata']['continue']}")
    same(len(first["items"] + rest["items"]), EVENTS)
    same(rest["metadata"]["resourceVersion"], first["metadata"]["resourceVersion"])


main()
