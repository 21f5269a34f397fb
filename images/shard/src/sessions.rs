//! TLS on the connections of a shard. It runs the steps of handshakes itself, a few in each turn.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Display;

use base::Instant;
use net::host::{ConnectionId, HostStack, Need};
use security::Issuer;
use service::handshake::{EVICT_EVERY, HANDSHAKE_MAX, NO_TLS, STARVING_MAX, STEPS_PER_TURN};
use service::{Callee, Nic, Peers, StreamId};
use tls::Session;

/// So many lines about failures wait for the next report. The node logs no more than that.
const FAILURES_MAX: usize = 5;

/// What has become of a connection with news.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// Its user can go on.
    Ready,
    /// It waits for its peer, for its turn or for memory, or it is being closed.
    Waiting,
}

/// The state of TLS that all connections of a shard share.
#[derive(Default)]
pub(crate) struct Sessions {
    /// `None` if the node has no key.
    issuer: Option<Issuer>,
    pub(crate) peers: Peers,
    /// In seconds since 1970.
    pub(crate) origin_date: u64,
    bytes_max: usize,
    steps: usize,
    /// The connections that wait for the next turn.
    deferred: BTreeSet<ConnectionId>,
    /// The connections that wait for memory.
    starved: BTreeSet<ConnectionId>,
    evict_at: Option<Instant>,
    /// Sorted by time. Some of the handshakes may be over already.
    deadlines: VecDeque<(Instant, ConnectionId)>,
    pub(crate) failures: Vec<String>,
    pub(crate) established: u64,
    pub(crate) failed: u64,
    pub(crate) evicted: u64,
}

impl Sessions {
    pub(crate) fn new(bytes_max: usize) -> Sessions {
        Sessions { bytes_max, ..Sessions::default() }
    }

    pub(crate) fn set_issuer(&mut self, issuer: Issuer) {
        self.issuer = Some(issuer);
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let turn = (!self.deferred.is_empty()).then_some(now);
        Instant::earliest([turn, self.evict_at, self.deadlines.front().map(|(at, _)| *at)])
    }

    /// A quarter of the memory is kept for the sessions and records that have begun.
    fn share_room(&self, stack: &mut HostStack) -> bool {
        let has_room = stack.session_bytes() <= self.bytes_max / 4 * 3;
        stack.set_session_room(has_room);
        has_room
    }

    /// Begins a turn: adds the connections whose wait is over to `touched`, and ends those that take too
    /// long.
    pub(crate) fn review(
        &mut self,
        stack: &mut HostStack,
        touched: &mut BTreeSet<ConnectionId>,
        now: Instant,
    ) {
        self.steps = 0;
        touched.extend(core::iter::from_fn(|| self.deferred.pop_first()).take(STEPS_PER_TURN));
        touched.extend(core::iter::from_fn(|| stack.poll_stalled()));
        while let Some(&(at, id)) = self.deadlines.front() {
            if stack.session(id).is_some_and(Session::is_handshaking) {
                if now < at {
                    break;
                }
                self.fail(stack, id, &service::handshake::TOO_SLOW);
                stack.abort(id);
            }
            self.deadlines.pop_front();
        }
        if self.share_room(stack) {
            self.evict_at = None;
            touched.append(&mut self.starved);
        } else if self.evict_at.take_if(|at| *at <= now).is_some() {
            self.evict_largest(stack, now);
        }
    }

    fn evict_largest(&mut self, stack: &mut HostStack, now: Instant) {
        self.starved.retain(|id| stack.local_port(*id).is_some());
        let largest =
            stack.connections().max_by_key(|id| stack.session(*id).map(Session::memory_bytes));
        if let Some(id) = largest.filter(|_| !self.starved.is_empty()) {
            self.evict_at = Some(now + EVICT_EVERY);
            self.evicted += 1;
            stack.abort(id);
        }
    }

