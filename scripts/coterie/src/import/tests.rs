//! Limits and invalid input. The test `etcd-import` in `tests/vm` has real servers.

use std::io::Read;

use base::limits::{STORED_KEY_MAX_BYTES, STORED_VALUE_MAX_BYTES};
use serde_json::{Value, json};

use super::gateway::{EXHAUSTED, Item, RESPONSE_MAX_BYTES, Refusal, encode};
use super::*;

impl<F: Fn(Value) -> Result<Value>> Gateway for F {
    fn post(&self, _: &str, body: &str) -> Result<Value> {
        self(serde_json::from_str(body)?)
    }
}

/// A server that answers everything with these keys.
fn having(items: &[Value]) -> impl Gateway + use<> {
    let page = json!({ "kvs": items, "count": items.len() });
    move |_| Ok(page.clone())
}

fn item(key: &str, value_bytes: usize, lease: i64) -> Value {
    let key = encode(key.as_bytes());
    let value = encode(&vec![0; value_bytes]);
    json!({ "key": key, "value": value, "lease": lease.to_string(), "mod_revision": "7" })
}

fn read(server: &dyn Gateway, bytes_max: u64) -> Result<(Contents, Report)> {
    let mut report = Report::default();
    Ok((Contents::read(server, b"", bytes_max, &mut report)?, report))
}

#[test]
fn what_is_too_large_is_counted_but_not_kept() {
    let keys = [0, 1, 100_000].map(|more| item(&"a".repeat(STORED_KEY_MAX_BYTES + more), 0, 0));
    let values =
        [0, 1, 500_000].map(|more| item(&format!("b{more}"), STORED_VALUE_MAX_BYTES + more, 0));
    let server = having(&[keys, values].concat());
    let (contents, report) = read(&server, u64::MAX).unwrap();
    let counts = [Problem::LongKeys, Problem::LargeValues].map(|it| report.problems[&it].count);
    assert_eq!((contents.items.len(), counts), (2, [2, 2]));
    assert_eq!(
        report.problems[&Problem::LargeValues].lines(),
        ["b1 (1572865 bytes)", "b500000 (2072864 bytes)"]
    );
    let mut old = Report::default();
    contents.check_old_limits(&mut old);
    assert_eq!(old.problems[&Problem::LongKeys].bytes, [STORED_KEY_MAX_BYTES]);
    assert_eq!(old.problems[&Problem::LargeValues].lines(), ["b0 (1572864 bytes)"]);
    let first = cost(&contents.items[0]);
    for (bytes_max, kept) in [(first, 1), (first - 1, 0), (0, 0)] {
        let (contents, short) = read(&server, bytes_max).unwrap();
        assert_eq!((contents.items.len(), short.needed_bytes), (kept, report.needed_bytes));
    }
}

#[test]
fn values_and_leases_are_compared() {
    let source = having(&["a", "b", "c", "d", "f"].map(|key| item(key, 1, 0)));
    let (contents, _) = read(&source, u64::MAX).unwrap();
    let target = having(&[item("b", 1, 0), item("c", 2, 0), item("d", 1, -5), item("e", 1, 0)]);
    let found = contents.compare(&target, Scan::Latest).unwrap();
    let changes = Vec::from_iter(found.changes.iter().map(|(it, revision)| (it.key[0], *revision)));
    assert_eq!(changes, [(b'a', 0), (b'c', 7), (b'd', 7), (b'f', 0)]);
    assert!(matches!(&found.extra[..], [only] if only.key == b"e"));
}

#[test]
fn keys_of_a_lease_that_has_ended_are_left_out() {
    let source = having(&[item("a", 1, 0), item("b", 1, 1), item("c", 1, 2)]);
    let (mut contents, mut report) = read(&source, u64::MAX).unwrap();
    let leases = |it: Value| Ok(json!({ "grantedTTL": (it["ID"] == "2").then_some("9") }));
    contents.read_leases(&leases, &mut report).unwrap();
    assert_eq!((report.keys, report.expired, contents.leases), (2, 1, [(2, 9)].into()));
}

