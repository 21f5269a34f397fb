//! One turn of a call: what it can use, and how it waits.
//!
//! A call is a function that is run again whenever something has happened for it. Whatever it must wait for
//! fails with [`Stop::Later`], so `?` ends the turn.

use alloc::vec::Vec;

use acl::{Caller, Denied, Policy, Refusal, Transport};
use base::Instant;
use bytes::Bytes;
use etcdapi::Method;
use grpc::{CallId, Connection};
use kv::service::{ClientId, Work};
use kv::{KvMachine, KvService};

use super::host::{Facts, Host};
use super::interests::Interests;
use super::log::Log;
use crate::encode::{HEADER, nested};
use crate::error::Error;

/// A turn visits about so many keys or changes, if it can be divided …
pub(super) const STEP_WORK: usize = 2_048;
/// … and sends about so much.
pub(super) const STEP_BYTES: usize = 32 * 1024;
/// Responses up to this size never wait for memory.
const SHORT_BYTES: usize = 4 * 1024;

/// Why a call has not succeeded in this turn.
pub(super) enum Stop {
    /// Something will wake it.
    Later,
    /// It goes on after the others.
    Again,
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

/// What a call has asked of the log.
#[derive(Default, PartialEq)]
pub(super) enum Wait {
    #[default]
    Nothing,
    /// It could not ask, since this time.
    Parked(Instant),
    Pending,
    Over(Result<Bytes, Error>),
}

/// What all kinds of calls have.
pub(super) struct Basics {
    /// Unique within the node.
    pub(super) number: u64,
    pub(super) id: CallId,
    pub(super) method: Method,
    pub(super) caller: Caller,
    pub(super) wait: Wait,
    /// Whether that is for a write, whose result the client must learn whatever happens.
    pub(super) has_written: bool,
    pub(super) is_parked: bool,
    /// The size of its request, if that has found no room in the log in its last turn.
    pub(super) queued_bytes: usize,
    /// A long part of a response, and how much of it is sent. The connection gets it in pieces, because it
    /// would make a copy, and another one as JSON.
    pub(super) outbox: (Vec<u8>, usize),
}

impl Basics {
    /// Gives a stream the rights that its user has gained: clients add all their watches to the same one.
    pub(super) fn update_caller(&mut self, policy: &Policy) {
        let grant = self.caller.grant;
        if grant.revision < policy.revision()
            && policy.honours(grant)
            && let Some(caller) = policy.caller(grant.login)
        {
            self.caller = caller;
        }
    }
}

pub(super) struct Turn<'a> {
    pub(super) call: &'a mut Basics,
    pub(super) client: ClientId,
    /// Whether other calls of the client have long responses.
    pub(super) is_client_busy: bool,
    pub(super) connection: &'a mut Connection,
    pub(super) peer: &'a Transport,
    pub(super) kv: &'a mut KvService,
    pub(super) log: &'a mut Log,
    pub(super) interests: &'a mut Interests,
    pub(super) host: &'a mut dyn Host,
    pub(super) facts: &'a Facts,
    pub(super) now: Instant,
    /// In visits of a key.
    pub(super) work: usize,
}

