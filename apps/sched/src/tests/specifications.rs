//! The JSON of containers: round trips, errors and limits.

use base::limits::{
    SCHED_AMOUNT_MAX, SCHED_BATCH_MAX, SCHED_CONSTRAINTS_MAX, SCHED_DURATION_MAX_MS,
    SCHED_GPUS_MAX, SCHED_JSON_MAX_BYTES, SCHED_LIST_MAX, SCHED_NAME_MAX_BYTES,
    SCHED_OVERSUBSCRIPTION_MAX_PERCENT, SCHED_PATH_MAX_BYTES, SCHED_PORTS_MAX,
    SCHED_TEXT_MAX_BYTES,
};
use serde_json::{Value, json};

use super::{Bench, digest, name, specification};
use crate::spec::{Group, RestartPolicy, SchedulingStrategy, Settings, SpecError, Specification};
use crate::state::{Command, Effect};

pub(super) const COMPLETE: &str = r#"{
    "image": "one", "arguments": ["-v", "two words\n", ""], "environment": {"B": "ü", "A": ""},
    "resources": {"cpu_millis": 250, "memory_bytes": 1048576, "bandwidth_bytes_per_second": 1000},
    "restart": "on_failure", "ports": [8080, 81], "replicas": 3,
    "check": {"path": "/up?deep=1", "interval_ms": 500, "timeout_ms": 200, "restart_after": 4},
    "without_majority": "keep_running",
    "update": {"deadline_ms": 9000, "min_healthy_ms": 10, "drain_ms": 0, "surge": 0, "unavailable": 2}
}"#;

fn parse_with(mut fields: Value) -> Result<Specification, SpecError> {
    fields.as_object_mut().unwrap().entry("image").or_insert("one".into());
    Specification::parse(fields.to_string().as_bytes())
}

/// So many different names of at least this length.
fn names(count: usize, length: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0length$}")).collect()
}

