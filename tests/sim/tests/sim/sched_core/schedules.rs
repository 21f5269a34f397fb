//! A job with a schedule, amid faults.

use sched::Epoch;
use sched::spec::RestartPolicy;
use sched::state::Timetable;
use sched::testing::{Bug, PLANTED, digest};
use simkit::{Counts, seeds};

use super::operator::container;
use super::world::World;

const REPLICAS: u16 = 2;

impl World {
    /// No run starts more programs than the job has replicas.
    pub(super) fn check_job_start(&mut self, index: usize, epoch: Epoch) {
        if self.machines[index].programs[&epoch].revision.template.schedule.is_some() {
            let run = self.timetable().runs;
            let starts = self.job_starts.entry(run).or_default();
            *starts += 1;
            assert!(*starts <= REPLICAS, "one start: run {run} starts a program again");
        }
    }

    fn timetable(&self) -> Timetable {
        self.web().timetable.unwrap()
    }
}

/// Five machines, and a job that takes up to two seconds and is due every four.
fn scheduled(seed: u64) -> World {
    let mut world = World::new(seed, 5);
    world.run_for(500);
    world.upload(1, "one", digest(1));
    world.run_for(500);
    let mut job = container("job", REPLICAS);
    job.template.restart = RestartPolicy::Never;
    job.template.schedule = Some("*/4 * * * * *".into());
    job.template.ports.clear();
    job.template.check = None;
    world.is_calm = false;
    world.put(job);
    world
}

fn amid_faults(seed: u64) -> Counts<&'static str> {
    let mut world = scheduled(seed);
    for _ in 0..60 {
        world.inject_fault();
        let pause_ms = world.prng.between(0, 3_000);
        world.run_for(pause_ms);
        if world.timetable().lost > 0 {
            world.count("lost replica");
        }
    }
    world.heal();
    world.run_for(30_000);
    let runs = world.timetable().runs;
    world.run_for(40_000);
    assert!(world.timetable().runs >= runs + 9, "convergence: the job does not run any more");
    world.counts
}

#[test]
fn each_time_starts_each_replica_once_across_changes_of_the_leader() {
    for seed in 0..8 {
        let mut world = scheduled(seed);
        while world.now < 120_000 {
            world.elect();
            let pause_ms = world.prng.between(1_000, 3_000).min(120_000 - world.now);
            world.run_for(pause_ms);
        }
        world.run_for(3_000);
        assert!(
            world.job_starts.into_iter().eq((1..=30).map(|run| (run, REPLICAS))),
            "seed {seed}"
        );
    }
}

#[test]
fn no_fault_starts_a_replica_twice() {
    seeds::sweep(0..16, &["crash", "pause", "partition", "expiry", "lost replica"], amid_faults);
}

#[test]
fn a_start_before_the_log_knows_of_it_is_found() {
    PLANTED.set(Some(Bug::StartUnannounced));
    let found = seeds::failures(0..500, amid_faults).next();
    PLANTED.set(None);
    let (seed, message) = found.expect("it is found");
    assert!(message.starts_with("one start"), "seed {seed}: {message}");
}
