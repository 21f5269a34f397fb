"""SeaweedFS keeps its directories in the store: one is nested deeply, and another has many files."""

import base64
import http.client
import json
import os
from contextlib import closing

import stores
from stores import HOST, TIMEOUT_S, Store, gateway, port_of, same, until
from transports import Node

FILES = 31_000
BATCH = 100


class Filer:
    """Files are so small that they stay in the store, so there is no volume server."""

    def __init__(self, store: Store) -> None:
        self.store, folder = store, stores.temporary_folder()
        master, master_grpc, self.address, grpc = (stores.free_address() for _ in range(4))
        settings = f'[etcd]\nenabled = true\nservers = "{",".join(store.endpoints)}"\nkey_prefix = "weed"\n'
        (folder / "filer.toml").write_text(settings)
        options = {"cwd": folder, "env": {"PATH": os.environ["PATH"], "HOME": str(folder)}}
        words = ["weed", "master", f"-ip={HOST}", f"-port={port_of(master)}", "-peers=none"]
        words += [f"-port.grpc={port_of(master_grpc)}", f"-mdir={folder}", "-telemetry=false"]
        stores.start("weed-master", words, **options)
        words = ["weed", "filer", f"-ip={HOST}", f"-port={port_of(self.address)}", "-saveToFilerLimit=1024"]
        words += [f"-port.grpc={port_of(grpc)}", f"-master={master}.{port_of(master_grpc)}"]
        stores.start("weed-filer", [*words, f"-localSocket={folder}/socket"], **options)
        until("the filer is ready", lambda: self.call("GET", "/")[0] == 200)

    def call(self, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        with closing(http.client.HTTPConnection(self.address, timeout=3 * TIMEOUT_S)) as connection:
            connection.request(method, path, body, {"Accept": "application/json"})
            response = connection.getresponse()
            return response.status, response.read()

    def count(self, prefix: str) -> int:
        found = gateway(self.store.endpoints[0], "kv/range", key=prefix, range_end=f"{prefix}~", limit=1)
        return int(found.get("count", 0))


def deep_path(filer: Filer) -> None:
    folder = "/deep" + f"/{'d' * 200}" * 19
    same(filer.call("PUT", f"{folder}/file", b"content")[0], 201)
    same(filer.call("GET", f"{folder}/file"), (200, b"content"))
    entries = json.loads(filer.call("GET", f"{folder}/")[1])["Entries"]
    same([it["FullPath"] for it in entries], [f"{folder}/file"])
    same(filer.call("DELETE", "/deep?recursive=true")[0], 204)
    same(filer.count("weed/deep"), 0)


def large_directory(filer: Filer) -> None:
    """The entry of one file is copied, which is much faster than uploads."""
    same(filer.call("PUT", "/large/first", b"x")[0], 201)
    endpoint = filer.store.endpoints[0]
    node = Node(endpoint)
    entry = base64.b64decode(gateway(endpoint, "kv/range", key="weed/large\0first")["kvs"][0]["value"])
    for start in range(0, FILES, BATCH):
        keys = (b"weed/large\0%d" % it for it in range(start, start + BATCH))
        puts = [{"request_put": {"key": key, "value": entry}} for key in keys]
        same(node.call("Txn", {"success": puts}).get("succeeded"), True)
    same(filer.call("GET", f"/large/{FILES - 1}"), (200, b"x"))
    same(filer.call("DELETE", "/large?recursive=true"), (204, b""))
    same(filer.count("weed/large"), 0)


stores.run_checks([deep_path, large_directory], Filer(stores.under_test()))
