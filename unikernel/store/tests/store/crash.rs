//! After any crash, all acknowledged writes are there, and the others are either there completely and in
//! order, or not at all.

use crate::disk::{Disk, Machine, SECTORS, record};
use crate::model::State;
use base::{Prng, Term};
use store::{HardState, Record};

fn random_persist(model: &State, prng: &mut Prng) -> (Option<HardState>, Vec<Record>) {
    let mut term = model.hard_state.term.0;
    let mut hard_state = None;
    if prng.chance(1, 4) {
        term += 1;
        hard_state = Some(HardState { term: Term(term), vote: None });
    }
    if prng.chance(1, 6) {
        return (hard_state, Vec::new());
    }
    let length = model.log.len() as u64;
    // The log is only truncated in a later term, as in Raft.
    let cut = if hard_state.is_some() { prng.below(length.min(20) + 1) } else { 0 };
    let first = length - cut + 1;
    let count = 1 + prng.below(12);
    let size = if prng.chance(1, 10) { 9_000 } else { 100 };
    let lengths: Vec<usize> = (0..count).map(|_| prng.below(size) as usize).collect();
    let records = (first..).zip(lengths).map(|(index, length)| record(index, term.max(1), length));
    (hard_state, records.collect())
}

/// Runs a store until it crashes, then restarts it, several times.
fn run(seed: u64, mut disk: Disk) -> (u64, u64) {
    let mut prng = Prng::new(seed);
    let mut model = State::default();
    let (mut torn, mut repaired) = (0, 0);
    // A disk that is formatted already has been started once.
    let starts = u64::from(!disk.durable.is_empty());
    for life in 1..=6 {
        let mut machine = Machine::recover(disk);
        let recovered = machine.expect_recovered(seed);
        torn += recovered.torn;
        repaired += recovered.repaired as u64;
        assert_eq!(recovered.epoch, starts + life, "seed {seed}");
        assert_eq!(recovered.last_index.0 as usize, model.log.len(), "seed {seed} life {life}");
        assert_eq!(machine.read_all(recovered.last_index), model.log, "seed {seed} life {life}");
        if life > 1 {
            assert!(recovered.hard_state.term >= model.hard_state.term, "seed {seed} life {life}");
        }
        model.hard_state = recovered.hard_state;

        let mut states = vec![model.clone()];
        for _ in 0..prng.below(40) {
            let (hard_state, records) = random_persist(states.last().unwrap(), &mut prng);
            let mut next = states.last().unwrap().clone();
            next.apply(hard_state, &records);
            machine.persist(states.len() as u64, hard_state, records);
            states.push(next);
            machine.step_at_most(prng.below(6), &mut prng);
        }
        let acknowledged = machine.persisted.last().copied().unwrap_or(0) as usize;
        disk = machine.crash(&mut prng);
        // The disk must match exactly one of the states after the last acknowledged write.
        let mut probe = Machine::recover(disk.clone());
        let found = probe.expect_recovered(seed);
        let log = probe.read_all(found.last_index);
        let is_state = states[acknowledged..].iter().any(|state| state.log == log);
        assert!(is_state, "seed {seed} life {life}: no such state");
        let hard = found.hard_state;
        let is_known = states[acknowledged..].iter().any(|state| state.hard_state == hard);
        assert!(is_known, "seed {seed} life {life}: {hard:?}");
        model = State { log, hard_state: hard, ..State::default() };
    }
    (torn, repaired)
}

/// Returns the numbers of torn batches and repaired headers in all runs.
fn run_seeds(seeds: u64, disk: &Disk) -> (u64, u64) {
    let runs = (0..seeds).map(|seed| run(seed, disk.clone()));
    runs.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1))
}

#[test]
fn crashes_never_lose_what_was_acknowledged() {
    let (torn, repaired) = run_seeds(1000, &Disk::default());
    assert!(torn > 100, "torn batches did happen: {torn}");
    assert!(repaired > 10, "headers were repaired: {repaired}");
}

/// A write then rewrites the acknowledged sectors beside it, and a crash may tear these too.
#[test]
fn nor_do_they_on_a_disk_with_large_sectors() {
    for mut disk in [Disk::default(), Disk::of_format_3(SECTORS)] {
        disk.has_large_sectors = true;
        let (torn, repaired) = run_seeds(150, &disk);
        assert!(torn > 10 && repaired > 0, "torn records: {torn}, repaired headers: {repaired}");
    }
}

/// Found by seed 5920 of the simulator: power failed while the disk was formatted, and the torn superblock
/// was mistaken for other data.
#[test]
fn a_crash_during_the_format_costs_nothing() {
    let (mut fresh, mut started) = (0, 0);
    for seed in 0..2_000 {
        let mut prng = Prng::new(seed);
        let mut disk = Disk::default();
        // Several consecutive crashes: each may tear what the previous one has left.
        for _ in 0..1 + prng.below(3) {
            let mut machine = Machine::start(disk);
            machine.step_at_most(prng.below(30), &mut prng);
            assert_eq!(machine.failed, None, "seed {seed}");
            disk = machine.crash(&mut prng);
        }
        let machine = Machine::recover(disk);
        let recovered = machine.expect_recovered(seed);
        if recovered.is_fresh { fresh += 1 } else { started += 1 }
    }
    assert!(fresh > 100 && started > 100, "crashes before and after the end: {fresh}, {started}");
}

/// After anything was written, two lost superblocks are damage, and not an interrupted format.
#[test]
fn a_disk_that_was_used_is_not_formatted_again() {
    let mut machine = Machine::recover(Disk::default());
    let hard_state = HardState { term: Term(1), vote: None };
    machine.write(1, Some(hard_state), Vec::new());
    let mut disk = machine.disk;
    disk.durable.remove(&0);
    disk.durable.remove(&24);
    let machine = Machine::recover(disk);
    assert_eq!(machine.failed, Some(store::Failure::NotOurs));
}
