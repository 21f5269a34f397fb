//! What calls wait for in the log: their writes, confirmations of reads, and the order of the keys.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use acl::{Caller, Grant};
use base::{Duration, Instant, NodeId};
use bytes::Bytes;
use etcdapi::Method;
use kv::KvMachine;
use sessions::{Completion, Coordinator, Draft, PREFIX_BYTES, Ticket};

use crate::error::Error;
use crate::store::{self, Command};

/// The stream of each of the server's tickets has this bit and the number of a call. Since every call has a
/// stream of its own, calls do not wait for each other.
pub(super) const STREAMS: u64 = 1 << 62;
/// Stands for the call of a write that the server makes by itself. Calls are numbered from 1.
const NO_CALL: u64 = 0;
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// A reply exists before its client can be charged, so long ones wait while this much is expected.
const EXPECTED_MAX_BYTES: usize = 512 * 1024;
const SHORT_REPLY_BYTES: usize = EXPECTED_MAX_BYTES / base::limits::KV_WRITES_IN_FLIGHT_MAX;

// The numbers of tickets, which tell what has completed.
const READ: u64 = 0;
const ORDER: u64 = 1;
const RESIGN: u64 = 2;
/// The ticket of a write has this number plus the expected length of its reply.
const WRITE: u64 = 3;

/// A request that takes a call which has failed out of the queue of a lock or an election.
struct Resignation {
    call: u64,
    request: Vec<u8>,
}

/// The kinds of writes that the log has refused. Later writes of such a kind wait too, so that they cannot
/// overtake the refused one for ever.
#[derive(Default)]
struct Refused {
    cheap: bool,
    costly: bool,
}

/// The end of a step that orders keys.
#[derive(Clone, Copy, Default)]
pub(super) struct OrderStep {
    pub(super) ended_at: Instant,
    /// `None` if the step has succeeded.
    pub(super) error: Option<Error>,
}

/// What the server has asked of the log, or is about to.
#[derive(Default)]
pub(super) struct Log {
    /// The beginning of the server's entries, which names their state machine.
    pub(super) prefix: [u8; PREFIX_BYTES],
    /// The calls that will share the next read.
    pub(super) readers: Vec<u64>,
    /// The calls of each pending read. Invariant: no list is empty, and its first call names the read's
    /// stream.
    reads: VecDeque<Vec<u64>>,
    /// Whether a read has been confirmed. Until then, the node may have had later data before its restart.
    pub(super) has_caught_up: bool,
    /// The calls that try again when anything has completed, or else at `retry_at`.
    parked: Vec<u64>,
    pub(super) retry_at: Option<Instant>,
    /// What the log has refused since the last retry.
    refused: Refused,
    /// The expected length of the replies to all pending writes.
    expected_bytes: usize,
    /// Whether a step that orders keys is pending.
    is_ordering: bool,
    pub(super) last_order_step: OrderStep,
    /// The resignations that wait for room, or for their next attempt.
    unsent: VecDeque<Resignation>,
    /// The resignations that wait for their results.
    sent: Vec<Resignation>,
    /// The node that should lead the log, until this node has been asked to hand over.
    pub(super) transfer: Option<NodeId>,
}

impl Log {
    /// Submits the write of a call, which expects a reply of `reply_bytes`. Returns whether there was room.
    pub(super) fn write(
        &mut self,
        coordinator: &mut Coordinator,
        call: u64,
        command: Command<'_>,
        reply_bytes: usize,
        now: Instant,
    ) -> bool {
        let number =
            if command.method == store::ORDER { ORDER } else { WRITE + reply_bytes as u64 };
        if reply_bytes > SHORT_REPLY_BYTES && self.expected_bytes >= EXPECTED_MAX_BYTES {
            return false;
        }
        let is_submitted =
            self.submit(coordinator, Ticket { stream: STREAMS | call, number }, command, now);
        if is_submitted {
            self.expected_bytes += reply_bytes;
        }
        is_submitted
    }

    /// Submits a command. Returns whether there was room; if not, a retry is scheduled.
    fn submit(
        &mut self,
        coordinator: &mut Coordinator,
        ticket: Ticket<u64>,
        command: Command<'_>,
        now: Instant,
    ) -> bool {
        let is_costly = Draft::is_costly_at(command.request.len());
        let is_refused = if is_costly { &mut self.refused.costly } else { &mut self.refused.cheap };
        if !*is_refused {
            let draft = command.draft();
            *is_refused =
                coordinator.submit_named_command(self.prefix, ticket, draft, now).is_err();
        }
        if *is_refused {
            self.retry_soon(now);
            return false;
        }
        true
    }

