//! Applications with OpenTelemetry's SDKs send through a node: see
//! `tests/vm/clients/telemetry/applications.py`.

use anyhow::Result;

use super::World;
use super::tracing::program;

/// Express, with each protocol.
pub fn express(world: &mut World) -> Result<()> {
    program(world, "applications", &["express"])
}

/// Flask under `opentelemetry-instrument`, with all three signals.
pub fn instrument(world: &mut World) -> Result<()> {
    program(world, "applications", &["instrument"])
}

/// 1,000 spans per second for a while, with each protocol.
pub fn load(world: &mut World) -> Result<()> {
    let seconds = world.soak(15, 60).to_string();
    program(world, "applications", &["load", &seconds])
}

/// The collector is unavailable for a while.
pub fn outage(world: &mut World) -> Result<()> {
    program(world, "applications", &["outage"])
}

/// Every field of the official messages.
pub fn fields(world: &mut World) -> Result<()> {
    program(world, "applications", &["fields"])
}

/// The lines that a container prints.
pub fn containers(world: &mut World) -> Result<()> {
    super::require_guests()?;
    program(world, "applications", &["containers"])
}
