//! The profile with backups.

use base::Prng;

use super::{Plan, Trouble, Who};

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
    plan.troubles = vec![
        (6, Trouble::Backup),
        (2, Trouble::Power(Who::Anyone)),
        (1, Trouble::Power(Who::Leader)),
        (1, Trouble::CutOff(Who::Anyone)),
        (1, Trouble::Pause(Who::Anyone)),
        (1, Trouble::HangDisk(Who::Anyone)),
        (3, Trouble::Restore),
    ];
}
