//! Upgrades: the current image boots the disks of an earlier release and serves everything that they contain.
//!
//! [`ARCHIVE`] is a cluster that release 0.1.0 created for this test. Three nodes with a snapshot
//! every 100 entries stored [`KEYS`] keys, a counter, a binary key, a key with an expiry date, and
//! [`ENTRIES`] ledger entries; then node 2 was removed and node 4 was added. The archive includes the
//! ledger's secret keys, which were generated for this purpose and protect nothing.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, program, resp};
use serde_json::Value;

use super::{World, containers};

const ARCHIVE: &str = "tests/releases/0.1.0/small.tar.gz";
pub(super) const NODES: [u16; 3] = [1, 3, 4];
/// Key `key:N` has the value `value N`; every seventh was deleted.
const KEYS: usize = 300;
/// All keys, including those that [`other_values`] checks.
const KEYS_STORED: usize = 257 + 3;
/// Entry N is `entry N`.
const ENTRIES: u64 = 5;
/// The key was stored with an expiry of 95 years.
const TTL_MIN_S: i64 = 2_000_000_000;

/// Data of an earlier release can be read.
pub fn from_first_release(world: &mut World) -> Result<()> {
    let cluster = world.cluster()?;
    unpack(&cluster)?;
    cluster.run(&["up"])?;
    everything(&cluster)?;
    // The cluster also continues to work.
    cluster.write(4, "after", "the upgrade")?;
    cluster.expect(&NODES, "after", "the upgrade")?;
    let position = cluster.append(3, "new")?;
    ensure!(position == ENTRIES + 1, "the new entry is at {position}");
    containers::on_old_disks(&cluster).context("containers")?;
    cluster.expect(&NODES, "key:1", "value 1")
}

/// Checks that the cluster has all that the archive contains.
pub(super) fn everything(cluster: &Cluster) -> Result<()> {
    for node in NODES {
        keys(cluster, node).with_context(|| format!("node {node}"))?;
    }
    members(cluster)?;
    for position in 1..=ENTRIES {
        let proof = cluster.json(1, &format!("/v1/ledger/{position}"))?;
        let signers = proof["certificate"]["signers"].as_array().map_or(0, Vec::len);
        ensure!(proof["entry"] == format!("entry {position}") && signers >= 2, "{proof}");
    }
    Ok(())
}

/// Unpacks the archive as the files of this cluster.
pub(super) fn unpack(cluster: &Cluster) -> Result<()> {
    let folder = cluster.folder();
    fs::create_dir_all(&folder)?;
    program::run(Command::new("tar").arg("-xzf").arg(ARCHIVE).arg("-C").arg(&folder))?;
    let path = folder.join("cluster.json");
    let mut description: Value = serde_json::from_slice(&fs::read(&path)?)?;
    description["name"] = cluster.name.as_str().into();
    description["port_base"] = cluster.port_base.into();
    let image = std::path::absolute(Path::new("target/coterie-node"))?;
    description["image"] = image.to_str().context("the path is not UTF-8")?.into();
    fs::write(path, description.to_string())?;
    Ok(())
}

pub(super) fn keys(cluster: &Cluster, node: u16) -> Result<()> {
    let mut connection = cluster.redis(node)?;
    let count: usize = redis::cmd("DBSIZE").query(&mut connection)?;
    ensure!(count == KEYS_STORED, "{count} keys instead of {KEYS_STORED}");
    let keys: Vec<_> = (0..KEYS).map(|number| format!("key:{number}")).collect();
    let values: Vec<Option<String>> = redis::cmd("MGET").arg(keys).query(&mut connection)?;
    for (number, value) in values.into_iter().enumerate() {
        let expected = (number % 7 != 0).then(|| format!("value {number}"));
        ensure!(value == expected, "key:{number} is {value:?} instead of {expected:?}");
    }
    other_values(&mut connection)
}

fn other_values(connection: &mut redis::Connection) -> Result<()> {
    let counter = resp::get(connection, "counter")?;
    ensure!(counter.as_deref() == Some("42"), "the counter is {counter:?}");
    let binary: Vec<u8> = redis::cmd("GET").arg(b"binary\x00\xff key\r\n").query(connection)?;
    ensure!(binary == b"\x00\x01\xfe\xff", "the binary value is {binary:02x?}");
    let ttl: i64 = redis::cmd("TTL").arg("expires").query(connection)?;
    ensure!(ttl > TTL_MIN_S, "the key expires in {ttl} s");
    Ok(())
}

/// Node 2 is still known as removed.
fn members(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.shell_json(1, "raft nodes")?;
    for (id, membership) in [(1, "voter"), (2, "retired"), (3, "voter"), (4, "voter")] {
        let found = nodes.as_array().into_iter().flatten().find(|node| node["id"] == id);
        ensure!(found.is_some_and(|node| node["membership"] == membership), "node {id}: {nodes}");
    }
    Ok(())
}
