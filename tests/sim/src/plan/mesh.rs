//! The profile with traffic through the mesh.

use base::{Duration, Prng};

use super::{Fault, Plan, Target, containers};

/// Adapts a moderate plan. Clients of the store are slow, so that much of the log belongs to the mesh.
pub(super) fn shape(plan: &mut Plan, prng: &mut Prng) {
    plan.nodes = plan.nodes.min(5);
    plan.think_max = Duration::from_millis(200);
    plan.fault_interval = Duration::from_millis(prng.between(300, 900));
    // Nodes that were away must often get the registry from a snapshot.
    plan.tuning.snapshot_entries = if prng.chance(3, 4) { 10 } else { 300 };
    plan.fault_phase = Duration::from_millis(prng.between(6_000, 10_000));
    plan.faults = containers::random_faults();
    // A removal only completes while all nodes work, and a restart tests what was stored.
    plan.faults.extend([(16, Fault::Restore), (6, Fault::Power(Target::Anyone))]);
}
