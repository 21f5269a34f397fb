//! Commands of the node's other state machines. They use the same log, sessions and read indexes as the
//! store, so they are also executed exactly once, forwarded to the leader, and retried.
//!
//! A state machine is identified by the prefix of its entries. It assigns a [`Ticket`] to each command and
//! read, and gets a [`Completion`] for it within [`limits::KV_ANSWER_WITHIN_MS`].

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant, LogIndex, limits};
use bytes::Bytes;
use sessions::StateMachine;

use super::{KvService, SubmitError, WriteError};
use crate::machine::{Decision, Draft, PREFIX_BYTES};
use crate::resp::Reply;

/// Identifies a command or read. The caller must not use a ticket again while it is pending.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket {
    /// Commands of the same stream are executed in the order of their submission. Must be less than 2^63.
    pub stream: u64,
    /// Distinguishes pending commands and reads of the same stream.
    pub number: u64,
}

/// The result of a command or read of another state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Completion {
    /// A command was executed, or failed.
    Command {
        /// The command.
        ticket: Ticket,
        /// The reply, or why there is none.
        result: Result<Reply, WriteError>,
    },
    /// The read may be executed now: this node's state includes everything that was committed when the read
    /// was submitted.
    ReadReady {
        /// The read.
        ticket: Ticket,
    },
    /// No majority has confirmed the read in time.
    ReadFailed {
        /// The read.
        ticket: Ticket,
    },
}

/// A command that waits for room among the pending writes.
#[derive(Debug)]
struct Waiting {
    machine: StateMachine,
    ticket: Ticket,
    draft: Draft,
    deadline: Instant,
}

/// Commands and reads of other state machines, except for the writes that the coordinator tracks.
#[derive(Debug, Default)]
pub(super) struct Named {
    machines: Vec<[u8; PREFIX_BYTES]>,
    /// Sorted by deadline. Invariant: at most [`limits::KV_PIPELINE_MAX`].
    waiting: VecDeque<Waiting>,
    /// Invariant: the total length of the waiting commands, at most [`limits::KV_HELD_MAX_BYTES`].
    waiting_bytes: usize,
    /// Pending reads, sorted by deadline. Invariant: at most [`limits::KV_WRITES_IN_FLIGHT_MAX`].
    reads: VecDeque<(Instant, Ticket)>,
    /// Pending reads that are confirmed. They complete immediately, unless a restore is in progress.
    confirmed: Vec<Ticket>,
    completions: VecDeque<Completion>,
}

impl Named {
    pub(super) fn has_machine(&self, prefix: [u8; PREFIX_BYTES]) -> bool {
        self.machines.contains(&prefix)
    }

    /// Whether nothing is waiting. This is checked in every call, and true on most nodes.
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.reads.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let command = self.waiting.front().map(|waiting| waiting.deadline);
        Instant::earliest([command, self.reads.front().map(|(at, _)| *at)])
    }

    /// Reports the result of a command.
    pub(super) fn complete(&mut self, ticket: Ticket, result: Result<Reply, WriteError>) {
        self.completions.push_back(Completion::Command { ticket, result });
    }

    /// Marks a read as confirmed, because this node's state is recent enough.
    pub(super) fn confirm(&mut self, ticket: Ticket) {
        self.confirmed.push(ticket);
    }

    /// Removes a pending read. Returns whether it was still pending.
    fn end_read(&mut self, ticket: Ticket) -> bool {
        let place = self.reads.iter().position(|(_, read)| *read == ticket);
        place.is_some_and(|place| self.reads.remove(place).is_some())
    }

    fn pop_waiting(&mut self, is_next: impl FnOnce(&Waiting) -> bool) -> Option<Waiting> {
        let waiting = self.waiting.pop_front_if(|waiting| is_next(waiting))?;
        self.waiting_bytes -= waiting.draft.length();
        Some(waiting)
    }
}

impl KvService {
    /// Adds a state machine whose entries begin with `prefix`. All nodes of a cluster must know the same
    /// state machines before one of them submits a command.
    pub fn with_state_machine(mut self, prefix: [u8; PREFIX_BYTES]) -> KvService {
        self.named.machines.push(prefix);
        self
    }

