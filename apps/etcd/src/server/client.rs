//! A connection, and how its calls begin.

use alloc::collections::VecDeque;

use acl::{Caller, Denied, Policy, Refusal, Transport};
use base::Instant;
use etcdapi::{METHODS, Method};
use grpc::{CallId, Connection, Event, Pressure};
use http1::RequestHead;
use kv::KvService;
use kv::service::ClientId;

use super::calls::{Call, Calls};
use super::host::Host;
use super::login::LastLogin;
use super::maintenance;
use crate::error::Error;

/// What a connection and each of its calls take at rest. The store takes any more for a long command or
/// reply, which must move when memory is short.
const RESTING_BYTES: usize = 6 * 1024;
const RESTING_CALL_BYTES: usize = 1024;
/// A connection is not read from while writes of this size wait for the log.
const QUEUED_MAX_BYTES: usize = 512 * 1024;

pub(super) struct Client {
    id: ClientId,
    pub(super) connection: Connection,
    pub(super) peer: Transport,
    login: LastLogin,
    /// Its calls with their numbers, ascending.
    pub(super) calls: VecDeque<(CallId, u64)>,
    call_bytes: usize,
    pub(super) response_bytes: usize,
    /// The part of `call_bytes` for writes that wait for room in the log.
    queued_bytes: usize,
    /// What the store has been told: the memory in transit, and that at rest.
    pub(super) charged: (usize, usize),
    pub(super) has_moved: bool,
    pub(super) is_touched: bool,
    pub(super) is_starved: bool,
}

impl Client {
    pub(super) fn new(id: ClientId, peer: Transport) -> Client {
        let (connection, login, calls) =
            (Connection::new(&METHODS), LastLogin::default(), VecDeque::new());
        Client {
            id,
            connection,
            peer,
            login,
            calls,
            call_bytes: 0,
            response_bytes: 0,
            queued_bytes: 0,
            charged: (0, 0),
            has_moved: false,
            is_touched: false,
            is_starved: false,
        }
    }

    fn position(&self, call: CallId) -> Option<usize> {
        self.calls.binary_search_by_key(&call, |(id, _)| *id).ok()
    }

    pub(super) fn forget(&mut self, call: CallId) -> Option<u64> {
        Some(self.calls.remove(self.position(call)?)?.1)
    }

    /// Counts the memory of a call until its next turn.
    pub(super) fn count(&mut self, call: &mut Call) {
        call.bytes = size_of::<Call>() + call.task.memory_bytes();
        self.call_bytes += call.bytes;
        self.response_bytes += call.response_bytes();
        self.queued_bytes += call.basics.queued_bytes;
    }

    pub(super) fn discount(&mut self, call: &Call) {
        self.call_bytes -= call.bytes;
        self.response_bytes -= call.response_bytes();
        self.queued_bytes -= call.basics.queued_bytes;
    }

    /// Decides how much memory the connection may take now. Returns whether it may receive.
    #[inline]
    pub(super) fn ration(&mut self, kv: &mut KvService) -> bool {
        let (may_receive, pressure) = match kv.is_short_of_memory() {
            true => self.take_turn(kv),
            false => (self.queued_bytes < QUEUED_MAX_BYTES, Pressure::None),
        };
        self.connection.set_pressure(pressure);
        // A client that the node keeps waiting is not idle.
        self.has_moved |= self.queued_bytes > 0 || self.awaits_memory();
        may_receive
    }

    /// While memory is short, one client at a time gets it for a long request. Returns whether this one
    /// may receive, and which of its requests may begin.
    #[cold]
    fn take_turn(&self, kv: &mut KvService) -> (bool, Pressure) {
        let wanted = self.connection.wanted_bytes();
        // A client that only has output must be heard, because it widens its windows as it reads.
        let may_receive = self.queued_bytes == 0
            && kv.may_buffer(self.id, self.connection.input_bytes() + wanted);
        let pressure = match () {
            () if may_receive && wanted > 0 => Pressure::None,
            () if kv.is_nearly_out_of_memory() => Pressure::High,
            () => Pressure::Some,
        };
        (may_receive, pressure)
    }

