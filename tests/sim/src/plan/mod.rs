//! The plan of a run: its profile, its faults and all other options. Everything follows from the seed.

mod backups;
mod containers;
mod etcd;
mod fault;
mod mesh;
mod operators;
mod overload;
mod profile;
mod strain;
mod topology;

use base::{ClusterId, Duration, NodeId, Prng};
use simkit::Conditions;

use crate::disk::DiskModel;
pub use fault::{Action, Fault, Moment, Reaction, Target};
pub use overload::Load;
use profile::CLOCK_ERROR_MAX_PPM;
pub use profile::Profile;
pub use topology::Topology;

/// One run in this many has reads by lease, whatever its profile.
const LEASES_EVERY: u64 = 4;

/// One run in this many has the ledger, if its profile allows that. Each entry costs many signatures.
const LEDGER_EVERY: u64 = 6;

/// Of so many runs, three have encrypted links, and in one the founders get keys when they restart.
const LINK_KEYS_AMONG: u64 = 8;

/// In one run in this many, starts wait for silent members as long as usual.
const ADMISSION_TIMEOUT_EVERY: u64 = 5;

/// The options of a run, derived from its seed.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The profile.
    pub profile: Profile,
    /// The identity of the cluster. Each restored backup gets the next one.
    pub cluster: ClusterId,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients.
    pub clients: usize,
    /// The number of clients that only read, each from its own node. At most the number of nodes.
    pub readers: u16,
    /// The maximum time that a client waits between two requests.
    pub think_max: Duration,
    /// The duration of the first phase, in which faults are injected.
    pub fault_phase: Duration,
    /// The approximate average time between two random faults.
    pub fault_interval: Duration,
    /// The conditions of the network.
    pub network: Conditions,
    /// The behavior of the disks.
    pub disk_model: DiskModel,
    /// The nodes' own options.
    pub tuning: Tuning,
    /// The random faults, with their relative probabilities.
    pub faults: Vec<(u64, Fault)>,
    /// The faults at critical moments.
    pub reactions: Vec<Reaction>,
    /// Whether the nodes run the ledger, and clients append to it.
    pub has_ledger: bool,
    /// From which of their starts on the founders have link keys. Traces cannot show what encrypted frames
    /// say.
    pub first_start_with_key: Option<u64>,
    /// Whether a client takes locks, whose expiry is checked.
    pub has_locks: bool,
    /// Whether there are [etcd clients](crate::etcd), and Redis clients use scripts and a hash.
    pub has_etcd: bool,
    /// Whether there are [clients of a job queue](crate::queues).
    pub has_queues: bool,
    /// If users run containers: after one in how many of its slices a program is replaced by its snapshot.
    pub restores_every: Option<u64>,
    /// Whether machines may start with shards, which then get the requests to the mesh.
    pub has_shards: bool,
    /// What the work of nodes costs, if they share a processor. Otherwise it takes no time.
    pub load: Option<Load>,
}

/// Options of the nodes. Many limits are small, so that short runs reach them.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The maximum number of entries in an append message.
    pub append_entries_max: usize,
    /// The maximum number of append messages in flight to a follower.
    pub append_in_flight_max: usize,
    /// The maximum size of the entries that are kept in memory.
    pub entry_cache_max_bytes: usize,
    /// The number of entries between two snapshots.
    pub snapshot_entries: u64,
    /// Whether reads are answered by lease. Clocks then do not jump, and do not halt while their machines are
    /// paused.
    pub lease_reads: bool,
    /// Whether followers suspect a leader that is silent for longer than usual.
    pub suspects_silence: bool,
    /// Whether timeouts grow after delays.
    pub backs_off: bool,
    /// How long a start waits for members that do not answer. Without waiting, nodes are back soon enough for
    /// many faults to matter.
    pub admission_timeout: Duration,
    /// The minimum clock drift, too fast or too slow, in parts per million.
    pub clock_error_min_ppm: u64,
    /// The maximum clock drift, too fast or too slow, in parts per million.
    pub clock_error_max_ppm: u64,
}

impl Plan {
    /// The plan of a seed.
    pub fn new(seed: u64) -> Plan {
        Plan::with_profile(seed, None)
    }

