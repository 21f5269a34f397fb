//! The plan of a run.

use base::{Duration, Instant, Prng};
use bft::{Behaviour, FaultBound, Quorums};
use simkit::Conditions;

use super::network::STABLE;

/// How a replica misbehaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attack {
    /// It modifies its messages.
    Adversary(Behaviour),
    /// It runs twice with the same key.
    Twin,
}

/// Everything that is derived from the seed before a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of replicas.
    pub replicas: usize,
    /// The Byzantine replicas, up to the maximum number that the group tolerates.
    pub byzantine: Vec<(usize, Attack)>,
    /// An honest replica that restarts once with a damaged signing record.
    pub damaged: Option<usize>,
    /// The conditions of the network until it is stable.
    pub conditions: Conditions,
    /// The probability per round that a partition begins or ends, per mille.
    pub partitioned: u64,
    /// The probability per round that a replica crashes or restarts, per mille.
    pub crashing: u64,
    /// The maximum duration of a round.
    pub round_max: Duration,
    /// When the network becomes stable and all replicas run. From then on, liveness is required.
    pub stable_from: Instant,
}

impl Plan {
    /// The plan of a seed.
    pub fn of_seed(seed: u64) -> Plan {
        let mut prng = Prng::new(seed ^ 0x1135);
        let replicas = [4, 4, 4, 5, 7, 8][prng.below(6) as usize];
        let quorums = Quorums::of(replicas, FaultBound::Quarter).expect("there are such groups");
        let mut indexes: Vec<usize> = (0..replicas).collect();
        let mut draw = |prng: &mut Prng| {
            let at = prng.below(indexes.len() as u64) as usize;
            indexes.swap_remove(at)
        };
        let byzantine = prng.below(quorums.faulty() as u64 * 4 + 1).div_ceil(4) as usize;
        let byzantine = (0..byzantine).map(|_| {
            let behaviour = Behaviour::ALL[prng.below(Behaviour::ALL.len() as u64) as usize];
            let attacker =
                if prng.chance(1, 8) { Attack::Twin } else { Attack::Adversary(behaviour) };
            (draw(&mut prng), attacker)
        });
        let byzantine: Vec<_> = byzantine.collect();
        // An abstaining replica does not contribute to a quorum, just like a Byzantine replica.
        let has_room = byzantine.len() < replicas - quorums.quorum();
        let damaged = (has_room && prng.chance(1, 2)).then(|| draw(&mut prng));
        let mut often = |max: u64| if prng.chance(1, 3) { 0 } else { prng.between(1, max) };
        let (loss_per_mille, duplicate_per_mille) = (often(200), often(100));
        let (partitioned, crashing) = (often(150), often(150));
        let delay_max = Duration::from_millis(prng.between(2, 80));
        Plan {
            replicas,
            byzantine,
            damaged,
            conditions: Conditions { loss_per_mille, duplicate_per_mille, delay_max, ..STABLE },
            partitioned,
            crashing,
            round_max: Duration::from_millis(prng.between(20, 300)),
            stable_from: Instant::from_millis(prng.between(1_000, 5_000)),
        }
    }
}
