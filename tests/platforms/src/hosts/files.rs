//! What `export` writes and refuses, without any host.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::program;
use runner::World;

use super::rig::Export;

const CONFIG: &str = "nodes = 3\ndisk-size = 16\nport-base = 7300\n\
    append = '2:coterie.labels=rack:r1 3:coterie.zone=own'\n\
    [export]\nhosts = ['a=192.0.2.1,x', 'b=192.0.2.2,y', 'c.example.org=192.0.2.3,z']\nmtu = 9000\n";

/// Options that an existing export refuses, and why.
const MISTAKES: [(&str, &str); 14] = [
    ("--append coterie.format=yes", "lost its disk"),
    ("--append coterie.colour=red", "unknown setting"),
    ("--mtu 1329", "1330 or more"),
    ("--nodes 5", "--add HOST"),
    ("--services raft", "cannot change"),
    ("--host a=192.0.2.1", "node 2 is on host 'b'"),
    ("--add d", "no host 'd'"),
    ("--remove 4", "no node '4'"),
    ("--remove 1 --remove 2 --remove 3", "the last one"),
    ("--otlp http://127.0.0.1:4318", "--otlp off"),
    ("--client-bridge br0", "need each other"),
    ("--client-bridge a;b --client-net 198.51.100.0/24", "name of a bridge"),
    ("--image README.md", "too old"),
    ("--name other", "is the export of cluster"),
];

/// Exporting again changes only what was asked for, and a mistake changes nothing.
pub fn are_stable(world: &mut World) -> Result<()> {
    let export = Export::new(world, "libvirt")?;
    let config = export.directory.join("cluster.toml");
    fs::write(&config, CONFIG)?;
    let options = ["--config", config.to_str().context("not UTF-8")?, "--disk-dir", "/<a> & 'b'"];
    ensure!(
        export.run(&[]).is_err() && !export.path("").exists(),
        "a folder without hosts is left"
    );
    let report = export.run(&options)?;
    ensure!(
        report["warnings"] == serde_json::json!(["--port-base has no effect on exported nodes"])
    );
    for (node, words) in [
        (0, "coterie.mtu=1500 "),
        (0, "coterie.zone=x "),
        (1, "coterie.labels=rack:r1,host:b,zone:y"),
        (2, "coterie.labels=host:c-example-org coterie.zone=own"),
    ] {
        let settings = report["nodes"][node]["settings"].as_str().context("no settings")?;
        ensure!(settings.contains(words) && !settings.contains("format"), "{settings}");
    }
    let keys = export.path("hosts/b/keys");
    ensure!(fs::read_dir(&keys)?.count() == 2, "host b has the keys of others");
    for name in ["node-2", "node-2.link"] {
        ensure!(fs::metadata(keys.join(name))?.permissions().mode() & 0o777 == 0o600);
    }
    let domain = export.path(&format!("hosts/a/{}.xml", export.machine(1)));
    let parse = "import sys, xml.etree.ElementTree as t; \
        print(t.parse(sys.argv[1]).find('*/disk/source').attrib)";
    ensure!(
        program::run(Command::new("python3").args(["-c", parse]).arg(&domain))?
            .contains("/<a> & 'b'/")
    );

    fs::write(export.path("hosts/a/node-1.img"), "in use")?;
    let before = contents(&export.path(""))?;
    for (mistake, reason) in MISTAKES {
        let error = export.run(&mistake.split(' ').collect::<Vec<_>>()).err().context(mistake)?;
        ensure!(error.to_string().contains(reason), "{error}");
    }
    ensure!(export.run(&options)?["nodes"] == report["nodes"], "the nodes have changed");
    ensure!(contents(&export.path(""))? == before, "files have changed");

    let report = export.run(&["--remove", "1", "--add", "a"])?;
    let new = &report["nodes"][2];
    ensure!(new["id"] == 4 && new["settings"].to_string().contains("coterie.join=2"), "{new}");
    ensure!(!domain.exists() && !export.path("hosts/a/keys/node-1").exists(), "node 1 is left");
    ensure!(fs::read(export.path("hosts/a/node-1.img"))? == b"in use", "a disk was deleted");
    export.cluster.fails(&["export", "libvirt", "docs"], &["neither empty nor an export"])?;
    Ok(())
}

fn contents(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            all.extend(contents(&path)?);
        } else {
            all.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(all)
}