#[test]
fn the_keys_of_a_lease_are_limited_in_old_clusters() {
    for more in [0, 1, 100_000] {
        let items = vec![Item { lease: 1, ..Item::default() }; contents::OLD_LEASE_KEYS_MAX + more];
        let mut contents = Contents { items, ..Contents::default() };
        let mut report = Report::default();
        contents.read_leases(&|_| Ok(json!({ "grantedTTL": "9" })), &mut report).unwrap();
        assert!(report.problems.is_empty());
        contents.check_old_limits(&mut report);
        assert_eq!(report.problems.contains_key(&Problem::LargeLeases), more > 0);
    }
}

#[test]
fn many_large_values_are_named() {
    let mut report = Report::default();
    (0..1_002).for_each(|it| report.note_size(Problem::LargeValues, b"k", it));
    let lines = report.problems[&Problem::LargeValues].lines();
    assert_eq!(lines[999..], ["k (999 bytes)", "and 2 more"]);
}

#[test]
fn pages_shrink_and_must_advance() {
    let narrow = |request: Value| match request["limit"].as_u64() {
        Some(2..) => Err(Refusal(EXHAUSTED, String::new()).into()),
        _ => Ok(json!({})),
    };
    assert!(read(&narrow, 0).is_ok());
    for (page, expected) in [
        (json!({ "more": true }), "empty"),
        (json!({ "more": true, "kvs": [item("a", 0, 0)] }), "out of order"),
        (json!({ "kvs": [{ "key": "?" }] }), "invalid key"),
        (json!({ "count": "-2" }), "0 of -2"),
    ] {
        let error = read(&|_| Ok(page.clone()), 0).err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn responses_are_bounded_and_errors_have_codes() {
    let fits = |bytes| gateway::read_bounded(std::io::repeat(0).take(bytes)).is_ok();
    assert!(fits(RESPONSE_MAX_BYTES) && !fits(RESPONSE_MAX_BYTES + 1) && !fits(u64::MAX));
    for (status, body, code, text) in [
        (400, r#"{"error":"x","message":"a\u001b","code":11}"#, 11, "a?"),
        (200, r#"{"result":{"header":{}}} {"error":{"grpc_code":14,"message":"b"}}"#, 14, "b"),
        (503, "later\n", 14, "status 503: later"),
        (404, "", 0, "gateway"),
        (200, "{}", 0, "gateway"),
        (200, &"[".repeat(100_000), 0, "gateway"),
    ] {
        let error = gateway::parse(status, body.as_bytes()).unwrap_err();
        assert!(
            gateway::code(&error) == Some(code) && error.to_string().ends_with(text),
            "{error}"
        );
    }
}

#[test]
fn a_large_value_has_a_transaction_of_its_own() {
    let small = Item::default();
    let large = Item { value: "a".repeat(1 << 20), ..Item::default() };
    let changes = [vec![(&small, 0); 129], vec![(&large, 0), (&small, 0)]].concat();
    assert_eq!(Vec::from_iter(batches(&changes).map(<[_]>::len)), [128, 1, 1, 1]);
}

#[test]
fn prefixes_and_urls() {
    assert_eq!(gateway::bounds(b""), [[0], [0]]);
    assert_eq!(gateway::bounds(b"a\xff")[1], b"b");
    assert_eq!(gateway::bounds(b"\xff"), [[255], [0]]);
    let origin = |url: &str, has_ca: bool| {
        let cacert = has_ca.then(Default::default);
        source::Options { url: url.into(), cacert, ..Default::default() }.origin().ok()
    };
    assert_eq!(origin("[::1]", false).unwrap(), "http://[::1]:2379");
    assert_eq!(origin("a.example:1/", true).unwrap(), "https://a.example:1");
    assert_eq!(origin("http://a", true), None);
    for url in ["", "a:0", "a:65536", "u:p@a:1", "a,b", "a/v3", "ftp://a", "a\"\nb"] {
        assert_eq!(origin(url, false), None, "{url}");
    }
}
