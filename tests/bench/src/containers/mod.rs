//! `scripts/bench containers`: programs of `tests/guests` as containers in virtual machines.

mod compiler;
mod isolation;
mod many;
mod pool;
mod processors;
pub(super) mod programs;
mod serving;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use harness::{Cluster, http};
use launcher::creation::Options;

use crate::catalogue::{Measure, run_parts};
use crate::figures::Figures;
use crate::machines::{self, Testbed};
use crate::{Arguments, checkout};

/// The size of the last image without containers.
const IMAGE_BEFORE_BYTES: f64 = 2_967_568.0;

/// A request to a machine that was killed must not hide an instance that is ready.
const GREETING_WITHIN: Duration = Duration::from_millis(500);

pub const PARTS: [(&str, Measure); 9] = [
    ("start", serving::measure_start),
    ("requests", serving::measure_requests),
    ("pool", pool::measure),
    ("takeover", serving::measure_takeover),
    ("isolation", isolation::measure),
    ("many", many::measure),
    ("programs", programs::measure),
    ("compiler", compiler::measure),
    ("processors", processors::measure),
];

/// All figures of `scripts/bench containers`, for this image or else the ordinary one. A part that fails is
/// noted in the figures, and the others still run.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    checkout::build_guests()?;
    measure_size(figures, &args.image()?)?;
    run_parts(figures, args, &PARTS)
}

fn measure_size(figures: &mut Figures, image: &Path) -> Result<()> {
    let bytes = std::fs::metadata(image)?.len() as f64;
    figures.condition(
        "image",
        format!("{}, compared with {IMAGE_BEFORE_BYTES} bytes before containers", image.display()),
    );
    figures.add("image_bytes", bytes, "bytes");
    let more_kib = (bytes - IMAGE_BEFORE_BYTES) / 1_024.0;
    figures.add("image_more_kib", more_kib, "KiB");
    Ok(())
}

/// Replaces the previous cluster.
pub fn boot(image: &Path, nodes: u16, memory_mib: u32) -> Result<Testbed> {
    machines::remove_all()?;
    let (nodes, memory_mib, image) = (Some(nodes), Some(memory_mib), Some(image.into()));
    machines::boot(machines::NAME, &Options { nodes, memory_mib, image, ..Options::default() })
}

/// The node that runs the only replica of the cluster.
pub fn owner(cluster: &Testbed) -> Result<u16> {
    let mut owners = Vec::new();
    for node in cluster.nodes() {
        owners.extend(cluster.running(node)?.iter().map(|_| node));
    }
    let [owner] = owners[..] else { bail!("replicas run on the nodes {owners:?}") };
    Ok(owner)
}

/// Whether `server.wasm` answers as this service, through the mesh of a node.
fn greets(cluster: &Cluster, node: u16, service: &str) -> bool {
    let client = http::Client::new(cluster.mesh_port(node), GREETING_WITHIN).with_host(service);
    client.get("/").is_ok_and(|reply| reply.status == 200 && reply.text == "hello\n")
}
