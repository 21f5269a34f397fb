//! TLS on the connections of a node: its certificate, and the time and memory that handshakes may take.
//!
//! A step of a handshake takes milliseconds. Workers run it if they can. An iteration of the event loop runs
//! few itself, so that heartbeats and established connections are served however many clients reconnect.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Duration, Instant};
use kv::KvService;
use net::host::{ConnectError, HostStack, Need};
use security::{Issuer, NODE_HOST, State};
use service::handshake::{
    EVICT_EVERY, HANDSHAKE_MAX, NO_TLS, STARVING_MAX, STEPS_PER_TURN, TOO_SLOW, failure,
    why_not_served,
};
use service::{Peers, StreamNews};
use telemetry::Failures;
use tls::{Certificate, Name, Server, Session, Step};

use super::handshakes::{HandshakeJob, Handshakes};
use super::vouching::{ClientAuthorities, complaint};
use super::{Client, Clients, ConnectionKey, stack_mut};
use crate::statistics::TlsCounts;
use crate::web::transport_of;

/// How long the deferred handshakes wait for the next turn.
const NEXT_TURN: Duration = Duration::from_micros(100);
/// The names that every node has.
const FIXED_HOSTS: [&str; 3] = [NODE_HOST, "localhost", "127.0.0.1"];

/// The node's own TLS server.
#[derive(Debug)]
struct OwnServer {
    server: Server,
    /// The names in the server's certificate.
    names: Vec<Name>,
}

impl OwnServer {
    /// `names` begins with the [`FIXED_HOSTS`], and ends with the addresses of the NICs.
    fn new(names: Vec<Name>, issuer: &mut Issuer, trusted: &[Certificate]) -> OwnServer {
        // A client does not say which address it has connected to, and a router may have replaced that. So
        // all clients without a name get one certificate, preferably for the address of a NIC.
        let addresses =
            Vec::from_iter(names[FIXED_HOSTS.len()..].iter().rev().filter_map(|name| {
                if let Name::Address(address) = name { Some(*address) } else { None }
            }));
        let mut hosts = issuer.owned();
        hosts.extend(issuer.owned_for(&addresses).map(|identity| (String::new(), identity)));
        // HTTP/1.1 comes first, because browsers offer both, and the HTTP port takes only gRPC with HTTP/2.
        let server = Server::new(issuer.identity(&names), hosts, &["http/1.1", "h2"], trusted);
        OwnServer { server, names }
    }
}

/// The handshakes of one iteration of the event loop.
#[derive(Debug, Default)]
struct Turn {
    at: Instant,
    /// How many steps have been asked for, including those that were deferred.
    steps: usize,
}

/// When a handshake is ended if it is still in progress.
#[derive(Clone, Copy, Debug)]
struct Deadline {
    at: Instant,
    socket: ConnectionKey,
}

/// The state of TLS that all connections share.
#[derive(Debug, Default)]
pub(super) struct Encryption {
    /// `None` if the node has no key.
    pub(super) issuer: Option<Issuer>,
    /// Created for the first client, and again when its certificate is out of date.
    own: Option<OwnServer>,
    pub(super) identities: Peers,
    client_authorities: ClientAuthorities,
    /// The names of this node beside the addresses of its NICs.
    hosts: Vec<String>,
    /// The date at which the node's clock began, in milliseconds since 1970.
    pub(super) origin_unix_ms: u64,
    turn: Turn,
    pub(super) handshakes: Handshakes,
    /// The connections that wait for a turn or a worker, the oldest first.
    deferred: BTreeSet<ConnectionKey>,
    /// The connections that wait for memory.
    starved: BTreeSet<ConnectionKey>,
    /// When to close a session to make room for `starved`.
    evict_at: Option<Instant>,
    /// Invariant: sorted by time. Some of the handshakes may be over already.
    deadlines: VecDeque<Deadline>,
    /// The memory that all sessions may take.
    pub(super) bytes_max: usize,
    pub(super) counts: TlsCounts,
    pub(super) failures: Failures,
}

impl Encryption {
    pub(super) fn new(issuer: Option<Issuer>, wall_ms: u64) -> Encryption {
        Encryption { issuer, origin_unix_ms: wall_ms, ..Encryption::default() }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let turn = (!self.deferred.is_empty()).then(|| {
            (self.turn.at + NEXT_TURN).max(self.handshakes.waits_until().unwrap_or_default())
        });
        Instant::earliest([turn, self.evict_at, self.deadlines.front().map(|deadline| deadline.at)])
    }