    /// The plan of a seed, with this profile instead of the one that the seed draws.
    pub fn with_profile(seed: u64, profile: Option<Profile>) -> Plan {
        let mut prng = Prng::new(seed);
        let drawn = Profile::draw(&mut prng);
        let is_given = profile.is_some();
        let drawn = strain::drawn(seed).unwrap_or(drawn);
        let drawn = if etcd::is_drawn(seed) { Profile::Etcd } else { drawn };
        let drawn = if overload::is_drawn(seed) { Profile::Overload } else { drawn };
        let drawn = if operators::is_drawn(seed) { Profile::Operators } else { drawn };
        let drawn = if containers::is_drawn(seed) { Profile::Containers } else { drawn };
        let drawn = if backups::is_drawn(seed) { Profile::Backups } else { drawn };
        let profile = profile.unwrap_or(drawn);
        let mut plan = Plan::moderate(profile, &mut prng);
        profile.shape(&mut plan, &mut prng);
        plan.draw_clocks(&mut prng);
        // Has its own random numbers, so that the rest of the plan does not depend on it. Tests that start
        // from a given profile change the plan, and expect the store alone.
        plan.has_ledger |=
            !is_given && profile.allows_ledger() && Prng::new(!seed).chance(1, LEDGER_EVERY);
        plan.has_etcd |= !is_given && profile.allows_etcd() && etcd::has_clients(seed);
        plan.has_queues = !is_given && profile.allows_queues() && etcd::has_queues(seed);
        plan.has_shards = matches!(profile, Profile::Mesh | Profile::Containers)
            && Prng::new(seed.rotate_left(16)).chance(1, 2);
        if !is_given && seed.is_multiple_of(ADMISSION_TIMEOUT_EVERY) {
            plan.tuning.admission_timeout = node::admission::ADMISSION_TIMEOUT;
        }
        plan.first_start_with_key = match Prng::new(seed.rotate_left(32)).below(LINK_KEYS_AMONG) {
            _ if is_given => None,
            0..3 => Some(1),
            3 => Some(2),
            _ => None,
        };
        plan
    }

    /// A calm plan without random faults, for tests that inject their own.
    pub fn quiet(seed: u64, nodes: u16) -> Plan {
        Plan { nodes, faults: Vec::new(), ..Plan::with_profile(seed, Some(Profile::Calm)) }
    }

    /// Draws the clock drift, and enables reads by lease in some runs. Clocks do not jump then, as leases
    /// require.
    fn draw_clocks(&mut self, prng: &mut Prng) {
        let tuning = &mut self.tuning;
        let has_jumps = self.has_locks;
        tuning.lease_reads |= !has_jumps && prng.chance(1, LEASES_EVERY);
        if tuning.lease_reads {
            self.faults.retain(|(_, fault)| !matches!(fault, Fault::ClockJump(_)));
        }
        if prng.chance(1, 2) {
            tuning.clock_error_max_ppm = CLOCK_ERROR_MAX_PPM;
        }
    }

    /// A plan with a moderate amount of everything, which the profile modifies.
    fn moderate(profile: Profile, prng: &mut Prng) -> Plan {
        let clients = prng.between(2, 6) as usize;
        let fault_phase = Duration::from_millis(prng.between(1_000, 3_000));
        let fault_interval = Duration::from_millis(prng.between(100, 600));
        Plan {
            profile,
            cluster: ClusterId(1),
            nodes: [3, 3, 3, 5, 5, 7][prng.below(6) as usize],
            clients,
            readers: 0,
            think_max: Duration::from_millis(prng.between(2, 20)),
            fault_phase,
            fault_interval,
            network: moderate_network(prng),
            disk_model: moderate_disk(prng),
            tuning: Tuning {
                append_entries_max: [1, 2, 512, 512][prng.below(4) as usize],
                append_in_flight_max: [1, 2, 16, 16][prng.below(4) as usize],
                entry_cache_max_bytes: [64, 1_024, 1 << 23][prng.below(3) as usize],
                snapshot_entries: [10, 50, 300, 100_000][prng.below(4) as usize],
                lease_reads: false,
                suspects_silence: true,
                backs_off: true,
                admission_timeout: Duration::ZERO,
                clock_error_min_ppm: 0,
                clock_error_max_ppm: 0,
            },
            faults: Vec::new(),
            reactions: Vec::new(),
            has_ledger: false,
            first_start_with_key: None,
            has_locks: false,
            has_etcd: false,
            has_queues: false,
            restores_every: None,
            has_shards: false,
            load: None,
        }
    }

