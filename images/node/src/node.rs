//! The node: passes inputs to the services and their outputs to each other.

use alloc::collections::{BTreeMap, VecDeque};

use base::{Duration, Faults, Instant, Prng};
use block::BlockCompletion;
use kv::service::{self, ClientId, InfoFacts, Question};
use kv::{KvMachine, KvService};
use net::links::Links;
use pool::{Frame, Pool};
use raft::{RaftNode, RaftState};
use shell::{Console, Source};
use store::Store;

use crate::budget::Budget;
use crate::clients::{ClientCounts, Clients, Place, RESP_PORT};
use crate::commands::COMMANDS;
use crate::journal::Journal;
use crate::members::Members;
use crate::memory::MemoryPlan;
use crate::output::{Card, Output, RequestId, Stop};
use crate::replica::{self, Replica, SnapshotCounts, Snapshots};
use crate::service::Services;
use crate::services::ledger::{LedgerHardware, Region};
use crate::settings::Settings;
use crate::traffic::Traffic;
use crate::web;

mod cards;
mod console;
mod dispatch;
mod leaving;
mod proposals;
mod requests;
mod snapshots;
mod state;
#[cfg(test)]
mod tests;
mod time;

use leaving::Leaving;
use requests::Waiting;
use state::Incoming;

/// Maximum age of the data in `INFO` replies.
const FACTS_EVERY: Duration = Duration::from_millis(100);

/// The resources of the machine.
#[derive(Debug)]
pub struct Hardware {
    /// Frame buffers.
    pub packets: Pool,
    /// Disk buffers.
    pub blocks: Pool,
    /// Size of the disk.
    pub disk_sectors: u64,
    /// Size of the heap.
    pub memory_bytes: usize,
    /// The ledger's partitions if the disk has them, even if the node does not take part in the ledger.
    pub region: Option<Region>,
    /// What the node needs to take part in the ledger, if it does.
    pub ledger: Option<LedgerHardware>,
    /// Whether the clock is known to keep running while the machine is paused, whatever the reason.
    pub has_continuous_clock: bool,
}

/// Error message for lease reads on a machine without a continuous clock.
const CLOCK_MAY_STOP: &str = "coterie.reads=lease needs a clock that goes on while the machine is paused, \
    and this machine's is not known to: say coterie.reads=index, or coterie.clock=continuous if this \
    hypervisor never stops a guest's clock";

/// The origin of an internal request.
#[derive(Debug)]
enum Asker {
    /// The caller of [`Node::execute`].
    Caller(RequestId),
    /// An HTTP client.
    Page(Place),
    /// The console: the source of the command, and whether to reply in JSON.
    Console { source: Source, is_json: bool },
    /// A Redis client. The key-value service keeps its replies in order.
    Client(Question),
}

/// A node of the cluster.
#[derive(Debug)]
pub struct Node {
    about: About,
    replica: Replica,
    /// The key-value data while the disk is being read; after that, `kv` owns it.
    machine: Option<KvMachine>,
    /// Exists once the disk has been read.
    kv: Option<KvService>,
    incoming: Incoming,
    faults: Faults,
    services: Services,
    /// Pending requests to the services.
    waiting: Waiting,
    clients: Clients,
    traffic: Traffic,
    journal: Journal,
    outputs: VecDeque<Output>,
    console: Console,
    /// Internal requests to the key-value service, each with a client ID of its own.
    requests: BTreeMap<ClientId, Asker>,
    next_client: u64,
    /// Whether the state may have changed since clients were last served.
    has_moved: bool,
    facts_due: Instant,
    /// The time of the last call.
    called: Instant,
    /// The source of a pending `remove` command.
    removing: Option<Source>,
    /// Set while the node is shutting down.
    leaving: Option<Leaving>,
    is_stopped: bool,
    /// Whether all inputs so far have been processed completely.
    is_settled: bool,
    #[cfg(feature = "mutants")]
    kv_mutant: Option<kv::Mutant>,
}

/// Data for reports, other than that of consensus and connections.
#[derive(Debug)]
struct About {
    settings: Settings,
    packets: Pool,
    /// Updated together with the `INFO` data.
    kv: Option<service::Status>,
    machine: MachineReport,
    memory: MemoryPlan,
}

/// Statistics of the machine, for reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MachineReport {
    /// Heap memory in use.
    pub heap_bytes: u64,
    /// Highest heap usage so far.
    pub heap_peak_bytes: u64,
    /// Heap size.
    pub heap_capacity_bytes: u64,
    /// Number of interrupts from devices …
    pub device_interrupts: u64,
    /// … and from the timer.
    pub timer_interrupts: u64,
}

