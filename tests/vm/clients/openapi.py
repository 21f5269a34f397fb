"""Checks docs/openapi.yaml against the schema of OpenAPI, and the responses of a cluster against that file.

Usage: openapi.py FIRST_HTTP_PORT TOKEN_FILE MODULE, for a new cluster of three nodes. Every operation is used.
       openapi.py --response METHOD TARGET JSON checks one successful response.
"""

import hashlib
import http.client
import json
import re
import ssl
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import parse_qsl, quote, urlsplit

LACKING = 77
META_SCHEMA = Path("/usr/share/openapi-specification/schemas/v3.0/schema.json")
try:
    import jsonschema
    import yaml

    jsonschema.Draft4Validator.check_schema(META := json.loads(META_SCHEMA.read_text()))
except (ImportError, FileNotFoundError):
    sys.exit(LACKING)

SPEC = yaml.safe_load((Path(__file__).parents[3] / "docs/openapi.yaml").read_text())
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
NEW_TOKEN = "0123456789abcdef" * 4
TIMEOUT = 30


def resolved(node):
    """The same without references, which all have to exist."""
    if isinstance(node, list):
        return [resolved(item) for item in node]
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        _, components, kind, name = node["$ref"].split("/")
        return resolved(SPEC[components][kind][name])
    return {key: resolved(value) for key, value in node.items()}


def strict(schema):
    """A schema of OpenAPI as JSON Schema, to which a field that is not described is an error."""
    schema = dict(schema)
    if schema.pop("nullable", False):
        schema["type"] = [schema["type"], "null"]
    if "properties" in schema:
        schema["properties"] = {name: strict(field) for name, field in schema["properties"].items()}
        schema.setdefault("additionalProperties", False)
    if "oneOf" in schema:
        schema["oneOf"] = [strict(choice) for choice in schema["oneOf"]]
    if "items" in schema:
        schema["items"] = strict(schema["items"])
    return schema


def validate(value, schema):
    jsonschema.Draft4Validator(strict(resolved(schema))).validate(value)


