//! The profile `overload`: no faults, but too little processor time.

use base::{Duration, Prng};

use super::Plan;

/// One seed in so many has this profile.
const EVERY: u64 = 97;

/// What the work of nodes costs on the processor that they share.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The time that it takes to wake a node up.
    pub per_turn: Duration,
    /// The time for a frame, a completion or a timeout.
    pub per_input: Duration,
    /// How long other processes may keep a node from running.
    pub passed_over_max: Duration,
}

pub(super) fn is_drawn(seed: u64) -> bool {
    seed % EVERY == EVERY - 1
}

pub(super) fn shape(plan: &mut Plan, prng: &mut Prng) {
    plan.nodes = [3, 5, 9, 17][prng.below(4) as usize];
    plan.fault_phase = Duration::from_secs(20);
    plan.network = simkit::Conditions::calm();
    plan.load = Some(Load {
        per_turn: Duration::from_micros(prng.between(300, 1_500)),
        per_input: Duration::from_micros(prng.between(100, 500)),
        passed_over_max: Duration::from_millis(prng.between(150, 350)),
    });
}