    /// Does what the TLS of a connection needs, as far as there is time and memory.
    pub(crate) fn advance(
        &mut self,
        stack: &mut HostStack,
        id: ConnectionId,
        now: Instant,
    ) -> Progress {
        loop {
            let is_greeted = self.peers.client_hellos.contains_key(&stream(id));
            let need = if is_greeted { Need::Session } else { stack.prepare(id) };
            if need == Need::Memory || need == Need::Session && !self.share_room(stack) {
                self.starved.insert(id);
                self.evict_at.get_or_insert(now + STARVING_MAX);
                let is_established = stack.session(id).is_some_and(|it| !it.is_handshaking());
                return if is_established { Progress::Ready } else { Progress::Waiting };
            }
            let step = match need {
                Need::Nothing => return Progress::Ready,
                Need::Input | Need::Memory => None,
                _ if self.steps >= STEPS_PER_TURN => {
                    self.deferred.insert(id);
                    None
                }
                Need::Session => self.accept(stack, id, now),
                Need::Handshake => self.shake_hands(stack, id),
            };
            if step.is_none() {
                return Progress::Waiting;
            }
            self.steps += 1;
        }
    }

    /// The issuer, whose certificates are current, and the date in seconds since 1970.
    fn renew(&mut self, now: Instant) -> Option<(&mut Peers, &mut Issuer, u64)> {
        let (issuer, date) = (self.issuer.as_mut()?, self.origin_date + now.as_millis() / 1_000);
        if issuer.begins_period(date) {
            self.peers.expire();
        }
        Some((&mut self.peers, issuer, date))
    }

    /// Gives a client its session, or else closes the connection.
    fn accept(&mut self, stack: &mut HostStack, id: ConnectionId, now: Instant) -> Option<()> {
        let hello = self.peers.client_hellos.remove(&stream(id))?;
        let session = self
            .renew(now)
            .and_then(|(peers, issuer, date)| peers.accept(stream(id), hello, issuer, date));
        let Some(session) = session else {
            self.note_failure(
                stack,
                id,
                &service::handshake::why_not_served(self.issuer.is_some()),
            );
            stack.send(id, NO_TLS);
            stack.close(id);
            return None;
        };
        stack.start_tls(id, session);
        self.deadlines.push_back((now + HANDSHAKE_MAX, id));
        Some(())
    }

    /// The session for an outgoing connection, if there is memory for it.
    pub(crate) fn connect(
        &mut self,
        stack: &mut HostStack,
        callee: &Callee,
        protocols: &'static [&'static str],
        now: Instant,
    ) -> Option<Session> {
        let (peers, issuer, date) = self.share_room(stack).then(|| self.renew(now))??;
        peers.connect(callee, protocols, issuer, date)
    }

    fn shake_hands(&mut self, stack: &mut HostStack, id: ConnectionId) -> Option<()> {
        let was_shaking = stack.session(id)?.is_handshaking();
        if let Err(error) = stack.shake_hands(id, None) {
            if was_shaking {
                self.fail(stack, id, &error);
            }
            // An outgoing connection has nobody to tell of the reason.
            if !self.peers.known.contains_key(&stream(id)) {
                stack.abort(id);
            }
            return None;
        }
        if was_shaking && !stack.session(id)?.is_handshaking() {
            self.established += 1;
            let chain = stack.take_peer(id);
            let voucher = stack.session(id)?.voucher().and_then(|it| it.as_ref().ok());
            self.peers.conclude(stream(id), &chain, voucher, self.issuer.as_mut()?);
        }
        Some(())
    }

    fn fail(&mut self, stack: &HostStack, id: ConnectionId, cause: &dyn Display) {
        self.failed += 1;
        self.note_failure(stack, id, cause);
    }

    fn note_failure(&mut self, stack: &HostStack, id: ConnectionId, cause: &dyn Display) {
        let line = service::handshake::failure(stack, id, cause);
        if self.failures.len() < FAILURES_MAX && !self.failures.contains(&line) {
            self.failures.push(line);
        }
    }
}

/// The ID by which the service knows a connection.
pub(crate) fn stream(id: ConnectionId) -> StreamId {
    StreamId(Nic::Cluster, id)
}
