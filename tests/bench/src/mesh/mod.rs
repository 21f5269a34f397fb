//! The service mesh: its speed compared with other proxies, and how it deals with failures and changes.

mod balancing;
mod failures;
mod grpc;
mod memory;
mod native;
mod propagation;
mod proxies;
mod restart;
mod shards;
mod throughput;

use anyhow::Result;
use harness::backend::Backend;
use launcher::creation::Options;
use launcher::host::process;

use crate::Arguments;
use crate::catalogue::{Measure, run_parts};
use crate::figures::Figures;
use crate::machines::{self, Testbed};
pub use proxies::make_guests;

pub const PARTS: [(&str, Measure); 10] = [
    ("throughput", throughput::measure),
    ("grpc", throughput::measure_grpc),
    ("instructions", throughput::count_instructions),
    ("memory", memory::measure),
    ("native", native::measure),
    ("balancing", balancing::measure),
    ("failures", failures::measure),
    ("restart", restart::measure),
    ("propagation", propagation::measure),
    ("shards", shards::measure),
];

/// The figures of these parts of `scripts/bench mesh`, or of all if none is named. A part that fails is noted
/// in the figures, and the others still run.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    process::raise_file_limit()?;
    run_parts(figures, args, &PARTS)
}

/// Boots three nodes, and returns so many ports for their backends.
fn boot_three(backends: u16) -> Result<(Testbed, Vec<u16>)> {
    let mut cluster = machines::prepare(machines::NAME, &Options::default())?;
    let ports: Vec<_> = (0..backends).map(|number| cluster.spare_port(number)).collect();
    cluster.allow_ports(&ports)?;
    machines::start(&cluster)?;
    Ok((cluster, ports))
}

/// Boots a cluster in which this backend is the only instance of a service.
pub fn boot_with_service(options: &Options, service: &str, backend: &Backend) -> Result<Testbed> {
    let mut cluster = machines::prepare(machines::NAME, options)?;
    cluster.allow_ports(&[backend.port])?;
    machines::start(&cluster)?;
    cluster.mesh(1).register(service, "only", backend.port)?;
    Ok(cluster)
}