/// A view of the node's state for reports.
pub(crate) struct View<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) raft: Option<&'a RaftNode>,
    pub(crate) links: Option<&'a Links>,
    pub(crate) members: Option<&'a Members>,
    pub(crate) kv: Option<&'a service::Status>,
    pub(crate) services: &'a Services,
    pub(crate) store: &'a Store,
    pub(crate) clients: &'a ClientCounts,
    pub(crate) packets: &'a Pool,
    pub(crate) traffic: &'a Traffic,
    pub(crate) snapshots: SnapshotCounts,
    /// The snapshot operation in progress.
    pub(crate) snapshot_activity: &'a Snapshots,
    pub(crate) messages_refused: u64,
    pub(crate) machine: MachineReport,
    pub(crate) memory: &'a MemoryPlan,
    pub(crate) now: Instant,
}

fn view<'a>(
    about: &'a About,
    replica: &'a Replica,
    services: &'a Services,
    (clients, traffic): (&'a ClientCounts, &'a Traffic),
    now: Instant,
) -> View<'a> {
    let member = replica.member();
    View {
        settings: &about.settings,
        raft: member.map(|member| &member.raft),
        links: member.map(|member| &member.links),
        members: member.map(|member| &member.members),
        kv: about.kv.as_ref(),
        services,
        store: replica.store(),
        clients,
        packets: &about.packets,
        traffic,
        snapshots: replica.snapshots().counts(),
        snapshot_activity: replica.snapshots(),
        messages_refused: replica.messages_refused(),
        machine: about.machine,
        memory: &about.memory,
        now,
    }
}

/// Logs a warning that this image contains the adversary mode.
#[cfg(feature = "adversary")]
fn note_purpose(journal: &mut Journal, now: Instant) {
    let text =
        "THIS IMAGE IS FOR TESTS: its shell makes the node lie ('bft adversary'). Do not use it.";
    journal.note(now, crate::journal::Level::Warn, "adversary", format_args!("{text}"));
}

#[cfg(not(feature = "adversary"))]
fn note_purpose(_: &mut Journal, _: Instant) {}

impl Node {
    /// Creates a node, which starts to read its disk. `seed` determines all randomness, and must differ
    /// between nodes and between starts. `raft` is the configuration of consensus, usually
    /// [`Settings::consensus`].
    ///
    /// # Errors
    /// Returns the reason if the settings or the hardware are unsuitable.
    pub fn new(
        settings: Settings,
        mut raft: raft::Config,
        mut hardware: Hardware,
        seed: u64,
        now: Instant,
    ) -> Result<Node, Stop> {
        if raft.lease_reads && !(hardware.has_continuous_clock || settings.has_continuous_clock) {
            return Err(Stop::Settings(CLOCK_MAY_STOP.into()));
        }
        let memory = MemoryPlan::of(hardware.memory_bytes).map_err(Stop::Settings)?;
        memory.bound(&mut raft);
        let machine = KvMachine::with_memory(memory.store).map_err(|error| {
            Stop::Settings(alloc::format!("not enough memory for the store: {error}"))
        })?;
        let mut prng = Prng::new(seed);
        let snapshot_entries = settings.snapshot_entries;
        let config = store::Config {
            cluster: settings.cluster,
            node: settings.id,
            capacity_sectors: hardware.disk_sectors,
            wanted_kinds: &[raft::Payload::CONFIGURATION],
            may_format: settings.may_format,
            has_snapshots: true,
            others: hardware.region.iter().flat_map(|region| region.partitions()).collect(),
        };
        let store = Store::new(config, hardware.blocks.clone())
            .map_err(|error| Stop::Disk(alloc::format!("{error}")))?;
        raft.validate().map_err(|error| Stop::Settings(alloc::format!("{error}")))?;
        let faults = Faults::default();
        let config = replica::Config {
            raft,
            beginning: settings.beginning.clone(),
            cluster: settings.cluster,
            seed: prng.next_u64(),
            nonce: u32::try_from(prng.between(1, u64::from(u32::MAX))).expect("it is below that"),
            snapshot_entries,
            data_bytes: memory.data_bytes() as u64,
            links_bytes: memory.links,
            faults: faults.clone(),
        };
        let mut journal = Journal::default();
        note_purpose(&mut journal, now);
        let clients =
            Clients::new(&settings, &hardware.packets, memory.services, prng.next_u64(), now);
        let prompt = alloc::format!("node{}> ", settings.id);
        let traffic = Traffic::new(settings.id, [prng.next_u64(), prng.next_u64()], now);
        let services = Services::start(&settings, &mut hardware, &mut prng)?;
        Ok(Node {
            console: Console::new(prompt, |line| COMMANDS.complete(line)),
            replica: Replica::new(config, store, hardware.packets.clone(), now),
            machine: Some(machine),
            kv: None,
            incoming: Incoming::default(),
            faults,
            services,
            waiting: Waiting::default(),
            clients,
            traffic,
            about: About {
                settings,
                packets: hardware.packets,
                kv: None,
                machine: MachineReport::default(),
                memory,
            },
            journal,
            outputs: VecDeque::new(),
            requests: BTreeMap::new(),
            next_client: 0,
            has_moved: false,
            facts_due: now,
            called: now,
            removing: None,
            leaving: None,
            is_stopped: false,
            is_settled: false,
            #[cfg(feature = "mutants")]
            kv_mutant: None,
        })
    }