    /// Whether a request waits for memory, and none is being received.
    #[inline]
    pub(super) fn awaits_memory(&self) -> bool {
        self.connection.is_held_back() && self.connection.input_bytes() < RESTING_CALL_BYTES
    }

    /// Handles what has happened on the connection. Returns whether that was anything.
    pub(super) fn poll(
        &mut self,
        calls: &mut Calls,
        policy: &Policy,
        host: &mut dyn Host,
        now: Instant,
    ) -> bool {
        let mut has_events = false;
        while let Some(event) = self.connection.poll_event() {
            has_events = true;
            match event {
                Event::Call { call, method, head, is_grpc } => {
                    let method = Method::ALL[method];
                    let name = if is_grpc { "hasleader" } else { "grpc-metadata-hasleader" };
                    let needs_leader = head.fields.get(name) == Some(b"true");
                    match self.admit((method, is_grpc), &head, policy, host, now) {
                        Ok(caller) => {
                            self.calls.push_back((
                                call,
                                calls.begin((self.id, call), method, caller, needs_leader),
                            ));
                        }
                        Err(error) => self.refuse(call, error, host),
                    }
                }
                Event::Page { call, head } => {
                    let (status, kind, text) = maintenance::page(&head, &host.facts());
                    self.connection.respond(call, status, kind, text.as_bytes());
                }
                Event::Readable(call) | Event::Writable(call) => {
                    self.position(call).and_then(|at| calls.wake(self.calls[at].1));
                }
                Event::Cancelled(call) => {
                    if let Some(call) = self.forget(call).and_then(|number| calls.wake(number)) {
                        self.discount(call);
                        call.client = None;
                    }
                }
            }
        }
        has_events
    }

    fn admit(
        &mut self,
        (method, is_grpc): (Method, bool),
        head: &RequestHead,
        policy: &Policy,
        host: &mut dyn Host,
        now: Instant,
    ) -> Result<Caller, Error> {
        // Any page can make a browser send JSON here, but never without this field.
        Error::FromBrowser
            .unless(is_grpc && !self.peer.is_encrypted || head.fields.get("origin").is_none())?;
        Error::NeedsTls.unless(self.peer.is_encrypted || !policy.is_locked())?;
        match method {
            // Clients make these calls before they have a token. They use no right.
            Method::Authenticate | Method::MemberList => Ok(Caller::SYSTEM),
            _ => self.login.caller((self.peer, head), policy, host, now),
        }
    }

    #[cold]
    fn refuse(&mut self, call: CallId, error: Error, host: &mut dyn Host) {
        self.connection.finish(call, Err(error.status()));
        let reason = match error {
            Error::NeedsTls => Denied::Clear,
            Error::NoUser | Error::InvalidToken => Denied::Credential,
            _ => return,
        };
        host.note_refusal(Refusal { user: "".into(), address: self.peer.address, reason });
    }

    /// Tells the store what the client takes of the memory for clients.
    pub(super) fn charge(&mut self, kv: &mut KvService, now: Instant) {
        if self.calls.is_empty() && self.calls.capacity() > 64 {
            self.calls = VecDeque::new();
        }
        let bytes = self.connection.memory_bytes();
        let resting = bytes.min(RESTING_BYTES + self.calls.len() * RESTING_CALL_BYTES);
        let charged = (
            bytes - resting + self.response_bytes + self.queued_bytes,
            size_of::<Client>() + resting + self.call_bytes - self.queued_bytes,
        );
        let before = core::mem::replace(&mut self.charged, charged);
        if core::mem::take(&mut self.has_moved) || before != charged {
            kv.handle_kept(self.id, before.1, charged.1);
            kv.handle_input_buffered(self.id, charged.0, now);
        }
    }
}