    /// Submits a command for another state machine. Every node executes it exactly once, when it applies the
    /// entry with [`handle_applied_named`](Self::handle_applied_named).
    ///
    /// # Errors
    /// If too many commands are waiting. Nothing has changed then.
    ///
    /// # Panics
    /// If the state machine is unknown (see [`with_state_machine`](Self::with_state_machine)), or the stream
    /// of the ticket is too large.
    pub fn submit_command(
        &mut self,
        prefix: [u8; PREFIX_BYTES],
        ticket: Ticket,
        command: Draft,
        now: Instant,
    ) -> Result<(), SubmitError> {
        assert!(self.named.has_machine(prefix), "a command is for a state machine that is known");
        assert!(ticket.stream >> 63 == 0, "streams have 63 bits");
        let length = command.length();
        if length > limits::KV_COMMAND_MAX_BYTES {
            self.named.complete(ticket, Err(WriteError::TooLarge));
            return Ok(());
        }
        let must_wait = !self.named.waiting.is_empty() || !self.coordinator.has_room(length);
        if must_wait
            && (self.named.waiting.len() >= limits::KV_PIPELINE_MAX
                || self.named.waiting_bytes + length > limits::KV_HELD_MAX_BYTES)
        {
            return Err(SubmitError::NotNow);
        }
        self.now = self.now.max(now);
        let deadline = self.now + Duration::from_millis(limits::KV_ANSWER_WITHIN_MS);
        let machine = StateMachine::Named(prefix);
        self.named.waiting_bytes += length;
        self.named.waiting.push_back(Waiting { machine, ticket, draft: command, deadline });
        self.settle_down(now);
        Ok(())
    }

    /// Submits a linearizable read of another state machine. The caller executes it after
    /// [`Completion::ReadReady`].
    ///
    /// # Errors
    /// If too many reads are pending. Nothing has changed then.
    ///
    /// # Panics
    /// If the stream of the ticket is too large.
    pub fn submit_read(&mut self, ticket: Ticket, now: Instant) -> Result<(), SubmitError> {
        assert!(ticket.stream >> 63 == 0, "streams have 63 bits");
        if self.named.reads.len() >= limits::KV_WRITES_IN_FLIGHT_MAX {
            return Err(SubmitError::NotNow);
        }
        self.now = self.now.max(now);
        let deadline = self.now + Duration::from_millis(limits::KV_ANSWER_WITHIN_MS);
        self.named.reads.push_back((deadline, ticket));
        self.coordinator.submit_read(ticket.into());
        self.settle_down(now);
        Ok(())
    }

    /// Applies the committed entry at `index`, which belongs to another state machine. `execute` gets the
    /// time of the cluster's clock in milliseconds, `index` and the command. It is called once per command,
    /// even if the log contains the command several times, and must have the same effect on every node.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_applied_named<D: Into<Decision>>(
        &mut self,
        index: LogIndex,
        payload: &Bytes,
        now: Instant,
        execute: impl FnOnce(u64, LogIndex, &Bytes) -> D,
    ) {
        self.now = self.now.max(now);
        self.listen();
        let applied = self.machine.apply_named(index, payload, execute);
        self.take_applied(applied);
        self.settle_down(now);
    }

    /// The next result for another state machine. Call it until it returns `None`, after every other call,
    /// like [`poll_output`](Self::poll_output).
    pub fn poll_completion(&mut self) -> Option<Completion> {
        self.named.completions.pop_front()
    }

    /// Completes reads, starts commands for which there is room, and reports those whose deadline has passed.
    pub(super) fn serve_named(&mut self) {
        if self.named.is_idle() {
            return;
        }
        if !self.machine.is_restoring() {
            for ticket in core::mem::take(&mut self.named.confirmed) {
                if self.named.end_read(ticket) {
                    self.named.completions.push_back(Completion::ReadReady { ticket });
                }
            }
        }
        while let Some((_, ticket)) = self.named.reads.pop_front_if(|(at, _)| *at <= self.now) {
            self.named.confirmed.retain(|confirmed| *confirmed != ticket);
            self.coordinator.cancel_read(ticket.into());
            self.named.completions.push_back(Completion::ReadFailed { ticket });
        }
        while let Some(late) = self.named.pop_waiting(|waiting| waiting.deadline <= self.now) {
            self.named.complete(late.ticket, Err(WriteError::NotExecuted));
        }
        while let Some(next) =
            self.named.pop_waiting(|waiting| self.coordinator.has_room(waiting.draft.length()))
        {
            let Waiting { machine, ticket, draft, deadline } = next;
            self.coordinator.submit_write(ticket.into(), machine, draft, deadline, self.now);
        }
    }
}
