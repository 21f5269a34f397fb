//! The connections of programs to hosts outside the cluster. The proxy hands them over after their `CONNECT`.
//!
//! A call waits for its turn, for the addresses of its host, and for its connection, and is then relayed.
//! Each caller opens only a few calls at a time, and gets at most half of the connections that are free.

mod names;
mod opening;
mod relay;

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddrV4;

use base::{Duration, Host, Instant, Name};
use proxy::{Admission, Failure};
use service::{ServiceError, StreamId, Streams};

pub(super) use names::Names;
use relay::Relay;

/// So many calls of one caller may be resolving their names or connecting at a time.
const OPENING_MAX: usize = 8;
/// The longest time from a `CONNECT` to its answer.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// So many calls get a turn at a time.
const TURNS_MAX: usize = 32;

enum Stage {
    /// Its caller is opening too many others.
    Queued,
    /// It waits for an address, or for room on the node.
    Resolving,
    /// The connection to the server is being opened.
    Connecting,
    Connected,
    /// The connection has failed, perhaps in the handshake of TLS for this reason.
    Failed(Option<String>),
    Relaying(Relay),
}

struct Call {
    caller: Option<Name>,
    host: Host,
    port: u16,
    is_encrypted: bool,
    client: StreamId,
    /// The latest connection to the server.
    server: Option<StreamId>,
    /// How many addresses have been tried.
    tries: usize,
    stage: Stage,
    is_client_closed: bool,
    /// When it must be answered.
    deadline: Instant,
    /// When it needs a turn, if nothing happens before.
    due: Option<Instant>,
}

impl Call {
    fn is_opening(&self) -> bool {
        !matches!(self.stage, Stage::Queued | Stage::Relaying(_))
    }

    fn wake(&mut self) {
        self.due = Some(Instant::ORIGIN);
    }
}

/// All calls. The node's limit on connections between its services bounds their number.
pub(super) struct Outside {
    /// The oldest first.
    calls: Vec<Call>,
    pub(super) names: Names,
    /// Where the next round of turns begins.
    next: usize,
    /// The earliest time at which a call needs a turn.
    due: Option<Instant>,
    /// The calls that were refused since the start.
    pub(super) refused_total: u64,
}

impl Outside {
    pub(super) fn new(resolvers: &[SocketAddrV4], entropy: u128) -> Outside {
        Outside {
            calls: Vec::new(),
            names: Names::new(resolvers, entropy),
            next: 0,
            due: None,
            refused_total: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.calls.capacity() * size_of::<Call>()
    }

    /// Takes over the connection of a call, unless its target is invalid.
    pub(super) fn adopt(
        &mut self,
        call: proxy::Call<'_>,
        caller: Option<Name>,
        is_encrypted: bool,
        now: Instant,
    ) -> Admission {
        let host = call.host.parse().ok().map(Host::Address).or_else(|| Host::parse(call.host));
        let Some(host) = host.filter(|_| call.port != 0) else {
            self.refused_total += 1;
            let text = "expected a host name or an IPv4 address, and a port from 1 to 65535";
            return Admission::Refused(Failure::BadRequest.saying(text));
        };
        self.calls.push(Call {
            caller,
            host,
            port: call.port,
            is_encrypted,
            client: StreamId::from_number(call.stream.0),
            server: None,
            tries: 0,
            stage: Stage::Queued,
            is_client_closed: false,
            deadline: now + ANSWER_MAX,
            due: Some(now),
        });
        self.due = Some(now);
        Admission::Adopted
    }

    /// The call that has this connection, which gets a turn.
    #[inline]
    fn touch(&mut self, id: StreamId) -> Option<&mut Call> {
        let call = self.calls.iter_mut().find(|it| it.client == id || it.server == Some(id))?;
        call.wake();
        self.due = Some(Instant::ORIGIN);
        Some(call)
    }

    #[inline]
    pub(super) fn handle_ready(&mut self, id: StreamId) {
        self.touch(id);
    }

    /// An outgoing connection is established, or has failed.
    pub(super) fn handle_opened(&mut self, id: StreamId, error: Option<&ServiceError>) {
        let Some(call) = self.touch(id) else { return };
        call.stage = error.map_or(Stage::Connected, |error| {
            let is_of_tls = error.code() == service::ErrorCode::Forbidden;
            Stage::Failed(is_of_tls.then(|| error.text().into()))
        });
    }

    pub(super) fn handle_closed(&mut self, id: StreamId) {
        let Some(call) = self.touch(id) else { return };
        match &mut call.stage {
            _ if call.client == id => call.is_client_closed = true,
            Stage::Relaying(relay) => relay.is_server_closed = true,
            Stage::Connecting | Stage::Connected => call.stage = Stage::Failed(None),
            Stage::Queued | Stage::Resolving | Stage::Failed(_) => {}
        }
    }

    /// The answer for a name may have changed.
    pub(super) fn handle_resolved(&mut self) {
        self.calls
            .iter_mut()
            .filter(|it| matches!(it.stage, Stage::Resolving))
            .for_each(Call::wake);
        self.due = Some(Instant::ORIGIN);
    }

    /// When [`Outside::work`] is due.
    #[inline]
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Gives a bounded number of calls their turns.
    #[inline(never)]
    pub(super) fn work(&mut self, streams: &mut dyn Streams, now: Instant) {
        let mut turns = 0;
        for _ in 0..self.calls.len() {
            let index = if self.next < self.calls.len() { self.next } else { 0 };
            self.next = index + 1;
            if self.calls[index].due.take_if(|due| *due <= now).is_none() {
                continue;
            }
            if self.advance(index, streams, now).is_none() {
                let Call { caller, .. } = self.calls.remove(index);
                self.next = index;
                self.wake_next_of(&caller);
            }
            turns += 1;
            if turns == TURNS_MAX {
                break;
            }
        }
        let calls = &self.calls;
        let is_needed =
            |name: &str| calls.iter().any(|it| it.is_opening() && it.host.name() == Some(name));
        let expiry = self.names.forget_unused(&is_needed, now);
        self.due = self.calls.iter().filter_map(|it| it.due).chain(expiry).min();
        if self.calls.is_empty() {
            self.calls = Vec::new();
        }
    }

    /// Gives a call its turn. Returns `None` if the call is over.
    fn advance(&mut self, index: usize, streams: &mut dyn Streams, now: Instant) -> Option<()> {
        let call = &mut self.calls[index];
        if let (Stage::Relaying(relay), Some(server)) = (&mut call.stage, call.server) {
            call.due = relay.advance([call.client, server], call.is_client_closed, streams, now)?;
            return Some(());
        }
        let result = match call.is_client_closed {
            true => Err(Failure::ClientGone.into()),
            false => self.open(index, streams, now),
        };
        let Err(refusal) = result else { return Some(()) };
        self.refused_total += u64::from(refusal.failure != Some(Failure::ClientGone));
        self.calls[index].refuse(refusal, streams);
        None
    }

    /// Wakes the caller's call that has waited longest.
    fn wake_next_of(&mut self, caller: &Option<Name>) {
        let is_next = |it: &&mut Call| matches!(it.stage, Stage::Queued) && it.caller == *caller;
        if let Some(call) = self.calls.iter_mut().find(is_next) {
            call.wake();
        }
    }
}
