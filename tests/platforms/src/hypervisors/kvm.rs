//! Three nodes on real KVM, inside an emulated host: a script of `tests/vm/hosts` runs there.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::program;
use runner::needs::{require, require_guests};

use super::World;

/// A cluster of `q35` machines under nested KVM.
pub fn q35(_: &mut World) -> Result<()> {
    run(&["tests/vm/hosts/kvm", "q35"])
}

/// A cluster of `microvm` machines under nested KVM.
pub fn microvm(_: &mut World) -> Result<()> {
    run(&["tests/vm/hosts/kvm", "microvm"])
}

/// Nodes in Firecracker under nested KVM.
pub fn firecracker(_: &mut World) -> Result<()> {
    run(&["tests/vm/hosts/firecracker"])
}

fn run(script: &[&str]) -> Result<()> {
    let has_all = ["apt-get", "cpio", "socat", "redis-cli"].into_iter().all(program::is_installed);
    require(has_all, "Debian, cpio and socat (scripts/setup --hosts --peers)")?;
    require_guests()?;
    let status = Command::new("scripts/peers/nested-kvm")
        .args(["--timeout", "570"])
        .args(script)
        .status()?;
    ensure!(status.success(), "the test on the emulated host has ended with {status}");
    Ok(())
}
