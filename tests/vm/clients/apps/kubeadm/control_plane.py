"""kubeadm sets up a control plane on a locked cluster, with its own certificates and the manual's configuration.

There is no kubelet, so the test starts the three programs from kubeadm's manifests, on loopback.
"""

import http.client
import json
import re
import shutil
import ssl
import subprocess
import time
from base64 import b64decode
from contextlib import closing
from pathlib import Path

import yaml

import stores
from stores import HOST, TIMEOUT_S, Coterie, Json, same, until

EXAMPLE = stores.ROOT / "docs/examples/kubernetes"
PROGRAMS = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
# kubeadm refuses to advertise loopback. This address is reserved for documentation, and nothing connects to it.
ADVERTISED = "192.0.2.1"
APPS = "/apis/apps/v1/namespaces/default"
PODS = "/api/v1/namespaces/default/pods"
REPLICAS = 20
# On an empty store, the API server starts its controllers while it creates the namespace that they write to.
RACE_AT_FIRST_START = re.compile(r'namespaces \\?"kube-system\\?" not found')


class Kubeadm:
    """Keeps all files in a temporary folder."""

    def __init__(self, store: Coterie) -> None:
        self.folder = stores.temporary_folder()
        self.pki = self.folder / "pki"
        self.address = stores.free_address()
        # It finds no programs of the host, and a request for anything but loopback would end at a closed port.
        nowhere = f"http://{stores.free_address()}"
        self.environment = {"PATH": str(self.folder), "HOME": str(self.folder)}
        self.environment |= {"HTTPS_PROXY": nowhere, "HTTP_PROXY": nowhere}
        self.environment["KUBEADM_INIT_DRYRUN_DIR"] = str(self.folder)
        cluster = self.example("kubeadm.yaml")
        cluster["etcd"]["external"]["endpoints"] = [f"https://{it}" for it in store.endpoints]
        self.configure("init", cluster)
        self.configure("server", self.example("kubeadm-coterie.yaml"))
        self.configure("defaults", {it: cluster[it] for it in ["apiVersion", "kind", "kubernetesVersion"]})

    def example(self, name: str) -> Json:
        return yaml.safe_load((EXAMPLE / name).read_text().replace("/etc/kubernetes", str(self.folder)))

    def configure(self, name: str, cluster: Json) -> None:
        node = {
            "apiVersion": cluster["apiVersion"],
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": ADVERTISED, "bindPort": stores.port_of(self.address)},
            "nodeRegistration": {"name": "localhost", "criSocket": f"unix://{self.folder}/absent.sock"},
        }
        local = {"certificatesDir": str(self.pki), "controlPlaneEndpoint": self.address}
        (self.folder / f"{name}.yaml").write_text(yaml.safe_dump_all([node, cluster | local]))

    def attempt(self, phase: str, config: str = "init") -> tuple[int, str]:
        words = [str(shutil.which("kubeadm")), "init", "phase", *phase.split(), f"--config={config}.yaml"]
        result = subprocess.run(
            words,
            cwd=self.folder,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=3 * TIMEOUT_S,
            check=False,
        )
        return result.returncode, result.stdout

    def phase(self, phase: str, config: str = "init") -> None:
        status, output = self.attempt(phase, config)
        assert status == 0, f"{phase}: {output}"

    def etcd_objections(self) -> list[str]:
        """The preflight checks also want a kubelet and a container runtime, so only those of etcd count."""
        output = self.attempt("preflight -v=1")[1]
        assert "validating the external etcd version" in output, output
        return re.findall(r"\[(?:ERROR|WARNING) ExternalEtcd.*", output)

    def start(self, program: str) -> subprocess.Popen:
        manifest = yaml.safe_load((self.folder / f"{program}.yaml").read_text())
        name, *flags = manifest["spec"]["containers"][0]["command"]
        flags = [it.replace("/etc/kubernetes", str(self.folder)) for it in flags] + [f"--bind-address={HOST}"]
        if program != "kube-apiserver":
            flags.append(f"--secure-port={stores.port_of(stores.free_address())}")
            config = self.folder / f"{program.removeprefix('kube-')}.conf"
            config.write_text(config.read_text().replace(ADVERTISED, HOST))
        if program == "kube-controller-manager":
            flags.append(f"--flex-volume-plugin-dir={self.folder}/volumes")
        return stores.start(program, [shutil.which(name), *flags], cwd=self.folder, env=self.environment)


