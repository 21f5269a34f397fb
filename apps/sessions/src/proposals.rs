//! Commands and reads of any state machine on the log. They are executed exactly once, forwarded to the
//! leader, and retried.
//!
//! A state machine is identified by the prefix of its entries. It assigns a ticket to each command and read,
//! and gets a [`Completion`] for it, at the latest when the [`Patience`](crate::Patience) is exhausted.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant, limits};
use bytes::Bytes;

use crate::{Coordinator, Draft, PREFIX_BYTES, Reply, StateMachine, Work, WriteError};

/// Costly commands that wait leave this much room for others.
const SPARED_BYTES: usize = 64 * 1024;

/// It must not be used again while it is pending, and its stream must be less than 2^63.
type Ticket = crate::Ticket<u64>;

/// The result of a command or a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Completion {
    /// The command was executed with this result.
    Applied(Bytes),
    /// Its state machine has passed it to the default one, with this reply.
    Delegated(Reply),
    /// It has no result.
    Failed(WriteError),
    /// This node's state includes everything that was committed when the read was submitted.
    Readable,
    /// No majority has confirmed the read in time.
    ReadFailed,
}

/// Too many commands or reads are pending. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Busy;

/// A command that waits for room among the pending writes.
#[derive(Debug)]
struct Waiting {
    machine: StateMachine,
    ticket: Ticket,
    draft: Draft,
    submitted: Instant,
}

/// Pending commands and reads, except for the writes that the coordinator tracks.
#[derive(Debug, Default)]
pub struct Proposals {
    machines: Vec<[u8; PREFIX_BYTES]>,
    /// The oldest first. Invariant: at most [`limits::KV_PIPELINE_MAX`].
    waiting: VecDeque<Waiting>,
    /// Invariant: the total length of the waiting commands.
    waiting_bytes: usize,
    /// Whether the last of them is new, and has had no chance to pass the others.
    is_last_new: bool,
    /// When the oldest command or read may have waited for too long.
    review_at: Instant,
    /// Pending reads and when they were submitted, the oldest first. Invariant: at most
    /// [`limits::KV_WRITES_IN_FLIGHT_MAX`].
    reads: VecDeque<(Instant, Ticket)>,
    /// Pending reads that are confirmed. They complete immediately, unless a restore is in progress.
    confirmed: Vec<Ticket>,
    completions: VecDeque<(Ticket, Completion)>,
    /// Pending reads that the coordinator does not have yet.
    new_reads: Vec<Ticket>,
}

impl Proposals {
    /// Adds a state machine. All nodes must know it before one of them submits a command.
    pub fn add_machine(&mut self, prefix: [u8; PREFIX_BYTES]) {
        self.machines.push(prefix);
    }

    /// Whether a state machine was added.
    pub fn has_machine(&self, prefix: [u8; PREFIX_BYTES]) -> bool {
        self.machines.contains(&prefix)
    }

