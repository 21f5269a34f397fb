//! The state takes nothing on trust: commands that are stale, wrong or malformed.

use base::LogIndex;

use super::specifications::COMPLETE;
use super::{Bench, PLENTY, digest, name, place, replica, specification};
use crate::spec::Specification;
use crate::state::{
    Capacities, Cause, Command, Effect, Phase, State, Step, Upload, decode_outcome, encode_outcome,
};
use crate::{NodeKey, ResourceRequirement};

/// `web/1` is healthy, and `web/2` is the first replica of an update.
fn updating() -> Bench {
    let mut bench = Bench::usual();
    bench.put("web", specification("one", 1)).unwrap();
    bench.plan(vec![place("web", 1, 1)]);
    bench.observe(1, &replica("web", 1), Some(Phase::Healthy));
    let mut next = Specification::parse(COMPLETE.as_bytes()).unwrap();
    next.policy.replicas = 1;
    bench.put("web", next).unwrap();
    assert_eq!(bench.plan(vec![place("web", 2, 1)]), 0);
    bench
}

#[test]
fn a_placement_must_fit_each_resource() {
    let needs = specification("one", 1).template.resources;
    for lack in [(1, 0, 0), (0, 1, 0), (0, 0, 1), (0, 0, 0)] {
        let capacity = ResourceRequirement::new(
            2 * needs.cpu_millis - lack.0,
            2 * needs.memory_bytes - lack.1,
            2 * needs.bandwidth_bytes_per_second - lack.2,
        );
        let mut bench = Bench::new(Capacities::NODE, capacity);
        bench.put("web", specification("one", 2)).unwrap();
        assert_eq!(
            bench.plan(vec![place("web", 1, 1), place("web", 2, 1)]),
            u16::from(lack != (0, 0, 0))
        );
    }
}

#[test]
fn steps_that_do_not_go_with_the_state_are_skipped() {
    let mut bench = updating();
    bench.put("other", specification("one", 1)).unwrap();
    bench.put_image("two", 2).unwrap();
    let steps = vec![
        place("web", 3, 1),
        place("other", 0, 1),
        place("other", 1, 9),
        place("missing", 1, 1),
        Step::Drain { replica: replica("web", 7) },
        Step::Promote { container: name("web") },
        Step::RollBack { container: name("web"), cause: Cause::Unhealthy },
        Step::Copy { digest: digest(1), node: NodeKey(9) },
        Step::Abandon { name: name("two") },
        Step::Collect { digest: digest(1) },
        Step::Collect { digest: digest(2) },
        Step::Forget { node: NodeKey(1) },
    ];
    let before = bench.state.clone();
    assert_eq!(usize::from(bench.plan(steps.clone())), steps.len());
    assert!(
        bench.state.containers() == before.containers() && bench.state.images() == before.images()
    );
}

#[test]
fn an_old_replica_is_not_drained_if_the_new_one_has_failed_since_the_plan() {
    let mut bench = updating();
    bench.observe(1, &replica("web", 2), Some(Phase::Healthy));
    let view = bench.state.index();
    bench.observe(1, &replica("web", 2), Some(Phase::BackingOff));
    assert_eq!(bench.apply_plan(view, vec![Step::Drain { replica: replica("web", 1) }], false), 1);
}

#[test]
fn a_replica_is_not_given_up_if_it_has_become_healthy_since_the_plan() {
    let mut bench = updating();
    let view = bench.state.index();
    bench.observe(1, &replica("web", 2), Some(Phase::Healthy));
    assert_eq!(bench.apply_plan(view, vec![Step::Drain { replica: replica("web", 2) }], false), 1);
}

#[test]
fn a_replica_that_comes_and_goes_does_not_extend_the_deadline() {
    let mut bench = updating();
    for (clock_ms, phase) in [(10, Phase::Healthy), (20, Phase::Running), (30, Phase::Healthy)] {
        bench.clock_ms = clock_ms;
        bench.observe(1, &replica("web", 2), Some(phase));
    }
    assert_eq!(bench.state.containers()["web"].deadline_ms(), Some(9_010));
}

#[test]
fn only_the_owner_ends_an_epoch_and_only_when_told_to() {
    let mut bench = updating();
    let id = replica("web", 1);
    let epoch = bench.state.replica(&id).unwrap().epoch;
    bench.join(2, PLENTY).unwrap();
    bench.observe(1, &id, None);
    bench.delete("web").unwrap();
    bench.observe(2, &id, None);
    bench.observe(1, &id, Some(Phase::Healthy));
    assert!(bench.state.is_current(&id, epoch));
    bench.observe(1, &id, None);
    assert!(!bench.state.is_current(&id, epoch));
    assert_eq!(bench.put("web", specification("one", 1)), Ok(Effect::Created));
    bench.plan(vec![place("web", 1, 1)]);
    assert!(bench.state.replica(&id).unwrap().epoch > epoch);
    bench.state.check_invariants();
}