    /// Adds locks, and all faults of clocks with a total weight of 16. Reads by lease would not survive them.
    pub fn add_clock_faults(&mut self) {
        self.has_locks = true;
        self.tuning.lease_reads = false;
        self.faults.extend([
            (3, Fault::ClockJump(Target::Leader)),
            (2, Fault::ClockJump(Target::Follower)),
            (1, Fault::SmallClockJump(Target::Anyone)),
            (2, Fault::SetWallClock(Target::Leader)),
            (2, Fault::SetWallClock(Target::Anyone)),
            (2, Fault::Pause(Target::Anyone)),
            (4, Fault::Suspend),
        ]);
    }

    /// Whether the nodes have a second network interface, for users of containers, the mesh or the ports.
    pub fn has_outside(&self) -> bool {
        self.restores_every.is_some() || self.profile == Profile::Mesh || self.has_port_clients()
    }

    /// Whether some clients connect to the nodes' ports for etcd's API or for Redis.
    pub fn has_port_clients(&self) -> bool {
        self.has_etcd || self.has_queues
    }

    /// Whether only load or distance make it hard, so that no request may fail and the leader must stay.
    pub fn is_only_strained(&self) -> bool {
        matches!(self.profile, Profile::Distance | Profile::Bursts) && self.faults.is_empty()
    }

    /// Draws the next random fault.
    pub fn next_fault(&self, prng: &mut Prng) -> Fault {
        let total: u64 = self.faults.iter().map(|(weight, _)| weight).sum();
        let mut draw = prng.below(total.max(1));
        for &(weight, fault) in &self.faults {
            match draw.checked_sub(weight) {
                Some(rest) => draw = rest,
                None => return fault,
            }
        }
        Fault::Heal
    }
}

fn moderate_network(prng: &mut Prng) -> Conditions {
    let per_mille =
        |prng: &mut Prng, most: u64| if prng.chance(1, 2) { prng.below(most) } else { 0 };
    Conditions {
        delay_min: Duration::from_micros(50),
        delay_max: Duration::from_micros(prng.between(200, 5_000)),
        loss_per_mille: per_mille(prng, 30),
        duplicate_per_mille: per_mille(prng, 30),
        corrupt_per_mille: per_mille(prng, 10),
    }
}

fn moderate_disk(prng: &mut Prng) -> DiskModel {
    let lost_per_mille = prng.below(700);
    DiskModel {
        access_max: Duration::from_micros(prng.between(50, 1_000)),
        flush_max: Duration::from_micros(prng.between(100, 10_000)),
        lost_per_mille,
        torn_per_mille: prng.below(1_000 - lost_per_mille),
        ..DiskModel::calm()
    }
}

/// The node with this number.
pub fn node(number: u16) -> NodeId {
    NodeId::new(number).expect("nodes are counted from 1")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_plan() {
        let plan = |seed| format!("{:?}", Plan::new(seed));
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn every_profile_and_every_size_is_drawn() {
        let plans: Vec<Plan> = (0..1_000).map(Plan::new).collect();
        let mut profiles = BTreeMap::new();
        plans.iter().for_each(|plan| *profiles.entry(plan.profile).or_insert(0) += 1);
        assert_eq!(
            profiles.len(),
            Profile::all().filter(|it| *it != Profile::Mesh).count(),
            "{profiles:?}"
        );
        for nodes in [1, 3, 5, 7, 32] {
            assert!(plans.iter().any(|plan| plan.nodes == nodes), "{nodes} nodes");
        }
    }

    #[test]
    fn faults_are_drawn_by_weight() {
        let faults = vec![(0, Fault::Blackout), (1, Fault::Split), (3, Fault::Heal)];
        let plan = Plan { faults, ..Plan::new(1) };
        let mut prng = Prng::new(1);
        let drawn: Vec<Fault> = (0..400).map(|_| plan.next_fault(&mut prng)).collect();
        let count = |wanted| drawn.iter().filter(|fault| **fault == wanted).count();
        assert_eq!(count(Fault::Blackout), 0);
        assert!((50..150).contains(&count(Fault::Split)), "{}", count(Fault::Split));
        assert_eq!(count(Fault::Split) + count(Fault::Heal), 400);
    }
}
