//! What other users of the host and other machines on the cluster's network cannot do.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::machine::Machine;
use harness::resp;
use harness::threads::{self, Stop};
use harness::{Cluster, ELECTION_WITHIN, Program, program, wait};

use super::alone::{BAD_SETTING, expect_end};
use super::{World, other_nodes};

const SECRET: &str = "a-marked-secret";
const LINK_KEY: &str = "name=opt/coterie/link-key";

/// The files of a cluster that others may use, among these kinds of `find -type`.
fn shared(cluster: &Cluster, kinds: &str, names: &str) -> Result<String> {
    let words = ["-type", kinds, "-perm", "/077", "-name", names];
    program::run(Command::new("find").arg(cluster.folder()).args(words))
}

/// Disks, logs, sockets and captures are private, also in a cluster of an earlier version. QEMU is confined.
pub fn private(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let capture = cluster.folder().join("node.pcap");
    cluster.run(&["capture", "1", &capture.to_string_lossy()])?;
    cluster.run(&["capture", "1", "--stop"])?;
    ensure!(capture.exists(), "there is no capture");
    let own = cluster.folder().file_name().unwrap_or_default().to_string_lossy().into_owned();
    let files = ["*.img", "*.log", "*.pcap", "*.link", "master", "http-token"].map(|it| ("f", it));
    for (kinds, names) in [("s", "*"), ("d", own.as_str())].into_iter().chain(files) {
        let open = shared(&cluster, kinds, names)?;
        ensure!(open.is_empty(), "others may use {open}");
    }
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.pid(1)?))?;
    let filters = |status: &str| {
        status.lines().find(|it| it.starts_with("Seccomp_filters")).map(String::from)
    };
    let inherited = filters(&fs::read_to_string("/proc/self/status")?);
    ensure!(filters(&status) != inherited, "QEMU has no filter of its own: {status}");

    program::run(Command::new("chmod").args(["-R", "go+rwX"]).arg(cluster.folder()))?;
    cluster.run(&["status"])?;
    let open = shared(&cluster, "d,f,s", "*")?;
    ensure!(open.is_empty(), "others may still use {open}");
    Ok(())
}

/// Nothing can be read between the nodes, and a machine needs the key of its number.
pub fn links(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4"])?;
    expect_secrecy(&cluster)?;
    ensure!(!cluster.run(&["status"])?.contains("warning"), "status warns");

    let good = Machine::of(cluster.pid(4)?)?;
    let mut stranger = Machine::renumbered(&cluster, 4, 9)?;
    cluster.control("kill", 4)?;
    let mut other = good.clone();
    other.replace("node-4.link", "node-3.link")?;
    expect_end(&cluster, 4, &other, BAD_SETTING, "the link key is for another node")?;
    let mut keyless = good;
    keyless.replace(LINK_KEY, "name=opt/unused")?;
    expect_end(&cluster, 4, &keyless, BAD_SETTING, "started without its link key")?;

    // It knows the cluster's ID, which once was enough to join.
    stranger.replace(LINK_KEY, "name=opt/unused")?;
    stranger.replace("name=opt/coterie/keys", "name=opt/other")?;
    stranger.replace("coterie.peers=1,2,3,4", "coterie.join=1")?;
    cluster.unpin(4)?;
    let _qemu = Program(stranger.start()?);
    wait::until("its frames are refused", ELECTION_WITHIN, || {
        Ok(cluster.metric(1, "coterie_link_frames_refused_total{cause=\"clear\"}")? > 3)
    })?;
    let members = cluster.shell_json(1, "raft nodes")?;
    ensure!(members.as_array().map(Vec::len) == Some(4), "{members}");
    Ok(())
}

/// Checks that the first three nodes refuse frames in clear, and that a follower gets a value unseen.
pub(super) fn expect_secrecy(cluster: &Cluster) -> Result<()> {
    for node in 1..=3 {
        wait::until("the links are encrypted", ELECTION_WITHIN, || {
            Ok(cluster.raft(node)?["links"] == "encrypted")
        })?;
    }
    let leader = cluster.leader(None)?;
    let (follower, file) = (other_nodes(leader)[0], cluster.folder().join("links.pcap"));
    let value = SECRET.repeat(1_000);
    cluster.run(&["capture", &follower.to_string(), &file.to_string_lossy()])?;
    cluster.write(leader, SECRET, &value)?;
    let index = cluster.raft(leader)?["commit_index"].as_u64();
    wait::until("the follower has it", ELECTION_WITHIN, || {
        Ok(cluster.raft(follower)?["last_applied"].as_u64() >= index)
    })?;
    cluster.run(&["capture", &follower.to_string(), "--stop"])?;
    let captured = fs::read(file)?;
    ensure!(captured.len() > value.len(), "only {} bytes were captured", captured.len());
    ensure!(!String::from_utf8_lossy(&captured).contains(SECRET), "the value is in the capture");
    Ok(())
}

/// The token is replaced while clients write. Deleting its file still gives a stopped cluster a new one.
pub fn token_replaced(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let file = cluster.folder().join("http-token");
    let log_in = || {
        let (mut connection, token) = (cluster.redis(2)?, std::fs::read_to_string(&file)?);
        redis::cmd("AUTH").arg(token.trim()).exec(&mut connection)?;
        anyhow::Ok((connection, token))
    };
    let (mut old, first) = log_in()?;
    let write = |connection: &mut redis::Connection, stop: &Stop| {
        std::iter::from_fn(|| (!stop.is_set()).then(|| resp::set(connection, "key", "value")))
            .collect::<Result<()>>()
    };
    threads::during([&mut old], write, || cluster.run(&["token", "rotate"]))?;
    cluster.fails(&["token", "rotate"], &["token retire", "--force"])?;
    let (mut new, second) = log_in()?;
    threads::during([&mut new], write, || cluster.run(&["token", "retire"]))?;
    ensure!(resp::set(&mut old, "key", "stolen").is_err(), "the old connection goes on");
    cluster.run(&["down"])?;
    std::fs::remove_file(&file)?;
    cluster.run(&["up"])?;
    cluster.run(&["user", "list"])?;
    for token in [first, second] {
        let result = redis::cmd("AUTH").arg(&["admin", token.trim()]).exec(&mut cluster.redis(1)?);
        ensure!(result.is_err(), "an earlier token is valid");
    }
    Ok(())
}
