//! Interoperability with other devices, drivers and TCP stacks. `scripts/bench` runs the tests and fails if a
//! frame or byte is lost.

use anyhow::{Result, ensure};
use harness::{number, program};

use super::packets::bench;
use super::{World, require, require_file, require_root};

/// The minimum number of frames through our switch, which a busy host can also reach.
const SWITCHED_MIN: f64 = 100_000.0;
/// The minimum number of frames from our driver to DPDK's device.
const COUNTED_MIN: f64 = 100_000.0;
/// The minimum number of frames that DPDK's device forwards in two seconds, at a rate that busy hosts can
/// sustain.
const CARRIED_MIN: f64 = 1_000.0;
/// The maximum number of flows: 64, and some of the bridge. Flows that use both queue pairs are counted
/// twice.
const SPREAD_MAX: f64 = 64.0 + 16.0;
/// The minimum number of bytes in each direction of a connection: with the host's kernel, and with a Linux
/// guest, whose code QEMU translates.
const HOST_BYTES_MIN: f64 = 10e6;
const LINUX_BYTES_MIN: f64 = 4e6;

/// DPDK's driver on both sides of our switch: with mergeable buffers, with single buffers, and with a request
/// for packed virtqueues, which the switch does not offer.
pub fn virtio_user(_: &mut World) -> Result<()> {
    require_testpmd()?;
    let figures = bench(&["virtio-user", "--json"])?;
    for nic in ["mergeable", "single", "packed_wanted"] {
        let sent = number(&figures, &format!("sent_{nic}"))?;
        let delivered = number(&figures, &format!("delivered_{nic}"))?;
        ensure!(sent > SWITCHED_MIN, "too little was sent: {figures}");
        ensure!(delivered > SWITCHED_MIN, "too little arrived: {figures}");
    }
    Ok(())
}

/// Our driver with DPDK's device, with split and packed virtqueues.
pub fn testpmd(_: &mut World) -> Result<()> {
    require_testpmd()?;
    let figures = bench(&["testpmd", "--json"])?;
    for rings in ["split", "packed"] {
        let counted = number(&figures, &format!("counted_{rings}"))?;
        ensure!(counted > COUNTED_MIN, "too little was sent: {figures}");
        let carried = number(&figures, &format!("carried_{rings}"))?;
        ensure!(carried > CARRIED_MIN, "too little was carried: {figures}");
    }
    Ok(())
}

/// TCP with the host's kernel in both directions. QEMU's NIC and a TAP device execute the offloads.
pub fn offloads(_: &mut World) -> Result<()> {
    require_tap()?;
    let figures = bench(&["tap", "--json"])?;
    let get = |name| number(&figures, name);
    for direction in ["received_bytes", "sent_bytes"] {
        ensure!(get(direction)? > HOST_BYTES_MIN, "too little came: {figures}");
    }
    ensure!(
        get("received_frames")? < get("received_frames_if_small")?,
        "the NIC delivers no large segments: {figures}"
    );
    check_offloads(&figures)
}

/// QEMU's NIC distributes flows among a machine's queue pairs. Each flow must stay on one pair.
pub fn rss(_: &mut World) -> Result<()> {
    require_tap()?;
    let figures = bench(&["rss", "--smp", "--json"])?;
    let get = |name| number(&figures, name);
    let (frames, flows) = (
        [get("frames_pair_0")?, get("frames_pair_1")?],
        [get("flows_pair_0")?, get("flows_pair_1")?],
    );
    ensure!(frames.iter().all(|count| *count > 0.0), "a pair got nothing: {figures}");
    let is_all = frames.iter().sum::<f64>() == get("delivered")?;
    ensure!(is_all, "the pairs' counts are not all: {figures}");
    let flows: f64 = flows.iter().sum();
    ensure!(flows <= SPREAD_MAX, "flows came by two pairs: {figures}");
    Ok(())
}

/// TCP with a Linux guest in both directions, through our switch.
pub fn linux(_: &mut World) -> Result<()> {
    require_file("target/peers/linux/kernel", "the Linux guest (scripts/peers/linux)")?;
    let figures = bench(&["linux", "--json"])?;
    ensure!(number(&figures, "there_and_back_bytes")? > LINUX_BYTES_MIN, "{figures}");
    check_offloads(&figures)
}

/// Checks that the NIC did all segmentation, and that it computed and verified checksums without errors.
fn check_offloads(figures: &serde_json::Value) -> Result<()> {
    for name in ["cut_by_card", "summed_by_card", "verified_by_card"] {
        ensure!(number(figures, name)? > 0.0, "{name} is zero: {figures}");
    }
    for name in ["cut_here", "bad_checksum"] {
        ensure!(number(figures, name)? == 0.0, "{name}: {figures}");
    }
    Ok(())
}

fn require_tap() -> Result<()> {
    require_root()?;
    require_file("/dev/net/tun", "TAP devices")?;
    require(program::is_installed("ip"), "the command 'ip'")
}

fn require_testpmd() -> Result<()> {
    require(program::is_installed("dpdk-testpmd"), "DPDK's testpmd (scripts/setup --peers)")
}