    /// Submits a `Resign` for a call that has failed, and repeats it until the log has answered. Otherwise
    /// the call's key would block the others until its lease ends.
    pub(super) fn resign(
        &mut self,
        coordinator: &mut Coordinator,
        call: u64,
        request: Vec<u8>,
        now: Instant,
    ) {
        self.unsent.push_back(Resignation { call, request });
        self.send_resignations(coordinator, now);
    }

    pub(super) fn send_resignations(&mut self, coordinator: &mut Coordinator, now: Instant) {
        while let Some(resignation) = self.unsent.pop_front() {
            let ticket = Ticket { stream: STREAMS | resignation.call, number: RESIGN };
            // The call may have failed because its user has lost the right to this.
            let command = Command {
                grant: Caller::SYSTEM.grant,
                method: Method::Resign,
                request: &resignation.request,
            };
            if !self.submit(coordinator, ticket, command, now) {
                return self.unsent.push_front(resignation);
            }
            self.sent.push(resignation);
        }
    }

    /// The number of calls that have failed and still have their place in a queue.
    pub(super) fn resignations(&self) -> usize {
        self.unsent.len() + self.sent.len()
    }

    /// Submits the next step that orders keys, unless one is pending or all keys are ordered.
    pub(super) fn order(
        &mut self,
        machine: &KvMachine,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        if !self.is_ordering && !machine.keyspace().is_ordered() {
            let command = Command { grant: Grant::default(), method: store::ORDER, request: &[] };
            self.is_ordering = self.write(coordinator, NO_CALL, command, 0, now);
        }
    }

    /// Submits one read for all calls in `readers`.
    pub(super) fn start_read(&mut self, coordinator: &mut Coordinator, now: Instant) {
        let Some(first) = self.readers.first() else { return };
        let ticket = Ticket { stream: STREAMS | first, number: READ };
        match coordinator.submit_named_read(ticket, now) {
            Ok(()) => self.reads.push_back(core::mem::take(&mut self.readers)),
            Err(_) => self.retry_soon(now),
        }
    }

    /// Lets a call try again soon.
    pub(super) fn park(&mut self, call: u64, now: Instant) {
        self.parked.push(call);
        self.retry_soon(now);
    }

    pub(super) fn retry_soon(&mut self, now: Instant) {
        self.retry_at.get_or_insert(now + RETRY_AFTER);
    }

    /// The parked calls, if it is time for them.
    pub(super) fn unpark(&mut self, now: Instant) -> Option<Vec<u64>> {
        self.retry_at.take_if(|at| *at <= now)?;
        self.refused = Refused::default();
        Some(core::mem::take(&mut self.parked))
    }

    /// Passes a result to the calls that wait for it.
    pub(super) fn complete(
        &mut self,
        ticket: Ticket<u64>,
        completion: Completion,
        machine: &KvMachine,
        coordinator: &mut Coordinator,
        now: Instant,
        tell: &mut dyn FnMut(u64, Result<Bytes, Error>),
    ) {
        let has_failed = matches!(completion, Completion::Failed(_));
        let result = match completion {
            Completion::Applied(reply) => Ok(reply),
            Completion::Readable => Ok(Bytes::new()),
            Completion::Delegated(reply) => Err(Error::of_reply(&reply)),
            Completion::Failed(error) => Err(error.into()),
            Completion::ReadFailed => Err(Error::NoLeader),
        };
        // There may be room now for the parked calls.
        self.retry_at = self.retry_at.map(|_| now);
        let call = ticket.stream & !STREAMS;
        match ticket.number {
            WRITE.. => {
                self.expected_bytes -= (ticket.number - WRITE) as usize;
                tell(call, result);
            }
            READ => {
                self.has_caught_up |= result.is_ok();
                let at = self.reads.iter().position(|calls| calls[0] == call);
                for call in at.and_then(|at| self.reads.remove(at)).unwrap_or_default() {
                    tell(call, result.clone());
                }
            }
            RESIGN => {
                let at = self.sent.iter().position(|resignation| resignation.call == call);
                let resignation = at.map(|at| self.sent.swap_remove(at));
                if has_failed {
                    self.unsent.extend(resignation);
                    self.retry_at = Some(now + RETRY_AFTER);
                }
            }
            ORDER => {
                self.is_ordering = false;
                self.last_order_step = OrderStep { ended_at: now, error: result.err() };
                if self.last_order_step.error.is_none() {
                    self.order(machine, coordinator, now);
                }
            }
        }
    }
}
