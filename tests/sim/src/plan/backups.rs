//! The profile with backups.

use base::Prng;

use super::{Fault, Plan, Target};

/// One run in this many has the profile.
const BACKUPS_EVERY: u64 = 64;

/// Whether this seed draws the profile. The first seeds do not: their traces are checked against the
/// specification of Raft, which knows only one cluster.
pub(super) fn is_drawn(seed: u64) -> bool {
    seed % BACKUPS_EVERY == BACKUPS_EVERY - 1
}

/// Backups are taken and restored, while machines and the network fail. Half of the runs have the ledger.
pub(super) fn shape(plan: &mut Plan, prng: &mut Prng) {
    plan.has_ledger = prng.chance(1, 2);
    plan.nodes = plan.nodes.min(5);
    plan.faults = vec![
        (6, Fault::Backup),
        (2, Fault::Power(Target::Anyone)),
        (1, Fault::Power(Target::Leader)),
        (1, Fault::CutOff(Target::Anyone)),
        (1, Fault::Pause(Target::Anyone)),
        (1, Fault::HangDisk(Target::Anyone)),
        (3, Fault::Restore),
    ];
}
