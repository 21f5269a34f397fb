//! The time at which input is handled.
//!
//! Usually that is the start of the iteration. With leases it is not good enough: the machine may be stopped
//! at any instruction, and find a read in its ring that was sent after another leader's write. So the clock
//! and its witness are consulted after each input has arrived, and before the node sees it.

use core::fmt::Write;

use base::Instant;
use node::{Node, Stop};
use platform::clock::Clock;
use platform::continuity::{Continuity, Witness};
use platform::serial::Serial;

/// Reads the clock for the node, and tells it of pauses first.
pub struct Moment {
    /// The latest time that the node was told.
    pub now: Instant,
    clock: Clock,
    /// Only with leases.
    witness: Option<Witness>,
    has_other_rate: bool,
}

impl Moment {
    /// For a node that uses leases, or not.
    pub fn new(clock: Clock, has_leases: bool) -> Moment {
        let witness = has_leases.then(Witness::find);
        if matches!(witness, Some(Witness::Nobody)) {
            // Informational only, so errors on the serial port are ignored.
            let _ = writeln!(
                Serial::new(),
                "coterie: reads do not use the lease: without KVM's clock or a real-time clock, a restore \
                 of this machine cannot be detected"
            );
        }
        Moment { now: clock.now(), clock, witness, has_other_rate: false }
    }

    /// The time of an input that has arrived.
    #[inline]
    pub fn of_input(&mut self, node: &mut Node) -> Instant {
        if self.witness.is_some() {
            self.consult(node);
        }
        self.now
    }

    #[inline(never)]
    fn consult(&mut self, node: &mut Node) {
        let Some(witness) = &mut self.witness else { return };
        self.now = self.clock.now();
        let continuity = witness.look(self.now);
        self.has_other_rate |= continuity == Continuity::OtherRate;
        if continuity != Continuity::Unbroken {
            node.handle_clock_doubt();
        }
    }

    /// Why the node must not go on, if its clock can keep neither a lease nor a promise.
    pub fn failure(&self) -> Option<Stop> {
        let reason = "the VM was moved to a host whose time-stamp counter has another frequency, which \
                      leases cannot bear: start it again";
        self.has_other_rate.then(|| Stop::Device(reason.into()))
    }
}
