//! Our driver with DPDK's vhost-user device, with split and packed virtqueues: testpmd counts the frames of a
//! machine, and forwards frames between two machines.

use std::time::Duration;

use anyhow::ensure;

use crate::bench::figures::Figures;
use crate::bench::net::rig::{Backend, Guest, Pace, Rig, mac};
use crate::bench::net::{NOBODY, number, testpmd};
use launcher::interrupt;

/// `VIRTIO_F_RING_PACKED`.
const RING_PACKED: u64 = 1 << 34;
/// The guests, whether their virtqueues are packed, and the names of the figures.
const RINGS: [(Guest<'_>, bool, [&str; 2]); 2] = [
    (Guest::Ours(Pace::Free), false, ["counted_split", "carried_split"]),
    (Guest::Packed, true, ["counted_packed", "carried_packed"]),
];

/// How long machines need to set up their rings before testpmd forwards frames.
const SETTLES: Duration = Duration::from_secs(2);
/// The maximum number of queries that a generator sends in addition to its frames.
const QUESTIONS_MAX: f64 = 64.0;
/// Frames per second. testpmd drops frames when a ring is full, and a busy host may stall a machine.
const PACED_RATE: u64 = 2_000;

/// The frames that testpmd counted and forwarded, for each virtqueue format.
///
/// # Errors
/// If a frame is lost, or the virtqueues have the wrong format. All machines are stopped.
pub(in crate::bench) fn measure() -> anyhow::Result<Figures> {
    interrupt::watch()?;
    testpmd::require()?;
    let mut figures = Figures::default();
    for (guest, is_packed, [counted, carried]) in RINGS {
        figures.add(counted, into_device(guest, is_packed)?, "", None);
        figures.add(carried, between(guest, is_packed)?, "", None);
    }
    Ok(figures)
}

/// A machine sends to testpmd.
fn into_device(guest: Guest<'_>, is_packed: bool) -> anyhow::Result<f64> {
    let rig = start(guest, 1, "rxonly")?;
    let sent = number(&rig.measure(1, &format!("generate {NOBODY} seconds=1"))?, "sent")?;
    let said = rig.end_other()?;
    are_rings(&said, 1, is_packed)?;
    let received = testpmd::counts(&said)?.received as f64;
    let is_all = (sent..=sent + QUESTIONS_MAX).contains(&received);
    ensure!(is_all, "the machine sent {sent} frames, testpmd counted {received}");
    Ok(received)
}

/// A machine sends to another through testpmd.
fn between(guest: Guest<'_>, is_packed: bool) -> anyhow::Result<f64> {
    let rig = start(guest, 2, "io")?;
    let result = rig.measure(1, &format!("generate {} seconds=2 rate={PACED_RATE}", mac(2)))?;
    ensure!(
        result["lost"] == 0 && result["reordered"] == 0,
        "frames were lost or reordered: {result}"
    );
    are_rings(&rig.end_other()?, 2, is_packed)?;
    number(&result, "delivered")
}

fn start(guest: Guest<'_>, machines: usize, mode: &str) -> anyhow::Result<Rig> {
    let mut rig = Rig::new()?;
    let mut command = testpmd::device(&rig, machines, mode);
    rig.start_other(&mut command, machines)?;
    for machine in 1..=machines {
        rig.start_machine(machine, guest, Backend::VhostUser)?;
    }
    for machine in 1..=machines {
        rig.wait_until_booted(machine)?;
    }
    std::thread::sleep(SETTLES);
    Ok(rig)
}

/// Checks the virtqueue format in testpmd's log.
fn are_rings(said: &str, machines: usize, is_packed: bool) -> anyhow::Result<()> {
    let negotiated = testpmd::negotiated(said);
    ensure!(negotiated.len() >= machines, "no negotiated features in the log of testpmd");
    // Only the last negotiation of each device counts; the firmware may have done an earlier one.
    let are_right =
        negotiated.iter().rev().take(machines).all(|word| (word & RING_PACKED != 0) == is_packed);
    ensure!(
        are_right,
        "packed virtqueues expected: {is_packed}; negotiated features: {negotiated:#x?}"
    );
    Ok(())
}
