//! The profile with containers. Their leases last for seconds, so its runs and faults are long.

use base::{Duration, Prng};

use super::{Act, Moment, Plan, Reaction, Topology, Trouble, Who};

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
    // Each random fault excuses much, so half of the runs have only those that are aimed at migrations.
    let has_only_aimed = prng.chance(1, 2);
    plan.troubles = if has_only_aimed { vec![(1, Trouble::Mend)] } else { random_troubles() };
    plan.reactions = draw_reactions(if has_only_aimed { 40 } else { 15 }, prng);
}

/// Faults in migrations. Each kind is left out of half of the runs.
fn draw_reactions(chance_per_mille: u64, prng: &mut Prng) -> Vec<Reaction> {
    let mut reactions = Vec::new();
    for (moment, delay_max_ms) in
        [(Moment::Migrating, 30), (Moment::Frozen, 10), (Moment::Moved, 5)]
    {
        for act in [Act::Crash, Act::CrashLeader, Act::CutOff, Act::Pause] {
            let delay_max = Duration::from_millis(delay_max_ms);
            reactions.extend(prng.chance(1, 2).then_some(Reaction {
                moment,
                chance_per_mille,
                delay_max,
                act,
            }));
        }
    }
    reactions
}

/// Most faults of machines, disks, clocks and links.
pub(super) fn random_troubles() -> Vec<(u64, Trouble)> {
    vec![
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
        (1, Trouble::OneWaySplit),
        (1, Trouble::Arrange(Topology::Chain)),
        (1, Trouble::LoseDisk(Who::Anyone)),
        (1, Trouble::SetCalendar(Who::Anyone)),
        (1, Trouble::HandOver),
        (1, Trouble::Stop(Who::Anyone)),
        (3, Trouble::Mend),
        (4, Trouble::Restore),
    ]
}
