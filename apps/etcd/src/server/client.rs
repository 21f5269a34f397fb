//! A connection, and how its calls begin.

use alloc::collections::VecDeque;

use acl::{Caller, Denied, Permission, Policy, Refusal, Transport};
use base::{Instant, limits};
use etcdapi::{METHODS, Method};
use grpc::{CallId, Connection, Event, Pressure};
use http1::RequestHead;
use kv::service::ClientId;
use kv::{KvMachine, KvService};

use super::calls::{Call, Calls};
use super::health::{self, Page};
use super::host::Host;
use super::login::LastLogin;
use super::statistics::Statistics;
use crate::error::Error;

/// The memory that a connection takes at rest. The store counts anything beyond the resting memory as a long
/// command or reply, which must make progress while memory is short.
const RESTING_BYTES: usize = 6 * 1024;
/// The memory that each call adds to a connection at rest.
const RESTING_CALL_BYTES: usize = 1024;
/// An empty list of calls keeps room for at most this many.
const KEPT_CALLS: usize = 64;
/// A connection is not read from while writes of this size wait for the log.
const QUEUED_MAX_BYTES: usize = 512 * 1024;
/// A connection gets no further page of metrics while it takes this much memory.
const SCRAPER_MAX_BYTES: usize = 128 * 1024;

/// A call of a client, under both of its names.
pub(super) struct OpenCall {
    /// Unique within the connection.
    id: CallId,
    /// Unique within the node.
    pub(super) number: u64,
}

/// The memory of a client, as the store accounts for it.
#[derive(Clone, Copy, PartialEq, Default)]
struct Charge {
    /// Requests and responses that are under way.
    transit_bytes: usize,
    /// What the client keeps even if nothing moves.
    resting_bytes: usize,
}

/// What a connection may receive now.
struct InputLimit {
    may_receive: bool,
    /// Decides which requests may begin.
    pressure: Pressure,
}

/// A connection, and the memory of its calls.
pub(super) struct Client {
    id: ClientId,
    pub(super) connection: Connection,
    pub(super) peer: Transport,
    login: LastLogin,
    /// Invariant: sorted by ID.
    pub(super) calls: VecDeque<OpenCall>,
    /// The sum of [`Call::bytes`] over `calls`, without a call whose turn it is.
    call_bytes: usize,
    /// The sum of [`Call::response_bytes`] over `calls`, without a call whose turn it is.
    pub(super) response_bytes: usize,
    /// The part of `call_bytes` for writes that wait for room in the log.
    queued_bytes: usize,
    /// What the store was last told.
    charged: Charge,
    /// Whether the client has made progress since the store was last told.
    pub(super) has_moved: bool,
    /// Whether a call has put the client into the server's list of those that may have output.
    pub(super) is_touched: bool,
    /// Whether the client is in the server's list of those that had no memory to receive.
    pub(super) is_starved: bool,
}

impl Client {
    pub(super) fn new(id: ClientId, peer: Transport) -> Client {
        Client {
            id,
            connection: Connection::new(&METHODS),
            peer,
            login: LastLogin::default(),
            calls: VecDeque::new(),
            call_bytes: 0,
            response_bytes: 0,
            queued_bytes: 0,
            charged: Charge::default(),
            has_moved: false,
            is_touched: false,
            is_starved: false,
        }
    }

    fn position(&self, call: CallId) -> Option<usize> {
        self.calls.binary_search_by_key(&call, |open| open.id).ok()
    }

    /// Removes a call from the list, and returns its number.
    pub(super) fn forget(&mut self, call: CallId) -> Option<u64> {
        Some(self.calls.remove(self.position(call)?)?.number)
    }

    /// Counts the memory of a call until its next turn.
    pub(super) fn count(&mut self, call: &mut Call) {
        call.bytes = size_of::<Call>() + call.task.memory_bytes();
        self.call_bytes += call.bytes;
        self.response_bytes += call.response_bytes();
        self.queued_bytes += call.state.queued_bytes;
    }

    /// Takes back what [`Client::count`] has counted.
    pub(super) fn discount(&mut self, call: &Call) {
        self.call_bytes -= call.bytes;
        self.response_bytes -= call.response_bytes();
        self.queued_bytes -= call.state.queued_bytes;
    }

    /// Decides how much memory the connection may take now. Returns whether it may receive.
    #[inline]
    pub(super) fn limit_input(&mut self, kv: &mut KvService) -> bool {
        let InputLimit { may_receive, pressure } = if kv.is_short_of_memory() {
            self.limit_in_shortage(kv)
        } else {
            InputLimit {
                may_receive: self.queued_bytes < QUEUED_MAX_BYTES,
                pressure: Pressure::None,
            }
        };
        self.connection.set_pressure(pressure);
        // A client that the node keeps waiting is not idle.
        self.has_moved |= self.queued_bytes > 0 || self.awaits_memory();
        may_receive
    }

