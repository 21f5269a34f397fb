//! Containers without faults: only slices, restores and migrations disturb them, and nobody must notice.

use sim::counts::{Counts, Kind};
use sim::disk::DiskModel;
use sim::plan::{Plan, Profile};
use sim::trace::Trace;
use sim::world::World;
use simkit::Conditions;

#[test]
fn restores_and_migrations_cut_no_connection_and_restart_no_program() {
    let mut counts = Counts::default();
    for seed in 0..2 {
        let plan = Plan {
            fault_phase: base::Duration::from_secs(6),
            network: Conditions::calm(),
            disk_model: DiskModel::calm(),
            faults: Vec::new(),
            reactions: Vec::new(),
            restores_every: Some(2),
            ..Plan::with_profile(seed, Some(Profile::Containers))
        };
        counts += &World::of_seed(seed, plan, None, Trace::new(false)).run().counts;
    }
    let seen = [
        Kind::RestoresInRequests,
        Kind::RestoresInOpens,
        Kind::EndingsCompared,
        Kind::PagesRelayed,
        Kind::StreamsMoved,
        Kind::PipesMoved,
        Kind::Jobs,
    ];
    assert!(seen.iter().all(|kind| counts.get(*kind) > 0), "\n{counts}");
    let unseen = [Kind::Takeovers, Kind::StreamsCut, Kind::MovesLosingNode, Kind::MovesTimedOut];
    assert!(unseen.iter().all(|kind| counts.get(*kind) == 0), "\n{counts}");
}
