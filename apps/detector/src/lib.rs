//! Active health checks: the nodes decide together which instances are healthy.
//!
//! - Rendezvous hashing over the live nodes gives each instance up to three *witnesses*. The first of them is
//!   its *checker*, and the only one that probes it while nothing is wrong.
//! - The other witnesses probe it when the checker has seen a failure, cannot probe, or is gone, and for as
//!   long as anybody votes against it.
//! - A witness turns its own results into a *vote*, and sends changes to all nodes. Nobody sends verdicts:
//!   each node counts the votes, and needs two of them unless no other node is fit to give one.
//!   The module `fitness` has the details of that exception.
//! - Every report between two nodes has a digest of the sender's votes. A node that has counted different
//!   ones fetches them again.
//!
//! The detector knows no addresses. Its caller runs the probes and carries the messages.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod checks;
mod fitness;
mod liveness;
mod message;
mod peers;
mod schedule;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod table;
#[cfg(test)]
mod tests;
mod types;
mod votes;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use base::codec::DecodeError;
use base::limits::MESH_PROBES_IN_FLIGHT_MAX;
use base::{Duration, Instant, NodeId, Prng};

use checks::Requests;
use fitness::Fitness;
use liveness::RollCall;
use meshconfig::{HealthCheck, HealthStatus, InstanceKey, Name, Registered};
use message::Message;
use peers::{Peers, SELF, Slot, bit, slots};
use schedule::Schedule;
use table::{Sweep, Table};
pub use types::{Counters, InstanceHealth, Output, ProbeResult, Reason, Ticket};
use votes::Announcements;

/// The resolution of all times, in milliseconds.
pub const TICK_MS: u32 = 125;

const TICK: Duration = Duration::from_millis(TICK_MS as u64);

/// With more instances than this, every node remains a witness of some when one is removed.
const FEW_INSTANCES: usize = 512;

/// One node's part in the health checks.
///
/// After each call, take all outputs with [`Detector::poll_output`], and ask [`Detector::poll_timeout`].
pub struct Detector {
    prng: Prng,
    /// The start of tick 0.
    origin: Instant,
    /// The time of the last call.
    now: Instant,
    /// The tick that `now` is in.
    tick: u32,
    next_tick: Instant,
    /// The number of ticks that were handled. A starved node skips some, and so is patient with its peers.
    ticks_handled: u32,
    fitness: Fitness,
    table: Table,
    peers: Peers,
    roll_call: RollCall,
    /// Applies a change of the live nodes to the instances.
    review: Sweep,
    schedule: Schedule,
    requests: Requests,
    announcements: Announcements,
    outputs: VecDeque<Output>,
    counters: Counters,
}

impl Detector {
    /// The detector of node `id`, without peers and instances.
    pub fn new(id: NodeId, seed: u64, now: Instant) -> Detector {
        Detector {
            prng: Prng::new(seed),
            origin: now,
            now,
            tick: 0,
            next_tick: now,
            ticks_handled: 0,
            fitness: Fitness::default(),
            table: Table::default(),
            peers: Peers::new(id),
            roll_call: RollCall::default(),
            review: Sweep::default(),
            schedule: Schedule::default(),
            requests: Requests::default(),
            announcements: Announcements::default(),
            outputs: VecDeque::new(),
            counters: Counters::default(),
        }
    }

    /// Sets the other members of the cluster. Those beyond the size limit of a cluster are ignored.
    pub fn set_peers(&mut self, peers: &BTreeSet<NodeId>, now: Instant) {
        self.observe(now);
        let removed = self.peers.retain(peers);
        if removed != 0 {
            self.table.forget_voters(removed);
        }
        if self.peers.admit(peers) | removed != 0 {
            self.start_review();
        }
        self.advance();
    }

