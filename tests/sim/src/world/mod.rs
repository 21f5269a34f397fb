//! The simulated cluster: machines, network, clients and time.

mod backups;
mod containers;
mod corruption;
mod damage;
mod etcd;
mod event;
mod faults;
mod intruder;
mod machines;
mod members;
mod mesh;
mod operators;
mod outside;
mod processor;
mod queues;
mod recovery;
mod script;
mod shards;
mod steps;
mod streams;
mod time;
mod workers;

use std::collections::BTreeSet;

use base::{Duration, Instant, LogIndex, NodeId, Prng, Term};
use node::Node;
use simkit::{Network, Queue};

use crate::bug::Bug;
use crate::checkers::{Checkers, Spans};
use crate::clients::Clients;
use crate::containers::Users;
use crate::containers::placements::Placements;
use crate::counts::{Counts, Kind};
use crate::http::Host;
use crate::machine::Machine;
use crate::mesh::Workload;
use crate::plan::{Plan, Profile, node};
use crate::trace::Trace;
use event::Event;

/// The wall-clock time at the beginning of a run.
const WALL_MS: u64 = 1_700_000_000_000;

/// New nodes have a leader after this long, however far apart they are.
const FORMED_WITHIN: Duration = Duration::from_secs(12);

/// The results of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// The simulated time.
    pub simulated: Duration,
    /// How long the cluster took to recover after the last fault.
    pub recovery: Duration,
    /// The number of steps.
    pub steps: u64,
    /// The last committed entry.
    pub entries: u64,
    /// A digest of all events.
    pub digest: u64,
    /// How often each kind of event occurred.
    pub counts: Counts,
    /// The membership changes.
    pub changes: Changes,
}

/// The number of membership changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// Machines that were added, and whose nodes asked to join.
    pub joins: u64,
    /// Machines whose nodes were removed.
    pub removals: u64,
    /// Joint changes of several voters that a leader accepted.
    pub joint: u64,
}

/// The work of all nodes together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Costs {
    /// Frames that they have sent to each other.
    pub frames: u64,
    /// Instants at which a node had something to do.
    pub wake_ups: u64,
    /// Flushes of their disks.
    pub flushes: u64,
}

/// The state of a run.
#[derive(Debug)]
pub struct World {
    now: Instant,
    prng: Prng,
    plan: Plan,
    /// The machine of node I is at position I - 1.
    machines: Vec<Machine>,
    /// Nodes that were removed together with their machines.
    gone: BTreeSet<NodeId>,
    network: Network,
    clients: Clients,
    /// The users of containers, if the plan has any.
    users: Option<Users>,
    /// Where the log has put their replicas.
    placements: Placements,
    /// The lasting connections of the users of containers.
    streams: streams::Streams,
    /// The users and backends of the mesh, if the plan has any.
    mesh: Option<Workload>,
    /// The etcd clients, if the plan has any.
    etcd: Option<crate::etcd::Workload>,
    /// The clients of a job queue, if the plan has any.
    queues: Option<crate::queues::Workload>,
    /// The machine of both kinds of clients, unless they share that of the users of containers.
    clients_host: Option<Host>,
    /// The backup that is being taken, or waits to be restored.
    backup: Option<backups::Job>,
    /// The files of the ledgers of earlier clusters, with their keys.
    earlier_ledgers: Vec<(backup::Keys, Vec<u8>)>,
    time: time::Time,
    operators: operators::Operators,
    pub(crate) script: script::Script,
    checkers: Checkers,
    /// The spans of all nodes.
    pub spans: Spans,
    queue: Queue<Event>,
    processor: processor::Processor,
    costs: Costs,
    /// Events for paused nodes, in order.
    held: Vec<(NodeId, Event)>,
    /// The node that is paused after its next heartbeat.
    about_to_pause: Option<NodeId>,
    trace: Trace,
    /// A buffer for the terms of the log that is being checked.
    terms: Vec<(LogIndex, Term)>,
    steps: u64,
    /// The number of steps at the current instant.
    steps_now: u64,
    counts: Counts,
    recovery: Duration,
    injects_faults: bool,
    are_clients_busy: bool,
    /// A request of the simulator itself, and its answer.
    awaited: Option<(NodeId, node::RequestId)>,
    found: Option<kv::Reply>,
    changes: Changes,
    /// Until this time, a node may still try to remove a member.
    orders_end: Instant,
    /// For each node, the requests to remove it that were not reported as refused.
    removals_open: std::collections::BTreeMap<NodeId, usize>,
    /// The frames that have reached nodes, while an intruder records them.
    recorded: Option<Vec<(NodeId, Vec<u8>)>>,
    /// Who makes the requests of the simulator itself.
    pub login: acl::Login,
    /// A bug in every node.
    bug: Option<Bug>,
    /// The node whose console is recorded, and its output.
    heard: Option<(NodeId, Vec<u8>)>,
}

