//! A simulated machine: its disk, which survives power failures, and its node, which does not.

use base::{ClusterId, Instant, NodeId, Prng};
use containers_service::Containers;
use containers_service::slicing::Slicer;
use crypto::{LinkKey, Random, SigningKey};
use node::{Beginning, Hardware, Node, Reads, Sampling, Settings, Tracing};
use pool::{PAGE_BYTES, Pool, PoolStatistics};

use crate::bug::Bug;
use crate::counts::{Counts, Kind};
use crate::disk::SimDisk;
use crate::http;
use crate::ledger;
use crate::local_clock::LocalClock;
use crate::plan::{Plan, Tuning, node};
use crate::shards::{self, Shards};

/// The size of each disk.
pub const DISK_SECTORS: u64 = 128 * 1024;
/// The heap size of each machine, which is about that of a real machine with 64 MiB of memory.
pub(crate) const MEMORY_BYTES: usize = 48 << 20;
/// The most processors that a machine has beside its first one.
const WORKERS_MAX: u64 = 3;
/// Real machines have more buffers. Here, frames are sent immediately, so that few buffers are in use.
const PACKET_BUFFERS: usize = 64;
const BLOCK_BUFFERS: usize = 8;
const BLOCK_BUFFER_BYTES: usize = 32 * 1024;

/// How long a disk hangs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hang {
    /// Until this time.
    Until(Instant),
    /// Until the machine loses power.
    UntilPowerCut,
}

/// A machine of the simulated cluster.
#[derive(Debug)]
pub struct Machine {
    /// The ID of the node.
    pub id: NodeId,
    /// The disk.
    pub disk: SimDisk,
    /// The node, while the machine is on.
    pub node: Option<Node>,
    /// The packet buffers.
    pub packets: Pool,
    blocks: Pool,
    /// Disk buffers for both logs of the ledger.
    ledger_blocks: [Pool; 2],
    /// The number of starts. Events from before the latest start are ignored.
    pub boot: u64,
    /// When the node's next timeout is due. Other wake-ups are ignored.
    pub wake: Option<Instant>,
    /// When the node last had something to do.
    pub woken_at: Instant,
    /// When the pause of the machine ends, if it is paused.
    pub paused_until: Option<Instant>,
    /// Whether the disk hangs, and until when.
    pub hang: Option<Hang>,
    /// The operations that the disk would have completed if it did not hang.
    pub stuck: Vec<u64>,
    /// Whether the node was ordered to stop. It will do so.
    pub is_stopping: bool,
    /// The clock.
    pub clock: LocalClock,
    /// How often it has jumped.
    pub clock_jumps: u64,
    /// How far the wall clock is ahead of simulated time, in milliseconds.
    pub wall_ahead_ms: i64,
    /// When the node reads the wall clock next, by its own clock.
    pub wall_due: Instant,
    /// Whether the node has finished a startup, which formats the disk. It must not be formatted again.
    is_formatted: bool,
    /// Whether the node founds the cluster or joins it.
    pub beginning: Beginning,
    /// The number of founders of the ledger, if there is one.
    pub(crate) ledger: Option<u16>,
    cluster: ClusterId,
    /// From which of its starts on it has a link key.
    first_start_with_key: Option<u64>,
    accepts_clear_links: bool,
    /// The disk buffer for images.
    image_blocks: Pool,
    restores_every: Option<u64>,
    has_outside: bool,
    has_shards: bool,
    pub(crate) shards: Shards,
    tuning: Tuning,
    bug: Option<Bug>,
    counts: Counts,
}

impl Machine {
    /// Creates a machine that is off and has an empty disk. Its node is a founding member of the cluster.
    pub fn new(id: NodeId, plan: &Plan, bug: Option<Bug>, seed: u64) -> Machine {
        let founders = (1..=plan.nodes).map(node).collect();
        Machine::beginning(id, Beginning::Founds(founders), plan, bug, seed)
    }

