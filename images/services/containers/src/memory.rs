//! Borrows memory from the store, so that a node without containers pays nothing for them.
//!
//! Replicas and large programs get memory of the data, which the log has set aside for them. Small programs,
//! logs and uploads get that of values that only replies need, which concerns no other node.

use base::Instant;
use service::{Loan, MemorySizes};

use super::Containers;

/// Replicas leave at least so much to the data.
pub(super) const DATA_MIN_BYTES: u64 = 4 << 20;
/// For the scheduler's state, tunnels and the parts of a migration, while there are containers.
const STATE_BYTES: usize = 1_280 * 1024;
/// Of the rest, one part in so many is for logs. Programs and an upload get half of what remains.
const LOGS_PART: usize = 12;
/// A node with less room for programs runs none.
const PROGRAMS_MIN_BYTES: usize = 256 * 1024;

pub(super) struct Memory {
    /// What the data and replicas share; 0 if the node is too small for replicas.
    pub(super) shared_bytes: u64,
    /// The memory for all small programs. An upload or a snapshot gets as much.
    pub(super) program_bytes: usize,
    pub(super) log_bytes: usize,
    /// Whether the store cannot follow the log until some of the loan is returned.
    pub(super) is_recalled: bool,
    /// What the service has asked for last.
    asked: Loan,
    /// What the service may use. Invariant: no part is larger than in `asked`.
    lent: Loan,
}

impl Memory {
    pub(super) fn new(sizes: MemorySizes) -> Memory {
        let spare = sizes.reply_bytes.saturating_sub(STATE_BYTES);
        let log_bytes = spare / LOGS_PART;
        let program_bytes = (spare - log_bytes) / 2;
        let data_bytes = sizes.data_bytes as u64;
        let is_enough = program_bytes >= PROGRAMS_MIN_BYTES && data_bytes > DATA_MIN_BYTES;
        let shared_bytes = if is_enough { data_bytes } else { 0 };
        Memory {
            shared_bytes,
            program_bytes,
            log_bytes,
            is_recalled: false,
            asked: Loan::default(),
            lent: Loan::default(),
        }
    }

    /// The most that replicas and their code can have, which is when the store is empty.
    pub(super) fn replica_bytes_max(&self) -> u64 {
        self.shared_bytes.saturating_sub(DATA_MIN_BYTES)
    }

    pub(super) fn lent_bytes(&self) -> usize {
        self.lent.data_bytes + self.lent.reply_bytes
    }

    pub(super) fn handle_lent(&mut self) {
        self.lent = self.asked;
    }
}

impl Containers {
    /// The memory that the service needs now. Replicas count as long as they are here, whatever the state
    /// says: it may be behind.
    fn needs(&self) -> Loan {
        let Memory { program_bytes, log_bytes, .. } = self.memory;
        let assigned = self.assignments.iter().map(|it| it.memory_max_bytes());
        let has_programs =
            !self.assignments.is_empty() || !self.runs.is_empty() || self.migrations.has_arrivals();
        let parts = [
            (!self.scheduler.state().containers().is_empty(), STATE_BYTES),
            (!self.assignments.is_empty() || !self.programs.is_empty(), program_bytes),
            (has_programs || !self.logs.is_empty(), log_bytes),
            (!self.uploads.is_idle() || !self.snapshots.is_idle(), program_bytes),
        ];
        Loan {
            data_bytes: (self.runs.reserved_bytes()
                + self.migrations.reserved_bytes()
                + assigned.sum::<u64>()) as usize
                + self.programs.borrowed_bytes(),
            reply_bytes: parts.iter().map(|(is_used, bytes)| usize::from(*is_used) * bytes).sum(),
        }
    }

    /// Whether the service has the memory for all that it is to start.
    pub(super) fn has_memory(&self) -> bool {
        let needs = self.needs();
        let lent = self.memory.lent;
        needs.data_bytes <= lent.data_bytes && needs.reply_bytes <= lent.reply_bytes
    }

    /// Asks for other memory if the service's needs have changed. Returns whether they have.
    pub(super) fn borrow(&mut self, now: Instant) -> bool {
        let needs = self.needs();
        let Memory { asked, lent, .. } = &mut self.memory;
        if needs == core::mem::replace(asked, needs) {
            return false;
        }
        lent.data_bytes = lent.data_bytes.min(needs.data_bytes);
        lent.reply_bytes = lent.reply_bytes.min(needs.reply_bytes);
        self.compiler.keep_within(self.programs.spare_bytes(), &mut self.runs, now);
        self.outbox.ask_for_loan(needs);
        true
    }
}
