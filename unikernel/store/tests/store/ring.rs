//! The log as a ring: laps, limits, compaction, and a fast restart regardless of what was written before.

use crate::disk::{Disk, HEADERS_START, Machine, SMALL, config, meta, record};
use base::{LogIndex, Prng, Term};
use store::{CompactError, Failure, PersistError, ReadError, Record};

fn restart(machine: Machine, sectors: u64) -> Machine {
    Machine::open(machine.disk, config(sectors))
}

fn small() -> Machine {
    restart(Machine::start_with(Disk::default(), config(SMALL)), SMALL)
}

#[track_caller]
fn assert_full(machine: &mut Machine, ticket: u64, record: Record) {
    assert_eq!(machine.store.persist(ticket, None, vec![record]), Err(PersistError::Full));
}

/// Writes records in batches of random length, and keeps the last `keep`.
fn write_laps(
    machine: &mut Machine,
    prng: &mut Prng,
    log: &mut Vec<Record>,
    bytes: u64,
    keep: u64,
) {
    let start = machine.store.status().records;
    let mut written = 0;
    while written < bytes {
        let next = log.last().map_or(1, |record| record.index.0 + 1);
        let count = 1 + prng.below(100);
        let size = if prng.chance(1, 8) { 6_000 } else { 200 };
        let records: Vec<Record> = (next..next + count)
            .map(|index| record(index, 1 + index / 500, prng.below(size) as usize / 4))
            .collect();
        written += records.iter().map(|record| record.payload.len() as u64 + 64).sum::<u64>();
        machine.persist(next, None, records.clone());
        log.extend(records);
        if prng.chance(1, 3) {
            machine.finish();
        }
        let last = log.last().unwrap().index.0;
        let first = log.first().unwrap().index.0.max((last + 1).saturating_sub(keep));
        machine.finish();
        machine.compact(first, 1 + (first - 1) / 500);
        log.drain(..(first - log[0].index.0) as usize);
    }
    machine.finish();
    assert!(machine.store.status().records > start);
}

#[test]
fn many_laps_keep_what_is_kept() {
    let mut machine = small();
    let mut prng = Prng::new(5);
    let mut log = Vec::new();
    for lap in 0..40 {
        write_laps(&mut machine, &mut prng, &mut log, 250_000, 100);
        machine = restart(machine, SMALL);
        let recovered = machine.recovered.clone().unwrap();
        assert_eq!(recovered.first_index, log[0].index, "lap {lap}");
        assert_eq!(recovered.repaired, 0);
        assert_eq!(machine.read_all(recovered.last_index), log, "lap {lap}");
    }
    let status = machine.store.status();
    assert!(log[0].index.0 > 5 * status.slots, "the headers went round: {}", log[0].index);
}

/// A record whose body takes exactly one sector.
fn sector_record(index: u64) -> Record {
    record(index, 1, 512 - 64)
}

#[test]
fn the_bodies_can_be_exactly_full_and_compaction_makes_room() {
    let mut machine = small();
    let (_, room) = machine.store.room();
    let mut next = 1;
    for _ in 0..room / 512 {
        machine.write(next, None, vec![sector_record(next)]);
        next += 1;
    }
    assert_eq!(machine.store.room().1, 0);
    assert_full(&mut machine, next, sector_record(next));
    // Uses the reserve completely.
    for _ in 0..512 {
        machine.write(next, None, vec![record(next, 1, 0)]);
        next += 1;
    }
    let status = machine.store.status();
    assert_eq!(status.body_bytes_used, status.body_bytes);
    assert_full(&mut machine, next, record(next, 1, 0));

    let mut machine = restart(machine, SMALL);
    assert_eq!(machine.store.status().body_bytes_used, status.body_bytes, "full, not empty");
    machine.compact(100, 1);
    assert_eq!(machine.store.status().body_bytes_used, status.body_bytes, "it is not durable yet");
    machine.finish();
    assert_eq!(machine.store.status().body_bytes_used, status.body_bytes - 99 * 512);
    for _ in 0..99 {
        machine.write(next, None, vec![record(next, 2, 0)]);
        next += 1;
    }
    assert_full(&mut machine, next, record(next, 1, 0));
    let mut machine = restart(machine, SMALL);
    let log = machine.read_all(LogIndex(next - 1));
    assert_eq!((log[0].clone(), log.len() as u64), (sector_record(100), next - 100));
}