impl World {
    /// A cluster for this plan, with all machines on. `seed` determines what the plan leaves open.
    pub fn new(plan: Plan, seed: u64) -> World {
        World::build(plan, None, seed, Trace::default())
    }

    fn build(plan: Plan, bug: Option<Bug>, seed: u64, trace: Trace) -> World {
        let mut prng = Prng::new(seed);
        let machine = |number| Machine::new(node(number), &plan, bug, prng.next_u64());
        let machines: Vec<Machine> = (1..=plan.nodes).map(machine).collect();
        let mut world = World {
            now: Instant::ORIGIN,
            network: Network::new(plan.network.clone(), prng.next_u64()),
            clients: Clients::new(&plan, prng.next_u64()),
            users: plan
                .restores_every
                .map(|_| Users::new(prng.next_u64(), plan.nodes, !plan.faults.is_empty())),
            placements: Placements::default(),
            streams: streams::Streams::default(),
            mesh: (plan.profile == Profile::Mesh).then(|| Workload::new(prng.fork())),
            etcd: plan.has_etcd.then(|| crate::etcd::Workload::new(&plan, bug, &mut prng)),
            queues: plan.has_queues.then(Default::default),
            clients_host: (plan.has_port_clients() && plan.restores_every.is_none())
                .then(|| Host::new(seed, Vec::new())),
            backup: None,
            earlier_ledgers: Vec::new(),
            time: time::Time::new(&plan),
            operators: operators::Operators::default(),
            script: script::Script::default(),
            checkers: Checkers::default(),
            spans: Spans::default(),
            machines,
            gone: BTreeSet::new(),
            queue: Queue::default(),
            processor: Default::default(),
            costs: Costs::default(),
            held: Vec::new(),
            about_to_pause: None,
            trace,
            terms: Vec::new(),
            steps: 0,
            steps_now: 0,
            counts: Counts::default(),
            recovery: Duration::ZERO,
            injects_faults: true,
            are_clients_busy: true,
            awaited: None,
            found: None,
            changes: Changes::default(),
            orders_end: Instant::ORIGIN,
            removals_open: Default::default(),
            bug,
            heard: None,
            login: acl::Login::SYSTEM,
            recorded: None,
            prng,
            plan,
        };
        if world.plan.has_shards {
            world.host().join_cluster_network(seed);
        }
        if world.plan.has_port_clients() {
            world.host().introduce_nodes();
        }
        world.ids().for_each(|id| world.start(id));
        world
    }

    /// The cluster for a seed.
    pub fn of_seed(seed: u64, plan: Plan, bug: Option<Bug>, trace: Trace) -> World {
        World::build(plan, bug, !seed, trace)
    }

    /// Runs both phases of the plan.
    ///
    /// # Panics
    /// If a property is violated. The message names the property, and the seed reproduces the run.
    pub fn run(&mut self) -> Summary {
        self.spans.keep_trees();
        match self.plan.is_only_strained() {
            true => self.strain(),
            false => self.inject_faults(),
        }
        self.check_overload();
        self.recover();
        self.summary()
    }

    /// Runs the first phase.
    fn inject_faults(&mut self) {
        self.start_clients();
        // The first fault may occur while the nodes are still formatting their disks.
        let first = self.prng.duration_between(Duration::ZERO, self.plan.fault_interval);
        self.queue.push(self.now + first, Event::Fault);
        self.run_until(self.now + self.plan.fault_phase);
    }

