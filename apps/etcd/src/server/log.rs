//! What calls wait for in the log: their writes, confirmations of reads, and the order of the keys.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use acl::{Caller, Grant};
use base::{Duration, Instant};
use bytes::Bytes;
use etcdapi::Method;
use kv::KvService;
use sessions::{Completion, Draft, PREFIX_BYTES, Ticket};

use crate::error::Error;
use crate::store;

/// Our streams have this bit, and the number of a call. Calls do not wait for each other.
pub(super) const STREAMS: u64 = 1 << 62;
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// A reply exists before its client can be charged, so long ones wait while this much is expected.
const EXPECTED_MAX_BYTES: usize = 512 * 1024;
const SHORT_REPLY_BYTES: usize = EXPECTED_MAX_BYTES / base::limits::KV_WRITES_IN_FLIGHT_MAX;
/// The numbers of tickets. That of a write is increased by the expected length of its reply.
const READ: u64 = 0;
const ORDER: u64 = 1;
const RESIGN: u64 = 2;
const WRITE: u64 = 3;

/// A request that takes a call which has failed out of the queue of a lock or an election.
struct Resignation {
    call: u64,
    request: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Log {
    pub(super) prefix: [u8; PREFIX_BYTES],
    /// The calls that will share the next read.
    pub(super) readers: Vec<u64>,
    /// Those of the pending reads. The first one gives a read its stream.
    reads: VecDeque<Vec<u64>>,
    /// Whether a read has been confirmed. Until then, the node may have had later data before its restart.
    pub(super) has_caught_up: bool,
    /// The calls that try again when something has ended, or else at that time.
    parked: Vec<u64>,
    pub(super) retry_at: Option<Instant>,
    /// Whether a cheap write has been refused since then, and a costly one. Later ones of the same kind must
    /// not overtake it for ever.
    is_busy: [bool; 2],
    expected_bytes: usize,
    is_ordering: bool,
    /// When the last step of that has ended, and how.
    pub(super) ordered: (Instant, Option<Error>),
    /// Resignations that wait for room or for their next attempt, and those that wait for the log.
    unsent: VecDeque<Resignation>,
    sent: Vec<Resignation>,
}

impl Log {
    /// Returns whether there was room.
    pub(super) fn write(
        &mut self,
        kv: &mut KvService,
        call: u64,
        command: (Grant, Method, &[u8]),
        reply_bytes: usize,
        now: Instant,
    ) -> bool {
        let number = if command.1 == store::ORDER { ORDER } else { WRITE + reply_bytes as u64 };
        if reply_bytes > SHORT_REPLY_BYTES && self.expected_bytes >= EXPECTED_MAX_BYTES {
            return false;
        }
        let is_submitted = self.submit(kv, Ticket { stream: STREAMS | call, number }, command, now);
        if is_submitted {
            self.expected_bytes += reply_bytes;
        }
        is_submitted
    }

    /// Returns whether there was room.
    fn submit(
        &mut self,
        kv: &mut KvService,
        ticket: Ticket<u64>,
        (grant, method, request): (Grant, Method, &[u8]),
        now: Instant,
    ) -> bool {
        let kind = usize::from(Draft::is_costly_at(request.len()));
        if !self.is_busy[kind] {
            let draft = store::draft(grant, method, request);
            self.is_busy[kind] =
                kv.propose(now, |log| log.submit_command(self.prefix, ticket, draft, now)).is_err();
        }
        if self.is_busy[kind] {
            self.retry_soon(now);
        }
        !self.is_busy[kind]
    }

    /// Submits a `Resign` for a call that has failed, and repeats it until the log has answered. Otherwise
    /// the call's key would block the others until its lease ends.
    pub(super) fn resign(&mut self, kv: &mut KvService, call: u64, request: Vec<u8>, now: Instant) {
        self.unsent.push_back(Resignation { call, request });
        self.send_resignations(kv, now);
    }

    pub(super) fn send_resignations(&mut self, kv: &mut KvService, now: Instant) {
        while let Some(resignation) = self.unsent.pop_front() {
            let ticket = Ticket { stream: STREAMS | resignation.call, number: RESIGN };
            // The call may have failed because its user has lost the right to this.
            let command = (Caller::SYSTEM.grant, Method::Resign, &resignation.request[..]);
            if !self.submit(kv, ticket, command, now) {
                return self.unsent.push_front(resignation);
            }
            self.sent.push(resignation);
        }
    }

    /// The number of calls that have failed and still have their place in a queue.
    pub(super) fn resignations(&self) -> usize {
        self.unsent.len() + self.sent.len()
    }

    /// Has the keys ordered, step by step.
    pub(super) fn order(&mut self, kv: &mut KvService, now: Instant) {
        if !self.is_ordering && !kv.machine().keyspace().is_ordered() {
            self.is_ordering = self.write(kv, 0, (Grant::default(), store::ORDER, &[]), 0, now);
        }
    }

    pub(super) fn start_read(&mut self, kv: &mut KvService, now: Instant) {
        let Some(first) = self.readers.first() else { return };
        let ticket = Ticket { stream: STREAMS | first, number: READ };
        match kv.propose(now, |log| log.submit_read(ticket, now)) {
            Ok(()) => self.reads.push_back(core::mem::take(&mut self.readers)),
            Err(_) => self.retry_soon(now),
        }
    }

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
        self.is_busy = [false; 2];
        Some(core::mem::take(&mut self.parked))
    }

    /// Passes a result to the calls that wait for it.
    pub(super) fn complete(
        &mut self,
        (ticket, completion): (Ticket<u64>, Completion),
        kv: &mut KvService,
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
                (self.is_ordering, self.ordered) = (false, (now, result.err()));
                if self.ordered.1.is_none() {
                    self.order(kv, now);
                }
            }
        }
    }
}
