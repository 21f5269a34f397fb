//! Two machines with the packet generator on our switch, as in `scripts/bench net`.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{number, program};
use serde_json::Value;

use super::{World, require_file};

/// The maximum number of frames of a connection that arrive at the wrong queue pair. Only its first ones may.
const HANDED_OVER_MAX: f64 = 10.0;
/// The maximum processor use of idle machines, in percent of a core. A processor that polls uses a whole
/// core.
const IDLE_PERCENT_MAX: f64 = 20.0;
/// How much of its throughput a TCP stream keeps at 1 % loss. Timeouts of a second leave a few percent.
const LOSSY_SHARE_MIN: f64 = 0.15;

/// Frames arrive, return, and are never copied by the machines. The rate is not checked, because it depends
/// on the load of the host.
pub fn arrive(_: &mut World) -> Result<()> {
    let figures = bench(&["net", "--quick", "--json"])?;
    for name in ["pps_64_sent", "pps_64_delivered", "rtt_us_p50", "packet_ns_p50"] {
        ensure!(number(&figures, name)? > 0.0, "{name}: {figures}");
    }
    ensure!(figures["copied_bytes"] == 0.0, "bytes were copied: {figures}");
    ensure!(number(&figures, "rtt_ms_max_paused_1_s")? > 500.0, "a pause does not show: {figures}");
    Ok(())
}

/// A TCP stream that loses one frame in a hundred arrives completely, and does not spend its time waiting
/// for timeouts.
pub fn losses(_: &mut World) -> Result<()> {
    require_file("target/peers/linux/kernel", "the Linux guest (scripts/peers/linux)")?;
    let figures = bench(&["loss", "--quick", "--json"])?;
    let rate = |loss: u16| number(&figures, &format!("loss_{loss}_per_mille_mbit"));
    ensure!(rate(10)? >= rate(0)? * LOSSY_SHARE_MIN, "losses stall the stream: {figures}");
    Ok(())
}

/// Captures that cannot keep up with the traffic account for every frame, which the benchmark checks, and
/// keep their disks busy.
pub fn captured(_: &mut World) -> Result<()> {
    let figures = bench(&["capture", "--quick", "--json"])?;
    ensure!(number(&figures, "written_of_disk_rate_percent")? > 50.0, "{figures}");
    Ok(())
}

/// Two processors with a queue pair each. Frames of many flows arrive at both without loss, and those of a
/// connection arrive at the processor that serves it. Idle processors sleep.
pub fn queues(_: &mut World) -> Result<()> {
    let figures = bench(&["net", "--smp", "--quick", "--json"])?;
    let get = |name| number(&figures, name);
    ensure!(get("paced_sent")? > 0.0, "nothing was sent: {figures}");
    ensure!(get("paced_lost")? == 0.0, "frames were lost: {figures}");
    ensure!(get("paced_reordered")? == 0.0, "frames were overtaken: {figures}");
    let pairs = [get("paced_frames_pair_0")?, get("paced_frames_pair_1")?];
    ensure!(pairs.iter().all(|frames| *frames > 0.0), "a pair got nothing: {figures}");
    let frames: f64 = pairs.iter().sum();
    ensure!(frames == get("paced_sent")?, "the pairs' counts are not all: {figures}");
    ensure!(get("paced_flows")? == 64.0, "a flow came by two pairs: {figures}");
    let (served, handed_over) = (get("tcp_frames_pair_0")?, get("tcp_frames_pair_1")?);
    let is_steered = handed_over <= HANDED_OVER_MAX && served > HANDED_OVER_MAX;
    ensure!(is_steered, "a connection was served elsewhere than it came: {figures}");
    ensure!(get("idle_percent_2")? < IDLE_PERCENT_MAX, "it does not sleep: {figures}");
    Ok(())
}

/// Runs `scripts/bench` and returns its figures.
pub(super) fn bench(arguments: &[&str]) -> Result<Value> {
    program::json(Command::new("scripts/bench").args(arguments).env_remove("COTERIE_TOOLS"))
}