#[test]
fn commands_of_sessions_and_reigns_that_have_ended_are_refused() {
    let mut bench = updating();
    let node = NodeKey(1);
    let session = bench.session(1);
    let term = bench.state.term().unwrap().since;
    bench.join(1, PLENTY).unwrap();
    bench.apply(&Command::Lead { node, boot: 2, previous: term }).unwrap();
    let view = bench.state.index();
    for command in [
        Command::Join {
            node,
            boot: 0,
            previous: session,
            profile: crate::Profile::of(PLENTY).into(),
        },
        Command::Report { node, session, view, replicas: vec![], images: vec![] },
        Command::Lead { node, boot: 1, previous: term },
        Command::Expire { term, sessions: vec![(node, bench.session(1))] },
        Command::Plan { term, view, steps: vec![place("web", 1, 1)], is_atomic: false },
    ] {
        bench.refused(|bench| bench.apply(&command));
    }
    bench.apply(&Command::Expire { term: view, sessions: vec![(node, session)] }).unwrap();
    assert!(
        bench.state.nodes()[&node].is_live && bench.state.containers()["web"].replicas.is_empty()
    );
}

#[test]
fn an_image_is_accepted_when_a_majority_or_three_nodes_hold_it() {
    for (nodes, needed) in [(1, 1), (2, 2), (3, 2), (5, 3), (9, 3)] {
        let mut bench = Bench::usual();
        (2..=nodes).for_each(|node| _ = bench.join(node, PLENTY));
        assert_eq!(bench.put_image("two", 2), Ok(Effect::Copying));
        let pinned = specification(&format!("sha256:0002{}", "AB".repeat(30)), 1);
        for node in 1..=needed {
            let reason = bench.refused(|bench| bench.put("web", specification("two", 1)));
            assert_eq!(reason, "image: there is no image two");
            bench.refused(|bench| bench.put("web", pinned.clone()));
            bench.report(node, vec![], vec![(digest(2), true)]).unwrap();
        }
        assert_eq!(bench.state.upload("two", digest(2)), Upload::Accepted);
        assert_eq!(bench.put("web", pinned), Ok(Effect::Created));
        assert_eq!(
            [bench.put_image("two", 2), bench.put_image("alias", 2)],
            [Ok(Effect::Unchanged), Ok(Effect::Created)]
        );
    }
}

#[test]
fn a_report_from_before_an_image_was_put_does_not_count() {
    let mut bench = Bench::usual();
    let session = bench.session(1);
    let view = bench.state.index();
    let images = vec![(digest(2), true)];
    bench.put_image("two", 2).unwrap();
    bench
        .apply(&Command::Report { node: NodeKey(1), session, view, replicas: vec![], images })
        .unwrap();
    assert_eq!(bench.state.upload("two", digest(2)), Upload::Copying);
}

#[test]
fn a_command_is_validated_like_json() {
    let mut wrong = specification("one", 1);
    wrong.template.environment = vec![("A".into(), String::new()); 2];
    let outcome = Bench::usual().put("web", wrong);
    assert_eq!(outcome.clone().unwrap_err().error.field, "environment.A");
    for outcome in [outcome, Ok(Effect::Updating { revision: 7 })] {
        assert_eq!(decode_outcome(&encode_outcome(&outcome)), Ok(outcome));
    }
}

#[test]
fn damaged_commands_and_snapshots_are_refused_or_leave_a_sound_state() {
    let state = updating().state;
    let specification = Specification::parse(COMPLETE.as_bytes()).unwrap();
    let command = Command::PutContainer { name: name("web"), specification }.encode();
    let mut latest = updating();
    let job = br#"{"image": "one", "schedule": "@daily", "outside_hosts": ["example.com"]}"#;
    latest.put("web", Specification::parse(job).unwrap()).unwrap();
    type Use = fn(&mut State, &[u8]) -> bool;
    let uses: [(Vec<u8>, Use); 3] = [
        (latest.state.save(), |state, bytes| state.restore(bytes).is_ok()),
        (command, |state, bytes| state.apply(bytes, LogIndex(99), 0).is_ok()),
        (state.save(), |state, bytes| state.restore(bytes).is_ok()),
    ];
    for (bytes, accepts) in uses {
        assert!(accepts(&mut state.clone(), &bytes));
        assert!(!accepts(&mut state.clone(), &[&bytes[..], &[0]].concat()));
        assert!(
            !accepts(&mut state.clone(), &[&[bytes[0] + 1], &bytes[1..]].concat()),
            "a later format"
        );
        for place in 1..bytes.len() {
            let (mut copy, mut damaged) = (state.clone(), bytes.clone());
            assert!(!accepts(&mut copy, &bytes[..place]));
            damaged[place] ^= 1 << (place % 3);
            assert!(accepts(&mut copy, &damaged) || copy == state);
            copy.check_invariants();
        }
    }
}

#[test]
fn empty_bytes_are_the_initial_state() {
    let mut state = updating().state;
    state.restore(&[]).unwrap();
    assert_eq!(state, State::new(Capacities::NODE));
}
