//! Jobs that run at the times of a schedule.

use super::{Bench, PLENTY, name, replica};
use crate::spec::{RestartPolicy, Specification};
use crate::state::capacities::TIMETABLE_BYTES;
use crate::state::{Command, Phase, Step, Timetable};
use crate::status::{self, Condition};

const LAUNCH: &str = r#"Launch { container: Name("job") } | place job/1 on 1"#;

fn job(schedule: &str) -> Specification {
    Specification::parse(format!(r#"{{"image": "one", "schedule": "{schedule}"}}"#).as_bytes())
        .unwrap()
}

fn every_minute() -> Bench {
    let mut bench = Bench::usual();
    bench.put("job", job("* * * * *")).unwrap();
    bench
}

impl Bench {
    fn decide_at(&mut self, seconds: u64) -> String {
        self.clock_ms = seconds * 1_000;
        let decision = self.decide();
        self.state.check_invariants();
        decision
    }

    fn enter(&mut self, phase: Phase) {
        self.observe(1, &replica("job", 1), Some(phase));
    }

    fn timetable(&self) -> Timetable {
        self.state.containers()["job"].timetable.unwrap()
    }

    fn condition(&self) -> Condition {
        status::container(&self.state, "job").unwrap().condition
    }
}

#[test]
fn each_time_gives_one_run_whoever_leads() {
    let mut bench = every_minute();
    assert_eq!((bench.decide_at(59), bench.condition()), (String::new(), Condition::Scheduled));
    assert_eq!(bench.plan(vec![Step::Launch { container: name("job") }]), 1);
    assert_eq!(bench.decide_at(60), LAUNCH);
    bench.enter(Phase::Succeeded);
    // Each decision is that of a new controller.
    assert_eq!(bench.decide_at(61), "");
    assert_eq!(bench.plan(vec![Step::Launch { container: name("job") }]), 1);
    assert_eq!(bench.decide_at(120), LAUNCH);
    bench.enter(Phase::Failed);
    assert_eq!((bench.timetable().runs, bench.condition()), (2, Condition::Incomplete));
    assert_eq!(crate::encoding::encoded_bytes(&bench.timetable()), TIMETABLE_BYTES);
}

#[test]
fn runs_do_not_overlap_and_missed_times_give_one_run() {
    let mut bench = every_minute();
    assert_eq!(bench.decide_at(3_600), LAUNCH);
    bench.enter(Phase::Healthy);
    assert_eq!(bench.decide_at(4_000), "");
    let restart = Command::Restart { name: name("job"), number: None };
    assert!(bench.refused(|it| it.apply(&restart)).contains("is running"));
    bench.enter(Phase::Succeeded);
    assert_eq!(bench.decide_at(4_001), LAUNCH);
    bench.enter(Phase::Succeeded);
    bench.apply(&restart).unwrap();
    assert_eq!(bench.decide_at(4_002), "place job/1 on 1");
    assert_eq!((bench.timetable().runs, bench.timetable().next_unix_seconds), (3, 4_020));
}

#[test]
fn a_replica_of_a_lost_node_starts_again_only_if_that_cannot_be_the_second_time() {
    for (restart, phase, expected) in [
        (RestartPolicy::Never, Phase::Starting, "place job/1 on 1"),
        (RestartPolicy::Never, Phase::Running, ""),
        (RestartPolicy::OnFailure, Phase::Running, "place job/1 on 1"),
    ] {
        let mut bench = Bench::usual();
        let mut wanted = job("* * * * *");
        wanted.template.restart = restart;
        bench.put("job", wanted).unwrap();
        bench.decide_at(60);
        bench.enter(phase);
        bench.join(1, PLENTY).unwrap();
        assert_eq!(bench.decide_at(70), expected);
        assert_eq!(
            (bench.timetable().lost, bench.condition()),
            (expected.is_empty().into(), Condition::Incomplete)
        );
    }
}

#[test]
fn a_change_starts_nothing_and_lets_a_run_finish() {
    let mut bench = every_minute();
    bench.decide_at(60);
    bench.enter(Phase::Healthy);
    bench.put("job", job("*/2 * * * *")).unwrap();
    assert_eq!(bench.decide_at(130), "");
    bench.enter(Phase::Succeeded);
    assert_eq!(bench.decide_at(131), LAUNCH);
    bench.enter(Phase::Succeeded);

    bench.apply(&Command::Scale { name: name("job"), replicas: 0 }).unwrap();
    assert_eq!(bench.decide_at(1_000), "drain job/1");
    bench.apply(&Command::Scale { name: name("job"), replicas: 1 }).unwrap();
    assert_eq!(
        (bench.decide_at(1_001), bench.timetable().next_unix_seconds),
        (String::new(), 1_080)
    );
}

#[test]
fn a_server_can_become_a_job_and_roll_back() {
    let mut bench = Bench::usual();
    bench.run_on("job", super::specification("one", 1), &[1]);
    bench.put("job", job("@daily")).unwrap();
    assert_eq!(bench.decide_at(1), "drain job/1");
    bench.finish();
    bench.apply(&Command::RollBack { name: name("job"), revision: 1 }).unwrap();
    assert_eq!(bench.decide_at(2), "place job/1 on 1");
    assert!(!bench.state.has_schedules());
}

#[test]
fn a_date_that_is_set_back_repeats_no_time_unless_it_was_far_off() {
    let mut bench = every_minute();
    bench.state.set_clock_offset_ms(365 * 86_400_000);
    assert_eq!(bench.decide_at(1), LAUNCH);
    bench.enter(Phase::Succeeded);
    bench.state.set_clock_offset_ms(365 * 86_400_000 - 3_600_000);
    assert_eq!(bench.decide_at(3_601), "");
    bench.state.set_clock_offset_ms(0);
    bench.decide_at(3_610);
    assert_eq!((bench.timetable().runs, bench.timetable().next_unix_seconds), (1, 3_660));
}

#[test]
fn a_schedule_changes_the_defaults_and_is_checked() {
    let wanted = job("@hourly");
    assert_eq!((wanted.template.restart, wanted.template.ports.len()), (RestartPolicy::Never, 0));
    assert_eq!(Specification::parse(wanted.to_json().to_string().as_bytes()), Ok(wanted));
    let hosts =
        |count| serde_json::json!(Vec::from_iter((0..count).map(|it| format!("h{it}.example"))));
    for (fields, expected) in [
        (r#""schedule": "daily""#.into(), "schedule: expected MINUTE"),
        (
            r#""schedule": "@daily", "restart": "always""#.into(),
            "restart: must be never or on_failure",
        ),
        (
            r#""schedule": "@daily", "without_majority": "keep_running""#.into(),
            "without_majority: must",
        ),
        (r#""outside_hosts": ["https://example.com"]"#.into(), "outside_hosts[0]: expected HOST"),
        (format!(r#""outside_hosts": {}"#, hosts(65)), "at most 64 entries"),
        (format!(r#""outside_hosts": {}"#, hosts(64)), ""),
    ] {
        let fields: String = fields;
        let result = Specification::parse(format!(r#"{{"image": "one", {fields}}}"#).as_bytes());
        let problem = result.err().map(|it| it.to_string()).unwrap_or_default();
        assert!(
            problem.contains(expected) && problem.is_empty() == expected.is_empty(),
            "{problem}"
        );
    }
}
