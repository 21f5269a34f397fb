//! Runs a plan.

use base::{Duration, Prng};
use bft::{Mutant, SigningRecord};

use super::cluster::{Cluster, lane};
use super::counts::{Counts, Kind};
use super::network::Network;
use super::plan::{Attack, Plan};
use crate::trace::Trace;

/// The time limit for executing all requests on all replicas, once the network is stable.
const RECOVERS_WITHIN: Duration = Duration::from_secs(60);

/// Runs the plan of a seed, optionally with a bug in every replica.
///
/// # Panics
/// If a property is violated.
pub fn run(seed: u64, bug: Option<Mutant>) -> Counts {
    let (mut cluster, plan, mut prng) = prepare(seed, bug);
    attack(&mut cluster, &plan, &mut prng)
}

/// Like [`run`], but returns the violated property, and what `trace` has recorded.
pub fn record(seed: u64, bug: Option<Mutant>, trace: Trace) -> (Result<Counts, String>, Trace) {
    let (mut cluster, plan, mut prng) = prepare(seed, bug);
    cluster.trace = trace;
    (0..plan.replicas).for_each(|index| cluster.note_role(index));
    let result = simkit::seeds::caught(|| attack(&mut cluster, &plan, &mut prng));
    if let Some(violated) = result.as_ref().err().and_then(|text| text.lines().next()) {
        cluster.trace.note(cluster.now, || format!("failure: {violated}"));
    }
    (result, cluster.trace)
}

fn prepare(seed: u64, bug: Option<Mutant>) -> (Cluster, Plan, Prng) {
    assert!(bug.is_none() || cfg!(feature = "mutants"), "planted bugs need the feature `mutants`");
    let plan = Plan::of_seed(seed);
    let mut prng = Prng::new(seed);
    let network = Network {
        conditions: plan.conditions.clone(),
        groups: Vec::new(),
        stable_from: plan.stable_from,
    };
    let cluster = Cluster::with(plan.replicas, prng.next_u64(), network, |config| {
        // The groups are too small to do that by default.
        config.vouches = seed % 2 == 1;
        #[cfg(feature = "mutants")]
        {
            config.mutant = bug;
        }
    });
    (cluster, plan, prng)
}

fn attack(cluster: &mut Cluster, plan: &Plan, prng: &mut Prng) -> Counts {
    for (index, attacker) in &plan.byzantine {
        cluster
            .trace
            .note(cluster.now, || format!("node {} is Byzantine: {attacker:?}", lane(*index)));
        match attacker {
            Attack::Adversary(behaviour) => cluster.make_byzantine(*index, *behaviour),
            Attack::Twin => cluster.add_twin(*index),
        }
    }
    inject_faults(cluster, plan, prng);
    cluster.start_all();
    // Some requests were only sent to Byzantine replicas, or were lost in a crash. Clients send them again to
    // another replica.
    let asked = (0..plan.replicas).find(|at| is_sound(plan, *at)).expect("most are honest");
    cluster.submit_all_again(&[asked]);
    cluster.expect_everything(RECOVERS_WITHIN);
    cluster.take_counts()
}

/// Whether a replica is honest and does not abstain.
fn is_sound(plan: &Plan, index: usize) -> bool {
    plan.damaged != Some(index) && plan.byzantine.iter().all(|(attacker, _)| *attacker != index)
}

/// Sends requests and injects faults in rounds, until the network is stable.
fn inject_faults(cluster: &mut Cluster, plan: &Plan, prng: &mut Prng) {
    let copies = cluster.copies.len() as u64;
    let mut damaged = plan.damaged;
    while cluster.now < plan.stable_from {
        cluster.submit(prng.below(plan.replicas as u64) as usize);
        if prng.chance(plan.partitioned, 1_000) {
            let is_heal = !cluster.network.groups.is_empty() && prng.chance(1, 2);
            let groups = (0..copies).map(|_| u32::from(prng.chance(1, 3))).collect();
            cluster.partition(if is_heal { Vec::new() } else { groups });
        }
        if prng.chance(plan.crashing, 1_000) {
            let index = prng.below(copies) as usize;
            if cluster.copies[index].node.is_none() {
                cluster.restart(index, None);
            } else {
                cluster.crash(index);
            }
        }
        if prng.chance(plan.crashing, 8_000) {
            cluster.counts.increment(Kind::PowerCuts);
            (0..cluster.copies.len()).for_each(|index| cluster.crash(index));
            cluster.start_all();
        }
        if prng.chance(1, 10)
            && let Some(index) = damaged.take()
        {
            cluster.crash(index);
            let view = prng.chance(1, 2).then_some(cluster.copies[index].recorded_view());
            cluster.counts.increment(Kind::RecordsDamaged);
            cluster.restart(index, Some(SigningRecord::Damaged { view }));
        }
        let round = prng.duration_between(Duration::from_millis(1), plan.round_max);
        cluster.run(round);
    }
}
