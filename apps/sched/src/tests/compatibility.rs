//! The format of release 0.2.0, and its extensions.

use base::LogIndex;
use base::codec::Codec;
use crypto::Hasher;

use super::cluster::{pinned, wanting};
use super::{Bench, name, place, put_image, replica, specification};
use crate::SchedulingStrategy;
use crate::spec::{HealthCheck, RestartPolicy, WithoutMajority};
use crate::state::{
    Capacities, Command, Observation, Phase, SMALL_IMAGE_MAX_BYTES, State, encode_outcome,
};

#[test]
fn only_a_default_falls_back_and_only_an_accepted_command_extends() {
    let sizes = [SMALL_IMAGE_MAX_BYTES, SMALL_IMAGE_MAX_BYTES + 1, u32::MAX];
    assert_eq!(sizes.map(|it| put_image("one", 1, it).extension().is_some()), [false, true, true]);
    let mut wanted = [(); 6].map(|()| specification("one", 2));
    wanted[1].template.without_majority = WithoutMajority::KeepRunning;
    wanted[2].template.check = Some(HealthCheck { restart_after: Some(3), ..Default::default() });
    wanted[3].template.cpu_limit_millis = Some(0);
    wanted[4].template.instances = Some(8);
    wanted[5].template.compile = false;
    let puts =
        wanted.map(|specification| Command::PutContainer { name: name("web"), specification });
    assert_eq!(
        puts.each_ref().map(|it| it.fallback().is_some()),
        [true, false, false, false, false, false]
    );
    for put in &puts {
        let mut bench = Bench::usual();
        bench.refused(|bench| bench.apply(&Command::Scale { name: name("web"), replicas: 1 }));
        bench.apply(&puts[0].fallback().unwrap()).unwrap();
        assert!(!bench.state.is_extended());
        bench.apply(put).unwrap();
        assert!(bench.state.is_extended() && Command::decode(&put.encode()).as_ref() == Ok(put));
        bench.state.check_invariants();
    }
}

#[test]
fn only_a_container_that_forbids_compiling_needs_the_latest_version() {
    let forms = |compile| {
        let mut specification = specification("one", 1);
        specification.template.compile = compile;
        let field = specification.to_json().get("compile").cloned();
        (Command::PutContainer { name: name("web"), specification }.latest_extension(), field)
    };
    assert!(specification("one", 1).template.compile);
    assert_eq!([true, false].map(forms), [(None, None), (Some("compile"), Some(false.into()))]);
}

/// The log is from a simulation with faults, migrations and updates. Release 0.2.0 has computed the digest.
#[test]
fn an_old_log_has_the_same_outcome_and_snapshot_after_each_entry() {
    let log = Vec::<(u64, Vec<u8>)>::from_bytes(include_bytes!("log-0.2.0.bin")).unwrap();
    let mut state = State::new(Capacities::NODE);
    let mut hasher = Hasher::new();
    for (index, (clock_ms, command)) in (1..).zip(log) {
        let outcome = state.apply(&command, LogIndex(index), clock_ms);
        hasher.update(&encode_outcome(&outcome)).update(&state.save());
        state.check_invariants();
    }
    assert_eq!(
        hasher.finish().to_string(),
        "e0cbddcd15ba3bc13018b29741af6ef5d8f917e187840c2da2e1898c4bb94128"
    );
}

/// Node 1 runs `a/1`, which has a port, cannot move, and may end.
fn job_or_server(is_extended: bool, has_listened: bool) -> Bench {
    let mut bench = Bench::of(&[100, 100]);
    let mut wanted = pinned(wanting(1, 10, 0), None);
    wanted.template.restart = RestartPolicy::OnFailure;
    wanted.policy.strategy = SchedulingStrategy::BestFit;
    bench.run_on("a", wanted, &[1]);
    if is_extended {
        bench.apply(&Command::Extend).unwrap();
    }
    let epoch = bench.state.replica(&replica("a", 1)).unwrap().epoch;
    let seen = Observation { has_listened, ..Observation::of(epoch, Some(Phase::Healthy)) };
    bench.report(1, vec![seen], vec![]).unwrap();
    assert_eq!(bench.state.is_extended(), is_extended);
    bench
}

#[test]
fn a_drain_waits_only_for_what_is_known_to_be_a_job() {
    let decide = |is_extended, has_listened| {
        let mut bench = job_or_server(is_extended, has_listened);
        bench.cordon(1, true);
        bench.decide()
    };
    assert_eq!([decide(false, false), decide(true, true)], ["evict a/1 | place a/2 on 2"; 2]);
    assert_eq!(decide(true, false), "");
}

#[test]
fn a_program_that_ends_replaces_only_what_is_known_to_be_a_job() {
    let end = |is_extended, has_listened| {
        let mut bench = job_or_server(is_extended, has_listened);
        let mut next = bench.state.containers()[&name("a")].specification();
        next.template.arguments.push("next".into());
        bench.put("a", next).unwrap();
        assert_eq!(bench.plan(vec![place("a", 2, 1)]), 0);
        bench.observe(1, &replica("a", 2), Some(Phase::Succeeded));
        bench.state.replica(&replica("a", 2)).unwrap().phase
    };
    assert_eq!([end(false, false), end(true, true)], [Phase::Failed; 2]);
    assert_eq!(end(true, false), Phase::Succeeded);
}
