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
use kv::service::ClientId;
use kv::{KvMachine, KvService};
use sessions::{Coordinator, Work};

use super::host::{Facts, Host};
use super::interests::Interests;
use super::log::{Log, OrderStep};
use crate::encode::{HEADER, nested};
use crate::error::Error;
use crate::store::Command;

/// A turn visits about this many keys or changes, if its work can be divided.
pub(super) const STEP_WORK: usize = 2_048;
/// A turn sends about this many bytes, if its response can be divided.
pub(super) const STEP_BYTES: usize = 32 * 1024;
/// A message up to this size is passed to the connection at once. A longer one goes through the outbox.
pub(super) const WHOLE_MAX_BYTES: usize = 2 * STEP_BYTES;
/// Handling this many bytes counts as the visit of one key.
pub(super) const BYTES_PER_WORK: usize = 64;
/// The work of sending a message, apart from its bytes.
const MESSAGE_WORK: usize = 8;
/// The initial capacity of a response, which is enough for most.
const RESPONSE_CAPACITY_BYTES: usize = 256;
/// Responses up to this size never wait for memory.
const SHORT_BYTES: usize = 4 * 1024;

/// Why a call has not succeeded in this turn.
pub(super) enum Stop {
    /// The call waits until something wakes it.
    Later,
    /// The call has done enough work, and goes on after the others.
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
    /// The call has been unable to ask since this time.
    Parked(Instant),
    Pending,
    Over(Result<Bytes, Error>),
}

/// A long part of a response. The connection gets it in pieces, because the connection would make a copy of
/// the whole, and another one as JSON.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) bytes: Vec<u8>,
    /// Invariant: less than the length of `bytes`, unless both are 0.
    sent: usize,
}

/// The state that all kinds of calls have.
pub(super) struct CallState {
    /// Unique within the node.
    pub(super) number: u64,
    /// Unique within the connection.
    pub(super) id: CallId,
    pub(super) method: Method,
    pub(super) caller: Caller,
    pub(super) wait: Wait,
    /// Whether `wait` is for a write, whose result the client must learn whatever happens.
    pub(super) has_written: bool,
    /// Whether the call is in the log's list of those that try again soon.
    pub(super) is_parked: bool,
    /// The size of the request, if it has found no room in the log in the last turn.
    pub(super) queued_bytes: usize,
    pub(super) outbox: Outbox,
}

impl CallState {
    pub(super) fn new(number: u64, id: CallId, method: Method, caller: Caller) -> CallState {
        CallState {
            number,
            id,
            method,
            caller,
            wait: Wait::Nothing,
            has_written: false,
            is_parked: false,
            queued_bytes: 0,
            outbox: Outbox::default(),
        }
    }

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

/// Everything that a call can use during one turn.
pub(super) struct Turn<'a> {
    pub(super) call: &'a mut CallState,
    pub(super) client: ClientId,
    /// Whether other calls of the client have long responses.
    pub(super) is_client_busy: bool,
    pub(super) connection: &'a mut Connection,
    pub(super) peer: &'a Transport,
    pub(super) kv: &'a mut KvService,
    pub(super) coordinator: &'a mut Coordinator,
    pub(super) log: &'a mut Log,
    pub(super) interests: &'a mut Interests,
    pub(super) host: &'a mut dyn Host,
    pub(super) facts: &'a Facts,
    /// Whether the node has been without a leader for too long.
    pub(super) is_cut_off: bool,
    pub(super) now: Instant,
    /// The work of this turn so far, in visits of a key.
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
        let Facts { cluster, node, term, .. } = *self.facts;
        let mut out = Vec::with_capacity(RESPONSE_CAPACITY_BYTES);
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

    /// Sends a message that consists of `head` and `rest`. A long `rest` is not copied.
    #[inline(never)]
    pub(super) fn send_after(&mut self, head: &[u8], mut rest: Vec<u8>) {
        if rest.len() > WHOLE_MAX_BYTES {
            self.connection.send_long(self.call.id, head, rest.len());
            return self.send_part(rest);
        }
        if !head.is_empty() {
            rest = [head, &rest].concat();
        }
        self.work += MESSAGE_WORK + rest.len() / BYTES_PER_WORK;
        self.connection.send(self.call.id, &rest);
    }

