//! After any crash, all acknowledged writes are there, and the others are either there completely and in
//! order, or not at all.

use crate::disk::{Disk, Machine, SECTORS, record};
use base::{Prng, Term};
use store::{HardState, Record};

/// The expected log after each write.
#[derive(Clone, Default)]
struct Model {
    log: Vec<Record>,
    hard_state: HardState,
}

impl Model {
    fn apply(&mut self, hard_state: Option<HardState>, records: &[Record]) {
        self.hard_state = hard_state.unwrap_or(self.hard_state);
        if let Some(first) = records.first() {
            self.log.truncate(first.index.0 as usize - 1);
            self.log.extend_from_slice(records);
        }
    }
}

fn random_persist(model: &Model, prng: &mut Prng) -> (Option<HardState>, Vec<Record>) {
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
    let mut model = Model::default();
    let (mut torn, mut repaired) = (0, 0);
    // A disk that is formatted already has been started once.
    let starts = u64::from(!disk.durable.is_empty());
    for life in 1..=6 {
        let mut machine = Machine::recover(disk);
        let recovered = machine.recovered.clone();
        let recovered = recovered.unwrap_or_else(|| panic!("seed {seed}: {:?}", machine.failed));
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
        disk = machine.disk;
        disk.crash(&mut prng);
        // The disk must match exactly one of the states after the last acknowledged write.
        let mut probe = Machine::recover(disk.clone());
        let found =
            probe.recovered.clone().unwrap_or_else(|| panic!("seed {seed}: {:?}", probe.failed));
        let log = probe.read_all(found.last_index);
        let is_state = states[acknowledged..].iter().any(|state| state.log == log);
        assert!(is_state, "seed {seed} life {life}: no such state");
        let hard = found.hard_state;
        let is_known = states[acknowledged..].iter().any(|state| state.hard_state == hard);
        assert!(is_known, "seed {seed} life {life}: {hard:?}");
        model = Model { log, hard_state: hard };
    }
    (torn, repaired)
}

#[test]
fn crashes_never_lose_what_was_acknowledged() {
    let (mut torn, mut repaired) = (0, 0);
    for seed in 0..1000 {
        let (t, r) = run(seed, Disk::default());
        torn += t;
        repaired += r;
    }
    assert!(torn > 100, "torn batches did happen: {torn}");
    assert!(repaired > 10, "headers were repaired: {repaired}");
}

/// A write then rewrites the acknowledged sectors beside it, and a crash may tear these too.
#[test]
fn nor_do_they_on_a_disk_with_large_sectors() {
    for mut disk in [Disk::default(), Disk::of_format_3(SECTORS)] {
        disk.has_large_sectors = true;
        let runs = (0..150).map(|seed| run(seed, disk.clone()));
        let (torn, repaired) = runs.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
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
            disk = machine.disk;
            disk.crash(&mut prng);
        }
        let machine = Machine::recover(disk);
        let recovered = machine.recovered;
        let recovered = recovered.unwrap_or_else(|| panic!("seed {seed}: {:?}", machine.failed));
        if recovered.is_fresh { fresh += 1 } else { started += 1 }
    }
    assert!(fresh > 100 && started > 100, "crashes before and after the end: {fresh}, {started}");
}

/// After anything was written, two lost superblocks are damage, and not an interrupted format.
#[test]
fn a_disk_that_was_used_is_not_formatted_again() {
    let mut machine = Machine::recover(Disk::default());
    let hard_state = HardState { term: Term(1), vote: None };
    machine.persist(1, Some(hard_state), Vec::new());
    machine.finish();
    let mut disk = machine.disk;
    disk.durable.remove(&0);
    disk.durable.remove(&24);
    let machine = Machine::recover(disk);
    assert_eq!(machine.failed, Some(store::Failure::NotOurs));
}