class Cluster:
    """A client that checks each response, and notes which operations it has seen succeed."""

    def __init__(self, port, token):
        self.port, self.token, self.paths = port, token, resolved(SPEC["paths"])
        self.unused = {(m, p) for p, item in self.paths.items() for m in item if m != "parameters"}

    def open(self, method, target, body=None, node=1, headers=None, tls=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port + node - 1, timeout=TIMEOUT)
        if tls:
            connection.connect()
            connection.sock = tls.wrap_socket(connection.sock, server_hostname="127.0.0.1")
        headers = {"Authorization": f"Bearer {self.token}", **(headers or {})}
        if isinstance(body, dict):
            body, headers["Content-Type"] = json.dumps(body), "application/json"
        connection.request(method.upper(), target, body, headers)
        return connection.getresponse()

    def check(self, method, target, status, kind, value):
        url = urlsplit(target)
        patterns = {p: re.sub("{.*?}", "[^/]+", p.replace("{key}", ".+")) for p in self.paths}
        matches = [p for p, pattern in patterns.items() if re.fullmatch(pattern, url.path)]
        path = min(matches, key=lambda path: path.count("{"))
        operation = self.paths[path][method]
        names = {parameter["name"] for parameter in operation.get("parameters", [])}
        assert {name for name, _ in parse_qsl(url.query)} <= names, f"{target}: undescribed parameter"
        responses = operation["responses"]
        validate(value, responses.get(str(status), responses["default"])["content"][kind]["schema"])
        if status == 200:
            self.unused.discard((method, path))

    def ask(self, method, target, body=None, status=200, until=lambda _: True, **options):
        """Repeats a request until its response has this status and meets the condition."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            response = self.open(method, target, body, **options)
            kind, text = response.headers.get_content_type(), response.read().decode(errors="replace")
            value = json.loads(text) if kind == "application/json" else text
            print(method, target, response.status, kind)
            self.check(method, target, response.status, kind, value)
            if response.status == status and until(value):
                return value
            assert time.monotonic() < deadline, f"{method} {target}: {response.status} {text}"
            time.sleep(0.2)

    def get(self, target, **options):
        return self.ask("get", target, **options)


def store_and_ledger(cluster):
    cluster.ask("put", "/v1/kv/a?ttl=600", "b", headers={"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"})
    cluster.get("/v1/kv/a")
    cluster.get("/v1/kv/a", headers={"Range": "bytes=0-0"}, status=206)
    cluster.get("/v1/kv?prefix=a&limit=5", until=lambda page: page["keys"])
    cluster.ask("delete", "/v1/kv/a")
    cluster.get("/v1/kv/a", status=404)
    cluster.ask("post", "/v1/ledger", "an entry")
    cluster.get("/v1/ledger/1")
    cluster.get("/v1/ledger?from=1&limit=5&wait=1")
    cluster.get("/v1/ledger?since=0")
    cluster.get("/v1/ledger/consistency?from=1")
    cluster.ask("post", f"/v1/machine/ledger/prune?block=1&head={0:064}", "the vault")
    cluster.get("/v1/ledger/tlog/tile/0/000.p/1")
    cluster.ask("post", "/v1/ledger/verify")
    cluster.get("/v1/ledger/verify", until=lambda report: report["state"] == "verified")


def traces(cluster):
    now = time.time_ns()
    span = {"traceId": TRACE, "spanId": "00f067aa0ba902b7", "name": "client"}
    span |= {"startTimeUnixNano": str(now), "endTimeUnixNano": str(now + 1000)}
    span |= {"events": [{"name": "sent", "timeUnixNano": str(now)}]}
    cluster.ask("post", "/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})
    cluster.ask("post", "/v1/metrics", {"resourceMetrics": []})
    cluster.ask("post", "/v1/logs", {"resourceLogs": []})
    cluster.get(f"/v1/traces/{TRACE}", until=lambda trace: any(it["events"] for it in trace["spans"]))
    cluster.get(f"/v1/traces/{TRACE}?format=text")
    cluster.get("/v1/traces?limit=50&min_ms=0", until=lambda report: report["traces"])
    cluster.ask("put", "/v1/tracing/sampling", "5/s")


def mesh(cluster):
    service, table = "/v1/mesh/services/orders", "/v1/mesh/routes/orders"
    # The nodes' own HTTP ports stand in for instances, and their mesh ports for another region.
    changes = [
        (service, {"check": {"enabled": False}}),
        (f"{service}/instances/a", {"address": "10.77.0.2:80"}),
        (f"{service}/instances/b", {"address": "10.77.0.3:80", "metadata": {"version": "v2"}}),
        (table, {"rules": [{"backends": [{"service": "orders"}]}]}),
        ("/v1/mesh/regions/west", {"addresses": ["10.77.0.3:8080"]}),
    ]
    for path, settings in changes:
        cluster.ask("put", path, settings)
        cluster.get(path)
    cluster.ask("post", f"{table}/canary", {"to": {"metadata": {"version": "v2"}}})
    cluster.get(f"{table}/canary", until=lambda canary: canary["evidence"])
    cluster.get("/v1/mesh/health/orders", until=lambda report: report["instances"])
    cluster.get("/v1/mesh/explain?url=http://orders/&method=GET&header=a:b")
    cluster.ask("put", "/v1/mesh/config?dry_run=true&prune=true", cluster.get("/v1/mesh/config"))
    return [f"{table}/canary"] + [path for path, _ in reversed(changes)]


def containers(cluster, module):
    digest = cluster.ask("put", "/v1/images/web", module)["digest"]
    cluster.ask("put", "/v1/groups/all", {"rule": "spread"})
    cluster.ask("put", "/v1/schedule/settings", {"defragment": False})
    cluster.ask("put", "/v1/containers/web", {"image": "web"})
    status = cluster.get("/v1/containers/web/status", until=lambda it: it["containers"][0]["ready"])
    for path in ["groups/all", "containers/web", "containers/web/explain", "containers/web/logs?from=0"]:
        cluster.get(f"/v1/{path}")
    cluster.get(f"/v1/images/{digest}/blocks/0")
    cluster.ask("post", "/v1/containers/web/migrate?dry_run=true")
    owner = cluster.ask("post", "/v1/containers/web/migrate")["to"]
    cluster.get("/v1/schedule/migrations", until=lambda report: report["ended"])
    cluster.ask("post", "/v1/containers/web/snapshot", node=owner)
    cluster.ask("post", "/v1/containers/web/restart?dry_run=true")
    cluster.ask("post", "/v1/containers/web/scale", {"replicas": 1})
    cluster.get("/v1/containers/web/usage")
    cluster.ask("put", "/v1/containers/web", {"image": "web", "environment": {"VERSION": "2"}})
    cluster.get(
        "/v1/containers/web/status", until=lambda it: [one["revision"] for one in it["replicas"]] == [2]
    )
    cluster.get("/v1/containers/web/revisions")
    cluster.ask("post", "/v1/containers/web/rollback?dry_run=true")
    for method in ["put", "get", "delete"]:
        cluster.ask(method, f"/v1/schedule/nodes/{status['replicas'][0]['node']}/drain")
    return ["/v1/containers/web", "/v1/groups/all", "/v1/images/web"]


def events(cluster):
    waiting = {"/v1/raft/status", "/v1/links", "/v1/log?limit=1", "/v1/kv/none", "/v1/console", "ping"}
    target = "/v1/events?" + "&".join(f"watch={quote(path)}" for path in waiting - {"ping"})
    stream, schemas = cluster.open("get", target), SPEC["components"]["schemas"]
    cluster.check("get", target, stream.status, stream.headers.get_content_type(), "")
    while waiting:
        name, data, _ = (stream.readline().decode().strip() for _ in range(3))
        event = json.loads(data.removeprefix("data: "))
        validate(event, schemas[{"event: ping": "PingEvent", "event: report": "ReportEvent"}[name]])
        if "path" in event:
            kind = "application/json" if event["status"] == 200 else "text/plain"
            cluster.check("get", event["path"], event["status"], kind, event["body"])
        waiting.discard(event.get("path", "ping"))
    stream.close()


def nodes(cluster):
    """The reports of a leader and of followers, also of one that is disconnected."""
    cluster.ask("post", "/v1/shell", "raft status")
    cluster.ask("post", "/v1/shell", "nonsense", status=400)
    cluster.get("/", headers={"Accept": "text/html"})
    for node in [1, 2, 3] * 2:
        for path in ["status", "nodes", "elections", "log?limit=100"]:
            cluster.get(f"/v1/raft/{path}", node=node)
        response = cluster.open("get", "/v1/raft/replication", node=node)
        if response.status == 200:
            cluster.check("get", "/v1/raft/replication", 200, "application/json", json.load(response))
    cluster.ask("put", "/v1/links/disconnected", node=3)
    cluster.get("/healthz", node=3, status=503)
    cluster.get("/v1/raft/status", node=3, until=lambda status: status["leader"] is None)
    cluster.ask("delete", "/v1/links/disconnected", node=3)


def security(cluster, folder):
    cluster.ask("put", "/v1/users/shop", {"rules": "on ~shop:* +@all"})
    cluster.ask("post", "/v1/users/shop", {"rules": "-del"})
    cluster.get("/v1/users/shop")
    cluster.ask("post", "/v1/identities/shop")
    cluster.ask("put", "/v1/secrets/db", "value")
    make = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout - -addext"
    pem = subprocess.check_output(["openssl", *make.split(), "subjectAltName=DNS:a.test"])
    cluster.ask("put", "/v1/certificates/own", pem)
    cluster.ask("put", "/v1/host-names/b.test")
    cluster.ask("put", "/v1/client-authorities/company", pem)
    cluster.ask("put", "/v1/server-authorities/company", pem)
    cluster.ask("put", "/v1/front-door", {"http_port": 8000})
    # That is a port of the cluster itself, to which no order is sent.
    cluster.ask("put", "/v1/acme", {"directory": "https://10.77.0.1/", "terms_agreed": True})
    cluster.ask("put", "/v1/acme/hosts/c.test")
    cluster.ask("post", "/v1/acme/hosts/c.test")
    cluster.ask("put", "/v1/security/key", (folder / "keys/node-1.link").read_bytes())
    digest = hashlib.sha256(NEW_TOKEN.encode()).hexdigest()
    cluster.ask("post", "/v1/backups/signature", digest)
    cluster.ask("put", "/v1/backups/latest")
    cluster.ask("put", "/v1/security/token", digest)
    cluster.token = NEW_TOKEN
    (folder / "http-token").write_text(NEW_TOKEN)
    cluster.ask("delete", "/v1/security/token")
    cluster.ask("put", "/v1/security/rotation")
    cluster.ask("get", "/v1/users", headers={"Authorization": "Bearer wrong"}, status=401)
    authority = ssl.create_default_context(cadata=cluster.get("/v1/security/ca"))
    cluster.ask("put", "/v1/security/lock")
    cluster.get("/v1/users", status=403)
    cluster.ask("delete", "/v1/security/lock", tls=authority)
    certificates = ["/v1/certificates/own", "/v1/host-names/b.test", "/v1/client-authorities/company"]
    certificates += ["/v1/server-authorities/company", "/v1/acme/hosts/c.test", "/v1/acme", "/v1/front-door"]
    return ["/v1/users/shop", "/v1/secrets/db", *certificates, "/v1/security/rotation"]


def is_on_trial(cluster, node):
    try:
        return cluster.get("/v1/machine/settings", node=node)["is_on_trial"]
    except (OSError, http.client.HTTPException):
        return False


def machine(cluster):
    """These nodes do not boot from a disk, so they only refuse images. The test 'boot-trial' has the rest."""
    middle = cluster.get("/v1/machine")["disk_sectors"] // 2
    cluster.get("/v1/machine/disk?sector=0&count=2")
    key = cluster.get("/v1/ledger/keys")["members"]["1"]
    cluster.ask("post", f"/v1/machine/ledger/invitation?node=9&key={key}")
    for method, path in [("put", "image"), ("post", "image/try"), ("post", "image/confirm")]:
        query = f"?sha256={key}" if method == "put" else ""
        cluster.ask(method, f"/v1/machine/{path}{query}", "" if method == "post" else "x", status=409)
        cluster.unused.remove((method, f"/v1/machine/{path}"))
    cluster.ask("post", "/v1/machine/settings/try?seconds=60", "coterie.zone=b", node=2)
    cluster.ask("post", "/v1/shell", "reboot", node=2)
    while not is_on_trial(cluster, 2):
        time.sleep(0.2)
    cluster.ask("post", "/v1/machine/settings/confirm", node=2)
    cluster.get("/v1/machine/log", node=2)
    cluster.ask("post", "/v1/machine/disk/seize", node=3)
    cluster.ask("put", f"/v1/machine/disk?sector={middle}", bytes(512), node=3)


def main(port, token_file, module):
    jsonschema.Draft4Validator(META).validate(SPEC)
    resolved(SPEC)
    for path, item in SPEC["paths"].items():
        declared = [parameter["name"] for parameter in item.get("parameters", [])]
        assert re.findall("{(.*?)}", path) == declared, f"{path} declares {declared}"
    cluster = Cluster(int(port), Path(token_file).read_text().strip())
    cluster.ask("post", "/v1/machine/ledger/link", "{}")
    store_and_ledger(cluster)
    traces(cluster)
    items = mesh(cluster) + containers(cluster, Path(module).read_bytes())
    items += security(cluster, Path(token_file).parent)
    events(cluster)
    needs_more = {"/v1/events", "/v1/ledger/consistency", "/v1/mesh/explain", "/v1/raft/replication"}
    needs_more |= {"/v1/machine/disk", "/v1/machine/log"}
    for path, item in SPEC["paths"].items():
        if "get" in item and "{" not in path and path not in needs_more:
            cluster.get(path)
    for path in items:
        cluster.ask("delete", path)
    nodes(cluster)
    machine(cluster)
    assert not cluster.unused, f"never used: {sorted(cluster.unused)}"


if __name__ == "__main__":
    if sys.argv[1] == "--response":
        Cluster(0, "").check(
            sys.argv[2].lower(), sys.argv[3], 200, "application/json", json.loads(sys.argv[4])
        )
    else:
        main(*sys.argv[1:])
