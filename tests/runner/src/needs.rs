//! What tests need from the host. Each function fails with a [`Skip`] if the host lacks it.

use std::path::Path;

use anyhow::Result;

use crate::Skip;

/// The guest that serves HTTP, and uses the store and other services.
pub const SERVER: &str = "target/guests/server.wasm";
/// The guest that keeps writing to its memory.
pub const CHURN: &str = "target/guests/churn.wasm";
/// The guest with good and bad servers and jobs.
pub const WORKER: &str = "target/guests/worker.wasm";

/// Skips the test unless the host has `what`.
pub fn require(is_there: bool, what: &'static str) -> Result<()> {
    if is_there { Ok(()) } else { Err(Skip(what).into()) }
}

/// Skips the test unless a file exists, which `what` provides.
pub fn require_file(path: &str, what: &'static str) -> Result<()> {
    require(Path::new(path).exists(), what)
}

/// Skips the test unless the guests are built.
pub fn require_guests() -> Result<()> {
    [SERVER, CHURN, WORKER].iter().try_for_each(|file| require_file(file, "tests/guests/build"))
}

/// Skips the test unless it runs as root.
pub fn require_root() -> Result<()> {
    require(nix::unistd::geteuid().is_root(), "root")
}
