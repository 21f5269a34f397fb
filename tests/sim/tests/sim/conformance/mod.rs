//! Checks traces of Raft against an independent specification, which shares no code with our implementation.
//! It reads the same lines as an external checker, and applies the rules of the Raft paper (figure 2) and of
//! the thesis.

mod event;
mod specification;

use sim::plan::{Plan, Profile};
use sim::runner::{self, Options};
use simkit::Counts;

use event::Event;
use specification::Specification;

fn transitions(seed: u64, profile: Option<Profile>) -> Vec<String> {
    let options = Options { keeps_transitions: true, profile, ..Options::default() };
    let run = runner::run(seed, &options);
    run.passed();
    run.trace.transitions().to_vec()
}

/// Checks the trace of a run. Returns what was checked.
fn check(seed: u64, lines: &[String]) -> Counts<&'static str> {
    let mut specification = Specification::default();
    for (number, line) in lines.iter().enumerate() {
        let event = Event::parse(line).unwrap_or_else(|| panic!("seed {seed}: not a line: {line}"));
        if let Err(violated) = specification.take(&event) {
            panic!("seed {seed}, line {}: {violated}\n{line}", number + 1);
        }
    }
    specification.totals
}

#[test]
fn every_step_of_many_runs_is_one_that_the_specification_allows() {
    let mut totals = Counts::default();
    for seed in 0..60 {
        // The specification knows no old copies of disks, no restored clusters and no learners.
        let profile = (Plan::new(seed).profile == Profile::Operators).then_some(Profile::PowerCuts);
        totals += &check(seed, &transitions(seed, profile));
    }
    // Traces without events would conform, too.
    let [boots, leaders, commits, votes, appends, snapshots] =
        ["boots", "leaders", "commits", "votes", "appends", "snapshots"].map(|it| totals.get(it));
    assert!(boots > 200 && leaders > 60 && votes > 150, "{totals:?}");
    assert!(commits > 3_000 && appends > 6_000 && snapshots > 10, "{totals:?}");
}

/// The specification must be able to reject a trace. Each case changes one thing in one line of a real run.
#[test]
fn the_specification_refuses_what_raft_does_not_do() {
    let lines = transitions(7, Some(Profile::Calm));
    check(7, &lines);
    let changes: [(&str, &str, &str); 7] = [
        // The line, the text in it, and the replacement.
        ("BecomeLeader", "\"role\":\"StateLeader\"", "\"role\":\"StateFollower\""),
        ("BecomeCandidate", "\"vote\":\"1\"", "\"vote\":\"2\""),
        ("SendRequestVoteResponse", "\"reject\":false", "\"reject\":true"),
        ("Replicate", "\"log\":1,", "\"log\":2,"),
        ("\"name\":\"Commit\"", "\"commit\":1,", "\"commit\":9,"),
        ("ReceiveRequestVoteRequest", "\"term\":1", "\"term\":2"),
        ("SendAppendEntriesRequest", "\"role\":\"StateLeader\"", "\"role\":\"StateCandidate\""),
    ];
    for (name, old, new) in changes {
        let position = lines.iter().position(|line| line.contains(name) && line.contains(old));
        let position = position.unwrap_or_else(|| panic!("no {name} with {old}"));
        let mut changed = lines.clone();
        changed[position] = changed[position].replace(old, new);
        let refused = std::panic::catch_unwind(|| check(7, &changed)).is_err();
        assert!(refused, "{name}: {old} -> {new} in line {}", position + 1);
    }
    // Missing lines must be detected, too.
    for name in ["BecomeCandidate", "ReceiveRequestVoteResponse", "SendAppendEntriesRequest"] {
        let changed: Vec<String> =
            lines.iter().filter(|line| !line.contains(name)).cloned().collect();
        assert!(std::panic::catch_unwind(|| check(7, &changed)).is_err(), "without {name}");
    }
}
