//! Rebuilt majorities, disks from different times, and the recovery from both.

use std::ops::Range;

use sim::disasters::{self, Outcome};
use simkit::seeds;

fn play(range: Range<u64>) {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let run =
        |seed| seeds::caught(|| disasters::run(seed)).map_err(|it| format!("seed {seed}: {it}"));
    let mut outcomes = Vec::new();
    seeds::run_all(range, jobs, false, run, Result::is_err, |it| outcomes.push(it));
    let outcomes = outcomes.into_iter().collect::<Result<Vec<_>, _>>().unwrap();
    let count = |is_it: fn(&Outcome) -> bool| outcomes.iter().filter(|it| is_it(it)).count();
    let counts = [
        count(|it| it.is_rebuilt && it.rejected > 1),
        count(|it| !it.is_rebuilt && it.rejected > 1),
        count(|it| it.is_interrupted),
        count(|it| !it.is_interrupted),
    ];
    assert!(counts.iter().all(|count| *count > 0), "{counts:?}");
}

#[test]
fn two_histories_never_both_accept_writes() {
    play(0..24);
}

/// In this seed, the recovery is interrupted while it formats a blank disk.
#[test]
fn a_half_formatted_disk_is_formatted_again() {
    assert!(disasters::run(461).is_interrupted);
}

#[test]
fn neither_do_they_in_2000_seeds() {
    play(0..2_000);
}
