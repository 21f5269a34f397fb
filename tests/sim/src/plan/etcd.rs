//! The runs with etcd clients, and those with a job queue.

use base::{Duration, Prng};

use super::{Fault, Plan, Profile, Target, containers};

/// One run in this many has etcd clients beside its profile.
const CLIENTS_EVERY: u64 = 40;
/// One run in this many has the profile `etcd`. Each such run takes as long as several others.
const PROFILE_EVERY: u64 = 200;
/// One run in this many has a job queue. All runs with etcd clients are among them.
const QUEUES_EVERY: u64 = 10;
const REMAINDER: u64 = 73;

pub(super) fn is_drawn(seed: u64) -> bool {
    seed % PROFILE_EVERY == REMAINDER
}

pub(super) fn has_clients(seed: u64) -> bool {
    seed % CLIENTS_EVERY == REMAINDER % CLIENTS_EVERY
}

pub(super) fn has_queues(seed: u64) -> bool {
    seed % QUEUES_EVERY == REMAINDER % QUEUES_EVERY
}

impl Profile {
    /// Whether the clients of a job queue can be added.
    pub fn allows_queues(self) -> bool {
        self == Profile::Etcd || self.allows_etcd()
    }

    /// Whether etcd clients can be added. Their oracle cannot follow a cluster into a restored one.
    pub fn allows_etcd(self) -> bool {
        use Profile::{Backups, Etcd, Large, Mesh, Operators, Overload};
        !matches!(self, Backups | Operators | Large | Overload | Mesh | Etcd)
    }
}

/// Runs outlast leases, and nodes often catch up by snapshot while their clients stay connected.
pub(super) fn shape(plan: &mut Plan, prng: &mut Prng) {
    plan.has_etcd = true;
    plan.nodes = if prng.chance(3, 4) { 3 } else { 5 };
    plan.think_max = Duration::from_millis(120);
    plan.fault_phase = Duration::from_millis(prng.between(4_000, 6_000));
    plan.fault_interval = Duration::from_millis(prng.between(250, 600));
    plan.tuning.snapshot_entries = [10, 30, 30, 300][prng.below(4) as usize];
    plan.faults = containers::random_faults();
    plan.faults.retain(|(_, it)| !matches!(it, Fault::LongPause(_) | Fault::LongPauseWithWrites));
    plan.faults.extend([
        (6, Fault::CutOff(Target::Anyone)),
        (3, Fault::Pause(Target::Anyone)),
        (2, Fault::HandOver),
        (8, Fault::Restore),
    ]);
}