    /// Returns whether the current turn has time for another step of a handshake.
    fn take_step(&mut self, now: Instant) -> bool {
        let steps = if self.turn.at == now { self.turn.steps } else { 0 };
        self.turn = Turn { at: now, steps: steps + 1 };
        steps < STEPS_PER_TURN
    }

    /// Drops the certificates that are due for renewal. Returns the date in seconds since 1970.
    fn renew(&mut self, now: Instant) -> u64 {
        let date = self.origin_unix_ms.saturating_add(now.as_millis()) / 1_000;
        if self.issuer.as_mut().is_some_and(|it| it.begins_period(date)) {
            self.own = None;
            self.identities.expire();
        }
        date
    }

    /// Begins a session with the node's own certificate. Returns `None` if the node has no key.
    fn accept(&mut self, stacks: &[(service::Nic, HostStack)], date: u64) -> Option<Session> {
        let issuer = self.issuer.as_mut()?;
        let name =
            |host: &str| host.parse().map_or_else(|_| Name::Host(host.into()), Name::Address);
        let further = issuer.host_names().iter().chain(&self.hosts).map(String::as_str);
        let hosts = FIXED_HOSTS.into_iter().chain(further);
        let mut names = Vec::from_iter(hosts.map(name));
        names.extend(stacks.iter().filter_map(|(_, stack)| stack.address()).map(Name::Address));
        self.own.take_if(|own| own.names != names);
        let own = self.own.get_or_insert_with(|| {
            OwnServer::new(names, issuer, &self.client_authorities.certificates)
        });
        let mut session = own.server.accept(issuer.random());
        self.client_authorities.prepare(&mut session, date);
        Some(session)
    }
}

impl Clients {
    /// The next line for the log about TLS that has failed.
    #[inline]
    pub(crate) fn poll_tls_failure(&mut self) -> Option<String> {
        self.encryption.failures.poll_line()
    }

    /// Follows a change of the certificates or of the authorities. Ends the connections of clients whose
    /// authority is no longer trusted.
    pub(crate) fn set_security(&mut self, state: &Arc<State>) {
        self.gate.host_names.clone_from(&state.additions.host_names);
        self.gate.is_port_shared = state.policy.is_locked()
            && state.additions.front_door.is_some_and(|it| it.shares_port());
        if let Some(issuer) = &mut self.encryption.issuer {
            issuer.set_state(state);
        }
        let authorities = &mut self.encryption.client_authorities;
        if authorities.follow(state) {
            for &ConnectionKey { nic, id } in self.keys.values() {
                let stack = stack_mut(&mut self.stacks, nic);
                if let Some(stack) =
                    stack.filter(|it| it.session(id).is_some_and(|it| authorities.disown(it)))
                {
                    stack.abort(id);
                }
            }
        }
    }

    /// Whether the node has the key that TLS needs.
    pub(super) fn has_tls(&self) -> bool {
        self.encryption.issuer.is_some()
    }

    /// Sets the key from which the authority is derived.
    pub(crate) fn set_key(&mut self, key: &crypto::SealingKey) {
        if let Some(issuer) = &mut self.encryption.issuer {
            issuer.set_key(key);
        }
    }

    /// Sets the host names and addresses by which clients know this node.
    pub(crate) fn set_hosts(&mut self, hosts: Vec<String>) {
        self.encryption.hosts = hosts;
    }

    /// Sets the date of [`Instant::ORIGIN`], in milliseconds since 1970.
    pub(crate) fn set_date(&mut self, origin_unix_ms: u64) {
        self.encryption.origin_unix_ms = origin_unix_ms;
    }

    /// Sets how far the clocks of the members are from the cluster's date.
    pub(crate) fn set_clock_spread(&mut self, spread: security::Spread) {
        if let Some(issuer) = &mut self.encryption.issuer {
            issuer.set_spread(spread);
        }
    }

    /// Adds entropy to the random numbers of TLS.
    pub(crate) fn reseed(&mut self, bits: &[u8]) {
        if let Some(issuer) = &mut self.encryption.issuer {
            issuer.reseed(bits);
        }
    }

    /// Sets the memory that TLS may take, and returns what it takes.
    pub(crate) fn limit_sessions(&mut self, bytes_max: usize) -> usize {
        self.encryption.bytes_max = bytes_max;
        self.session_bytes()
    }

    #[inline]
    pub(super) fn session_bytes(&self) -> usize {
        self.stacks.iter().map(|(_, stack)| stack.session_bytes()).sum()
    }

    /// Tells the stacks whether there is memory for further sessions and records, and returns that. A quarter
    /// of the memory is kept for those that have begun.
    fn share_session_room(&mut self) -> bool {
        let has_room = self.session_bytes() <= self.encryption.bytes_max / 4 * 3;
        for (_, stack) in &mut self.stacks {
            stack.set_session_room(has_room);
        }
        has_room
    }

