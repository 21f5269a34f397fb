//! Memory budgets of the links: one half for outgoing messages and one half for reassembly, so that neither
//! direction can block the other.

use alloc::sync::{Arc, Weak};

use base::{Budget, BudgetStatus, Faults, OutOfBudget, Reservation};
use bytes::Bytes;

/// Only larger messages reserve memory; the number of others is bounded.
const SMALL_MAX_BYTES: usize = 1024;

/// The budgets that all links share.
#[derive(Debug)]
pub(super) struct Memory {
    sending: Budget,
    pub(super) receiving: Budget,
    /// The last message with a reservation, identified by its address: a leader sends the same message to one
    /// follower after another.
    last: (usize, Weak<Reservation>),
}

impl Memory {
    pub(super) fn new(bytes: usize, faults: &Faults) -> Memory {
        let half = || Budget::with_faults(bytes / 2, faults);
        Memory { sending: half(), receiving: half(), last: (0, Weak::new()) }
    }

    /// Reserves memory for an outgoing message; `None` if it is so small that it needs no reservation.
    pub(super) fn reserve(
        &mut self,
        content: &Bytes,
    ) -> Result<Option<Arc<Reservation>>, OutOfBudget> {
        if content.len() <= SMALL_MAX_BYTES {
            return Ok(None);
        }
        let (location, reservation) = &self.last;
        // As long as the reservation exists the message does, too, so no other one has its address.
        if let Some(shared) = reservation.upgrade().filter(|_| *location == content.as_ptr().addr())
        {
            return Ok(Some(shared));
        }
        let reservation = Arc::new(self.sending.take(content.len())?);
        self.last = (content.as_ptr().addr(), Arc::downgrade(&reservation));
        Ok(Some(reservation))
    }

    /// Whether [`Memory::reserve`] would succeed for a new message of this size.
    pub(super) fn can_send(&self, bytes: usize) -> bool {
        let BudgetStatus { limit, used, .. } = self.sending.status();
        bytes <= SMALL_MAX_BYTES || used + bytes <= limit
    }

    /// Size and usage of the budgets.
    pub(super) fn status(&self) -> BudgetStatus {
        let (sending, receiving) = (self.sending.status(), self.receiving.status());
        BudgetStatus {
            limit: sending.limit + receiving.limit,
            used: sending.used + receiving.used,
            peak: sending.peak + receiving.peak,
            refused: sending.refused + receiving.refused,
        }
    }
}
