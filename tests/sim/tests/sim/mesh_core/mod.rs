//! A deterministic simulation of whole clusters: real meshes and proxies, on networks in memory.
//!
//! ```text
//! operator ─► log ─► node (mesh, observer, proxy) ◄─ messages ─► other nodes
//! clients ─────────► node ─► instances
//!                      └───► bridges (HTTP/2, TCP, regions) ─► node ─► instances
//! ```
//!
//! A run injects faults, waits for everything to recover, and then deletes all services. These must hold:
//!
//! - Every request has one outcome, and a response is the intact answer to it (`client`, `observer`).
//! - A request that is not repeatable reaches instances at most once (`instance`).
//! - No request reaches an instance after it was told that it may stop (`instance`, `operator`).
//! - A breaker changes its state if and only if its attempts justify that (`breaker`).
//! - Rolling restarts fail no request, and crashes none that could be saved (`client`).
//! - Requests leave their region only if they must, and only once (`observer`).
//! - In the end all instances are healthy, and all counters return to zero (`region`).
//!
//! `SIM_SEEDS=100..200` runs other seeds, and `SIM_LOG=1` prints what happens.

mod breaker;
mod bridge;
mod client;
mod cluster;
mod context;
mod http;
mod instance;
mod node;
mod observer;
mod operator;
mod region;
mod settings;
mod socket;
mod world;

use std::ops::Range;

use simkit::seeds;

use context::{Bug, Count, Scenario};
use world::run;

/// Runs many seeds. Each of `expected` must happen in the default ones.
fn sweep(scenario: Scenario, default_seeds: Range<u64>, expected: &[Count]) {
    seeds::sweep(default_seeds, expected, |seed| run(scenario, None, seed));
}

#[test]
fn the_mesh_survives_all_faults() {
    sweep(Scenario::Chaos, 0..20, &Count::all());
}

#[test]
fn crashes_fail_no_request_that_can_be_saved() {
    sweep(Scenario::Crashes, 0..8, &[Count::InstanceCrash, Count::Resent, Count::Retry]);
}

#[test]
fn rolling_restarts_fail_no_request() {
    sweep(Scenario::RollingRestarts, 0..8, &[Count::MayStop, Count::Renewal, Count::Served]);
}

#[test]
fn a_seed_always_has_the_same_run() {
    assert_eq!(run(Scenario::Chaos, None, 1), run(Scenario::Chaos, None, 1));
}

/// Each bug with a scenario that reveals it, and what a checker says about it.
const BUGS: [(Scenario, Bug, &str); 7] = [
    (Scenario::RollingRestarts, Bug::StopWithoutWaiting, "told that it may stop"),
    (Scenario::Chaos, Bug::ServeBeforeCatchingUp, "told that it may stop"),
    (Scenario::Chaos, Bug::RepeatEverything, "is not repeatable"),
    (Scenario::Crashes, Bug::RepeatNothing, "could have been saved"),
    (Scenario::Chaos, Bug::ForgetCancelledAttempts, "attempts in progress"),
    (Scenario::Chaos, Bug::BlameCancelledAttempts, "breaker"),
    (Scenario::RollingRestarts, Bug::AnswerPreviousRequest, "another request"),
];

#[test]
fn planted_bugs_are_found() {
    for (scenario, bug, message) in BUGS {
        let mut failures = seeds::failures(0..100, |seed| run(scenario, Some(bug), seed));
        let is_found = failures.any(|(_, text)| text.contains(message));
        assert!(is_found, "no checker has said '{message}' about {bug:?}");
    }
}