    /// Marks the connections whose wait is over, and ends those that take too long.
    #[inline(never)]
    pub(super) fn review_sessions(&mut self, now: Instant) {
        let has_room = self.share_session_room();
        let Encryption {
            handshakes, deferred, starved, evict_at, deadlines, counts, failures, ..
        } = &mut self.encryption;
        if !handshakes.must_wait(now) {
            let steps = STEPS_PER_TURN.max(handshakes.free_workers);
            self.touched.extend(core::iter::from_fn(|| deferred.pop_first()).take(steps));
        }
        for (nic, stack) in &mut self.stacks {
            while let Some(id) = stack.poll_stalled() {
                self.touched.insert(ConnectionKey { nic: *nic, id });
            }
        }
        while let Some(&Deadline { at, socket: ConnectionKey { nic, id } }) = deadlines.front()
            && let Some(stack) = stack_mut(&mut self.stacks, nic)
        {
            if stack.session(id).is_some_and(Session::is_handshaking) {
                if now < at {
                    break;
                }
                counts.failed += 1;
                failures.note(failure(stack, id, &TOO_SLOW), now);
                stack.abort(id);
            }
            deadlines.pop_front();
        }
        if has_room {
            *evict_at = None;
            self.touched.append(starved);
        } else if evict_at.take_if(|at| *at <= now).is_some() {
            *evict_at = Some(now + EVICT_EVERY);
            self.evict_largest_session();
        }
    }

    /// Closes the session with the most memory, if any connection still waits for memory.
    fn evict_largest_session(&mut self) -> Option<()> {
        self.encryption.starved.retain(|socket| self.connections.contains_key(socket));
        if self.encryption.starved.is_empty() {
            self.encryption.evict_at = None;
            return None;
        }
        let bytes_of = |socket: &&ConnectionKey| {
            Some(self.stack(socket.nic)?.session(socket.id)?.memory_bytes())
        };
        let ConnectionKey { nic, id } = *self.connections.keys().max_by_key(bytes_of)?;
        self.shares.note_shortage(super::admission::NO_SESSIONS);
        stack_mut(&mut self.stacks, nic)?.abort(id);
        Some(())
    }

    /// Does what the TLS of a connection needs, as far as there is time and memory. Returns whether the owner
    /// of the connection can serve it now.
    #[inline(never)]
    pub(super) fn meet_need(
        &mut self,
        socket: ConnectionKey,
        mut need: Need,
        kv: &mut KvService,
        now: Instant,
    ) -> bool {
        let ConnectionKey { nic, id } = socket;
        loop {
            if need == Need::Memory || need == Need::Session && !self.share_session_room() {
                self.encryption.starved.insert(socket);
                self.encryption.evict_at.get_or_insert(now + STARVING_MAX);
                let session = self.stack(nic).and_then(|stack| stack.session(id));
                return session.is_some_and(|session| !session.is_handshaking());
            }
            let step = match need {
                Need::Nothing | Need::Input | Need::Memory => return need == Need::Nothing,
                Need::Handshake if self.lend_step(socket, now).is_some() => return false,
                _ if !self.encryption.take_step(now) => {
                    self.encryption.deferred.insert(socket);
                    return false;
                }
                Need::Session => self.start_session(socket, now),
                Need::Handshake => self.shake_hands(socket, None, kv, now),
            };
            let Some(stack) = step.and(stack_mut(&mut self.stacks, nic)) else { return false };
            need = stack.prepare(id);
        }
    }

    /// Gives a connection its session. If that is not possible, closes the connection and returns `None`.
    fn start_session(&mut self, socket: ConnectionKey, now: Instant) -> Option<()> {
        let ConnectionKey { nic, id } = socket;
        let encryption = &mut self.encryption;
        let date = encryption.renew(now);
        let client_hello = encryption.identities.client_hellos.remove(&socket.into());
        // The step counts only for a service, for which it may have to open the owner's certificates.
        encryption.turn.steps -= usize::from(client_hello.is_none());
        let session = match client_hello {
            Some(it) => encryption
                .issuer
                .as_mut()
                .and_then(|issuer| encryption.identities.accept(socket.into(), it, issuer, date)),
            None => encryption.accept(&self.stacks, date),
        };
        let stack = stack_mut(&mut self.stacks, nic)?;
        let Some(session) = session else {
            let cause = why_not_served(self.encryption.issuer.is_some());
            self.encryption.failures.note(failure(stack, id, &cause), now);
            stack.send(id, NO_TLS);
            stack.close(id);
            return None;
        };
        stack.start_tls(id, session);
        self.encryption.deadlines.push_back(Deadline { at: now + HANDSHAKE_MAX, socket });
        Some(())
    }