#[test]
fn every_field_is_written_back() {
    let mut json: Value = serde_json::from_str(COMPLETE).unwrap();
    for (field, amount) in
        [("storage_bytes", 7), ("gpus", 1), ("gpu_millis", 250), ("cpu_limit_millis", 250)]
    {
        json["resources"][field] = amount.into();
    }
    json["instances"] = 100.into();
    json["compile"] = false.into();
    json["priority"] = 9.into();
    json["reserved"] = 2.into();
    json["placement"] = json!({
        "strategy": "bin_pack", "labels": {"zone": ["b", "a"], "disk": ["ssd"]}, "gpu_models": ["t4"],
        "groups": ["y", "x"], "partition": 3, "movable": false, "disruptions_max": 0,
    });
    let parsed = parse_with(json.clone()).unwrap();
    assert_eq!(parsed.to_json(), json);
    assert_eq!(parsed.policy.strategy, SchedulingStrategy::BinPack);
    assert_eq!(parsed.template.restart, RestartPolicy::OnFailure);
    assert_eq!(parse_with(specification("one", 1).to_json()), Ok(specification("one", 1)));
    assert_eq!(
        parse_with(json!({"check": null, "ports": null, "status": {"ready": 1}})),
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
        (r#""update": [1]"#, "update: expected an object"),
        (r#""update": {"surge": null, "soon": null}"#, "update.soon: unknown field"),
        (r#""environment": {"A": null}"#, "environment.A: expected a string"),
        (r#""restart": {"never": null}"#, "restart: expected always"),
        (r#""replicas": -1"#, "replicas: expected a whole number from 0 to 65535"),
        (r#""replicas": 1.5"#, "replicas: expected a whole number"),
        (r#""arguments": "a""#, "arguments: expected a list"),
        (r#""arguments": ["a", 1]"#, "arguments[1]: expected a string"),
        (r#""arguments": ["\u0000"]"#, "arguments[0]: must have no control characters"),
        (r#""environment": {"A=": "b"}"#, "environment.A=: needs a name without ="),
        (r#""environment": {"A": 1}"#, "environment.A: expected a string"),
        (
            r#""resources": {"cpu_millis": 100, "cpu_limit_millis": "99m"}"#,
            "resources.cpu_limit_millis: must be at least resources.cpu_millis, or 0",
        ),
        (r#""instances": 0"#, "instances: must be between 1 and 100"),
        (r#""instances": 101"#, "instances: must be between 1 and 100"),
        (r#""compile": "off""#, "compile: expected"),
        (r#""resources": {"tpus": 1}"#, "resources.tpus: unknown field"),
        (
            r#""resources": {"gpu_millis": 500}"#,
            "resources.gpu_millis: needs resources.gpus to be 1",
        ),
        (r#""placement": {"strategy": 1}"#, "placement.strategy: expected first_fit, best_fit, "),
        (r#""placement": {"labels": {"a": "b"}}"#, "placement.labels.a: expected a list"),
        (r#""placement": {"labels": {"a": []}}"#, "placement.labels.a: needs a value"),
        (r#""placement": {"labels": {"A": ["b"]}}"#, "placement.labels.A: a name has only"),
        (r#""placement": {"groups": ["a", "a"]}"#, "placement.groups[1]: appears twice"),
        (r#""placement": {"gpu_models": ["t4"]}"#, "placement.gpu_models: needs resources.gpus"),
        (r#""placement": {"partition": 0}"#, "placement.partition: must be between 1 and"),
        (r#""placement": {"movable": "no"}"#, "placement.movable: expected true or false"),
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
    let amount = SCHED_AMOUNT_MAX as usize;
    let duration = SCHED_DURATION_MAX_MS as usize;
    let cases: [Case; 15] = [
        (SCHED_GPUS_MAX, "resources.gpus", |n| json!({"resources": {"gpus": n}})),
        (1_000, "resources.gpu_millis", |n| json!({"resources": {"gpus": 1, "gpu_millis": n}})),
        (
            SCHED_CONSTRAINTS_MAX,
            "placement.groups",
            |n| json!({"placement": {"groups": names(n, 1)}}),
        ),
        (SCHED_CONSTRAINTS_MAX, "placement.labels", |n| {
            let labels: Value = names(n, 1).into_iter().map(|it| (it, ["a"])).collect();
            json!({"placement": {"labels": labels}})
        }),
        (
            16,
            "placement.labels",
            |n| json!({"placement": {"labels": {"a": names(8, 63), "b".repeat(n - 1): names(8, 63)}}}),
        ),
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
    let mut constrained = largest.clone();
    let list =
        |length| Vec::from_iter(names(SCHED_CONSTRAINTS_MAX, length).iter().map(|it| name(it)));
    let constraints = &mut constrained.template.constraints;
    constraints.groups = list(63);
    constraints.gpu_models = list(63);
    constraints.labels = list(16).into_iter().map(|key| (key, list(14))).collect();
    constrained.template.resources.gpus = 1;
    let indented = format!("{:#}", constrained.to_json());
    assert_eq!(Specification::parse(indented.as_bytes()).as_ref(), Ok(&constrained));
    let command = Command::PutContainer { name: name("web"), specification: constrained };
    assert_eq!(Command::decode(&command.encode()), Ok(command));
    let command = Command::PutContainer { name: name("web"), specification: largest };
    assert_eq!(Bench::usual().apply(&command), Ok(Effect::Created));
}

#[test]
fn groups_and_settings_are_written_back() {
    for rule in [
        json!({"rule": "spread", "max_skew": 2, "per_domain_max": 3}),
        json!({"rule": "cluster"}),
        json!({"rule": "partition", "partitions": 4}),
        json!({"rule": null}),
    ] {
        let mut json = json!({
            "domain": "zone", "hard": false, "members_min": 5, "near": ["a"], "apart": ["b"],
        });
        json.as_object_mut().unwrap().extend(rule.as_object().unwrap().clone());
        assert_eq!(Group::parse(json.to_string().as_bytes()).unwrap().to_json(), json);
    }
    let spread = crate::PlacementGroup::Spread { max_skew: 1, per_domain_max: None };
    assert_eq!(Group::parse(br#"{"rule": "spread"}"#), Ok(Group::of(spread)));
    let json =
        json!({"cpu_percent": 150, "bandwidth_percent": 200, "defragment": false, "settle_ms": 5});
    assert_eq!(Settings::parse(json.to_string().as_bytes()).unwrap().to_json(), json);
    assert_eq!(Settings::parse(b"{}"), Ok(Settings::default()));
}

#[test]
fn errors_in_groups_and_settings_name_the_field() {
    for (json, expected) in [
        (r#"{"rule": "pack"}"#, "rule: expected spread, cluster or partition"),
        (r#"{"rule": "partition"}"#, "partitions: is required"),
        (r#"{"rule": "partition", "partitions": 0}"#, "partitions: must be between 1 and"),
        (r#"{"rule": "spread", "partitions": 2}"#, "partitions: needs the rule partition"),
        (r#"{"rule": "spread", "max_skew": 0}"#, "max_skew: must be between 1 and"),
        (r#"{"rule": "cluster", "max_skew": 1}"#, "max_skew: needs the rule spread"),
        (r#"{"per_domain_max": 1}"#, "per_domain_max: needs the rule spread"),
        (r#"{"domain": "Zone"}"#, "domain: a name has only"),
        (r#"{"near": ["a"], "apart": ["a"]}"#, "apart: must not name a group that is also"),
        (r#"{"hard": true, "hard": true}"#, "hard: appears twice"),
        (r#"{"soft": true}"#, "soft: unknown field"),
    ] {
        let error = Group::parse(json.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    let wrong = |json: Value| {
        let json = json.to_string();
        let error = match json.contains("members_min") {
            true => Group::parse(json.as_bytes()).err(),
            false => Settings::parse(json.as_bytes()).err(),
        };
        error.map(|error| error.field)
    };
    let percent = usize::from(SCHED_OVERSUBSCRIPTION_MAX_PERCENT);
    for (field, max) in
        [("members_min", SCHED_BATCH_MAX), ("cpu_percent", percent), ("bandwidth_percent", percent)]
    {
        let errors = [max, max + 1, max << 20].map(|value| wrong(json!({field: value})));
        assert_eq!(errors, [None, Some(field.into()), Some(field.into())]);
    }
    assert_eq!(wrong(json!({"cpu_percent": 99})).unwrap(), "cpu_percent");
    assert_eq!(wrong(json!({"memory_percent": 200})).unwrap(), "memory_percent");
}

#[test]
fn units_and_hyphens_are_taken_in_fields_but_not_in_data() {
    let parse = |fields: &str| {
        Specification::parse(format!("\u{feff}{{\"image\":\"a\",{fields}}}").as_bytes())
    };
    let written = r#""resources":{"memory-bytes":"2Mi","bandwidth_bytes-per-second":"1MB/s"},
        "update":{"drain-ms":"1.5s","deadline-ms":null},"restart":"on-failure""#;
    let standard = r#""resources":{"memory_bytes":2097152,"bandwidth_bytes_per_second":1000000},
        "update":{"drain_ms":1500},"restart":"on_failure""#;
    assert_eq!(parse(written).unwrap(), parse(standard).unwrap());
    let data = r#"{"wait-ms":"1s","wait_ms":"5s"}"#;
    let specification = parse(&format!(r#""environment":{data}"#)).unwrap();
    assert_eq!(specification.to_json()["environment"].to_string(), data);
    for (fields, start) in [
        (r#""resources":{"memory_bytes":"128m"}"#, "resources.memory_bytes: expected a size"),
        (r#""resources":{"cpu_millis":"1s"}"#, "resources.cpu_millis: expected thousandths"),
        (r#""update":{"drain_ms":"50d"}"#, "update.drain_ms: expected a whole number from 0 to"),
        (r#""update":{"drain_ms":1,"drain-ms":null}"#, "update: drain_ms appears twice"),
    ] {
        let error = parse(fields).unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
}

#[test]
fn counts_of_checks_and_replicas_are_limited() {
    let counts = ["0", "1", "65535", "65536", "99999999999", "-1", "1.5", r#"1,"more":1"#];
    let check = |count| format!(r#"{{"image":"one","check":{{"restart_after":{count}}}}}"#);
    assert!(
        counts
            .into_iter()
            .filter(|it| Specification::parse(check(*it).as_bytes()).is_ok())
            .eq(["1", "65535"])
    );
    let scale =
        |count| crate::spec::parse_scale(format!(r#"{{"replicas":{count}}}"#).as_bytes()).ok();
    assert!(counts.into_iter().filter_map(scale).eq([0, 1, 65_535]));
}
