//! The output of `scripts/cluster capture`, checked by our own parser and by Wireshark.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::pcap::{self, Kind};
use harness::program;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{World, other_nodes};

/// Sizes of values that need one frame, and of one that needs many.
const VALUE_BYTES: [usize; 3] = [10, 1_000, 100_000];

/// Captures the frames of a follower during writes and an election. All frames must be well-formed.
pub fn well_formed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    let watched = other_nodes(leader)[0];
    let file = cluster.folder().join("follower.pcap");
    let (node, path) = (watched.to_string(), file.to_string_lossy().into_owned());
    cluster.run(&["capture", &node, &path])?;
    for (key, bytes) in VALUE_BYTES.into_iter().enumerate() {
        cluster.write(leader, &key.to_string(), &"x".repeat(bytes))?;
    }
    cluster.control("kill", leader)?;
    cluster.leader(Some(leader))?;
    cluster.write(watched, "after", "the election")?;
    cluster.run(&["capture", &node, "--stop"])?;

    let bytes = fs::read(&file)?;
    let mut counts = BTreeMap::new();
    for (index, frame) in pcap::frames(&bytes)?.into_iter().enumerate() {
        let kind = pcap::kind(frame).with_context(|| format!("frame {index}: {frame:02x?}"))?;
        *counts.entry(kind).or_insert(0_usize) += 1;
    }
    println!("{counts:?}");
    // The large value alone needs more frames than this. The switch also announces the killed machine.
    let datagrams = counts.get(&Kind::Udp).copied().unwrap_or_default();
    ensure!(datagrams > VALUE_BYTES[2] / 1_500, "too few frames: {counts:?}");
    ensure!(counts.contains_key(&Kind::Notice), "no word of the switch: {counts:?}");
    by_wireshark(&file)
}

/// Captures that nobody reads cost no election, and a live one ends well with Ctrl-C.
pub fn observed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    let term = cluster.raft(leader)?["term"].clone();
    let [node, follower] = [leader, other_nodes(leader)[0]].map(|node| node.to_string());
    let pipe = cluster.folder().join("pipe").to_string_lossy().into_owned();
    program::run(Command::new("mkfifo").arg(&pipe))?;
    cluster.run(&["capture", &follower, &pipe])?;
    cluster.fails(&["capture", &node, &pipe], &["is using this file"])?;
    cluster.fails(
        &["capture", &node, &cluster.disk(leader).to_string_lossy()],
        &["is using this file"],
    )?;

    let mut command = cluster.command(&["capture", &node, "-"]);
    let mut live = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut bytes = vec![0; 100];
    live.stdout.as_mut().context("no output")?.read_exact(&mut bytes)?;
    // More than the queues hold.
    for _ in 0..60 {
        cluster.write(leader, "large", &"x".repeat(100_000))?;
    }
    ensure!(cluster.raft(leader)?["term"] == term, "there was an election");
    cluster.prints(&["net"], &[&format!("capture of node {follower}: 0 frames written")])?;
    cluster.warns(&["capture", &follower, "--stop"], &["nobody has opened the pipe"])?;

    kill(Pid::from_raw(live.id().try_into()?), Signal::SIGINT)?;
    let output = live.wait_with_output()?;
    bytes.extend(&output.stdout);
    let (frames, said) = (pcap::frames(&bytes)?.len(), String::from_utf8_lossy(&output.stderr));
    let is_counted =
        said.contains(&format!(": {frames} frames written")) && !said.contains(" 0 dropped");
    ensure!(output.status.success() && is_counted, "after {frames} frames: {said}");
    Ok(())
}

/// Checks the capture with Wireshark's `tshark`, if that is installed.
fn by_wireshark(file: &Path) -> Result<()> {
    let mut tshark = Command::new("tshark");
    // By default, tshark does not verify checksums.
    let checks = ["ip.check_checksum:TRUE", "udp.check_checksum:TRUE", "tcp.check_checksum:TRUE"];
    tshark.args(checks.iter().flat_map(|check| ["-o", *check]));
    tshark.arg("-r").arg(file).args(["-Y", "_ws.malformed || _ws.expert.severity == error"]);
    let Ok(output) = tshark.output() else {
        println!("tshark is not installed; skipping its checks");
        return Ok(());
    };
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "tshark: {printed}");
    let found = String::from_utf8_lossy(&output.stdout);
    ensure!(found.trim().is_empty(), "Wireshark finds fault with:\n{found}");
    Ok(())
}
