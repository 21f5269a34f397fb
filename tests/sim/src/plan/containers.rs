//! The profile with containers. Their leases last for seconds, so its runs and faults are long.

use base::{Duration, Prng};

use super::profile::reaction;
use super::{Action, Fault, Moment, Plan, Reaction, Target, Topology};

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
    plan.fault_phase = Duration::from_millis(prng.between(12_000, 18_000));
    plan.fault_interval = Duration::from_millis(prng.between(800, 2_500));
    plan.restores_every = Some([2, 8, 32][prng.below(3) as usize]);
    plan.tuning.snapshot_entries = plan.tuning.snapshot_entries.max(50);
    if prng.chance(1, 3) {
        plan.disk_model.slow_per_mille = prng.between(2, 20);
        plan.disk_model.slow_max = Duration::from_millis(prng.between(200, 1_000));
    }
    // Each random fault excuses much, so half of the runs have only those that are aimed at migrations.
    let has_only_aimed = prng.chance(1, 2);
    plan.faults = if has_only_aimed { vec![(1, Fault::Heal)] } else { random_faults() };
    plan.reactions = draw_reactions(if has_only_aimed { 40 } else { 15 }, prng);
}

/// Faults in migrations. Each kind is left out of half of the runs.
fn draw_reactions(chance_per_mille: u64, prng: &mut Prng) -> Vec<Reaction> {
    let mut reactions = Vec::new();
    for (moment, delay_max_ms) in
        [(Moment::Migrating, 30), (Moment::Frozen, 10), (Moment::Moved, 5)]
    {
        for act in [Action::Crash, Action::CrashLeader, Action::CutOff, Action::Pause] {
            if prng.chance(1, 2) {
                reactions.push(reaction(moment, chance_per_mille, delay_max_ms * 1_000, act));
            }
        }
    }
    reactions
}

/// Most faults of machines, disks, clocks and links.
pub(super) fn random_faults() -> Vec<(u64, Fault)> {
    vec![
        (3, Fault::LongPause(Target::Anyone)),
        (3, Fault::LongPauseWithWrites),
        (1, Fault::Pause(Target::Leader)),
        (3, Fault::CutOff(Target::Anyone)),
        (1, Fault::Split),
        (1, Fault::BlockLink),
        (1, Fault::SlowLink),
        (3, Fault::Power(Target::Anyone)),
        (1, Fault::Blackout),
        (1, Fault::HangDisk(Target::Anyone)),
        (1, Fault::ClockJump(Target::Anyone)),
        (1, Fault::OneWaySplit),
        (1, Fault::Arrange(Topology::Chain)),
        (1, Fault::LoseDisk(Target::Anyone)),
        (1, Fault::SetWallClock(Target::Anyone)),
        (1, Fault::HandOver),
        (1, Fault::Stop(Target::Anyone)),
        (3, Fault::Heal),
        (4, Fault::Restore),
    ]
}
