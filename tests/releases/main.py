"""Checks this checkout against earlier releases, or records a new one.

Each command starts a cluster of its own, and deletes it. The exit status is 0 if nothing is missing.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import archive
import names
from cluster import ROOT, Cluster, CommandError
from contents import Comparison, write_contents


def open_release(cluster: Cluster, folder: Path) -> list[str]:
    """Boots the disks of a release, and restores its backup. Returns what is missing."""
    with tempfile.TemporaryDirectory() as name:
        files = Path(name)
        archive.unpack(folder / archive.NAME, files, cluster)
        comparison = Comparison(cluster, files)
        cluster.run("up")
        comparison.of_disks()
        if (files / "backup.tar").exists():
            cluster.run("down", "--wipe")
            cluster.run("restore", files / "backup.tar", "--port-base", cluster.port_base)
            comparison.of_backup()
    return comparison.problems


def missing_names(cluster: Cluster, folder: Path) -> list[str]:
    """Returns the names of all releases in a folder that this checkout lacks."""
    files = sorted(folder.glob("*/names.json"))
    if not files:
        return [f"{folder} has no release"]
    present = names.collect(cluster)
    missing = {
        f"{group}: {name}"
        for file in files
        for group, released in json.loads(file.read_text()).items()
        for name in released
        if name not in present.get(group, set())
    }
    return sorted(missing)


def record(cluster: Cluster, folder: Path) -> list[str]:
    """Writes the data, the names and the commit of this checkout into a new folder."""
    if folder.exists():
        return [f"{folder} exists, and what a release has recorded never changes"]
    present = {group: sorted(found) for group, found in names.collect(cluster).items()}
    cluster.run("down", "--wipe")
    with tempfile.TemporaryDirectory() as name:
        files = Path(name)
        write_contents(cluster, files)
        folder.mkdir(parents=True)
        archive.pack(cluster, files, folder / archive.NAME)
    (folder / "names.json").write_text(json.dumps(present, indent=0, sort_keys=True) + "\n")
    commit = subprocess.check_output(["git", "rev-parse", "--short=7", "HEAD"], cwd=ROOT, text=True)
    (folder / "commit").write_text(commit)
    return []


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/releases/run", description=__doc__)
    parser.add_argument("--name", default=f"release-{os.getpid()}", help="a name that no cluster has")
    parser.add_argument("--port-base", type=int, default=23_100, help="its base of ports")
    parser.add_argument("--folder", type=Path, default=Path(__file__).parent, help="where releases are")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("names", help="list the released names that this checkout lacks")
    for name, summary in [
        ("open", "boot the disks of a release, restore its backup, and compare"),
        ("record", "write the data and the names of this checkout as a release"),
    ]:
        commands.add_parser(name, help=summary).add_argument("version", help="such as 0.3.0")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    cluster, folder = Cluster(arguments.name, arguments.port_base), arguments.folder.resolve()
    if cluster.exists():
        sys.exit(f"the cluster '{cluster.name}' exists, and would be deleted; choose another --name")
    try:
        if arguments.command == "names":
            problems = missing_names(cluster, folder)
        elif arguments.command == "open":
            problems = open_release(cluster, folder / arguments.version)
        else:
            problems = record(cluster, folder / arguments.version)
    except (CommandError, OSError, subprocess.CalledProcessError) as error:
        problems = [f"error: {error}"]
    finally:
        cluster.attempt("down", "--wipe")
    print("\n".join(problems) or "done; nothing is missing")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
