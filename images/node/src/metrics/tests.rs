//! Tests of the page of a whole node.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};

use base::Duration;
use traffic::Latencies;

use super::*;
use crate::tests::world::World;

fn page() -> String {
    let (header, page) = World::start().request("GET", "/metrics");
    assert!(header.contains("200 OK"), "{header}");
    page
}

#[test]
fn every_metric_is_described_once_and_complete() {
    let page = page();
    let mut kinds = BTreeMap::new();
    let (mut last, mut samples) = ("", BTreeMap::new());
    for line in page.lines() {
        if let Some(described) = line.strip_prefix("# TYPE ") {
            let (name, kind) = described.split_once(' ').expect("a name and a type");
            assert_eq!(kinds.insert(name, kind), None, "{name}");
            last = name;
        } else if !line.starts_with('#') {
            let (sample, value) = line.rsplit_once(' ').expect("a sample and its value");
            assert!(sample.starts_with(last), "{sample} is not below its description");
            assert!(samples.insert(sample, value).is_none(), "{sample}");
        }
    }
    assert_eq!(page.matches("# HELP ").count(), kinds.len());
    for (name, _) in kinds.iter().filter(|(_, kind)| ["summary", "histogram"].contains(kind)) {
        for suffix in ["_sum", "_count"] {
            let name = format!("{name}{suffix}");
            assert!(samples.keys().any(|sample| sample.starts_with(&name)), "{name}");
        }
    }
    let turns = samples["coterie_turn_seconds_count"];
    assert_eq!(samples["coterie_turn_seconds_bucket{le=\"+Inf\"}"], turns);
    assert_eq!(samples["coterie_turn_seconds_bucket{le=\"0.0001\"}"], turns);
}

#[test]
fn latencies_are_written_in_seconds() {
    let mut latencies = Latencies::new();
    for span in [Duration::from_micros(100), Duration::from_millis(7), Duration::from_secs(2)] {
        latencies.record(span.as_nanos());
    }
    let mut page = Page::default();
    super::histogram(&mut page, "a", "b=\"c\"", &latencies);
    super::summary(&mut page, "d", "", &latencies);
    let expected = "a_bucket{b=\"c\",le=\"0.0001\"} 1\na_bucket{b=\"c\",le=\"0.0005\"} 1\n\
        a_bucket{b=\"c\",le=\"0.001\"} 1\na_bucket{b=\"c\",le=\"0.005\"} 1\n\
        a_bucket{b=\"c\",le=\"0.01\"} 2\na_bucket{b=\"c\",le=\"0.05\"} 2\n\
        a_bucket{b=\"c\",le=\"0.1\"} 2\na_bucket{b=\"c\",le=\"0.5\"} 2\n\
        a_bucket{b=\"c\",le=\"+Inf\"} 3\na_sum{b=\"c\"} 2.0071\na_count{b=\"c\"} 3\n";
    let text = page.into_text();
    let summary = text.strip_prefix(expected).expect("the histogram comes first");
    assert!(summary.starts_with("d{quantile=\"0.5\"} 0.00"), "{summary}");
    assert!(summary.ends_with("d{quantile=\"0.99\"} 2.0\nd_sum 2.0071\nd_count 3\n"), "{summary}");
}

/// Runs promtool. Returns whether it succeeds.
fn promtool(words: &[&str], input: &str) -> bool {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/promtool");
    let child = Command::new(program).args(words).stdin(Stdio::piped()).spawn();
    let mut child = child.expect("the script is there");
    // If it does not read its input, it has failed already.
    let _ = child.stdin.take().expect("its input").write_all(input.as_bytes());
    child.wait().expect("it ends").success()
}

#[test]
#[ignore = "needs promtool, which scripts/promtool downloads"]
fn promtool_has_no_objections() {
    assert!(promtool(&["check", "metrics"], &page()));
}

#[test]
fn the_metrics_of_the_store_are_never_stale() {
    let mut world = World::start();
    let client = world.connect();
    let put = "PUT /v1/kv/a HTTP/1.1\r\nHost: node\r\nContent-Length: 1\r\n\r\nv";
    let get = "GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n";
    let pages = world.send(client, &[get, put, get].concat());
    let keys = pages.lines().filter_map(|line| line.strip_prefix("coterie_kv_keys "));
    assert_eq!(Vec::from_iter(keys), ["0", "1"]);
}
