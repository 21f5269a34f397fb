//! Our driver with DPDK's vhost-user device, with split and packed virtqueues: testpmd counts the frames of a
//! machine, and forwards frames between two machines.

use anyhow::{Result, ensure};
use harness::number;

use crate::Arguments;
use crate::figures::Figures;
use crate::net::rig::{Guest, Pace, Rig, mac};
use crate::net::{NOBODY, testpmd};

/// `VIRTIO_F_RING_PACKED`.
const RING_PACKED: u64 = 1 << 34;
/// The guests, whether their virtqueues are packed, and the names of the figures.
const RINGS: [(Guest<'_>, bool, [&str; 2]); 2] = [
    (Guest::Ours(Pace::Free), false, ["counted_split", "carried_split"]),
    (Guest::Packed, true, ["counted_packed", "carried_packed"]),
];

/// The maximum number of queries that a generator sends in addition to its frames.
const QUESTIONS_MAX: f64 = 64.0;
/// Frames per second. testpmd drops frames when a ring is full, and a busy host may stall a machine.
const PACED_RATE: u64 = 2_000;

/// The frames that testpmd counted and forwarded, for each virtqueue format.
///
/// # Errors
/// If a frame is lost, or the virtqueues have the wrong format.
pub fn measure(figures: &mut Figures, _: &Arguments) -> Result<()> {
    testpmd::require()?;
    for (guest, is_packed, [counted, carried]) in RINGS {
        figures.add(counted, into_device(guest, is_packed)?, "");
        figures.add(carried, between(guest, is_packed)?, "");
    }
    Ok(())
}

/// A machine sends to testpmd.
fn into_device(guest: Guest<'_>, is_packed: bool) -> Result<f64> {
    let rig = Rig::with_testpmd(1, guest, "rxonly")?;
    let sent = number(&rig.measure(1, &format!("generate {NOBODY} seconds=1"))?, "sent")?;
    let printed = rig.stop_testpmd()?;
    are_rings(&printed, 1, is_packed)?;
    let received = testpmd::counts(&printed)?.received as f64;
    let is_all = (sent..=sent + QUESTIONS_MAX).contains(&received);
    ensure!(is_all, "the machine sent {sent} frames, testpmd counted {received}");
    Ok(received)
}

/// A machine sends to another through testpmd.
fn between(guest: Guest<'_>, is_packed: bool) -> Result<f64> {
    let rig = Rig::with_testpmd(2, guest, "io")?;
    let result = rig.measure(1, &format!("generate {} seconds=2 rate={PACED_RATE}", mac(2)))?;
    ensure!(
        result["lost"] == 0 && result["reordered"] == 0,
        "frames were lost or reordered: {result}"
    );
    are_rings(&rig.stop_testpmd()?, 2, is_packed)?;
    number(&result, "delivered")
}

/// Checks the virtqueue format in testpmd's log.
fn are_rings(printed: &str, machines: usize, is_packed: bool) -> Result<()> {
    let negotiated = testpmd::negotiated(printed);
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