    /// Runs a first phase without faults, once the cluster has formed.
    fn strain(&mut self) {
        self.run_for(FORMED_WITHIN);
        let terms = self.terms_with_leaders();
        self.start_clients();
        self.run_for(self.plan.fault_phase);
        let [failed, written] =
            [Kind::Unknown, Kind::Writes].map(|it| self.clients.counts().get(it));
        assert_eq!(failed, 0, "liveness: requests have failed without a fault");
        assert_eq!(self.terms_with_leaders(), terms, "liveness: an election without a fault");
        assert!(written >= 5, "liveness: only {written} writes have succeeded");
    }

    /// Processes all events until `end`.
    pub fn run_until(&mut self, end: Instant) {
        while self.step_until(end) {}
        self.now = end;
    }

    /// The simulated time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// The number of steps so far.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// The costs since the last call.
    pub fn take_costs(&mut self) -> Costs {
        std::mem::take(&mut self.costs)
    }

    /// From now on, each request to the disk of this node takes so long.
    pub fn slow_disk_down(&mut self, id: NodeId, span: Duration) {
        let disk_model = &mut self.machine_mut(id).disk.model;
        disk_model.access_min = span;
        disk_model.access_max = span;
        disk_model.flush_min = span;
        disk_model.flush_max = span;
    }

    /// Ends the run, and returns its events.
    pub fn into_trace(self) -> Trace {
        self.trace
    }

    /// The number of terms that had a leader.
    pub fn terms_with_leaders(&self) -> usize {
        self.checkers.leaders().len()
    }

    /// All nodes except removed ones.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        let gone = self.gone.clone();
        (1..=self.plan.nodes).map(node).filter(move |id| !gone.contains(id))
    }

    /// All nodes except removed ones and `than`.
    pub fn others(&self, than: NodeId) -> impl Iterator<Item = NodeId> + use<> {
        self.ids().filter(move |id| *id != than)
    }

    /// The nodes that consider themselves leaders.
    pub fn leaders(&self) -> impl Iterator<Item = NodeId> {
        self.machines.iter().filter(|machine| machine.is_leader()).map(|machine| machine.id)
    }

    /// The first node that considers itself the leader.
    ///
    /// # Panics
    /// If there is none.
    pub fn leader(&self) -> NodeId {
        self.leaders().next().expect("there is a leader")
    }

    /// The first node that is not that leader.
    ///
    /// # Panics
    /// If there is none.
    pub fn follower(&self) -> NodeId {
        self.others(self.leader()).next().expect("there are several nodes")
    }

    pub(crate) fn machine(&self, id: NodeId) -> &Machine {
        &self.machines[usize::from(id.get()) - 1]
    }

    fn machine_mut(&mut self, id: NodeId) -> &mut Machine {
        &mut self.machines[usize::from(id.get()) - 1]
    }

    fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        self.machine_mut(id).node.as_mut()
    }

    fn summary(&mut self) -> Summary {
        let mut counts = self.counts.clone();
        self.network
            .counts()
            .iter()
            .for_each(|(event, times)| counts.add(Kind::Frames(event), times));
        counts += self.clients.counts();
        let mesh = self.mesh.iter().flat_map(|mesh| mesh.counts.iter());
        mesh.for_each(|(event, times)| counts.add(Kind::Mesh(event), times));
        if let Some(users) = &self.users {
            counts += &users.counts;
        }
        self.machines.iter_mut().for_each(|machine| counts += &machine.take_counts());
        let leaders: Vec<&NodeId> = self.checkers.leaders().values().collect();
        let changes = leaders.windows(2).filter(|pair| pair[0] != pair[1]).count();
        counts.add(Kind::Elections, leaders.len() as u64);
        counts.add(Kind::LeaderChanges, changes as u64);
        // All nodes have applied the whole log, so this counter is the same on each.
        let kv = self.machines.iter().find_map(Machine::kv);
        counts.add(Kind::WritesRepeated, kv.map_or(0, |kv| kv.machine().counters().repeated));
        Summary {
            simulated: self.now.since(Instant::ORIGIN),
            recovery: self.recovery,
            steps: self.steps,
            entries: self.checkers.committed().0,
            digest: self.trace.digest(),
            counts,
            changes: self.changes,
        }
    }
}
