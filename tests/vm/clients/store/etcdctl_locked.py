"""etcdctl with TLS, as the user of the prefix "shop:", whose variables `coterie user add` has written."""

import os

from etcdctl import Etcdctl, Running
from stores import same

DENIED = "etcdserver: permission denied"
URL = os.environ["COTERIE_ETCD"]


def client(**settings: str) -> Etcdctl:
    settings["cacert"] = os.environ["COTERIE_CA"]
    return Etcdctl(URL, environment={f"ETCDCTL_{name.upper()}": it for name, it in settings.items()})


by_password = client(user=f"shop:{os.environ['COTERIE_TOKEN']}")
by_certificate = client(cert=os.environ["COTERIE_CERT"], key=os.environ["COTERIE_CERT_KEY"])
for ctl in by_password, by_certificate:
    watcher = Running(ctl, f"watch shop: --prefix --rev {ctl.revision('put shop:a apple')}")
    same(watcher.read(3), ["PUT", "shop:a", "apple"])
    watcher.interrupt()
    same(ctl("lock shop:lock echo held"), "held")
    for line in "get other", "put other x", "del other", "get shop --prefix", "del shop: --from-key":
        ctl.fails(line, DENIED)
    ctl.fails("get shop: shop<", DENIED)
    ctl.fails("watch other", "canceled")
    ctl.fails("txn", DENIED, 'value("other") = "x"\n\n\n\n')
    ctl.fails("txn", DENIED, "\nput shop:a changed\n\nget other\n\n")
    same(ctl("get shop: --prefix"), "shop:a apple")

client(user="shop:wrong").fails("get shop:a", "authentication failed, invalid user ID or password")
client().fails("get shop:a", "user name is empty")
Etcdctl(URL.replace("https:", "http:")).fails("get shop:a --command-timeout 1s", "Error")