    /// Like [`new`](Self::new), but `beginning` determines whether the node founds the cluster or joins it.
    pub fn beginning(
        id: NodeId,
        beginning: Beginning,
        plan: &Plan,
        bug: Option<Bug>,
        seed: u64,
    ) -> Machine {
        let errors = (plan.tuning.clock_error_min_ppm, plan.tuning.clock_error_max_ppm);
        let joins = matches!(beginning, Beginning::Joins(_));
        let first_start_with_key = plan.first_start_with_key.map(|it| if joins { 1 } else { it });
        Machine {
            id,
            disk: SimDisk::new(DISK_SECTORS, plan.disk_model.clone(), seed),
            node: None,
            packets: Pool::on_heap(
                PACKET_BUFFERS + usize::from(plan.has_shards) * shard::Layout::BUFFERS,
                PAGE_BYTES,
            ),
            blocks: Pool::on_heap(BLOCK_BUFFERS, BLOCK_BUFFER_BYTES),
            ledger_blocks: [4, 4].map(|buffers| Pool::on_heap(buffers, BLOCK_BUFFER_BYTES)),
            boot: 0,
            wake: None,
            woken_at: Instant::ORIGIN,
            paused_until: None,
            hang: None,
            stuck: Vec::new(),
            is_stopping: false,
            clock: LocalClock::draw(errors, &mut Prng::new(!seed)),
            clock_jumps: 0,
            wall_ahead_ms: 0,
            wall_due: Instant::ORIGIN,
            is_formatted: false,
            ledger: match &beginning {
                Beginning::Founds(founders) if plan.has_ledger => Some(founders.len() as u16),
                Beginning::Founds(_) | Beginning::Joins(_) => None,
            },
            beginning,
            cluster: plan.cluster,
            first_start_with_key,
            accepts_clear_links: plan.first_start_with_key > Some(1),
            image_blocks: Pool::on_heap(1, containers_service::DEFINITION.volumes[0].buffer_bytes),
            restores_every: plan.restores_every,
            has_outside: plan.has_outside(),
            has_shards: plan.has_shards,
            shards: Shards::default(),
            tuning: plan.tuning,
            bug,
            counts: Counts::default(),
        }
    }

    /// The disks of a cluster of so many machines like this one.
    pub(crate) fn shape(&self, nodes: u16) -> backup::Shape {
        let (has_ledger, has_images) = (self.ledger.is_some(), self.restores_every.is_some());
        backup::Shape { nodes, disk_sectors: DISK_SECTORS, has_ledger, has_images }
    }

    /// The empty disk, for a backup to be restored on it. The node must not format it.
    pub(crate) fn disk_to_restore(&mut self) -> &mut SimDisk {
        self.is_formatted = true;
        &mut self.disk
    }

    /// Whether the machine is on.
    pub fn is_on(&self) -> bool {
        self.node.is_some()
    }

    /// The node's Raft, once it has read its disk.
    pub fn raft(&self) -> Option<&raft::RaftNode> {
        self.node.as_ref()?.raft()
    }

    /// The node's key-value service, once that runs.
    pub fn kv(&self) -> Option<&kv::KvService> {
        self.node.as_ref()?.kv()
    }

    /// The node's scheduler of containers.
    pub fn scheduler(&self) -> Option<&sched::Scheduler> {
        Some(self.node.as_ref()?.service::<Containers>()?.scheduler())
    }

    /// Whether the node can take a request now.
    pub fn is_ready(&self) -> bool {
        self.kv().is_some() && self.paused_until.is_none()
    }

    /// Whether the node considers itself the leader.
    pub fn is_leader(&self) -> bool {
        self.raft().is_some_and(raft::RaftNode::is_leader)
    }

    /// The time on the machine's clock.
    pub fn local(&self, now: Instant) -> Instant {
        self.clock.at(now)
    }

