//! The output of `scripts/cluster capture`, checked by our own parser and by Wireshark.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{World, other_nodes};
use crate::pcap::{self, Kind};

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