    /// Takes a hint that `peer` is gone. The detector pings it, so a wrong hint costs two messages.
    pub fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.observe(now);
        if let Some(slot) = self.peers.find(peer).filter(|_| !self.table.is_empty()) {
            self.ping(bit(slot));
        }
    }

    /// Sets the check and the instances of a service. New instances are healthy until their checks fail.
    ///
    /// Without instances, or with a check that is not enabled, the service is forgotten. Services and
    /// instances beyond the limits of the registry are ignored. Removing instances, or adding some with lower
    /// keys than others, moves the table once.
    pub fn update(
        &mut self,
        service: &Name,
        check: &HealthCheck,
        instances: &[Registered],
        now: Instant,
    ) {
        self.observe(now);
        if self.table.is_empty() {
            self.next_tick = self.start_of(self.tick + 1);
            self.fitness.begin(self.tick);
        }
        if !check.enabled {
            for index in instances.iter().filter_map(|it| self.table.find(it.key)) {
                if self.table.entries[index].status != HealthStatus::Healthy {
                    let key = self.table.entries[index].key;
                    let status = HealthStatus::Healthy;
                    self.outputs.push_back(Output::Changed {
                        service: service.clone(),
                        key,
                        status,
                    });
                }
            }
        }
        let instances = if check.enabled { instances } else { &[] };
        let changes = self.table.update(service, check, instances, self.tick);
        for entry in &changes.removed {
            for voter in slots(entry.voters()) {
                self.peers.count_vote(voter, entry.key, entry.vote(voter));
            }
        }
        let is_shrunk = !changes.removed.is_empty() && self.table.entries.len() <= FEW_INSTANCES;
        if is_shrunk || !self.review.is_done() {
            self.start_review();
        }
        for &key in &changes.unscheduled {
            if let Some(index) = self.table.find(key) {
                self.assign(index);
            }
        }
        if self.table.is_empty() {
            self.become_idle();
        }
        self.advance();
    }

    /// Takes a message from the detector of another node. Those of strangers are ignored.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        bytes: &[u8],
        now: Instant,
    ) -> Result<(), DecodeError> {
        let message = Message::decode(bytes)?;
        // A node that has yet to catch up with the registry checks nothing, so it must not seem alive.
        let Some(from) = self.peers.find(from).filter(|_| !self.table.is_empty()) else {
            return Ok(());
        };
        self.observe(now);
        match message {
            Message::Report { kind, role, digest, down } => {
                self.handle_role(from, role);
                self.peers.all[from].claim(digest);
                self.handle_report(from, kind, &down);
            }
            Message::Check(requests) => self.handle_requests(&requests),
            Message::Votes { role, digest, votes } => {
                self.handle_role(from, role);
                self.handle_votes(from, digest, &votes);
            }
            Message::Fetch { first } => self.handle_fetch(from, first),
            Message::Page { digest, keys, votes } => self.handle_page(from, digest, keys, &votes),
        }
        self.advance();
        Ok(())
    }

    /// Does what is due. Call it on time: a node that is late takes itself to be starved.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        if !self.table.is_empty() && self.now >= self.next_tick {
            self.next_tick = self.start_of(self.tick + 1);
            self.ticks_handled = self.ticks_handled.wrapping_add(1);
            self.tick_fitness();
            self.tick_votes();
            self.tick_liveness();
            self.requests.tick();
            self.schedule.tick(self.table.entries.len());
        }
        self.advance();
    }

    /// When to call [`Detector::handle_timeout`]. Without instances, never.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let has_work = !self.review.is_done() || self.schedule.has_work();
        (!self.table.is_empty()).then_some(if has_work { self.now } else { self.next_tick })
    }

    /// The next thing for the caller to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        let output = self.outputs.pop_front();
        if output.is_none() {
            self.outputs.shrink_to(MESH_PROBES_IN_FLIGHT_MAX);
        }
        output
    }

    /// What this node knows about an instance, or `None` if it is not checked.
    pub fn status(&self, key: InstanceKey) -> Option<InstanceHealth> {
        let entry = &self.table.entries[self.table.find(key)?];
        let votes = (entry.voters() & self.peers.live).count_ones();
        let is_disputed = entry.status == HealthStatus::Healthy && votes > 0;
        Some(InstanceHealth {
            status: entry.status,
            since: self.start_of(entry.since),
            reason: entry.reason,
            checker: self.peers.all[self.peers.witnesses_of(key).0].id,
            votes,
            is_in_doubt: is_disputed || entry.is_uncertain(),
        })
    }

    /// What has happened so far.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// An estimate of the memory in use.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Detector>()
            + self.table.memory_bytes()
            + self.peers.memory_bytes()
            + self.schedule.memory_bytes()
            + self.requests.memory_bytes()
            + self.announcements.memory_bytes()
            + self.outputs.capacity() * size_of::<Output>()
    }

    /// Checks the consistency of the state. It visits all instances.
    ///
    /// # Panics
    /// If there is a bug.
    pub fn check_invariants(&self) {
        self.table.check_invariants();
        self.peers.check_invariants(&self.table);
        self.schedule.check_invariants(&self.table);
    }

    fn observe(&mut self, now: Instant) {
        let delay = now.since(self.next_tick.max(self.now));
        self.now = self.now.max(now);
        self.tick = self.tick_at(self.now);
        if !self.table.is_empty() {
            self.fitness.handle_delay(delay, self.tick);
        }
    }

    /// The ticks last for eight years, with as much room for deadlines.
    fn tick_at(&self, time: Instant) -> u32 {
        (time.since(self.origin).as_nanos() / TICK.as_nanos()).min(u64::from(u32::MAX / 2)) as u32
    }

    fn start_of(&self, tick: u32) -> Instant {
        self.origin + TICK.times(tick.into())
    }

    /// Does a bounded part of the work that has come up.
    fn advance(&mut self) {
        if !self.table.is_empty() {
            self.follow_roles();
            self.continue_review();
            self.start_probes();
            self.send_requests();
            self.announce_votes();
        }
    }

    /// Forgets what would be out of date when there are instances again.
    fn become_idle(&mut self) {
        self.peers.reset();
        self.roll_call = RollCall::default();
        self.requests = Requests::default();
        self.announcements = Announcements::default();
    }

    /// Sends a message to a set of slots.
    fn send(&mut self, receivers: u64, message: &Message) {
        let mut bytes = Vec::new();
        for slot in slots(receivers & !bit(SELF)) {
            if bytes.is_empty() {
                bytes = message.encode();
            }
            self.outputs.push_back(Output::Send { to: self.id_of(slot), message: bytes.clone() });
        }
    }

    fn id_of(&self, slot: Slot) -> NodeId {
        self.peers.all[slot].id
    }
}
