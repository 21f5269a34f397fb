//! Three nodes on real KVM, inside an emulated host: `tests/vm/hosts/kvm` runs there.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::program;

use super::World;
use crate::suite::{require, require_guests};

pub fn q35(_: &mut World) -> Result<()> {
    run("q35")
}

pub fn microvm(_: &mut World) -> Result<()> {
    run("microvm")
}

fn run(machine: &str) -> Result<()> {
    let has_all = ["apt-get", "cpio", "socat", "redis-cli"].into_iter().all(program::is_installed);
    require(has_all, "Debian, cpio and socat (scripts/setup --hosts --peers)")?;
    require_guests()?;
    let words = ["--timeout", "570", "tests/vm/hosts/kvm", machine];
    let status = Command::new("scripts/peers/nested-kvm").args(words).status()?;
    ensure!(status.success(), "the test on the emulated host has ended with {status}");
    Ok(())
}