#[test]
fn the_slots_can_be_exactly_full_and_compaction_makes_room() {
    let mut machine = small();
    let slots = machine.store.status().slots;
    assert_eq!(machine.store.room().0, slots - 512);
    let batch = |from: u64, to: u64, length| (from..=to).map(|i| record(i, 1, length)).collect();
    machine.write(1, None, batch(1, slots - 512, 1));
    let more = slots - 511;
    assert_full(&mut machine, 2, record(more, 1, 1));
    machine.write(2, None, batch(more, slots, 0));
    assert_eq!(machine.store.status().slots_used, slots);
    for first in [2, 8] {
        machine.compact(first, 1);
        machine.finish();
        // The sector of the first header is not overwritten: only whole sectors are free.
        assert_full(&mut machine, 3, record(slots + 1, 1, 0));
    }
    machine.compact(9, 1);
    machine.finish();
    machine.persist(3, None, batch(slots + 1, slots + 8, 0));
    assert_full(&mut machine, 4, record(slots + 9, 1, 0));
    machine.finish();
    let mut machine = restart(machine, SMALL);
    assert_eq!(machine.read_all(LogIndex(slots + 8)).len() as u64, slots);
}

#[test]
fn a_cut_right_after_a_compaction() {
    for (front, cut) in [(50, 50), (50, 51), (50, 55), (50, 56), (57, 57), (57, 58), (101, 101)] {
        let mut machine = small();
        machine.write(1, None, (1..=100).map(|index| record(index, 1, 40)).collect());
        machine.compact(front, 1);
        let new: Vec<Record> = (cut..cut + 30).map(|index| record(index, 2, 50)).collect();
        machine.write(2, None, new.clone());
        let mut log: Vec<Record> = (front..cut).map(|index| record(index, 1, 40)).collect();
        log.extend(new);
        let last = log.last().unwrap().index;
        assert_eq!(machine.read_all(last), log, "{front} {cut}");
        let mut machine = restart(machine, SMALL);
        assert_eq!(machine.read_all(last), log, "{front} {cut}");
        assert_eq!(machine.recovered.clone().unwrap().front_term, Term(1));
    }
}

#[test]
fn what_is_given_up_cannot_be_read_and_what_is_not_settled_is_not_given_up() {
    let mut machine = small();
    assert_eq!(machine.store.compact(LogIndex(11)), Err(CompactError::BeyondSnapshot));
    machine.write_snapshot(&meta(10, 1), b"ten");
    machine.persist(1, None, (1..=20).map(|index| record(index, 1, 40)).collect());
    assert_eq!(machine.store.compact(LogIndex(12)), Err(CompactError::BeyondSnapshot));
    assert_eq!(machine.store.compact(LogIndex(11)), Err(CompactError::NotSettled));
    machine.finish();
    machine.persist(2, None, vec![record(10, 2, 40)]);
    assert_eq!(machine.store.compact(LogIndex(11)), Err(CompactError::NotSettled));
    machine.compact(10, 1);
    machine.finish();
    assert_eq!(machine.store.compact(LogIndex(3)), Ok(()), "it is already");
    assert_eq!(machine.store.read(1, LogIndex(9), LogIndex(10), 100), Err(ReadError::Absent));
    assert_eq!(machine.read_all(LogIndex(10)), [record(10, 2, 40)]);
}

/// An earlier read returns nothing, and a read in progress is not affected.
#[test]
fn compaction_waits_for_a_reader_and_the_next_reader_for_compaction() {
    let mut machine = small();
    machine.write(1, None, (1..=20).map(|index| record(index, 1, 40)).collect());
    machine.write_snapshot(&meta(10, 1), b"ten");
    machine.store.read(1, LogIndex(1), LogIndex(20), 100_000).unwrap();
    machine.compact(11, 1);
    machine.store.read(2, LogIndex(1), LogIndex(20), 100_000).unwrap();
    machine.store.read(3, LogIndex(11), LogIndex(20), 100_000).unwrap();
    machine.finish();
    let lengths: Vec<(u64, usize)> =
        machine.reads.iter().map(|(id, records)| (*id, records.len())).collect();
    assert_eq!(lengths, [(1, 20), (2, 0), (3, 10)]);
}

