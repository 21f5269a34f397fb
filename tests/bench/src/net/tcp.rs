//! TCP throughput between two machines, with and without offloads.

use anyhow::{Result, ensure};
use harness::number;
use serde_json::Value;

use super::rig::{Backend, Guest, Rig};
use super::{Plan, median_of_rounds};
use crate::figures::{Figures, Target};

/// Offload settings, the names of their figures, and the target.
const NICS: [(&str, [&str; 2], Option<Target>); 3] = [
    ("all", ["tcp_gbit_tso", "tcp_retransmissions_tso"], Some(Target::AtLeast(2.0))),
    ("checksums", ["tcp_gbit_checksums", "tcp_retransmissions_checksums"], None),
    ("none", ["tcp_gbit", "tcp_retransmissions"], None),
];
/// With QEMU's socket backend, which has no offloads, segmentation and merging happen in software or not at
/// all.
const PROCESSORS: [(&str, &str); 2] = [("all", "tcp_gbit_socket_gso"), ("none", "tcp_gbit_socket")];

/// Measures one connection in one direction.
pub(super) fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    figures.condition(
        "tcp",
        "one connection, MTU 1500, windows of 256 KiB (1 MiB with TSO); the sink checks samples",
    );
    for (offloads, [rate_name, repeats_name], bar) in NICS {
        let rig = Rig::with_guests(2, Guest::Offloading(offloads), Backend::VhostUser)?;
        let (rate, repeated) = carry(plan, &rig, |result| {
            ensure!(result["tso"] == (offloads == "all"), "unexpected use of TSO: {result}");
            Ok(())
        })?;
        for machine in [1, 2] {
            let status = rig.ask(machine, "tcp status")?;
            ensure!(status["copied_bytes"] == 0, "bytes were copied between buffers: {status}");
        }
        figures.add(rate_name, rate, "Gbit/s").target(bar);
        figures.add(repeats_name, repeated, "");
    }
    for (offloads, rate_name) in PROCESSORS {
        let rig = Rig::with_guests(2, Guest::Offloading(offloads), Backend::Stream)?;
        let is_cutting = offloads == "all";
        let (rate, _) = carry(plan, &rig, |result| {
            let has_cut = number(result, "cut_here")? > 0.0;
            ensure!(has_cut == is_cutting, "unexpected software segmentation: {result}");
            Ok(())
        })?;
        let status = rig.ask(2, "tcp status")?;
        let has_merged = number(&status, "merged_here")? > 0.0;
        ensure!(has_merged == is_cutting, "unexpected software merging: {status}");
        figures.add(rate_name, rate, "Gbit/s");
    }
    Ok(())
}

/// Sends from the first machine to the second. Returns the median throughput in Gbit/s and the number of
/// retransmitted segments. `check` examines the result of each round.
fn carry(plan: &Plan, rig: &Rig, check: impl Fn(&Value) -> Result<()>) -> Result<(f64, f64)> {
    let sink = rig.ask(2, "tcp sink")?;
    let mut repeated = 0.0;
    let rate = median_of_rounds(plan, |_| {
        let result = transfer(plan, rig, &sink)?;
        check(&result)?;
        repeated += number(&result, "retransmissions")?;
        Ok(number(&result, "delivered_mbit_per_second")? / 1e3)
    })?;
    Ok((rate, repeated))
}

/// Lets the first machine send to a sink, and checks that every byte arrives.
pub(super) fn transfer(plan: &Plan, rig: &Rig, sink: &Value) -> Result<Value> {
    let (address, port) = (sink["address"].as_str().unwrap_or_default(), &sink["port"]);
    let result = rig.measure(1, &format!("tcp source {address} {port} {}", plan.seconds))?;
    ensure!(result["delivered"] == result["sent"], "bytes were lost: {result}");
    ensure!(result["misplaced"] == 0, "bytes arrived in the wrong place: {result}");
    Ok(result)
}