impl Turn<'_> {
    pub(super) fn machine(&self) -> &KvMachine {
        self.kv.machine()
    }

    pub(super) fn revision(&self) -> u64 {
        crate::store::revision(self.machine())
    }

    /// Starts a response.
    #[inline(never)]
    pub(super) fn header(&self, revision: u64) -> Vec<u8> {
        use etcdapi::response_header::{CLUSTER_ID, MEMBER_ID, RAFT_TERM, REVISION};
        let (Facts { cluster, node, term, .. }, mut out) = (*self.facts, Vec::with_capacity(256));
        let fields = [
            (CLUSTER_ID, cluster),
            (MEMBER_ID, node.get().into()),
            (REVISION, revision),
            (RAFT_TERM, term),
        ];
        nested(&mut out, HEADER, &fields);
        out
    }

    pub(super) fn send(&mut self, message: Vec<u8>) {
        self.send_after(&[], message);
    }

    /// Sends a message of two parts. A long second one is not copied.
    #[inline(never)]
    pub(super) fn send_after(&mut self, head: &[u8], mut rest: Vec<u8>) {
        if rest.len() > 2 * STEP_BYTES {
            self.connection.send_long(self.call.id, head, rest.len());
            return self.send_part(rest);
        }
        if !head.is_empty() {
            rest = [head, &rest].concat();
        }
        self.work += 8 + rest.len() / 64;
        self.connection.send(self.call.id, &rest);
    }

    /// Continues a long message. The next part must [wait](Self::await_room).
    pub(super) fn send_part(&mut self, part: Vec<u8>) {
        self.work += part.len() / 64;
        match part.len() > 2 * STEP_BYTES {
            true => self.call.outbox = (part, 0),
            false => self.connection.send_part(self.call.id, &part),
        }
    }

    /// Waits until the outbox is empty.
    #[inline]
    pub(super) fn flush(&mut self) -> Result<(), Stop> {
        while !self.call.outbox.0.is_empty() {
            self.await_connection()?;
            let (bytes, sent) = &mut self.call.outbox;
            let end = bytes.len().min(*sent + STEP_BYTES);
            self.connection.send_part(self.call.id, &bytes[*sent..end]);
            (*sent, self.work) = (end, self.work + STEP_WORK / 2);
            if end == bytes.len() {
                self.call.outbox = Default::default();
            }
        }
        Ok(())
    }

    /// Waits until the client has read most of what it has got.
    pub(super) fn await_room(&mut self) -> Result<(), Stop> {
        self.flush()?;
        self.await_connection()
    }

    fn await_connection(&self) -> Result<(), Stop> {
        match self.connection.has_room(self.call.id) {
            true if self.work < STEP_WORK => Ok(()),
            true => Err(Stop::Again),
            false => Err(Stop::Later),
        }
    }

    /// While the memory for clients is short, there is only one long response at a time. Shorter ones take
    /// turns when it is nearly gone, as when hundreds watch the same key.
    pub(super) fn await_memory(&mut self, bytes: usize) -> Result<(), Stop> {
        let has_memory = bytes <= SHORT_BYTES
            || bytes <= 2 * STEP_BYTES && !self.kv.is_nearly_out_of_memory()
            || !self.kv.is_short_of_memory()
            || !self.is_client_busy && self.kv.may_respond(self.client, bytes);
        if has_memory { Ok(()) } else { Err(self.retry()) }
    }

    /// Records a refusal.
    pub(super) fn allow(&mut self, verdict: Result<(), Denied>) -> Result<(), Error> {
        let Err(reason) = verdict else { return Ok(()) };
        let user = self.call.caller.name().into();
        self.host.note_refusal(Refusal { user, address: self.peer.address, reason });
        Err(Error::Denied)
    }

    /// Tries again soon, or fails if that has not helped.
    fn park(&mut self, error: Error) -> Stop {
        let since = if let Wait::Parked(since) = self.call.wait { since } else { self.now };
        let is_late = self.now >= since.max(self.log.ordered.0) + self.kv.patience().timeout();
        let waits_for_room = self.call.queued_bytes > 0;
        if is_late
            && !(waits_for_room && self.kv.patience_mut().extend(Work::Write, self.now).is_some())
        {
            return error.into();
        }
        self.call.wait = Wait::Parked(since);
        self.retry()
    }

    fn retry(&mut self) -> Stop {
        if !core::mem::replace(&mut self.call.is_parked, true) {
            self.log.park(self.call.number, self.now);
        }
        Stop::Later
    }

    /// Waits until the keys are ordered. The first call that a cluster ever gets starts that.
    fn await_order(&mut self) -> Result<(), Stop> {
        if self.machine().is_restoring() {
            return Err(Stop::Later);
        } else if self.machine().keyspace().is_ordered() {
            return Ok(());
        } else if self.machine().settings().version < crate::VERSION {
            return Err(
                self.park(self.facts.leader.map_or(Error::NoLeader, |_| Error::NeedsUpgrade))
            );
        } else if let (&Wait::Parked(since), (at, Some(error))) =
            (&self.call.wait, self.log.ordered)
            && since <= at
        {
            return Err(error.into());
        }
        self.log.order(self.kv, self.now);
        Err(self.park(Error::NoLeader))
    }

    /// Waits until the data may be read. That lasts until [`Turn::rest`].
    pub(super) fn await_data(&mut self, is_serializable: bool) -> Result<(), Stop> {
        self.await_order()?;
        if !(is_serializable && self.log.has_caught_up) {
            self.await_confirmation()?;
        }
        self.await_room()
    }

    /// Waits until this node has everything that was committed when the call first asked.
    pub(super) fn await_confirmation(&mut self) -> Result<(), Stop> {
        match self.call.wait {
            Wait::Over(Ok(_)) => return Ok(()),
            Wait::Over(Err(error)) => return Err(error.into()),
            Wait::Pending => {}
            Wait::Nothing | Wait::Parked(_) => self.log.readers.push(self.call.number),
        }
        self.call.wait = Wait::Pending;
        Err(Stop::Later)
    }

    /// Makes the call ready for another read or write.
    pub(super) fn rest(&mut self) -> Wait {
        self.call.has_written = false;
        core::mem::take(&mut self.call.wait)
    }

    /// Sends a request through the log, which takes it, and waits for the reply.
    pub(super) fn await_write(
        &mut self,
        request: &mut Vec<u8>,
        reply_bytes: usize,
    ) -> Result<Bytes, Stop> {
        if !self.call.has_written {
            self.await_order()?;
            self.await_room()?;
            self.await_memory(reply_bytes)?;
            let command = (self.call.caller.grant, self.call.method, &request[..]);
            if !self.log.write(self.kv, self.call.number, command, reply_bytes, self.now) {
                self.call.queued_bytes = request.len();
                return Err(self.park(Error::TooManyRequests));
            }
            (self.call.wait, self.call.has_written, *request) = (Wait::Pending, true, Vec::new());
        } else if self.call.wait != Wait::Pending
            && let Wait::Over(result) = self.rest()
        {
            return Ok(result?);
        }
        Err(Stop::Later)
    }
}
