//! Tests of parsing, validation and the compact form.

use base::Prng;
use serde_json::{Value, json};

use crate::{Canary, ConfigError, Manifest, RouteTable, ServiceInstance, TrafficPolicy};

/// A manifest in compact form that uses every field.
fn everything() -> Value {
    let labels = json!({"rules": "a b", "version": "v1"});
    let changes = json!({"set": {"X-A": "1"}, "add": {"x-b": ""}, "remove": ["x-c"]});
    json!({
        "services": {
            "db": {"protocol": "tcp", "port": 5432, "breaker": {"local_errors": 0}},
            "orders": {
                "protocol": "http2", "balancing": "consistent_hash", "hash_key": {"cookie": "id"},
                "hash_table": "ring", "hash_load_percent": 125, "slow_start_ms": 9, "panic_percent": 50,
                "subset_size": 4, "requests_max": 7, "connect_timeout_ms": 50,
                "check": {"enabled": false, "path": "/up?a=1", "identity_header": "x-id", "rise": 1},
            },
            "plain": {},
        },
        "instances": {"orders": {
            "a": {"address": "host:1"},
            "b": {"address": "10.0.0.1:80", "capacity": 1, "weight": 0, "priority": 1, "region": "eu",
                  "zone": "a", "metadata": labels, "ttl_seconds": 5},
        }},
        "routes": {"orders": {
            "rules": [
                {},
                {"name": "api", "split_key": {"header": "x-user"}, "rewrite": {"prefix": "/"},
                 "matches": [{}, {"path": {"prefix": "/a"}, "method": "GET",
                                  "headers": labels, "query": labels}],
                 "backends": [{}, {"service": "db", "metadata": labels, "weight": 0}],
                 "request_headers": changes, "response_headers": changes, "timeout_ms": 0,
                 "try_timeout_ms": 5, "idle_timeout_ms": 99, "hedge_after_ms": 3,
                 "retries": {"max": 1, "statuses": [503], "all_methods": true, "budget_percent": 0},
                 "rate_limit": {"per_second": 1, "burst": 2, "scope": "cluster"},
                 "mirrors": [{}, {"service": "db", "percent": 0}]},
            ],
            "trial": {"nodes": [2], "rules": [{"redirect": {"status": 308, "host": "a.b:81", "path": "/"}}]},
        }},
        "canaries": {"orders": {"to": {"metadata": labels}, "steps": [{"percent": 1, "seconds": 1}]}},
    })
}

fn parse(manifest: &Value) -> Result<Manifest, ConfigError> {
    Manifest::parse(manifest.to_string().as_bytes())
}

#[track_caller]
fn assert_error<T: core::fmt::Debug>(result: Result<T, ConfigError>, start: &str) {
    let message = result.expect_err(start).to_string();
    assert!(message.starts_with(start), "`{message}` should start with `{start}`");
}

#[test]
fn the_compact_form_has_neither_nulls_nor_defaults() {
    let manifest = parse(&everything()).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&manifest.to_json()).unwrap(), everything());
    let policy = TrafficPolicy::parse(br#"{"port": null, "check": {"rise": 2}}"#).unwrap();
    assert_eq!(policy.to_json(), "{}");
    assert_eq!(Manifest::default().to_json(), "{}");
}

/// Logs and snapshots contain this form, so its bytes must not change.
#[test]
fn the_stored_form_is_stable() {
    let stored = parse(&everything()).unwrap().to_json();
    assert_eq!(stored, include_str!("stored.json").trim_end());
}

#[test]
fn an_empty_text_is_the_default_where_there_is_one() {
    assert_eq!(TrafficPolicy::parse(b" \n"), Ok(TrafficPolicy::default()));
    assert_eq!(RouteTable::parse(b""), Ok(RouteTable::default()));
    assert_eq!(Manifest::parse(b""), Ok(Manifest::default()));
    assert_error(ServiceInstance::parse(b""), "address: is required");
    assert_error(Canary::parse(b""), "to: must have");
}

/// The paths of all values below `value`, each with its JSON pointer.
fn paths(value: &Value, path: &str, pointer: &str) -> Vec<(String, String)> {
    let dot = if path.is_empty() { "" } else { "." };
    let children: Vec<_> = match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(key, child)| (format!("{path}{dot}{key}"), key.clone(), child))
            .collect(),
        Value::Array(list) => (list.iter().enumerate())
            .map(|(index, child)| (format!("{path}[{index}]"), index.to_string(), child))
            .collect(),
        _ => Vec::new(),
    };
    let mut found = Vec::new();
    for (path, step, child) in children {
        let pointer = format!("{pointer}/{step}");
        found.extend(paths(child, &path, &pointer));
        found.push((path, pointer));
    }
    found
}

#[test]
fn a_type_error_names_its_field_wherever_it_is() {
    for (path, pointer) in paths(&everything(), "", "") {
        for wrong in [json!(-1), json!(1.5)] {
            let mut manifest = everything();
            *manifest.pointer_mut(&pointer).unwrap() = wrong;
            for json in [format!("{manifest}"), format!("{manifest:#}")] {
                let error = Manifest::parse(json.as_bytes()).unwrap_err();
                assert_eq!(error.field, path, "{error}");
                assert!(!error.problem.contains("JSON"), "{error}");
            }
        }
    }
}

