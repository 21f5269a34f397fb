//! The profile with containers. Their leases last for seconds, so its runs and faults are long.

use base::{Duration, Prng};

use super::{Plan, Trouble, Who};

/// One run in this many has the profile. Each takes as long as several others.
const CONTAINERS_EVERY: u64 = 40;

/// Whether this seed draws the profile. It has random numbers of its own, so other seeds keep their plans.
pub(super) fn is_drawn(seed: u64) -> bool {
    Prng::new(!seed).fork().chance(1, CONTAINERS_EVERY)
}

/// Adapts a moderate plan. Clients are slow, so that a run has about as many entries as others.
pub(super) fn shape(plan: &mut Plan, prng: &mut Prng) {
    plan.nodes = if prng.chance(3, 4) { 3 } else { 5 };
    plan.think_max = Duration::from_millis(400);
    plan.trouble = Duration::from_millis(prng.between(12_000, 18_000));
    plan.pause = Duration::from_millis(prng.between(800, 2_500));
    plan.restores_every = Some([2, 8, 32][prng.below(3) as usize]);
    plan.tuning.snapshot_entries = plan.tuning.snapshot_entries.max(50);
    if prng.chance(1, 3) {
        plan.temper.slow_per_mille = prng.between(2, 20);
        plan.temper.slow_max = Duration::from_millis(prng.between(200, 1_000));
    }
    plan.troubles = vec![
        (3, Trouble::Oversleep(Who::Anyone)),
        (3, Trouble::OversleepWithWrites),
        (1, Trouble::Pause(Who::Leader)),
        (3, Trouble::CutOff(Who::Anyone)),
        (1, Trouble::Split),
        (1, Trouble::Deaf),
        (1, Trouble::Late),
        (3, Trouble::Power(Who::Anyone)),
        (1, Trouble::Blackout),
        (1, Trouble::HangDisk(Who::Anyone)),
        (1, Trouble::Leap(Who::Anyone)),
        (2, Trouble::Mend),
        (2, Trouble::Restore),
    ];
}