    /// While memory is short, one client at a time gets it for a long request.
    #[cold]
    fn limit_in_shortage(&self, kv: &mut KvService) -> InputLimit {
        let wanted = self.connection.wanted_bytes();
        // A client that only has output must be heard, because it widens its windows as it reads.
        let may_receive = self.queued_bytes == 0
            && kv.may_buffer(self.id, self.connection.input_bytes() + wanted);
        // The memory that is kept for this case is enough for the longest command of Redis.
        let fits = wanted <= limits::KV_COMMAND_MAX_BYTES || !kv.is_nearly_out_of_memory();
        let pressure = if may_receive && wanted > 0 && fits {
            Pressure::None
        } else if kv.is_nearly_out_of_memory() {
            Pressure::High
        } else {
            Pressure::Some
        };
        InputLimit { may_receive, pressure }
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
        statistics: &mut Statistics,
        machine: &KvMachine,
        host: &mut dyn Host,
        now: Instant,
    ) -> bool {
        let policy = machine.policy();
        let mut has_events = false;
        while let Some(event) = self.connection.poll_event() {
            has_events = true;
            match event {
                Event::Call { call, method, head, is_grpc } => {
                    let method = Method::ALL[method];
                    let name = if is_grpc { "hasleader" } else { "grpc-metadata-hasleader" };
                    let needs_leader = head.fields.get(name) == Some(b"true");
                    statistics.note_start(method);
                    match self.admit(method, is_grpc, &head, policy, host, now) {
                        Ok(caller) => {
                            let number =
                                calls.begin(self.id, call, method, caller, needs_leader, now);
                            self.calls.push_back(OpenCall { id: call, number });
                        }
                        Err(error) => {
                            statistics.note_end(method, Some(error.status().code), now, now);
                            self.connection.finish(call, Err(error.status()));
                            self.note_refusal(error, host);
                        }
                    }
                }
                Event::Page { call, head } => {
                    let page = match head.path() {
                        "/metrics" => self
                            .admit_scrape(&head, policy, host, now)
                            .and_then(|()| self.queue_scrape(call, statistics))
                            .err(),
                        _ => Some(health::page(&head, &host.facts(), machine)),
                    };
                    if let Some(Page { status, content_type, text }) = page {
                        self.connection.respond(call, status, content_type, text.as_bytes());
                    }
                }
                Event::Readable(call) | Event::Writable(call) => {
                    if let Some(at) = self.position(call) {
                        calls.wake(self.calls[at].number);
                    }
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

    /// Finds the user of a new call, or the reason to refuse the call.
    fn admit(
        &mut self,
        method: Method,
        is_grpc: bool,
        head: &RequestHead,
        policy: &Policy,
        host: &mut dyn Host,
        now: Instant,
    ) -> Result<Caller, Error> {
        // Any page can make a browser send JSON here, but never without this field.
        Error::FromBrowser
            .unless(is_grpc && !self.peer.is_encrypted || head.fields.get("origin").is_none())?;
        match method {
            // This tells no more than `/health`, and the probes of a kubelet have no TLS.
            Method::HealthCheck | Method::HealthWatch => Ok(Caller::SYSTEM),
            _ if policy.is_locked() && !self.peer.is_encrypted => Err(Error::NeedsTls),
            // Clients make these calls before they have a token. They use no right.
            Method::Authenticate | Method::MemberList => Ok(Caller::SYSTEM),
            _ => self.login.caller(self.peer, head, policy, host, now),
        }
    }

    /// Metrics need the same user and permission as on the HTTP port.
    #[cold]
    fn admit_scrape(
        &mut self,
        head: &RequestHead,
        policy: &Policy,
        host: &mut dyn Host,
        now: Instant,
    ) -> Result<(), Page> {
        let refusal = |error: Error| {
            let status = error.status();
            Page::plain(
                if error == Error::NoUser { 401 } else { status.code.http_status() },
                status.message,
            )
        };
        // A page that has pointed its own host name at this node sends no `Origin`.
        if head.fields.get("user-agent").is_some_and(|it| it.starts_with(b"Mozilla/")) {
            return Err(refusal(Error::FromBrowser));
        }
        let caller = self.admit(Method::Status, false, head, policy, host, now);
        let caller =
            caller.inspect_err(|error| self.note_refusal(*error, host)).map_err(refusal)?;
        caller.check(&Permission::METRICS).map_err(|reason| {
            let user = caller.name().into();
            host.note_refusal(Refusal { user, address: self.peer.address, reason });
            refusal(Error::Denied)
        })
    }

    fn queue_scrape(&self, call: CallId, statistics: &mut Statistics) -> Result<(), Page> {
        let has_room = self.connection.memory_bytes() < SCRAPER_MAX_BYTES;
        match has_room && statistics.queue_scrape(self.id, call) {
            true => Ok(()),
            false => Err(Page::plain(429, "too many requests for metrics at once")),
        }
    }

    #[cold]
    fn note_refusal(&self, error: Error, host: &mut dyn Host) {
        let reason = match error {
            Error::NeedsTls => Denied::Clear,
            Error::NoUser | Error::InvalidToken => Denied::Credential,
            _ => return,
        };
        host.note_refusal(Refusal { user: "".into(), address: self.peer.address, reason });
    }

    /// Tells the store what the client takes of the memory for clients.
    pub(super) fn charge(&mut self, kv: &mut KvService, now: Instant) {
        if self.calls.is_empty() && self.calls.capacity() > KEPT_CALLS {
            self.calls = VecDeque::new();
        }
        let bytes = self.connection.memory_bytes();
        let resting = bytes.min(RESTING_BYTES + self.calls.len() * RESTING_CALL_BYTES);
        let charged = Charge {
            transit_bytes: bytes - resting + self.response_bytes + self.queued_bytes,
            resting_bytes: size_of::<Client>() + resting + self.call_bytes - self.queued_bytes,
        };
        let before = core::mem::replace(&mut self.charged, charged);
        if core::mem::take(&mut self.has_moved) || before != charged {
            kv.handle_kept(self.id, before.resting_bytes, charged.resting_bytes);
            kv.handle_input_buffered(self.id, charged.transit_bytes, now);
        }
    }
}