    /// Starts the machine. Both times are simulated time, without the errors of the machine's clocks.
    pub fn start(&mut self, seed: u64, wall_ms: u64, now: Instant) {
        assert!(self.node.is_none(), "it is off");
        self.boot += 1;
        if self.wall_ahead_ms != 0 {
            self.counts.increment(Kind::WallClocksWrong);
        }
        if self.boot > 1 {
            self.counts.increment(Kind::Restarts);
        }
        let settings = Settings {
            tracing: Tracing { sampling: Sampling(Some(trace::Policy::ALL)), ..Tracing::default() },
            region: None,
            zone: None,
            // The same for all numbers of processors, so that a restart does not displace replicas.
            offer: node::Offer { cpu_millis: Some(1_000), ..Default::default() },
            id: self.id,
            cluster: self.cluster,
            beginning: self.beginning.clone(),
            may_format: !self.is_formatted,
            outside: self.has_outside.then(|| http::outside(self.id)),
            resolvers: Vec::new(),
            without_flush: false,
            reads: if self.tuning.lease_reads { Reads::Lease } else { Reads::Index },
            has_continuous_clock: false,
            signs: Some(self.ledger.is_some()),
            path: None,
            ring_size: base::limits::RING_SIZE,
            processors_max: base::limits::PROCESSORS_MAX,
            shards: 1,
            compile: node::Compile::Auto,
            witnesses: String::new(),
            mtu: Settings::MTU_MAX,
            network: None,
            admission_timeout: self.tuning.admission_timeout,
            founding: None,
            holds_formats: false,
            accepts_clear_links: self.accepts_clear_links,
            is_secure: false,
            access: node::Access::default(),
            snapshot_entries: self.tuning.snapshot_entries,
            wall_ms: wall_ms.saturating_add_signed(self.wall_ahead_ms),
        };
        // Only containers have jobs. A machine may come back with other processors.
        let mut prng = Prng::new(seed ^ 1);
        let has_workers = self.restores_every.is_some() || self.has_shards;
        let processors = 1 + if has_workers { prng.below(WORKERS_MAX + 1) as usize } else { 0 };
        let sharding = self.has_shards.then(|| shards::draw(processors, &mut prng)).flatten();
        let of_shards = sharding.as_ref().map_or(0, |it| it.layout.memory_bytes());
        let has_queues = sharding.as_ref().is_some_and(|it| it.has_queues);
        let hardware = Hardware {
            processors,
            sharding,
            volumes: Vec::new(),
            link_key: self
                .first_start_with_key
                .filter(|it| *it <= self.boot)
                .map(|_| self.link_key()),
            random: Random::predictable(seed),
            fresh_bits: Vec::new,
            instruments: None,
            sandboxes: None,
            boot: None,
            area: None,
            mac: [0; 6],
            outside_mtu: Settings::MTU_MAX,
            packets: self.packets.clone(),
            blocks: self.blocks.clone(),
            disk_sectors: self.disk.capacity_sectors(),
            memory_bytes: MEMORY_BYTES + of_shards,
            identity: self.ledger.map(|members| ledger::identity(self.id, self.cluster, members)),
            has_continuous_clock: self.tuning.lease_reads,
        };
        let ledger =
            [store::Kind::SIGNED, store::Kind::ENTRIES].into_iter().zip(self.ledger_blocks.clone());
        let images = self.restores_every.map(|_| (store::Kind::IMAGES, self.image_blocks.clone()));
        let hardware = hardware.with_volumes(&[], &Vec::from_iter(ledger.chain(images)));
        let now = self.local(now);
        let raft = self.raft_config(settings.consensus());
        let mut node =
            Node::new(settings, raft, hardware, seed, now).expect("the settings are good");
        if let Some(restores_every) = self.restores_every {
            slicer(&mut node).enable(!seed, restores_every);
        }
        assert!(self.bug.is_none() || cfg!(feature = "mutants"), "bugs need the feature `mutants`");
        #[cfg(feature = "mutants")]
        match self.bug {
            Some(Bug::Kv(mutant)) => node.plant(Some(mutant)),
            Some(Bug::Containers(mutant)) => slicer(&mut node).plant(Some(mutant)),
            Some(Bug::RemovalsIgnoreShards) => node
                .service_mut::<mesh_service::MeshService>()
                .expect("it runs")
                .ignore_shards_in_removals(),
            Some(Bug::Raft(_)) | None => {}
        }
        self.shards = Shards::start(node.take_shards(), has_queues, now);
        self.node = Some(node);
    }

