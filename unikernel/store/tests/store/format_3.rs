//! Disks of format 3 are read and written exactly as by the release that created them.

use base::checksum::Crc32c;
use base::{LogIndex, Prng, Term};
use store::{HardState, Record};

use crate::disk::{Disk, Machine, config, meta, record, snapshot_data};

/// The minimum size of a disk.
const SECTORS: u64 = 2048;
/// Digest of the disk that the first release (commit 7b64c7b) leaves after [`work`], starting with an empty
/// one: this test was run with its store.
const DIGEST: u32 = 3_171_844_319;

/// Uses all features: several laps, truncation, compaction, snapshots of its own and of others, and restarts.
fn work(mut machine: Machine) -> Machine {
    let mut prng = Prng::new(3);
    let mut next = 1;
    for round in 1..=60 {
        let hard_state = HardState { term: Term(round), vote: None };
        let cut = if round % 7 == 0 { 5 } else { 0 };
        let records: Vec<Record> = (next - cut..next + 60)
            .map(|index| record(index, round, prng.below(400) as usize))
            .collect();
        next += 60;
        machine.write(round, Some(hard_state), records);
        if round % 5 == 0 {
            let length = 1 + prng.below(120_000) as usize;
            machine.write_snapshot(&meta(next - 20, round), &snapshot_data(round, length));
            machine.compact(next - 40, round);
            machine.finish();
        }
        if round % 11 == 0 {
            machine = Machine::open(machine.disk, config(SECTORS));
        }
        if round % 23 == 0 {
            next += 1_000;
            machine.write_snapshot(&meta(next - 1, round + 1), b"of another node");
            machine.store.reset_log(LogIndex(next - 1), Term(round + 1)).unwrap();
            machine.finish();
        }
    }
    machine.idle();
    machine
}

fn digest(disk: &Disk) -> u32 {
    let mut digest = Crc32c::new();
    for (sector, bytes) in disk.durable.iter().filter(|(_, bytes)| **bytes != [0; 512]) {
        digest.update(&sector.to_le_bytes());
        digest.update(bytes);
    }
    digest.finish()
}

/// Identical byte for byte: so the first release can open the disk at any time, and this version can open
/// what that has written.
#[test]
fn a_disk_of_format_3_is_written_as_by_the_version_that_made_it() {
    let machine = Machine::recover_with(Disk::of_format_3(SECTORS), config(SECTORS));
    let machine = work(machine);
    assert_eq!(machine.store.status().format, 3);
    assert_eq!(digest(&machine.disk), DIGEST);
}