#[test]
fn a_restart_after_a_million_records_reads_little() {
    const SECTORS: u64 = 131_072;
    let mut machine = Machine::recover_with(Disk::default(), config(SECTORS));
    for first in (1..=1_000_000).step_by(1000) {
        machine.write(first, None, (first..first + 1000).map(|i| record(i, 3, 16)).collect());
        machine.compact(first.saturating_sub(4000).max(1), 3);
    }
    machine.finish();
    machine.disk.sectors_read = 0;
    let mut machine = restart(machine, SECTORS);
    let read = machine.disk.sectors_read * 512;
    assert!(read < 1024 * 1024, "{read} bytes");
    let recovered = machine.recovered.clone().unwrap();
    assert_eq!(recovered.last_index, LogIndex(1_000_000));
    assert_eq!(machine.read_all(recovered.last_index).len(), 5000);
}

#[test]
fn records_of_wanted_kinds_are_listed() {
    let of_kind = |index: u64, kind| Record { kind, ..record(index, 1, 10) };
    let mut machine = small();
    let kinds = |index: u64| if index.is_multiple_of(10) { 9 } else { 1 };
    machine.write(1, None, (1..=100).map(|index| of_kind(index, kinds(index))).collect());
    machine.compact(30, 1);
    // Truncation drops some of them, and adds another one.
    machine.write(2, None, vec![of_kind(65, 9), of_kind(66, 1)]);
    let mut machine = restart(machine, SMALL);
    let wanted = [30, 40, 50, 60, 65].map(LogIndex);
    assert_eq!(machine.recovered.clone().unwrap().wanted, wanted);
    // More than the limit: the last ones are reported.
    machine.write(3, None, (67..=1300).map(|index| of_kind(index, 9)).collect());
    let machine = restart(machine, SMALL);
    let wanted = machine.recovered.unwrap().wanted;
    assert_eq!((wanted.len(), wanted[0]), (1024, LogIndex(277)));
}

#[test]
fn another_format_is_refused_and_named() {
    let mut machine = small();
    for sector in [0, 24] {
        machine.disk.durable.get_mut(&sector).unwrap()[8] = 1;
    }
    let machine = Machine::recover_with(machine.disk, config(SMALL));
    let failure = machine.failed.unwrap();
    assert_eq!(failure, Failure::OtherVersion(1));
    assert_eq!(
        failure.to_string(),
        "the disk has format 1, which this version does not support; attach an empty disk"
    );
}

/// Without snapshots the caller compacts freely, and all space besides the headers is for bodies.
#[test]
fn a_log_without_snapshots_is_given_up_at_will() {
    let bare = || store::Config { has_snapshots: false, ..config(SMALL) };
    let mut machine = Machine::recover_with(Disk::default(), bare());
    let body_sectors = SMALL - HEADERS_START - SMALL / 8;
    assert_eq!(machine.store.status().body_bytes, body_sectors * 512);
    let refused = machine.store.begin_snapshot(meta(1, 1));
    assert_eq!(refused, Err(store::SnapshotError::TooLarge));
    let mut prng = Prng::new(6);
    let mut log: Vec<Record> = Vec::new();
    for lap in 0..300_u64 {
        let next = log.last().map_or(1, |last| last.index.0 + 1);
        let records: Vec<Record> =
            (next..next + 40).map(|index| record(index, 1, prng.below(800) as usize)).collect();
        machine.write(lap, None, records.clone());
        log.extend(records);
        let first = log[log.len().saturating_sub(120)].index;
        machine.store.compact(first).unwrap();
        log.retain(|record| record.index >= first);
        if lap % 7 == 3 {
            // Removed records may reappear, but written ones must be there.
            machine.disk.crash(&mut prng);
            machine = Machine::recover_with(machine.disk, bare());
            let recovered = machine.recovered.clone().unwrap();
            assert!(recovered.first_index <= log[0].index, "lap {lap}");
            let all = machine.read_all(recovered.last_index);
            assert!(all.ends_with(&log), "lap {lap}");
            log = all;
        }
    }
    assert!(log[0].index.0 > 2 * machine.store.status().slots, "the headers went round");
}
