//! Keeps instances with a TTL alive without writing to the log.
//!
//! Any node takes a renewal and repeats it until the leader answers. Only the leader keeps deadlines, and
//! only expiry is logged. A leader that cannot know when a lease was last renewed grants a full TTL.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::limits::{MESH_RENEWAL_TIMEOUT_MS, MESH_RENEWALS_MAX};
use base::{Duration, Instant, NodeId};

use super::deadlines::Deadlines;
use super::{LeaseId, Registry};
use crate::config::Name;

const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// The kinds of messages. Each has the number of a request and a lease.
const RENEW: u8 = 1;
const RENEWED: u8 = 2;
const LAPSED: u8 = 3;

/// How a renewal has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The leader has granted another TTL.
    Renewed,
    /// The lease is expiring, or the leader does not know it. Register the instance through the log.
    Lapsed,
    /// No leader has answered within [`MESH_RENEWAL_TIMEOUT_MS`], or too many renewals are waiting.
    Failed,
}

/// What [`Leases`] asks its node to do.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum LeaseOutput {
    /// Send a message to another node. It may be lost.
    Send { to: NodeId, message: Vec<u8> },
    /// Propose this command. Its result does not matter: it is repeated until the leases are gone.
    Propose(Vec<u8>),
    /// The renewal with this token has ended.
    Done { token: u64, renewal: Renewal },
}

#[derive(Debug)]
struct Request {
    number: u64,
    token: u64,
    lease: LeaseId,
    repeat_at: Instant,
    fail_at: Instant,
}

/// The part of a node that renews leases and, on the leader, expires them.
#[derive(Debug)]
pub struct Leases {
    me: NodeId,
    leader: Option<NodeId>,
    /// Empty unless this node leads.
    deadlines: Deadlines,
    requests: Vec<Request>,
    next_number: u64,
    round_trip: Duration,
    outputs: VecDeque<LeaseOutput>,
}

impl Leases {
    /// The leases of node `me`. The seed must differ after a restart, so that old answers are not mistaken.
    pub fn new(me: NodeId, seed: u64) -> Leases {
        Leases {
            me,
            leader: None,
            deadlines: Deadlines::default(),
            requests: Vec::new(),
            next_number: seed,
            round_trip: Duration::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Sets the round trip to the farthest node, which is zero on a LAN.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip;
    }

    fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    /// Tells it who leads. A repetition does nothing.
    pub fn handle_leader(&mut self, now: Instant, leader: Option<NodeId>, registry: &Registry) {
        if leader == self.leader {
            return;
        }
        self.leader = leader;
        self.deadlines = Deadlines::default();
        if self.is_leader() {
            self.deadlines.grant_all(now, registry);
        }
        for request in core::mem::take(&mut self.requests) {
            self.submit(now, request);
        }
    }

    /// Tells it about a name from [`Registry::poll_changed`].
    pub fn handle_change(&mut self, now: Instant, name: &Name, registry: &Registry) {
        if self.is_leader() {
            self.deadlines.update(now, name, registry.service(name.as_str()));
        }
    }

    /// Renews a lease from [`Registry::renewable`]. Exactly one [`LeaseOutput::Done`] with the token follows.
    pub fn renew(&mut self, now: Instant, lease: LeaseId, token: u64) {
        if self.requests.len() == MESH_RENEWALS_MAX {
            return self.outputs.push_back(LeaseOutput::Done { token, renewal: Renewal::Failed });
        }
        self.next_number = self.next_number.wrapping_add(1);
        let fail_at = now
            + Duration::from_millis(MESH_RENEWAL_TIMEOUT_MS)
            + self.round_trip.times(base::limits::ANSWER_ROUND_TRIPS);
        self.submit(
            now,
            Request { number: self.next_number, token, lease, repeat_at: now, fail_at },
        );
    }

    fn submit(&mut self, now: Instant, mut request: Request) {
        if self.is_leader() {
            let renewal = self.deadlines.renew(now, request.lease);
            return self.outputs.push_back(LeaseOutput::Done { token: request.token, renewal });
        }
        request.repeat_at = request.fail_at;
        if let Some(leader) = self.leader {
            self.send(leader, RENEW, request.number, request.lease);
            request.repeat_at = request.fail_at.min(now + REPEAT_AFTER + self.round_trip);
        }
        self.requests.push(request);
    }

    fn send(&mut self, to: NodeId, kind: u8, number: u64, lease: LeaseId) {
        let mut message = Vec::new();
        Writer::new(&mut message).u8(kind).u64(number).u32(lease.0);
        self.outputs.push_back(LeaseOutput::Send { to, message });
    }

    /// Handles a message from another node. A malformed one is dropped.
    pub fn handle_message(&mut self, now: Instant, from: NodeId, message: &[u8]) {
        let Ok((kind, number, lease)) = decode(message) else { return };
        match kind {
            RENEW if self.is_leader() => {
                let is_renewed = self.deadlines.renew(now, lease) == Renewal::Renewed;
                self.send(from, if is_renewed { RENEWED } else { LAPSED }, number, lease);
            }
            RENEWED | LAPSED if self.leader == Some(from) => {
                let is_answered =
                    |request: &Request| (request.number, request.lease) == (number, lease);
                if let Some(index) = self.requests.iter().position(is_answered) {
                    let token = self.requests.swap_remove(index).token;
                    let renewal = if kind == RENEWED { Renewal::Renewed } else { Renewal::Lapsed };
                    self.outputs.push_back(LeaseOutput::Done { token, renewal });
                }
            }
            _ => {}
        }
    }

    /// When to call [`Leases::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.requests
            .iter()
            .map(|request| request.repeat_at)
            .chain(self.deadlines.poll_timeout())
            .min()
    }

    /// Repeats or fails renewals, and expires leases.
    pub fn handle_timeout(&mut self, now: Instant) {
        for request in core::mem::take(&mut self.requests) {
            if now >= request.fail_at {
                self.outputs.push_back(LeaseOutput::Done {
                    token: request.token,
                    renewal: Renewal::Failed,
                });
            } else if now >= request.repeat_at {
                self.submit(now, request);
            } else {
                self.requests.push(request);
            }
        }
        if let Some(command) = self.deadlines.handle_timeout(now) {
            self.outputs.push_back(LeaseOutput::Propose(command.encode()));
        }
    }

    /// The next thing to do. Call this until it returns `None` after every other call.
    pub fn poll_output(&mut self) -> Option<LeaseOutput> {
        self.outputs.pop_front()
    }

    /// An estimate of its heap memory.
    pub fn memory_bytes(&self) -> usize {
        self.deadlines.memory_bytes()
            + self.requests.capacity() * size_of::<Request>()
            + self.outputs.capacity() * size_of::<LeaseOutput>()
    }

    /// Checks its bounds, and that only a leader has deadlines.
    ///
    /// # Panics
    /// If an invariant is broken.
    pub fn check_invariants(&self) {
        assert!(self.requests.len() <= MESH_RENEWALS_MAX, "too many renewals wait");
        if self.is_leader() {
            assert!(self.requests.is_empty(), "the leader waits for itself");
        } else {
            assert!(self.deadlines.poll_timeout().is_none(), "a follower has deadlines");
        }
        self.deadlines.check_invariants();
    }
}

fn decode(message: &[u8]) -> Result<(u8, u64, LeaseId), DecodeError> {
    let mut reader = Reader::new(message);
    let fields = (reader.u8()?, reader.u64()?, LeaseId(reader.u32()?));
    reader.finish().map(|()| fields)
}
