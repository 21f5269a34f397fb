//! Pools, retries, timeouts, hedges, mirrors and local requests.

use base::Duration;

use super::{Bench, COMPLETED, GET, OK, POST, forwarding, instance};
use crate::AttemptKind::{First, Hedge, Retry, Unsent};
use crate::AttemptOutcome::{Cancelled, Failed};
use crate::testing::{Listener, PeerState};
use crate::{Failure, RequestHead};

const BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 4\r\n\r\nbusy";

fn repeatable() -> Bench {
    let mut bench = Bench::new();
    bench.script.plan.is_repeatable = true;
    bench
}

#[test]
fn any_request_is_sent_elsewhere_if_it_cannot_connect() {
    let mut bench = Bench::new();
    bench.network.listen(instance(0), Listener::Refuses);
    bench.network.listen(instance(1), Listener::Silent);
    let client = bench.request(POST);
    bench.pass(1_999);
    assert_eq!(bench.network.accept(), None);
    bench.pass(1);
    let server = bench.accept();
    assert!(bench.read(server).ends_with("body"));
    assert_eq!(bench.answer(server, OK, client), OK);
    let failed = Failed(Failure::ConnectFailed);
    bench.expect_attempts(&[(First, failed), (Unsent, failed), (Unsent, COMPLETED)]);
}

#[test]
fn the_client_gets_the_last_failure_if_no_attempt_follows() {
    for (attempts_max, status, failure) in
        [(0, 503, Failure::NoInstance), (1, 502, Failure::ConnectFailed)]
    {
        let mut bench = Bench::new();
        bench.script.attempts_max = attempts_max;
        bench.network.listen(instance(0), Listener::Refuses);
        let client = bench.request(GET);
        bench.expect_failure(client, status, failure);
    }
}

#[test]
fn a_reset_is_retried_only_if_the_plan_allows_it() {
    let (mut bench, client, server) = forwarding(POST);
    bench.reset(server);
    bench.expect_failure(client, 502, Failure::InstanceReset);

    let mut bench = repeatable();
    let (client, server, request) = bench.forward(POST);
    bench.reset(server);
    let second = bench.accept();
    assert_eq!(bench.read(second), request);
    assert_eq!(bench.answer(second, OK, client), OK);
    bench.expect_attempts(&[(First, Failed(Failure::InstanceReset)), (Retry, COMPLETED)]);
}

#[test]
fn an_unwelcome_response_is_passed_on_when_retries_run_out() {
    let mut bench = repeatable();
    let client = bench.request(POST);
    for expected in ["", "", BUSY] {
        let server = bench.accept();
        assert!(bench.read(server).ends_with("body"));
        assert_eq!(bench.answer(server, BUSY, client), expected);
    }
    bench.expect_attempts(&[(First, Cancelled), (Retry, Cancelled), (Retry, COMPLETED)]);
}

#[test]
fn a_crash_between_a_head_and_a_short_body_is_retried() {
    let mut bench = repeatable();
    let (client, server, _) = bench.forward(GET);
    let head = OK.trim_end_matches("ok");
    assert_eq!(bench.answer(server, head, client), "");
    bench.finish(server);
    let second = bench.accept();
    assert_eq!(bench.answer(second, head, client), "");
    bench.pass(100);
    assert_eq!(bench.read(client), head);
}

#[test]
fn the_head_of_a_streaming_response_is_not_held_back() {
    let mut bench = repeatable();
    let (client, server, _) = bench.forward(GET);
    let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
    assert_eq!(bench.answer(server, head, client), head);
    bench.pass(299_999);
    bench.expect_state(client, PeerState::Open);
    bench.pass(1);
    bench.expect_attempts(&[(First, Failed(Failure::Idle))]);
}

#[test]
fn a_stale_connection_is_replaced_within_the_attempt_if_that_is_safe() {
    let mut bench = Bench::new();
    let (client, server) = bench.warm_up();
    let request = bench.answer(client, GET, server);
    bench.finish(server);
    let fresh = bench.accept();
    assert_eq!(bench.read(fresh), request);
    assert_eq!(bench.answer(fresh, OK, client), OK);
    bench.expect_attempts(&[(First, COMPLETED)]);

    bench.write(client, POST);
    bench.finish(fresh);
    bench.expect_failure(client, 502, Failure::InstanceReset);
    assert_eq!(bench.proxy.status().resent_total, 1);
}

#[test]
fn a_connection_that_closes_as_the_request_arrives_is_not_used() {
    let mut bench = Bench::new();
    let (client, server) = bench.warm_up();
    bench.network.write(client, POST.as_bytes());
    bench.finish(server);
    let fresh = bench.accept();
    assert_eq!(bench.answer(fresh, OK, client), OK);
}

