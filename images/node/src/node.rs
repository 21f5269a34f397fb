//! The node: passes inputs to the services and their outputs to each other.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};

use base::{Faults, Instant};
use block::BlockCompletion;
use kv::KvService;
use kv::service::ClientId;
use pool::Frame;
use replica::admission::AdmissionState;
use replica::health::Monitor;
use replica::{ReplicatedLog, SnapshotCounts};
use service::{Nic, RequestId, Service};
use sessions::Timekeeper;
use shell::Console;
use store::Store;
use telemetry::Shortages;
use telemetry::{LogBuffer, MachineReport, Probe};
use traffic::Traffic;

use crate::clients::Clients;
use crate::output::Output;
use crate::services::Services;
use crate::state::{CommandObserver, SecurityMachine, State};
use crate::workers::Workers;

mod administration;
mod applying;
mod connections;
mod console;
mod coordinating;
mod dispatch;
mod effects;
mod executing;
mod guarding;
mod health;
mod held;
mod iteration;
mod network;
mod nics;
mod proposals;
mod publishing;
mod requests;
mod seizure;
mod sentinel;
mod sharding;
mod shutdown;
mod slices;
mod snapshots;
mod starting;
mod store_memory;
#[cfg(test)]
mod tests;
mod time;
mod tracing;
mod view;
mod waiting;
mod warnings;

use applying::Incoming;
use executing::Issuer;
use held::Held;
use iteration::Pending;
use shutdown::Leaving;
pub use tracing::FinishedSpans;
use view::About;
use waiting::{Requester, Waiting};

/// A node of the cluster.
#[derive(Debug)]
pub struct Node {
    about: About,
    replica: ReplicatedLog,
    state: State,
    /// The users, certificates and secrets, as of the last applied entry.
    security: SecurityMachine,
    /// For secrets. Everything else that is random follows from the seed.
    random: crypto::Random,
    /// See [`crate::Hardware::fresh_bits`].
    fresh_bits: fn() -> alloc::vec::Vec<u8>,
    timekeeper: Timekeeper,
    /// What services were last told by [`service::Event::Date`].
    origin_unix_nanos: u64,
    /// What services were last told by [`service::SigningEvent::OwnDate`].
    own_origin_unix_nanos: u64,
    observer: CommandObserver,
    incoming: Incoming,
    lending: store_memory::Lending,
    faults: Faults,
    services: Services,
    /// The services that wait for a slice, by the code of their [`wire::ServiceId`].
    slices: VecDeque<u8>,
    workers: Workers,
    sharded: Option<Box<sharding::Sharded>>,
    /// Pending requests to the services.
    waiting: Waiting,
    held: Held,
    guard: guarding::Guard,
    clients: Clients,
    traffic: Traffic,
    /// Only on a routed network.
    routed: Option<Box<network::Routed>>,
    disk: seizure::DiskUse,
    /// Whether an operator has confirmed an image that was on trial.
    is_confirmed: bool,
    probe: Probe,
    log: LogBuffer,
    monitor: Monitor,
    shortages: Shortages,
    /// How many evicted clients have been reported.
    evicted: u64,
    publishing: publishing::Publishing,
    sentinel: sentinel::Sentinel,
    outputs: VecDeque<Output>,
    console: Console,
    /// Commands that the node executes in the store, by their client.
    executing: BTreeMap<ClientId, Issuer>,
    /// Whether the state may have changed since clients were last served.
    has_moved: bool,
    /// When the data for `INFO` is too old.
    facts_due: Instant,
    /// The time of the last call.
    called: Instant,
    /// The request to remove a member that is in progress.
    removing: Option<RequestId>,
    /// Set while the node is shutting down.
    leaving: Option<Leaving>,
    /// Whether the node has produced [`Output::Stop`]. It does no further work then.
    is_stopped: bool,
    pending: Pending,
    #[cfg(feature = "mutants")]
    kv_mutant: Option<kv::Mutant>,
}

impl Node {
    /// Plants a bug in the key-value service. Must be called before anything else. Bugs in consensus are part
    /// of its configuration.
    #[cfg(feature = "mutants")]
    pub fn plant(&mut self, mutant: Option<kv::Mutant>) {
        self.kv_mutant = mutant;
    }

    /// Lets tests put repeated writes into the log; see [`sessions::Coordinator::pass_repeats`]. Has no
    /// effect before the disk has been read.
    pub fn pass_repeats(&mut self) {
        if let Some(coordinator) = self.state.coordinator_mut() {
            coordinator.pass_repeats();
        }
    }

    /// Lets tests inject allocation failures.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Lets tests see the running service of this type.
    pub fn service<S: Service>(&self) -> Option<&S> {
        self.services.downcast()
    }

    /// Lets tests change the running service of this type.
    pub fn service_mut<S: Service>(&mut self) -> Option<&mut S> {
        self.services.downcast_mut()
    }

    /// Handles a received frame.
    pub fn handle_frame(&mut self, nic: Nic, frame: Frame, now: Instant) {
        self.note_time(now);
        if !self.state.is_serving() {
            return self.traffic.drop_early(nic);
        }
        let frame = match &mut self.sharded {
            Some(sharded) if nic == Nic::Cluster => sharded.shards.steer(frame, now),
            _ => Some(frame),
        };
        let Some(frame) = frame.and_then(|frame| self.traffic.receive(nic, frame, now)) else {
            return;
        };
        match nic {
            Nic::Cluster => {
                self.pending = self.pending.max(Pending::Log);
                let foreign = match self.routed {
                    Some(_) => self.take_routed(frame, now),
                    None => self.replica.handle_frame(frame, now),
                };
                let Some(frame) = foreign else { return };
                match notice::time::parse_reply(&frame) {
                    Some(reply) => self.probe.get().handle_time_reply(reply),
                    None => self.clients.handle_frame(nic, frame, now),
                }
            }
            Nic::Outside => self.clients.handle_frame(nic, frame, now),
        }
        self.pending = Pending::Anything;
    }

