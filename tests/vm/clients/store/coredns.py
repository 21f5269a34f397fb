"""CoreDNS serves records from its etcd back end, also after the leader is killed."""

import json
import subprocess

import stores
from stores import HOST, gateway, same, until

store, port = stores.under_test(), stores.port_of(stores.free_address())
leader = store.leader()
follower = store.endpoints[leader - 1]


def register(path: str, lease: int = 0, **record: object) -> None:
    key, value = f"/skydns/test/{path}", json.dumps(record)
    until("a write", lambda: gateway(follower, "kv/put", key=key, value=value, lease=lease))


def dig(*question: str) -> list[str]:
    words = ["dig", "-r", f"@{HOST}", "-p", str(port), "+short", "+tries=1", *question]
    return sorted(subprocess.run(words, capture_output=True, text=True, check=False).stdout.splitlines())


register("web/one", host="192.0.2.1", port=80)
register("web/two", host="192.0.2.2", port=81)
register("webmail", text="hello")
settings = stores.temporary_folder() / "Corefile"
urls = " ".join(f"http://{it}" for it in store.endpoints)
settings.write_text(f"test:{port} {{\n bind {HOST}\n errors\n etcd {{\n  endpoint {urls}\n }}\n}}\n")
stores.start("coredns", ["coredns", "-conf", settings])
until("CoreDNS answers", lambda: dig("web.test") == ["192.0.2.1", "192.0.2.2"])
same(dig("two.web.test", "SRV"), ["10 100 81 two.web.test."])
same(dig("webmail.test", "TXT"), ['"hello"'])

register("brief", int(gateway(follower, "lease/grant", TTL=4)["ID"]), host="192.0.2.3")
same(dig("brief.test"), ["192.0.2.3"])
until("the record expires", lambda: not dig("brief.test"), 15)

store.kill(leader)
register("web/one", host="192.0.2.4")
gateway(follower, "kv/deleterange", key="/skydns/test/web/two")
until("CoreDNS has the changes", lambda: dig("web.test") == ["192.0.2.4"])