#[test]
fn the_newest_idle_connection_is_used_and_the_others_expire() {
    let mut bench = Bench::new();
    let ((client, older, _), (other, newer, _)) = (bench.forward(GET), bench.forward(GET));
    bench.answer(older, OK, client);
    bench.answer(newer, OK, other);
    bench.pass(3_999);
    assert!(bench.answer(client, GET, newer).starts_with("GET"));
    bench.answer(newer, OK, client);
    bench.expect_state(older, PeerState::Open);
    bench.pass(1);
    bench.expect_state(older, PeerState::Finished);
    bench.expect_state(newer, PeerState::Open);
    bench.proxy.close_idle(super::target(0));
    bench.run();
    bench.expect_state(newer, PeerState::Finished);
}

#[test]
fn idle_connections_give_way_when_the_node_is_full() {
    let mut bench = Bench::new();
    let (_, idle) = bench.warm_up();
    bench.network.streams_max = 3;
    bench.dial(super::TCP_PORT);
    bench.accept();
    bench.expect_state(idle, PeerState::Reset);
    let client = bench.request(GET);
    bench.pass(2_000);
    bench.expect_failure(client, 503, Failure::Overloaded);
    bench.expect_attempts(&[(First, Cancelled)]);
}

#[test]
fn timeouts_count_from_the_end_of_the_request() {
    let mut bench = repeatable();
    bench.script.plan.attempt_timeout = Some(Duration::from_secs(40));
    let (client, _, _) = bench.forward(POST.trim_end_matches('y'));
    bench.pass(100_000);
    bench.write(client, "y");
    bench.pass(59_999);
    bench.expect_attempts(&[(First, Failed(Failure::Timeout))]);
    bench.pass(1);
    bench.expect_failure(client, 504, Failure::Timeout);
    bench.expect_attempts(&[(First, Failed(Failure::Timeout)), (Retry, Failed(Failure::Timeout))]);
}

#[test]
fn the_first_response_of_a_hedged_request_wins() {
    for (winner, kinds) in [(0, [Hedge, First]), (1, [First, Hedge])] {
        let mut bench = repeatable();
        bench.script.plan.hedge_after = Some(Duration::from_millis(50));
        bench.script.numbers_attempts = true;
        let (client, first, request) = bench.forward(POST);
        bench.pass(49);
        assert_eq!(bench.network.accept(), None);
        bench.pass(1_000);
        let servers = [first, bench.accept()];
        assert_eq!(bench.read(servers[1]), request.replace("attempt: 1", "attempt: 2"));
        assert_eq!(bench.answer(servers[winner], OK, client), OK);
        bench.expect_state(servers[1 - winner], PeerState::Reset);
        bench.expect_attempts(&[(kinds[0], Cancelled), (kinds[1], COMPLETED)]);
    }
}

#[test]
fn a_hedge_carries_on_alone_if_the_first_attempt_fails() {
    let mut bench = repeatable();
    bench.script.plan.hedge_after = Some(Duration::from_millis(50));
    let (client, first, _) = bench.forward(GET);
    bench.pass(50);
    let second = bench.accept();
    assert_eq!(bench.answer(first, BUSY, client), "");
    assert_eq!(bench.answer(second, OK, client), OK);
    assert_eq!(bench.network.accept(), None);
}

#[test]
fn a_mirror_gets_a_copy_and_delays_nothing() {
    let mut bench = Bench::new();
    bench.script.mirrors = 1;
    let (client, server, request) = bench.forward(POST);
    let mirror = bench.accept();
    assert_eq!(bench.answer(server, OK, client), OK);
    assert_eq!(bench.read(mirror), request);
    assert_eq!(bench.answer(mirror, BUSY, client), "");
    bench.expect_outcome(Some(503), None);

    bench.write(client, "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 70000\r\n\r\n");
    bench.pump(client, &[0; 70_000], mirror);
    bench.expect_outcome(None, Some(Failure::Overloaded));
}

#[test]
fn local_requests_need_no_client() {
    let mut bench = Bench::new();
    let head = RequestHead { method: "GET".into(), target: "/up".into(), ..RequestHead::default() };
    bench.start_local(Some(head));
    let server = bench.accept();
    assert_eq!(bench.read(server), "GET /up HTTP/1.1\r\nhost: \r\n\r\n");
    bench.write(server, OK);
    bench.expect_outcome(Some(200), None);

    bench.start_local(None);
    let probed = bench.accept();
    bench.expect_state(probed, PeerState::Finished);
    bench.expect_outcome(None, None);
    assert_eq!((bench.script.established, bench.proxy.status().idle_connections), (1, 1));
}
