"""The file with the data of a release: the folder `release` of its cluster, and the files of its clients."""

import json
import shutil
import subprocess
from pathlib import Path

from cluster import IN_CHECKOUT, ROOT, STATE, Cluster

NAME = "cluster.tar.xz"
FOLDER = "release"
MASTER_KEYS = ".keys"
# Images are built from their commits, and the rest describes one run on one host.
LEFT_OUT = ["images", "image", "etcd-port", "*.log", "*.log.*", "*.sock", "*.pid"]


def pack(cluster: Cluster, files: Path, target: Path) -> None:
    """Packs a stopped cluster together with the files in a folder."""
    subprocess.run(["cp", "-a", "--sparse=always", STATE / cluster.name, files / FOLDER], check=True)
    options = [f"--exclude={pattern}" for pattern in LEFT_OUT]
    options += ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
    members = sorted(path.name for path in files.iterdir())
    subprocess.run(["tar", *options, "-C", files, "-cJf", target, *members], check=True)


def unpack(source: Path, files: Path, cluster: Cluster) -> None:
    """Unpacks it into a folder, and moves the cluster to where its release would have it."""
    subprocess.run(["tar", "--sparse", "--no-same-owner", "-C", files, "-xJf", source], check=True)
    settings = files / FOLDER / "cluster.json"
    description = json.loads(settings.read_text())
    is_in_checkout = description["image"].startswith("@CHECKOUT@/target/cluster/")
    description["image"] = description["image"].replace("@CHECKOUT@", str(ROOT))
    settings.write_text(json.dumps(description | {"name": cluster.name, "port_base": cluster.port_base}))
    clusters = IN_CHECKOUT if is_in_checkout else STATE
    clusters.mkdir(parents=True, exist_ok=True)
    # Unlike Python's functions, this keeps the holes of disks when it has to copy them.
    subprocess.run(["mv", "-T", files / FOLDER, clusters / cluster.name], check=True)
    if (files / MASTER_KEYS).exists():
        shutil.copytree(files / MASTER_KEYS, STATE / MASTER_KEYS, dirs_exist_ok=True)
