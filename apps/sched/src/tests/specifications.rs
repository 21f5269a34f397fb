//! The JSON of containers: round trips, errors and limits.

use base::limits::{
    SCHED_AMOUNT_MAX, SCHED_DURATION_MAX_MS, SCHED_JSON_MAX_BYTES, SCHED_LIST_MAX,
    SCHED_NAME_MAX_BYTES, SCHED_PATH_MAX_BYTES, SCHED_PORTS_MAX, SCHED_TEXT_MAX_BYTES,
};
use serde_json::{Value, json};

use super::{Bench, digest, name, specification};
use crate::spec::{SpecError, Specification};
use crate::state::{Command, Effect};

pub(super) const COMPLETE: &str = r#"{
    "image": "one", "arguments": ["-v", "two words\n", ""], "environment": {"B": "ü", "A": ""},
    "resources": {"cpu_millis": 250, "memory_bytes": 1048576, "bandwidth_bytes_per_second": 1000},
    "restart": "on_failure", "ports": [8080, 81], "replicas": 3,
    "check": {"path": "/up?deep=1", "interval_ms": 500, "timeout_ms": 200},
    "update": {"deadline_ms": 9000, "min_healthy_ms": 10, "drain_ms": 0, "surge": 0, "unavailable": 2}
}"#;

fn parse_with(mut fields: Value) -> Result<Specification, SpecError> {
    fields.as_object_mut().unwrap().entry("image").or_insert("one".into());
    Specification::parse(fields.to_string().as_bytes())
}

#[test]
fn every_field_is_written_back() {
    let parsed = Specification::parse(COMPLETE.as_bytes()).unwrap();
    assert_eq!(parsed.to_json(), serde_json::from_str::<Value>(COMPLETE).unwrap());
    assert_eq!(
        parse_with(json!({"check": null, "status": {"ready": 1}})),
        Ok(specification("one", 1))
    );
}

#[test]
fn what_a_get_returns_can_be_put_again_even_if_the_name_has_moved() {
    let mut bench = Bench::usual();
    bench.put("web", Specification::parse(COMPLETE.as_bytes()).unwrap()).unwrap();
    let json = bench.state.containers()["web"].specification().to_json();
    assert_eq!(json["image"], format!("one@sha256:0001{}", "ab".repeat(30)));
    bench.put_image("one", 2).unwrap();
    bench.report(1, vec![], vec![(digest(2), true)]).unwrap();
    assert_eq!(bench.put("web", parse_with(json).unwrap()), Ok(Effect::Unchanged));
    let by_name = Specification::parse(COMPLETE.as_bytes()).unwrap();
    assert_eq!(bench.put("web", by_name), Ok(Effect::Updating { revision: 2 }));
}

