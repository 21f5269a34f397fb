//! `soak`: executes millions of commands, and reports how much the nodes store.
#![forbid(unsafe_code)]

use anyhow::{Context, Result};
use clap::Parser;
use sim::soak::Soak;

/// Runs three whole nodes through millions of commands, and reports how much they store.
///
/// Prints 20 JSON objects along the way: commands, simulated seconds, resident bytes of this process (three
/// nodes and three simulated disks), and bytes and entries of the fullest node.
#[derive(Parser)]
struct Arguments {
    /// The number of commands, of 512 bytes each
    #[arg(default_value_t = 10_000_000)]
    commands: u64,
}

/// The number of reports.
const PARTS: u64 = 20;

fn main() -> Result<()> {
    let Arguments { commands } = Arguments::parse();
    let mut soak = Soak::new(1);
    for part in 1..=PARTS {
        soak.run_until(commands * part / PARTS);
        let held = soak.held();
        println!(
            "{{\"commands\":{},\"refused\":{},\"simulated_seconds\":{},\"resident_bytes\":{},\
             \"machine_bytes\":{},\"cached_bytes\":{},\"log_entries\":{},\"snapshots\":{}}}",
            soak.executed(),
            soak.refused(),
            soak.simulated().as_millis() / 1_000,
            resident_bytes()?,
            held.machine_bytes,
            held.cached_bytes,
            held.log_entries,
            held.snapshots,
        );
    }
    Ok(())
}

/// The resident memory of this process in bytes (`proc_pid_statm(5)`).
fn resident_bytes() -> Result<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").context("/proc/self/statm")?;
    let pages: u64 = text.split(' ').nth(1).context("a second number")?.parse()?;
    Ok(pages * 4096)
}