    /// Handles a disk completion.
    pub fn handle_completion(&mut self, completion: BlockCompletion, now: Instant) {
        self.note_time(now);
        self.count_completion(now);
        // Writes of the log may be queued behind those of services.
        if !matches!(completion.operation, block::Operation::Read { .. }) {
            self.replica.note_disk_progress(now);
        }
        match self.services.handle_completion(completion, now) {
            Ok(()) => self.pending = Pending::Anything,
            Err(completion) => {
                self.replica.handle_completion(completion, now);
                self.pending = self.pending.max(Pending::Log);
            }
        }
    }

    /// Updates the statistics of the machine.
    pub fn handle_machine(&mut self, report: MachineReport) {
        self.about.machine = report;
    }

    /// Called when the deadline of [`Node::poll_deadline`] has passed. May also be called at any other time.
    pub fn handle_deadline(&mut self, now: Instant) {
        self.note_time(now);
        self.pending = Pending::Anything;
        // Work that has paused for heartbeats is due at once, and goes on here.
        self.replica.note_work(self.state.machine_mut().handle_pause() as u64);
        self.clients.handle_timeout();
        self.replica.handle_timeout(now);
        self.traffic.handle_timeout(now);
        self.services.handle_timeout(now);
        self.expire_requests(now);
        self.has_moved |= self.state.handle_timeout(now);
    }

    /// When to call [`Node::handle_deadline`].
    pub fn poll_deadline(&self, now: Instant) -> Option<Instant> {
        if self.is_stopped {
            return None;
        }
        let is_serving = self.state.is_serving();
        // Clients are not served before the disk has been read, nor while a NIC is congested.
        let is_open = |nic: &Nic| !self.traffic.is_congested(*nic);
        let clients = is_serving.then(|| self.clients.poll_timeout(is_open, now)).flatten();
        let leaving = self.leaving.as_ref().map(Leaving::until);
        let services = Instant::earliest([
            self.services.poll_timeout(),
            self.waiting.poll_timeout(),
            self.held.poll_timeout(),
            self.guard.hold_until,
            self.monitor.poll_timeout(),
            self.timekeeper.poll_timeout(),
            self.probe.get().poll_timeout(),
            self.routed.as_ref().map(|it| it.poll_timeout()),
            self.sharded.as_ref().filter(|_| is_serving).and_then(|it| it.poll_timeout()),
        ]);
        let traffic = self.traffic.poll_timeout();
        let work =
            (self.has_moved && is_serving || self.has_state_to_advance()).then_some(self.called);
        let (replica, state) = (self.replica.poll_timeout(), self.state.poll_timeout());
        Instant::earliest([replica, state, services, clients, leaving, traffic, work])
    }

    /// Starts or stops the trace of consensus: console lines, each a JSON object whose `tag` is `trace` (see
    /// `raft_trace`).
    pub fn set_trace(&mut self, is_on: bool, now: Instant) {
        self.replica.set_trace(is_on, now);
    }

    /// Whether an operator has confirmed the image, if that was on trial.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// The Raft node, once the disk has been read.
    pub fn raft(&self) -> Option<&raft::RaftNode> {
        self.replica.member().map(|member| &member.raft)
    }

    /// What the node knows about the members, once the disk has been read.
    pub fn members(&self) -> Option<&replica::members::Members> {
        Some(&self.replica.member()?.members)
    }

    /// Whether this start may take part in consensus.
    pub fn admission(&self) -> AdmissionState {
        self.replica.member().map_or(AdmissionState::Pending, |member| member.admission.state())
    }

    /// The key-value service, once the disk has been read.
    pub fn kv(&self) -> Option<&KvService> {
        self.state.store()
    }

    /// The store of the replicated log.
    pub fn store(&self) -> &Store {
        self.replica.store()
    }

    /// Statistics about snapshots.
    pub fn snapshots(&self) -> SnapshotCounts {
        self.replica.snapshots().counts()
    }

    /// The node's log.
    pub fn log(&self) -> &LogBuffer {
        &self.log
    }

    /// Counts the frames from other nodes that this node has accepted and refused.
    pub fn link_counters(&self) -> net::links::Counters {
        self.replica.member().map(|member| member.links.counters()).unwrap_or_default()
    }

    /// The users, secrets and audit trail, as far as this node has applied the log.
    pub fn security(&self) -> &security::State {
        &self.guard.state
    }

    #[cfg(test)]
    pub(crate) fn serving(&mut self) -> &mut crate::state::Serving {
        self.state.serving_mut().expect("the disk has been read")
    }

    #[cfg(test)]
    pub(crate) fn tls_counts(&self) -> crate::statistics::TlsCounts {
        self.client_counts().tls
    }

    /// Number of malformed messages from peers.
    pub fn messages_refused(&self) -> u64 {
        self.replica.messages_refused()
    }

    /// Checks the invariants of the node.
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug.
    pub fn check_invariants(&self) {
        self.replica.check_invariants();
        self.state.check_invariants();
        self.services.check_invariants();
    }
}