    /// Plants a bug in the key-value service. Must be called before anything else. Bugs in consensus are part
    /// of its configuration.
    #[cfg(feature = "mutants")]
    pub fn put_in(&mut self, mutant: Option<kv::Mutant>) {
        self.kv_mutant = mutant;
    }

    /// Lets tests inject allocation failures.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Handles a received frame.
    pub fn handle_frame(&mut self, card: Card, frame: Frame, now: Instant) {
        self.note_time(now);
        if self.kv.is_none() {
            return self.traffic.drop_early(card);
        }
        let Some(frame) = self.traffic.receive(card, frame, now) else { return };
        self.is_settled = false;
        match card {
            Card::Cluster => {
                if let Some(frame) = self.replica.handle_frame(frame, now) {
                    self.clients.handle_frame(card, frame, now);
                }
            }
            Card::Outside => self.clients.handle_frame(card, frame, now),
        }
    }

    /// Handles a disk completion.
    pub fn handle_completion(&mut self, completion: BlockCompletion, now: Instant) {
        self.note_time(now);
        self.is_settled = false;
        if let Err(completion) = self.services.handle_completion(completion, now) {
            self.replica.handle_completion(completion, now);
        }
    }

    /// Updates the statistics of the machine.
    pub fn handle_machine(&mut self, report: MachineReport) {
        self.about.machine = report;
    }