    /// Whether nothing is waiting. This is checked in every call, and true on most nodes.
    #[inline]
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.reads.is_empty()
    }

    /// When to call [`Self::advance`] at the latest.
    #[inline]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.is_idle()).then_some(self.review_at)
    }

    /// Whether a command waits for room.
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Something is about to be submitted.
    fn plan_review(&mut self, now: Instant) {
        let due = now + Duration::from_millis(limits::KV_ANSWER_WITHIN_MS);
        self.review_at = if self.is_idle() { due } else { self.review_at.min(due) };
    }

    /// Reports the result of a command.
    pub fn complete(&mut self, ticket: Ticket, result: Result<Reply, WriteError>) {
        let completion = match result {
            Ok(Reply::Bulk(result)) => Completion::Applied(result),
            Ok(reply) => Completion::Delegated(reply),
            Err(error) => Completion::Failed(error),
        };
        self.completions.push_back((ticket, completion));
    }

    /// Marks a read as confirmed, because this node's state is recent enough.
    pub fn confirm(&mut self, ticket: Ticket) {
        self.confirmed.push(ticket);
    }

    /// Removes a pending read. Returns whether it was still pending.
    fn end_read(&mut self, ticket: Ticket) -> bool {
        let index = self.reads.iter().position(|(_, read)| *read == ticket);
        index.is_some_and(|index| self.reads.remove(index).is_some())
    }

    fn pop_waiting(&mut self, is_next: impl FnOnce(&Waiting) -> bool) -> Option<Waiting> {
        let waiting = self.waiting.pop_front_if(|waiting| is_next(waiting))?;
        self.waiting_bytes -= waiting.draft.length();
        Some(waiting)
    }

    /// Submits a command. Every node executes it exactly once.
    ///
    /// # Errors
    /// If too many commands are waiting. Nothing has changed then.
    ///
    /// # Panics
    /// If the state machine is unknown, or the stream of the ticket is too large.
    pub fn submit_command(
        &mut self,
        prefix: [u8; PREFIX_BYTES],
        ticket: Ticket,
        command: Draft,
        now: Instant,
    ) -> Result<(), Busy> {
        assert!(self.has_machine(prefix), "a command is for a state machine that is known");
        assert!(ticket.stream >> 63 == 0, "streams have 63 bits");
        let length = command.length();
        if length > limits::KV_COMMAND_MAX_BYTES {
            self.complete(ticket, Err(WriteError::TooLarge));
            return Ok(());
        }
        let bytes_max = match (command.is_costly(), self.waiting.front()) {
            (_, None) => length,
            (true, Some(_)) => limits::KV_HELD_MAX_BYTES,
            (false, Some(first)) => {
                limits::KV_HELD_MAX_BYTES.max(first.draft.length()) + SPARED_BYTES
            }
        };
        if self.waiting.len() >= limits::KV_PIPELINE_MAX || self.waiting_bytes + length > bytes_max
        {
            return Err(Busy);
        }
        self.plan_review(now);
        let machine = StateMachine::Named(prefix);
        self.waiting_bytes += length;
        self.waiting.push_back(Waiting { machine, ticket, draft: command, submitted: now });
        self.is_last_new = true;
        Ok(())
    }

    /// Submits a linearizable read. The caller executes it after [`Completion::Readable`].
    ///
    /// # Errors
    /// If too many reads are pending. Nothing has changed then.
    ///
    /// # Panics
    /// If the stream of the ticket is too large.
    pub fn submit_read(&mut self, ticket: Ticket, now: Instant) -> Result<(), Busy> {
        assert!(ticket.stream >> 63 == 0, "streams have 63 bits");
        if self.reads.len() >= limits::KV_WRITES_IN_FLIGHT_MAX {
            return Err(Busy);
        }
        self.plan_review(now);
        self.reads.push_back((now, ticket));
        self.new_reads.push(ticket);
        Ok(())
    }

    /// The next result.
    #[inline]
    pub fn poll_completion(&mut self) -> Option<(Ticket, Completion)> {
        self.completions.pop_front()
    }

    /// Completes reads, and reports the commands and reads that have waited in vain. `tag` turns a ticket
    /// into one of the coordinator, whose results the caller passes back.
    pub fn advance<S: Copy + Ord>(
        &mut self,
        coordinator: &mut Coordinator<S>,
        tag: impl Fn(Ticket) -> crate::Ticket<S>,
        can_read: bool,
        now: Instant,
    ) {
        if self.is_idle() {
            return;
        }
        for ticket in self.new_reads.drain(..) {
            coordinator.submit_read(tag(ticket));
        }
        if can_read {
            for ticket in core::mem::take(&mut self.confirmed) {
                if self.end_read(ticket) {
                    self.completions.push_back((ticket, Completion::Readable));
                }
            }
        }
        if now >= self.review_at {
            self.expire(coordinator, &tag, now);
        }
    }

    #[cold]
    fn expire<S: Copy + Ord>(
        &mut self,
        coordinator: &mut Coordinator<S>,
        tag: &impl Fn(Ticket) -> crate::Ticket<S>,
        now: Instant,
    ) {
        let next_deadline = |coordinator: &mut Coordinator<S>, work, submitted: Instant| {
            let own = Some(submitted + coordinator.patience().timeout()).filter(|at| *at > now);
            own.or_else(|| coordinator.patience_mut().extend(work, now))
        };
        let mut deadlines = [None; 2];
        while let Some(&(submitted, ticket)) = self.reads.front() {
            deadlines[0] = next_deadline(coordinator, Work::Read, submitted);
            if deadlines[0].is_some() {
                break;
            }
            self.reads.pop_front();
            self.confirmed.retain(|confirmed| *confirmed != ticket);
            coordinator.cancel_read(tag(ticket));
            self.completions.push_back((ticket, Completion::ReadFailed));
        }
        while let Some(late) = self.pop_waiting(|waiting| {
            deadlines[1] = next_deadline(coordinator, Work::Write, waiting.submitted);
            deadlines[1].is_none()
        }) {
            self.complete(late.ticket, Err(WriteError::NotExecuted));
        }
        self.review_at = Instant::earliest(deadlines).unwrap_or(now);
    }

    /// Starts the oldest command, if there is room for it. Returns whether it has.
    pub fn start_oldest<S: Copy + Ord>(
        &mut self,
        coordinator: &mut Coordinator<S>,
        tag: impl Fn(Ticket) -> crate::Ticket<S>,
        now: Instant,
    ) -> bool {
        let oldest = self.pop_waiting(|waiting| coordinator.has_room(&waiting.draft));
        oldest.map(|oldest| oldest.start(coordinator, tag, now)).is_some()
    }

    /// Starts the command that was just submitted, if it is not costly, and passes only other streams.
    #[inline]
    pub fn start_cheap<S: Copy + Ord>(
        &mut self,
        coordinator: &mut Coordinator<S>,
        tag: impl Fn(Ticket) -> crate::Ticket<S>,
        now: Instant,
    ) {
        let Some(last) = self.waiting.back().filter(|_| self.is_last_new) else { return };
        self.is_last_new = false;
        let mut earlier = self.waiting.iter().rev().skip(1);
        if !last.draft.is_costly()
            && coordinator.has_room(&last.draft)
            && earlier.all(|other| other.ticket.stream != last.ticket.stream)
            && let Some(last) = self.waiting.pop_back()
        {
            self.waiting_bytes -= last.draft.length();
            last.start(coordinator, tag, now);
        }
    }
}

impl Waiting {
    fn start<S: Copy + Ord>(
        self,
        coordinator: &mut Coordinator<S>,
        tag: impl Fn(Ticket) -> crate::Ticket<S>,
        now: Instant,
    ) {
        let deadline = self.submitted + coordinator.patience().timeout();
        coordinator.submit_write(tag(self.ticket), self.machine, self.draft, deadline, now);
    }
}
