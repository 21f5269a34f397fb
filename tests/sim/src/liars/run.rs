//! Runs a plan.

use base::{Duration, Prng};
use bft::{Mutant, SigningRecord};

use super::cluster::Cluster;
use super::counts::{Counts, Kind};
use super::faults::Network;
use super::machine;
use super::plan::{Liar, Plan};

/// The time limit for executing all requests on all replicas, once the network is stable.
const RECOVERS_WITHIN: Duration = Duration::from_secs(60);

/// Runs the plan of a seed, optionally with a bug in every replica.
///
/// # Panics
/// If a property is violated.
pub fn run(seed: u64, bug: Option<Mutant>) -> Counts {
    assert!(bug.is_none() || cfg!(feature = "mutants"), "planted bugs need the feature `mutants`");
    let plan = &Plan::of_seed(seed);
    let mut prng = Prng::new(seed);
    let network = Network {
        conditions: plan.conditions.clone(),
        groups: Vec::new(),
        stable_from: plan.stable_from,
    };
    let mut cluster = Cluster::with(plan.replicas, prng.next_u64(), network, |config| {
        // The groups are too small to do that by default.
        config.vouches = seed % 2 == 1;
        #[cfg(feature = "mutants")]
        {
            config.mutant = bug;
        }
    });
    for (place, liar) in &plan.liars {
        match liar {
            Liar::Adversary(lie) => cluster.make_liar(*place, *lie),
            Liar::Twin => cluster.add_twin(*place),
        }
    }
    make_trouble(&mut cluster, plan, &mut prng);
    for place in 0..cluster.copies.len() {
        start(&mut cluster, place);
    }
    // Some requests were only sent to liars, or were lost in a crash. Clients send them again to another
    // replica.
    let asked = (0..plan.replicas).find(|at| is_sound(plan, *at)).expect("most are honest");
    for number in 0..cluster.checkers.submitted {
        cluster.submit_again(asked, machine::request(number));
    }
    cluster.expect_everything(RECOVERS_WITHIN);
    cluster.take_counts()
}

/// Whether a replica neither lies nor abstains.
fn is_sound(plan: &Plan, place: usize) -> bool {
    plan.damaged != Some(place) && plan.liars.iter().all(|(liar, _)| *liar != place)
}

/// Sends requests and injects faults in rounds, until the network is stable.
fn make_trouble(cluster: &mut Cluster, plan: &Plan, prng: &mut Prng) {
    let copies = cluster.copies.len() as u64;
    let mut damaged = plan.damaged;
    while cluster.now < plan.stable_from {
        cluster.submit(prng.below(plan.replicas as u64) as usize);
        if prng.chance(plan.parted, 1_000) {
            let is_heal = !cluster.network.groups.is_empty() && prng.chance(1, 2);
            let groups = (0..copies).map(|_| u32::from(prng.chance(1, 3))).collect();
            cluster.part(if is_heal { Vec::new() } else { groups });
        }
        if prng.chance(plan.crashing, 1_000) {
            let place = prng.below(copies) as usize;
            if cluster.copies[place].node.is_none() {
                start(cluster, place);
            } else {
                cluster.crash(place);
            }
        }
        if prng.chance(plan.crashing, 8_000) {
            cluster.counts.increment(Kind::PowerCuts);
            (0..cluster.copies.len()).for_each(|place| cluster.crash(place));
            (0..cluster.copies.len()).for_each(|place| start(cluster, place));
        }
        if prng.chance(1, 10)
            && let Some(place) = damaged.take()
        {
            cluster.crash(place);
            let view = prng.chance(1, 2).then_some(cluster.copies[place].recorded_view());
            cluster.counts.increment(Kind::RecordsDamaged);
            cluster.restart(place, Some(SigningRecord::Damaged { view }));
        }
        let round = prng.duration_between(Duration::from_millis(1), plan.round_max);
        cluster.run(round);
    }
}

/// Starts a replica if it is off. A signing record that was damaged stays damaged.
fn start(cluster: &mut Cluster, place: usize) {
    if cluster.copies[place].node.is_none() {
        cluster.restart(place, None);
    }
}