    /// Called when the deadline of [`Node::poll_timeout`] has passed. May also be called at any other time.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.note_time(now);
        self.is_settled = false;
        self.replica.handle_timeout(now);
        self.traffic.handle_timeout(now);
        self.services.handle_timeout(now);
        self.expire_requests(now);
        if let Some(kv) = &mut self.kv
            && kv.poll_timeout().is_some_and(|at| at <= now)
        {
            kv.handle_timeout(now);
            self.has_moved = true;
        }
    }

    /// When to call [`Node::handle_timeout`].
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        if self.is_stopped {
            return None;
        }
        let kv = self.kv.as_ref().and_then(KvService::poll_timeout);
        // Clients are not served before the disk has been read, nor while a card is congested.
        let is_open = |card: &Card| !self.traffic.is_congested(*card);
        let clients = self.kv.is_some().then(|| self.clients.poll_timeout(is_open, now)).flatten();
        let leaving = self.leaving.as_ref().map(Leaving::until);
        let services =
            Instant::earliest([self.services.poll_timeout(), self.waiting.poll_timeout()]);
        let traffic = self.traffic.poll_timeout();
        let state = self.has_state_to_advance().then_some(self.called);
        let replica = self.replica.poll_timeout();
        Instant::earliest([replica, kv, services, clients, leaving, traffic, state])
    }

    /// The next output. Call this until it returns `None`, after each burst of inputs: inputs that arrive
    /// together are processed together.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        if let Some(output) = self.next_output(now) {
            return Some(output);
        }
        if !self.is_stopped && !self.is_settled {
            self.work(now);
        }
        self.next_output(now)
    }

    /// The next output that is already available.
    fn next_output(&mut self, now: Instant) -> Option<Output> {
        if let Some(output) = self.outputs.pop_front() {
            return Some(output);
        }
        let (card, frame) = self.traffic.poll_transmit(now)?;
        // Room has become free, which a network stack may be waiting for.
        self.is_settled &= !self.clients.are_short_of_room();
        Some(Output::Transmit(card, frame))
    }

    /// Processes all pending inputs: passes the outputs of each service to the next, until none has any left.
    fn work(&mut self, now: Instant) {
        self.serve_clients(now);
        self.advance_snapshot(now);
        self.advance_state(now);
        self.hand_over_if_leaving(now);
        let mut budget = Budget::new();
        loop {
            while let Some(output) = self.kv.as_mut().and_then(KvService::poll_output) {
                budget.spend();
                self.take_from_kv(output, now);
            }
            self.finish_proposals(now);
            budget.spend();
            if let Some(output) = self.replica.poll_output(now) {
                self.take_from_replica(output, now);
            } else if let Some((service, effect)) = self.services.poll_effect(now) {
                self.carry_out(service, effect, now);
            } else {
                break;
            }
        }
        let is_idle = !self.has_moved && self.clients.are_at_rest(now);
        self.serve_clients(now);
        self.fetch_from_links(now);
        self.is_settled = is_idle
            && !self.has_moved
            && self.leaving.is_none()
            && !self.replica.is_starved()
            && !self.has_snapshot_to_advance(now)
            && !self.has_state_to_advance();
        // Replies may have unblocked console input.
        while let Some(line) = self.console.poll_line() {
            self.execute_line(line, now);
            self.is_settled = false;
        }
        self.show_console();
        self.stop_if_left(now);
    }

    /// Updates the data for reports if it is too old.
    fn renew_facts(&mut self, now: Instant) {
        if now >= self.facts_due {
            self.facts_due = now + FACTS_EVERY;
            self.tell_facts(now);
        }
    }

    /// Updates the data that the key-value service shows in `INFO`.
    fn tell_facts(&mut self, now: Instant) {
        let (Some(kv), Some(member)) = (&mut self.kv, self.replica.member()) else { return };
        let raft = member.raft.status(now);
        let disk = self.replica.store().status();
        kv.handle_facts(InfoFacts {
            clients_max: base::limits::CONNECTIONS_MAX,
            rejected_connections: 0,
            version: env!("CARGO_PKG_VERSION"),
            port: RESP_PORT,
            role: match raft.state {
                RaftState::Follower => service::Role::Follower,
                RaftState::Candidate => service::Role::Candidate,
                RaftState::Leader => service::Role::Leader,
            },
            voters: raft.voters.len(),
            last_index: raft.last_index,
            persisted_index: raft.persisted_index,
            commit_index: raft.commit_index.0,
            log_bytes: disk.body_bytes_used,
            log_bytes_max: disk.body_bytes,
            heap_bytes: self.about.machine.heap_bytes,
        });
        self.about.kv = Some(kv.status());
    }

    /// Passes commands from clients to the key-value service, and sends replies and HTTP responses.
    fn serve_clients(&mut self, now: Instant) {
        // Most messages between nodes do not affect clients.
        if !self.has_moved && self.clients.are_at_rest(now) && !self.clients.are_short_of_room() {
            return;
        }
        self.renew_facts(now);
        self.tell_stacks_of_room();
        let counts = self.clients.counts();
        let Some(kv) = &mut self.kv else { return };
        self.has_moved = false;
        let others = (&counts, &self.traffic);
        let view = view(&self.about, &self.replica, &self.services, others, now);
        self.clients.work(kv, &mut self.next_client, |request| web::answer(request, &view), now);
        self.clients.serve_streams(&mut self.services, now);
        self.fetch_from_stacks(now);
        while let Some((place, (service, request))) = self.clients.poll_asked() {
            self.request(service, Asker::Page(place), request, now);
            self.has_moved = true;
        }
    }

    /// Starts or stops the trace of consensus: console lines, each a JSON object whose `tag` is `trace` (see
    /// `raft_trace`).
    pub fn set_trace(&mut self, is_on: bool, now: Instant) {
        self.replica.set_trace(is_on, now);
    }

    /// The Raft node, once the disk has been read.
    pub fn raft(&self) -> Option<&raft::RaftNode> {
        self.replica.member().map(|member| &member.raft)
    }

    /// The key-value service, once the disk has been read.
    pub fn kv(&self) -> Option<&KvService> {
        self.kv.as_ref()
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
    pub fn journal(&self) -> &Journal {
        &self.journal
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
        if let Some(kv) = &self.kv {
            kv.check_invariants();
        }
        self.services.check_invariants();
    }
}
