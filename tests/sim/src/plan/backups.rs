//! The profile with backups.

use base::Prng;

use super::{Plan, Trouble, Who};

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
