//! Single losses, and arbitrary acknowledgements.

extern crate std;

use std::vec::Vec;

use proptest::prelude::*;

use super::*;

const SEGMENT: u32 = 100;

fn flight(bytes: u32) -> Flight {
    Flight { bytes, segment_bytes: SEGMENT }
}

fn sack(recovery: &mut Recovery, (start, end): (u32, u32), bytes: u32) {
    recovery.handle_acknowledgement(0, core::iter::once(start..end), false, flight(bytes));
}

fn acknowledge(recovery: &mut Recovery, acknowledged: u32, bytes: u32) {
    recovery.handle_acknowledgement(
        acknowledged,
        core::iter::empty(),
        acknowledged == 0,
        flight(bytes),
    );
}

/// The starts of everything that may be repeated now.
fn repeat(recovery: &mut Recovery, bytes: u32, window: u32) -> Vec<u32> {
    let mut starts = Vec::new();
    while let Some(range) = recovery.next_repetition(flight(bytes), window) {
        assert!(!range.is_empty() && range.end <= bytes && range.len() <= SEGMENT as usize);
        assert!(starts.last().is_none_or(|last| *last < range.start));
        recovery.handle_repetition(range.end, flight(bytes));
        starts.push(range.start);
    }
    starts
}

#[test]
fn all_holes_are_repeated_once_within_the_window() {
    let mut recovery = Recovery::NEW;
    sack(&mut recovery, (200, 400), 1_000);
    assert!(!recovery.is_recovering(), "it may be reordering");
    sack(&mut recovery, (500, 600), 1_000);
    assert_eq!(repeat(&mut recovery, 1_000, 0), [0]);
    assert_eq!(recovery.in_network(flight(1_000)), 500);
    assert_eq!(repeat(&mut recovery, 1_000, 600), [100]);
    assert_eq!(repeat(&mut recovery, 1_000, 1_000), [400]);
    acknowledge(&mut recovery, 1_000, 0);
    assert!(!recovery.is_recovering() && recovery.timer(flight(0)).is_none());
}

#[test]
fn a_lost_repetition_is_repeated_when_later_data_arrives() {
    let mut recovery = Recovery::NEW;
    sack(&mut recovery, (100, 400), 500);
    assert_eq!(repeat(&mut recovery, 500, 500), [0]);
    sack(&mut recovery, (100, 500), 600);
    assert_eq!(repeat(&mut recovery, 600, 500), []);
    sack(&mut recovery, (100, 600), 600);
    assert_eq!(repeat(&mut recovery, 600, 500), [0]);
}

#[test]
fn a_lost_tail_is_found_by_one_probe() {
    let mut recovery = Recovery::NEW;
    assert_eq!(recovery.timer(flight(SEGMENT)), None);
    recovery.handle_timeout(flight(300));
    assert_eq!(repeat(&mut recovery, 300, 0), [200]);
    assert_eq!(recovery.timer(flight(300)), None);
    sack(&mut recovery, (200, 300), 300);
    assert_eq!(recovery.timer(flight(300)), Some(Timer::Reordering));
    recovery.handle_timeout(flight(300));
    assert_eq!(repeat(&mut recovery, 300, 200), [0, 100]);
}

#[test]
fn without_sack_each_partial_acknowledgement_shows_a_hole() {
    let mut recovery = Recovery::NEW;
    (0..3).for_each(|_| acknowledge(&mut recovery, 0, 1_000));
    assert_eq!(repeat(&mut recovery, 1_000, 1_000), [0]);
    acknowledge(&mut recovery, 400, 600);
    assert_eq!(repeat(&mut recovery, 600, 1_000), [0]);
}

proptest! {
    #[test]
    fn nothing_confuses_it(steps in prop::collection::vec((0..5, 0..3_000_u32, 0..3_000_u32), 0..100)) {
        let (mut recovery, mut bytes) = (Recovery::NEW, 2_000);
        for (kind, first, second) in steps {
            match kind {
                0 => bytes += first,
                1 => {
                    let acknowledged = (first / 10).min(bytes);
                    bytes -= acknowledged;
                    acknowledge(&mut recovery, acknowledged, bytes);
                }
                2 => recovery.handle_timeout(flight(bytes)),
                3 => sack(&mut recovery, (first, first + second / 50), bytes),
                _ => sack(&mut recovery, (first, second), bytes),
            }
            repeat(&mut recovery, bytes, second);
            prop_assert!(recovery.in_network(flight(bytes)) <= bytes);
        }
    }
}