    /// The session for a connection that a service opens, if there is memory for it.
    pub(super) fn begin_session(
        &mut self,
        callee: &service::Callee,
        protocols: &'static [&'static str],
        now: Instant,
    ) -> Option<Session> {
        let date = self.share_session_room().then(|| self.encryption.renew(now))?;
        self.encryption.identities.connect(
            callee,
            protocols,
            self.encryption.issuer.as_mut()?,
            date,
        )
    }

    /// The steps of handshakes that workers run.
    #[inline]
    pub(crate) fn handshakes(&mut self) -> &mut Handshakes {
        &mut self.encryption.handshakes
    }

    /// Leaves the next step of a handshake to a worker, now or soon. Returns `None` if it has to run here.
    fn lend_step(&mut self, socket: ConnectionKey, now: Instant) -> Option<()> {
        let Encryption { handshakes, deferred, .. } = &mut self.encryption;
        let stack = stack_mut(&mut self.stacks, socket.nic)?;
        if handshakes.free_workers > 0 {
            handshakes.lend(socket, stack.lend_step(socket.id)?, now);
        } else if handshakes.must_wait(now) && stack.session(socket.id)?.is_handshaking() {
            deferred.insert(socket);
        } else {
            return None;
        }
        Some(())
    }

    /// Gives the steps that workers have run back to their connections, unless those are gone.
    #[inline(never)]
    pub(super) fn resume_handshakes(&mut self, kv: &mut KvService, now: Instant) {
        for HandshakeJob { socket, step } in
            core::mem::take(&mut self.encryption.handshakes.returned)
        {
            self.shake_hands(socket, Some(step), kv, now);
            self.touched.insert(socket);
        }
    }

    /// Runs one step of a handshake, or takes back the one that was `lent`. Tells the owner if that was the
    /// last. Returns `None` after a failure.
    fn shake_hands(
        &mut self,
        socket: ConnectionKey,
        lent: Option<Step>,
        kv: &mut KvService,
        now: Instant,
    ) -> Option<()> {
        let ConnectionKey { nic, id } = socket;
        let stack = stack_mut(&mut self.stacks, nic)?;
        let was_shaking = stack.session(id)?.is_handshaking();
        let runs_here = lent.is_none();
        let result = stack.shake_hands(id, lent);
        if runs_here && was_shaking && stack.session(id).is_some_and(Session::was_slow) {
            self.encryption.turn.steps += STEPS_PER_TURN;
        }
        if let Err(error) = result {
            if was_shaking {
                self.encryption.failures.note(failure(stack, id, &error), now);
            }
            self.encryption.counts.failed += 1;
            if let Client::Service { service, opening, is_outgoing: true } =
                self.connections.get_mut(&socket)?
            {
                let failure = Err(ConnectError::Handshake(error.for_client()));
                let news = opening.take().map(|ticket| StreamNews::Connected(ticket, failure));
                self.stream_news.extend(news.map(|news| (socket, *service, news)));
                stack.abort(id);
            }
            return None;
        }
        if was_shaking && !stack.session(id)?.is_handshaking() {
            self.encryption.counts.established += 1;
            self.conclude_handshake(socket, kv, now)?;
        }
        Some(())
    }

    /// Tells the owner of a connection who its peer is. Returns `None` if the connection ends instead.
    fn conclude_handshake(
        &mut self,
        socket: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    ) -> Option<()> {
        let ConnectionKey { nic, id } = socket;
        let stack = stack_mut(&mut self.stacks, nic)?;
        let chain = stack.take_peer(id);
        let session = stack.session(id)?;
        let Encryption { identities, issuer, client_authorities, failures, .. } =
            &mut self.encryption;
        match self.connections.get(&socket)? {
            // The authority was removed during the handshake.
            Client::Protocol { .. } if client_authorities.disown(session) => {
                stack.abort(id);
                return None;
            }
            Client::Protocol { id: client, connection } => {
                let transport = transport_of(stack, id, &self.gate.policy);
                if let Some(text) = complaint(session, transport, &self.gate.policy) {
                    failures.note(text, now);
                }
                self.protocols.handle_encrypted(connection, *client, transport, kv);
            }
            Client::Service { .. } => {
                let voucher = session.voucher().and_then(|it| it.as_ref().ok());
                identities.conclude(socket.into(), &chain, voucher, issuer.as_mut()?);
                self.note_connected(socket);
            }
        }
        Some(())
    }
}