    /// Continues a long message. The next part must [wait](Self::await_room).
    pub(super) fn send_part(&mut self, part: Vec<u8>) {
        self.work += part.len() / BYTES_PER_WORK;
        if part.len() > WHOLE_MAX_BYTES {
            self.call.outbox = Outbox { bytes: part, sent: 0 };
        } else {
            self.connection.send_part(self.call.id, &part);
        }
    }

    /// Waits until the outbox is empty.
    #[inline]
    pub(super) fn flush(&mut self) -> Result<(), Stop> {
        while !self.call.outbox.bytes.is_empty() {
            self.await_connection()?;
            let Outbox { bytes, sent } = &mut self.call.outbox;
            let end = bytes.len().min(*sent + STEP_BYTES);
            self.connection.send_part(self.call.id, &bytes[*sent..end]);
            *sent = end;
            self.work += STEP_WORK / 2;
            if end == bytes.len() {
                self.call.outbox = Outbox::default();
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
            || bytes <= WHOLE_MAX_BYTES && !self.kv.is_nearly_out_of_memory()
            || !self.kv.is_short_of_memory()
            || !self.is_client_busy && self.kv.may_respond(self.client, bytes);
        if has_memory { Ok(()) } else { Err(self.retry()) }
    }

    /// Turns the result of checking a permission into an error, and records a refusal.
    pub(super) fn allow(&mut self, verdict: Result<(), Denied>) -> Result<(), Error> {
        let Err(reason) = verdict else { return Ok(()) };
        let user = self.call.caller.name().into();
        self.host.note_refusal(Refusal { user, address: self.peer.address, reason });
        Err(Error::Denied)
    }

    /// Lets the call try again soon. If it has tried for too long, it fails with `error`.
    fn park(&mut self, error: Error) -> Stop {
        let since = if let Wait::Parked(since) = self.call.wait { since } else { self.now };
        let is_late = self.now
            >= since.max(self.log.last_order_step.ended_at) + self.coordinator.patience().timeout();
        let waits_for_room = self.call.queued_bytes > 0;
        if is_late
            && !(waits_for_room
                && self.coordinator.patience_mut().extend(Work::Write, self.now).is_some())
        {
            return error.into();
        }
        self.call.wait = Wait::Parked(since);
        self.retry()
    }

    /// Lets the call try again soon.
    pub(super) fn retry(&mut self) -> Stop {
        if !core::mem::replace(&mut self.call.is_parked, true) {
            self.log.park(self.call.number, self.now);
        }
        Stop::Later
    }

    /// Waits until the keys are ordered. The first call that a cluster ever gets starts that.
    fn await_order(&mut self) -> Result<(), Stop> {
        if self.machine().is_restoring() {
            return Err(Stop::Later);
        }
        if self.machine().keyspace().is_ordered() {
            return Ok(());
        }
        if self.machine().settings().version < crate::VERSION {
            let error =
                if self.facts.leader.is_some() { Error::NeedsUpgrade } else { Error::NoLeader };
            return Err(self.park(error));
        }
        if let Wait::Parked(since) = self.call.wait
            && let OrderStep { ended_at, error: Some(error) } = self.log.last_order_step
            && since <= ended_at
        {
            return Err(error.into());
        }
        self.log.order(self.kv.machine(), self.coordinator, self.now);
        Err(self.park(Error::NoLeader))
    }

    /// Waits until the data may be read. The permission lasts until [`Turn::take_wait`].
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

    /// Returns the state of the last read or write, and makes the call ready for another one.
    pub(super) fn take_wait(&mut self) -> Wait {
        self.call.has_written = false;
        core::mem::take(&mut self.call.wait)
    }

    /// Sends a request through the log, and waits for the reply. `request` is emptied once the log has it.
    pub(super) fn await_write(
        &mut self,
        method: Method,
        request: &mut Vec<u8>,
        reply_bytes: usize,
    ) -> Result<Bytes, Stop> {
        if !self.call.has_written {
            self.await_order()?;
            self.await_room()?;
            self.await_memory(reply_bytes)?;
            let command = Command { grant: self.call.caller.grant, method, request };
            if !self.log.write(self.coordinator, self.call.number, command, reply_bytes, self.now) {
                self.call.queued_bytes = request.len();
                return Err(self.park(Error::TooManyRequests));
            }
            self.call.wait = Wait::Pending;
            self.call.has_written = true;
            *request = Vec::new();
        } else if self.call.wait != Wait::Pending
            && let Wait::Over(result) = self.take_wait()
        {
            return Ok(result?);
        }
        Err(Stop::Later)
    }
}
