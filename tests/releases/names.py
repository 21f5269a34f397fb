"""The names that users and programs rely on: commands, options, settings, routes, fields and metrics."""

import json
import re
import subprocess
from contextlib import suppress

from cluster import ROOT, Cluster

Names = dict[str, set[str]]

SCRIPTS = ["cluster", "bench", "test", "image", "audit", "fuzz", "setup"]
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]+")
PAGES = [
    "/",
    "/healthz",
    "/livez",
    "/metrics",
    "/v1/kv",
    "/v1/ledger",
    "/v1/ledger/1",
    "/v1/links",
    "/v1/mesh",
    "/v1/mesh/services/orders",
    "/v1/raft/elections",
    "/v1/raft/nodes",
    "/v1/raft/status",
    "/v1/schedule",
    "/v1/schedule/settings",
    "/v1/tracing",
]
# Commands of the shell that change something are listed, but not run.
CHANGES = re.compile(
    "^reboot|^poweroff|transfer|lock|dismiss|raft trace|keep|remove|append|set|shape|again|enable|migrate|drain"
)
WITH_ARGUMENT = {"kv get": "kv get x", "ledger get": "ledger get 1", "ledger proof": "ledger proof 1"}


def collect(cluster: Cluster) -> Names:
    """All names of this checkout, by group. Starts the cluster."""
    names = of_scripts() | of_documents()
    cluster.run("up", "--port-base", cluster.port_base, "--memory", 64)
    names["POST /v1/ledger"] = fields(cluster.json("/v1/ledger", "POST", b"one"))
    cluster.json("/v1/mesh/services/orders/instances/a", "PUT", b'{"address": "host:3000"}')
    names["scripts/cluster status --json"] = fields(json.loads(cluster.run("status", "--json")))
    names |= of_shell(cluster) | of_pages(cluster)
    commands = cluster.redis()("COMMAND")
    names["Redis commands"] = {f"{name.decode()} {arity}" for name, arity, *_ in commands}
    return names


def fields(value: object, path: str = "") -> set[str]:
    """The paths of all fields in a JSON value, such as `.nodes[].id`."""
    found = set()
    if isinstance(value, dict):
        for name, inner in value.items():
            found |= {f"{path}.{name}"} | fields(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            found |= fields(inner, f"{path}[]")
    return found


def output(*words: str) -> str:
    return subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False).stdout


def of_scripts() -> Names:
    names = {
        f"options of scripts/{script}": set(OPTION.findall(output(f"scripts/{script}", "--help")))
        for script in SCRIPTS
    }
    commands = set(re.findall(r"^  ([a-z][a-z-]*)", output("scripts/cluster", "--help"), re.MULTILINE))
    for command in commands:
        help_text = output("scripts/cluster", command, "--help")
        names["options of scripts/cluster"].update(OPTION.findall(help_text))
    return names | {"commands of scripts/cluster": commands}


def of_documents() -> Names:
    openapi = (ROOT / "docs/openapi.yaml").read_text()
    operations = {
        f"{method.upper()} {path}"
        for path, body in re.findall(r"^  (/\S*):\n((?:(?:    .*)?\n)*)", openapi, re.MULTILINE)
        for method in re.findall(r"^    (get|put|post|delete|patch|head):", body, re.MULTILINE)
    }
    settings = output("git", "grep", "-hoE", r"coterie\.[a-z_]+", "--", "*.md", "*.rs")
    return {"operations": operations, "settings": set(settings.split())}


def of_shell(cluster: Cluster) -> Names:
    lines = [line.strip() for line in cluster.run("sh", 1, "help").splitlines() if line.startswith("  ")]
    commands = {re.split(r"  +| [\[A-Z]", line)[0] for line in lines}
    names = {"commands of the shell": commands}
    for command in sorted(command for command in commands if not CHANGES.search(command)):
        line = f"{WITH_ARGUMENT.get(command, command)} --json"
        # Only the leader shows some fields, and commands that lack an argument print no JSON.
        for node in (1, 2, 3):
            with suppress(ValueError):
                report = json.loads(cluster.attempt("sh", node, line).stdout)
                names.setdefault(f"shell: {line}", set()).update(fields(report))
    return names


def of_pages(cluster: Cluster) -> Names:
    pages = {path: cluster.text(path) for path in PAGES}
    names = {
        f"GET {path}": fields(json.loads(text)) for path, text in pages.items() if path.startswith("/v1")
    }
    names["routes"] = set(pages)
    names["metrics"] = set(re.findall(r"^# TYPE (\S+ \S+)", pages["/metrics"], re.MULTILINE))
    names["labels"] = {
        f"{metric}{{{label}}}"
        for metric, labels in re.findall(r"^([a-z_]+)\{([^}]*)\}", pages["/metrics"], re.MULTILINE)
        for label in re.findall(r'(\w+)="', labels)
    }
    return names