    fn link_key(&self) -> LinkKey {
        let own = (self.cluster, self.id);
        let mut random = Random::predictable(self.id.get().into());
        let authority = SigningKey::take(&mut Random::predictable(!self.cluster.0).bytes());
        LinkKey::take(
            own,
            &mut LinkKey::issue(
                &[(authority, crypto::SealingKey::new([7; 32]))],
                own,
                random.bytes(),
            ),
        )
        .expect("it is new")
    }

    fn raft_config(&self, usual: raft::Config) -> raft::Config {
        raft::Config {
            append_batch_max_entries: self.tuning.append_entries_max,
            append_in_flight_max: self.tuning.append_in_flight_max,
            entry_cache_max_bytes: self.tuning.entry_cache_max_bytes,
            backs_off: self.tuning.backs_off,
            suspects_silence: self.tuning.suspects_silence,
            #[cfg(feature = "mutants")]
            mutant: if let Some(Bug::Raft(mutant)) = self.bug { Some(mutant) } else { None },
            ..usual
        }
    }

    /// Simulates a power failure.
    pub fn crash(&mut self) {
        self.counts.increment(Kind::Crashes);
        self.count_node();
        self.node = None;
        self.shards = Shards::default();
        self.wake = None;
        self.paused_until = None;
        self.hang = None;
        self.stuck.clear();
        self.is_stopping = false;
        self.disk.crash();
        let held = [&self.packets, &self.blocks].map(|pool| pool.statistics());
        let is_free = |held: PoolStatistics| held.free == held.buffers;
        assert!(held.into_iter().all(is_free), "a node that is gone holds no buffers");
    }

    /// Adds the counters of the node. Must be called once per start, when the node ends.
    fn count_node(&mut self) {
        if let Some(raft) = self.node.as_ref().and_then(Node::raft) {
            self.is_formatted = true;
            let counters = raft.counters();
            self.counts.add(Kind::Fetches, counters.fetches);
            self.counts.add(Kind::TimeJumps, counters.time_jumps);
            self.counts.add(Kind::Silences, counters.silences);
            self.counts.add(Kind::LeaseReads, counters.lease_reads);
            self.counts.add(Kind::DiskStalls, counters.disk_stalls);
            self.counts.add(Kind::HandOvers, counters.transfers - counters.transfers_failed);
            self.counts.add(Kind::EntriesDamaged, counters.entries_damaged);
            self.counts.add(Kind::EntriesRepaired, counters.entries_repaired);
            self.counts.add(Kind::EntriesVoid, counters.entries_void);
            self.counts.add(Kind::StatesRecalled, counters.states_recalled);
        }
        if let Some(snapshots) = self.node.as_ref().map(Node::snapshots) {
            self.counts.add(Kind::SnapshotsTaken, snapshots.taken);
            self.counts.add(Kind::SnapshotsInstalled, snapshots.installed);
        }
    }

    /// The counts of the machine and its disk. Must be called once, at the end of the run.
    pub fn take_counts(&mut self) -> Counts {
        self.count_node();
        let mut counts = self.counts.clone();
        counts += self.disk.counts();
        counts
    }
}

/// What gives the programs of a node their slices.
pub(crate) fn slicer(node: &mut Node) -> &mut Slicer {
    node.service_mut::<Containers>().expect("it always runs").slicer()
}
