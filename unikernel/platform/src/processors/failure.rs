//! Lets the first processor end the machine if another one fails, because only that may use the devices.

use core::fmt::{Display, Write};

use heapless::String;
use spin::Once;

use super::{apic_id, current};
use crate::{apic, power};

/// The number of the first processor that has failed, and the beginning of its reason. The heap may be what
/// is broken.
static FAILURE: Once<(usize, String<256>)> = Once::new();

/// On a further processor, tells the first one of a failure, and never returns.
pub(crate) fn hand_over(reason: &dyn Display) {
    if current::is_first() {
        return;
    }
    FAILURE.call_once(|| {
        let mut text = String::new();
        // The whole reason has been printed.
        let _ = write!(text, "{reason}");
        (current::number(), text)
    });
    apic::send_nmi(apic_id(0));
    power::halt_for_ever()
}

/// Called by the first processor on a non-maskable interrupt.
///
/// # Panics
/// If another processor has failed.
pub(crate) fn take_over() {
    if let Some((number, reason)) = FAILURE.get() {
        panic!("processor {number} has failed: {reason}");
    }
}