#[test]
fn policies_and_instances_are_validated() {
    for (json, error) in [
        ("[]", "expected a JSON object"),
        (r#"{"check":{"rise":1"#, "check.rise: malformed JSON"),
        (r#"{"check":{"rize":1}}"#, "check.rize: unknown field"),
        (
            r#"{"check":{"rise":256}}"#,
            "check.rise: invalid value: integer `256`, expected a whole number",
        ),
        (r#"{"check":{"interval_ms":99}}"#, "check.interval_ms: must be between 100 and"),
        (r#"{"check":{"path":"/a b"}}"#, "check.path: has a character"),
        (r#"{"check":{"path":"/%2"}}"#, "check.path: must have two"),
        (r#"{"check":{"identity_header":"a"}}"#, "check.identity_header: needs a path"),
        (r#"{"protocol":"udp"}"#, "protocol: unknown variant"),
        (r#"{"port":1}"#, "port: needs the protocol tcp"),
        (r#"{"protocol":"tcp","port":8080}"#, "port: must not be"),
        (r#"{"protocol":"tcp","port":49152}"#, "port: must be between 1 and 49151"),
        (r#"{"protocol":"tcp","hash_key":"path"}"#, "hash_key: must be client"),
        (r#"{"hash_key":{"header":""}}"#, "hash_key.header: must be a name"),
        (r#"{"hash_load_percent":100}"#, "hash_load_percent:"),
        (r#"{"breaker":{"backoff_max_ms":999}}"#, "breaker.backoff_max_ms: must be at least"),
    ] {
        assert_error(TrafficPolicy::parse(json.as_bytes()), error);
    }
    for (fields, error) in [
        (r#""zone":"A""#, "zone: a name has"),
        (r#""capacity":0"#, "capacity:"),
        (r#""ttl_seconds":0"#, "ttl_seconds:"),
        (r#""metadata":{"a\"{":"[,","b":1}"#, "metadata.b: invalid type"),
        (r#""metadata":{"a":"\n"}"#, "metadata: a key"),
    ] {
        assert_error(
            ServiceInstance::parse(format!(r#"{{"address":"host:1",{fields}}}"#).as_bytes()),
            error,
        );
    }
    assert_error(
        ServiceInstance::parse(br#"{"address":"localhost:1"}"#),
        "address: expected host:PORT",
    );
}

#[test]
fn rules_are_validated() {
    for (rule, error) in [
        (json!({"name": "first"}), "name: is the name of an earlier rule"),
        (
            json!({"matches": [{"path": {"exact": "a"}}]}),
            "matches[0].path.exact: must start with /",
        ),
        (json!({"matches": [{"path": {"prefix": "/a/../b"}}]}), "matches[0].path.prefix:"),
        (json!({"matches": [{"path": {"prefix": "/a/*"}}]}), "matches[0].path.prefix: has no wild"),
        (json!({"matches": [{"method": "get"}]}), "matches[0].method:"),
        (
            json!({"matches": [{"headers": {"A": "1", "a": "2"}}]}),
            "matches[0].headers.a: appears twice",
        ),
        (json!({"backends": [{"weight": 0}]}), "backends: at least one"),
        (json!({"redirect": {}}), "redirect: would lead to the same URL"),
        (json!({"redirect": {"path": "//other"}}), "redirect.path:"),
        (json!({"redirect": {"path": "/"}, "backends": [{}]}), "redirect: forwards nothing"),
        (json!({"rewrite": {"host": "a/b"}}), "rewrite.host:"),
        (json!({"rewrite": {"path": "/", "prefix": "/"}}), "rewrite.prefix:"),
        (
            json!({"rewrite": {"prefix": "/"}, "matches": [{"path": {"exact": "/"}}]}),
            "rewrite.prefix:",
        ),
        (
            json!({"request_headers": {"set": {"Host": "a"}}}),
            "request_headers.set.Host: must not be",
        ),
        (
            json!({"response_headers": {"remove": ["content-length"]}}),
            "response_headers.remove[0]:",
        ),
        (
            json!({"request_headers": {"set": {"a": ""}, "remove": ["A"]}}),
            "request_headers.remove[0]:",
        ),
        (json!({"try_timeout_ms": 60_001}), "try_timeout_ms:"),
        (json!({"hedge_after_ms": 1, "retries": {"max": 0}}), "hedge_after_ms:"),
        (json!({"retries": {"statuses": [503, 200]}}), "retries.statuses[1]:"),
        (json!({"rate_limit": {}}), "rate_limit.per_second:"),
    ] {
        let manifest = json!({"routes": {"a": {"rules": [{"name": "first"}, rule]}}});
        assert_error(parse(&manifest), &format!("routes.a.rules[1].{error}"));
    }
    assert_error(RouteTable::parse(br#"{"trial":{"nodes":[0]}}"#), "trial.nodes[0]:");
}

#[test]
fn steps_must_ascend_and_names_be_unique() {
    let canary =
        |steps| parse(&json!({"canaries": {"a": {"to": {"service": "b"}, "steps": steps}}}));
    let step = json!({"percent": 5, "seconds": 1});
    assert_error(canary(json!([step, step])), "canaries.a.steps[1].percent: must exceed");
    assert_error(canary(json!([step, {"percent": 6}])), "canaries.a.steps[1].seconds: is required");
    assert_error(canary(json!([])), "canaries.a.steps: must have at least");
    assert_error(
        Manifest::parse(br#"{"services":{"a":{},"a":{}}}"#),
        "services.a: 'a' appears twice",
    );
    assert_error(Manifest::parse(br#"{"services":{"a":{},"B":{}}}"#), "services.B: a name has");
}

#[track_caller]
fn assert_limit(max: usize, field: &str, manifest: impl Fn(usize) -> Value) {
    parse(&manifest(max)).unwrap();
    assert_error(parse(&manifest(max + 1)), field);
    assert_error(parse(&manifest(max * 4)), field);
}

#[test]
fn lists_and_texts_have_limits() {
    let empty = |count| vec![json!({}); count];
    let table = |rules| json!({"routes": {"a": {"rules": rules}}});
    assert_limit(32, "routes.a.rules: must have at most 32", |count| table(json!(empty(count))));
    for (list, max) in [("matches", 8), ("backends", 8), ("mirrors", 4)] {
        assert_limit(max, &format!("routes.a.rules[0].{list}:"), |count| {
            table(json!([{list: empty(count)}]))
        });
    }
    assert_limit(10, "canaries.a.steps:", |count| {
        let steps: Vec<_> =
            (1..=count).map(|percent| json!({"percent": percent, "seconds": 1})).collect();
        json!({"canaries": {"a": {"to": {"service": "b"}, "steps": steps}}})
    });
    assert_limit(256, "instances.a.b.metadata:", |bytes| {
        let metadata = json!({"k": "v".repeat(bytes - 3)});
        json!({"instances": {"a": {"b": {"address": "host:1", "metadata": metadata}}}})
    });
    let named = |count, value: Value| {
        (0..count).map(|n| (format!("n{n}"), value.clone())).collect::<Value>()
    };
    assert_limit(256, "services: must have", |count| json!({"services": named(count, json!({}))}));
    assert_limit(
        31,
        "routes",
        |count| json!({"routes": named(count, json!({"rules": empty(32)}))}),
    );
    let instances = named(256, json!({"address": "host:1"}));
    assert_limit(16, "instances", |count| json!({"instances": named(count, instances.clone())}));
    assert_error(RouteTable::parse(&[b' '; 65_537]), "must have at most 65536 bytes");
}

#[test]
fn damaged_json_is_refused_or_survives_the_compact_form() {
    let json = everything().to_string().into_bytes();
    let mut prng = Prng::new(1);
    for length in 1..json.len() {
        assert!(Manifest::parse(&json[..length]).is_err());
        let mut damaged = json.clone();
        damaged[length] = prng.below(256) as u8;
        if let Ok(manifest) = Manifest::parse(&damaged) {
            assert_eq!(Manifest::parse(manifest.to_json().as_bytes()), Ok(manifest));
        }
    }
}

#[test]
fn limits_and_checks_of_a_service_are_validated() {
    let day = 86_400_000;
    for (field, max) in [
        ("timeout_ms", day),
        ("idle_timeout_ms", day),
        ("try_timeout_ms", 60_000),
        ("streams_max", 1_000_000),
        ("head_max_bytes", 128 << 10),
    ] {
        assert_limit(
            max,
            &format!("services.a.{field}:"),
            |value| json!({"services": {"a": {field: value}}}),
        );
    }
    for (json, error) in [
        (r#"{"head_max_bytes":1023}"#, "head_max_bytes: must be between 1024"),
        (r#"{"connect_timeout_ms":9}"#, "connect_timeout_ms: must be between 10 and 60000, or 0"),
        (r#"{"check":{"grpc":true}}"#, "check.grpc: needs the protocol"),
        (r#"{"check":{"grpc_service":"a"}}"#, "check.grpc_service: needs grpc"),
        (r#"{"protocol":"grpc","check":{"grpc":true,"path":"/"}}"#, "check.path: must not"),
    ] {
        assert_error(TrafficPolicy::parse(json.as_bytes()), error);
    }
}

#[test]
fn a_misspelt_address_is_not_taken_for_a_dns_name() {
    let parse = |text: &str| text.parse::<crate::Location>().map(|it| it.to_string());
    assert_eq!(parse("My_DB.Example.com.:5432").unwrap(), "my_db.example.com:5432");
    for text in
        "db db: db:0 db:+1 db:65536 :1 10.0.0:1 10.0.0.256:1 HOST:1 a..b:1 -a:1 http://a:1 a.mesh:1"
            .split(' ')
    {
        assert!(parse(text).is_err(), "{text}");
    }
    assert_limit(253, "instances.a.b.address:", |bytes| {
        let address = "a.".repeat(120) + &"b".repeat(bytes - 240) + ":1";
        json!({"instances": {"a": {"b": {"address": address}}}})
    });
}