#[test]
fn errors_name_the_field_and_the_problem() {
    for (json, expected) in [
        ("", "malformed JSON: EOF"),
        ("[]", "expected an object"),
        ("{}", "image: is required"),
        (r#"{"imgae": "a"}"#, "imgae: unknown field, expected one of image, "),
        (r#"{"image": "a", "image": "a"}"#, "image: appears twice"),
        (r#"{"image": "a", "update": {}, "\u0069mage" : null}"#, "image: appears twice"),
        (r#"{"environment": {"A": "\\", "B": "\":}", "A": ""}}"#, "environment.A: appears twice"),
        (r#"{"environment": {"update": "{\"a\":1,\"a\":1"}, "update": {}}"#, "image: is required"),
        (r#"{"status": [{"a": 1}, {"a": 1}]}"#, "image: is required"),
        (r#"{"image": "Hello"}"#, "image: a name has only lower-case"),
        (r#"{"image": "a-"}"#, "image: a name has no hyphen at its ends"),
        (r#"{"image": "a@sha256:12"}"#, "image: a digest is sha256: and 64"),
    ] {
        let error = Specification::parse(json.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    for (fields, expected) in [
        (r#""replicas": -1"#, "replicas: expected a whole number from 0 to 65535"),
        (r#""replicas": 1.5"#, "replicas: expected a whole number"),
        (r#""arguments": "a""#, "arguments: expected a list"),
        (r#""arguments": ["a", 1]"#, "arguments[1]: expected a string"),
        (r#""arguments": ["\u0000"]"#, "arguments[0]: must have no control characters"),
        (r#""environment": {"A=": "b"}"#, "environment.A=: needs a name without ="),
        (r#""environment": {"A": 1}"#, "environment.A: expected a string"),
        (r#""resources": {"gpus": 1}"#, "resources.gpus: unknown field"),
        (r#""resources": {"memory_bytes": 64}"#, "resources.memory_bytes: must be between 65536"),
        (r#""restart": "often""#, "restart: expected always, on_failure or never"),
        (r#""ports": [80, 80]"#, "ports[1]: appears twice"),
        (r#""ports": [0]"#, "ports[0]: must be between 1 and 65535"),
        (r#""ports": [], "check": {}"#, "check: needs a port"),
        (r#""check": {"path": "up"}"#, "check.path: must start with /"),
        (r#""check": {"path": "/a\r\nb"}"#, "check.path: must be ASCII without spaces"),
        (r#""update": {"surge": 0}"#, "update.surge: must not be 0"),
        (r#""update": {"deadline_ms": 1000}"#, "update.min_healthy_ms: must be less than"),
    ] {
        let json = format!(r#"{{"image": "one", {fields}}}"#);
        let error = Specification::parse(json.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn each_limit_holds_at_above_and_far_above_its_value() {
    type Case = (usize, &'static str, fn(usize) -> Value);
    let (amount, duration) = (SCHED_AMOUNT_MAX as usize, SCHED_DURATION_MAX_MS as usize);
    let cases: [Case; 10] = [
        (SCHED_NAME_MAX_BYTES, "image", |n| json!({"image": "a".repeat(n)})),
        (SCHED_LIST_MAX, "arguments", |n| json!({"arguments": vec![""; n]})),
        (
            SCHED_LIST_MAX,
            "environment",
            |n| json!({"environment": (0..n).map(|i| (i.to_string(), "")).collect::<Value>()}),
        ),
        (
            SCHED_TEXT_MAX_BYTES,
            "environment.A",
            |n| json!({"arguments": ["a"], "environment": {"A": "b".repeat(n - 2)}}),
        ),
        (SCHED_PORTS_MAX, "ports", |n| json!({"ports": (1..=n).collect::<Value>()})),
        (SCHED_PATH_MAX_BYTES, "check.path", |n| json!({"check": {"path": "/".repeat(n)}})),
        (amount, "resources.cpu_millis", |n| json!({"resources": {"cpu_millis": n}})),
        (duration, "update.deadline_ms", |n| json!({"update": {"deadline_ms": n}})),
        (duration, "check.timeout_ms", |n| json!({"check": {"timeout_ms": n}})),
        (u16::MAX.into(), "replicas", |n| json!({"replicas": n})),
    ];
    for (max, field, fields) in cases {
        assert!(parse_with(fields(max)).is_ok(), "{field}");
        assert_eq!(parse_with(fields(max + 1)).unwrap_err().field, field);
        assert!(parse_with(fields(max * 100)).is_err(), "{field}");
    }
    let padded = |length: usize| r#"{"image":"one"}"#.to_owned() + &" ".repeat(length - 15);
    let lengths = [SCHED_JSON_MAX_BYTES, SCHED_JSON_MAX_BYTES + 1, 1 << 24];
    assert_eq!(
        lengths.map(|n| Specification::parse(padded(n).as_bytes()).is_ok()),
        [true, false, false]
    );
    assert!(Specification::parse(&[b'['; SCHED_JSON_MAX_BYTES]).is_err());
}

#[test]
fn the_largest_specification_fits_its_json_and_a_command() {
    let mut largest = Specification::parse(COMPLETE.as_bytes()).unwrap();
    let template = &mut largest.template;
    template.arguments =
        vec!["\"".repeat(SCHED_TEXT_MAX_BYTES / SCHED_LIST_MAX - 2); SCHED_LIST_MAX];
    template.environment =
        (0..SCHED_LIST_MAX).map(|i| (format!("{i:02}"), String::new())).collect();
    template.check.as_mut().unwrap().path =
        Some(format!("/{}", "\"".repeat(SCHED_PATH_MAX_BYTES - 1)));
    let indented = format!("{:#}", largest.to_json());
    assert_eq!(Specification::parse(indented.as_bytes()).as_ref(), Ok(&largest));
    let command = Command::PutContainer { name: name("web"), specification: largest };
    assert_eq!(Bench::usual().apply(&command), Ok(Effect::Created));
}