class Api:
    """The API server, with the certificate of kubeadm's administrator."""

    def __init__(self, kubeadm: Kubeadm) -> None:
        user = yaml.safe_load((kubeadm.folder / "super-admin.conf").read_text())["users"][0]["user"]
        identity = kubeadm.folder / "super-admin.pem"
        identity.write_bytes(b64decode(user["client-certificate-data"]) + b64decode(user["client-key-data"]))
        self.address = kubeadm.address
        self.tls = ssl.create_default_context(cafile=kubeadm.pki / "ca.crt")
        self.tls.load_cert_chain(identity)

    def call(self, method: str, path: str, body: Json | None = None) -> bytes:
        with closing(http.client.HTTPSConnection(self.address, context=self.tls, timeout=TIMEOUT_S)) as it:
            it.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
            response = it.getresponse()
            if response.status >= 300:
                raise http.client.HTTPException(f"{method} {path}: {response.status} {response.read()!r}")
            return response.read()

    def items(self, path: str) -> list[Json]:
        return json.loads(self.call("GET", path))["items"]


def certify(kubeadm: Kubeadm, store: Coterie) -> None:
    """The steps of the manual."""
    kubeadm.phase("certs etcd-ca", "defaults")
    kubeadm.phase("certs apiserver-etcd-client", "defaults")
    kubeadm.phase("certs etcd-server", "server")
    for key in ["etcd/ca.key", "apiserver-etcd-client.key"]:
        assert "BEGIN RSA PRIVATE KEY" in (kubeadm.pki / key).read_text(), f"{key} is not of RSA"
    etcd = kubeadm.pki / "etcd"
    store.run("certificate", "set", "kubernetes", f"{etcd}/server.crt", f"{etcd}/server.key")
    store.run("client-ca", "set", "kubernetes", f"{etcd}/ca.crt")
    store.run(
        "user", "add", "kube-apiserver-etcd-client", "--keys", "*", "--output", f"{kubeadm.folder}/user"
    )


def deploy(api: Api) -> None:
    """The controllers create pods, the scheduler finds no node for them, and the collector deletes them."""
    labels = {"app": "shop"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "shop", "image": "shop"}]}}
    spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
    until("a service account", lambda: api.items("/api/v1/namespaces/default/serviceaccounts"), 180)
    api.call("POST", f"{APPS}/deployments", {"metadata": {"name": "shop"}, "spec": spec})

    def reasons() -> list[str]:
        return [it["reason"] for pod in api.items(PODS) for it in pod["status"].get("conditions", [])]

    until("the scheduler has seen all pods", lambda: reasons() == ["Unschedulable"] * REPLICAS, 180)
    api.call("DELETE", f"{APPS}/deployments/shop")
    until("the pods are gone", lambda: not api.items(PODS), 180)


def errors(log: Path, before_ready: str) -> list[str]:
    """The errors of Kubernetes, and whatever its etcd client has to say."""
    lines = re.findall(r'^(?:[EF]\d{4} |\{"level":"(?:warn|error)").*', log.read_text(), re.MULTILINE)
    return [it for it in lines if not (it in before_ready and RACE_AT_FIRST_START.search(it))]


def main() -> None:
    store = Coterie()
    kubeadm = Kubeadm(store)
    certify(kubeadm, store)
    same(kubeadm.etcd_objections(), [])
    kubeadm.phase("certs all")
    kubeadm.phase(f"kubeconfig all --kubeconfig-dir={kubeadm.folder}")
    # Only a dry run writes the manifests to another folder than the host's.
    kubeadm.phase("control-plane all --dry-run")
    api = Api(kubeadm)
    started = time.monotonic()
    processes = [kubeadm.start("kube-apiserver")]
    until("the API server is ready", lambda: api.call("GET", "/readyz"), 180)
    print(f"the API server is ready after {time.monotonic() - started:.1f} s")
    before_ready = (stores.LOGS / "kube-apiserver.log").read_text()
    processes += map(kubeadm.start, PROGRAMS[1:])
    for phase in ["upload-config kubeadm", "upload-certs --upload-certs", "bootstrap-token", "addon all"]:
        kubeadm.phase(f"{phase} --kubeconfig=super-admin.conf")
    deploy(api)
    same([it.poll() for it in processes], [None] * len(PROGRAMS))
    same([line for it in PROGRAMS for line in errors(stores.LOGS / f"{it}.log", before_ready)], [])


if __name__ == "__main__":
    main()
