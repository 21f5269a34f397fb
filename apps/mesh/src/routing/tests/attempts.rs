//! Retries, their budget, and counters.

use base::Instant;
use proxy::AttemptKind::{First, Hedge, Retry, Unsent};
use proxy::{AttemptKind, Outcome};
use serde_json::json;

use super::{START, forward, node, plain_router, router, table};
use crate::routing::Router;
use crate::routing::budget::RESERVE;

/// How many of so many requests get a second attempt.
fn admitted(router: &mut Router, requests: u64, kind: AttemptKind) -> u64 {
    let admit = |_: &u64| {
        let mut routed = forward(router, "GET /").0;
        router.admit_attempt(&mut routed, kind, START)
    };
    (0..requests).filter(admit).count() as u64
}

#[test]
fn attempts_are_limited_for_each_request() {
    let mut router = router(json!([{"retries": {"statuses": [503]}, "hedge_after_ms": 5}]));
    let mut get = forward(&mut router, "GET /").0;
    assert!(get.retries_status(503) && !get.retries_status(500));
    let admitted = [First, Hedge, Retry, Retry].map(|it| router.admit_attempt(&mut get, it, START));
    assert_eq!(admitted, [true, true, true, false]);
    assert!(!get.retries_status(503));

    let mut post = forward(&mut router, "POST /").0;
    assert_eq!(post.plan(proxy::Plan::UNLIMITED).hedge_after, None);
    assert!(!post.retries_status(503) && !router.admit_attempt(&mut post, Retry, START));
    assert_eq!((0..300).filter(|_| router.admit_attempt(&mut post, Unsent, START)).count(), 5);
}

#[test]
fn the_budget_is_a_reserve_and_a_percentage_and_recovers() {
    let mut router = plain_router();
    assert_eq!(admitted(&mut router, 5_000, Retry), RESERVE + 1_000);
    assert_eq!(admitted(&mut router, 10, Unsent), 10);
    assert_eq!(router.rules().next().unwrap().1.retries_refused, 4_000 - RESERVE);
    let routed = forward(&mut router, "GET /").0;
    let mut retries_at = |millis| {
        let now = Instant::from_millis(millis);
        (0..999).filter(|_| router.admit_attempt(&mut routed.clone(), Retry, now)).count() as u64
    };
    assert_eq!([retries_at(0), retries_at(9_999), retries_at(10_000)], [2, 0, RESERVE]);
}

#[test]
fn hedges_leave_room_for_the_retries_after_a_crash() {
    let mut router = router(json!([{"retries": {"budget_percent": 0}}]));
    assert_eq!(admitted(&mut router, 1_000, Hedge), RESERVE / 2);
    assert_eq!(admitted(&mut router, 2 * 64, Retry), 2 * 64);
}

#[test]
fn counters_follow_a_rule_that_moves() {
    let rule = json!({"matches": [{"method": "GET"}]});
    let mut router = router(json!([rule]));
    let mut routed = forward(&mut router, "GET /").0;
    router.update(node(1), Some(&table(json!([{"name": "new"}, rule]))), None, START);
    router.finish(routed.rule, Outcome { status: Some(999), failure: None });
    let counts = router.rules().map(|(label, it)| format!("{label} {:?}", it.by_status_class));
    assert_eq!(counts.collect::<Vec<_>>(), ["new [0, 0, 0, 0, 0]", "rules[1] [0, 0, 0, 0, 1]"]);

    router.update(node(1), Some(&table(json!([]))), None, START);
    assert!(router.admit_attempt(&mut routed, Retry, START));
    router.finish(routed.rule, Outcome { status: None, failure: None });
    router.check_invariants();
}
