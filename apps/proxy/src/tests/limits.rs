//! Sizes, times, memory and fairness.

use base::limits::{
    PROXY_CHUNK_EXTENSION_MAX_BYTES, PROXY_CLIENT_IDLE_MS, PROXY_CLIENTS_MAX,
    PROXY_CONNECTION_OPTIONS_MAX, PROXY_FIELDS_MAX, PROXY_HEAD_MAX_BYTES, PROXY_HEAD_TIMEOUT_MS,
    PROXY_HOPS_MAX, PROXY_IDLE_PER_TARGET_MAX, PROXY_INTERIM_RESPONSES_MAX, PROXY_LINGER_MS,
    PROXY_REPLAY_MAX_BYTES, PROXY_SLOW_CLIENT_MS,
};

use super::{Bench, GET, MESH_PORT, OK, POST, forwarding, get_with, instance};
use crate::Failure;
use crate::testing::PeerState;

/// Checks that a request is forwarded at a limit, and refused above it.
fn check_limit(limit: usize, request: impl Fn(usize) -> String, status: u16, failure: Failure) {
    let (mut bench, client, server) = forwarding(&request(limit));
    assert_eq!(bench.answer(server, OK, client), OK);
    for size in [limit + 1, 10 * limit] {
        let client = bench.request(request(size));
        bench.expect_failure(client, status, failure);
    }
}

#[test]
fn heads_and_chunk_extensions_are_limited() {
    let padded = |bytes: usize| get_with(&format!("A: {}\r\n", "x".repeat(bytes - GET.len() - 5)));
    check_limit(PROXY_HEAD_MAX_BYTES, padded, 431, Failure::BadRequest);
    let fields = |count| get_with(&"A: 1\r\n".repeat(count - 1));
    check_limit(PROXY_FIELDS_MAX, fields, 431, Failure::BadRequest);
    let options = |count| get_with(&format!("Connection: {}\r\n", "a,".repeat(count)));
    check_limit(PROXY_CONNECTION_OPTIONS_MAX, options, 431, Failure::BadRequest);
    let hops = |count| get_with(&"Via: 1.1 other, 2 coterie-7\r\n".repeat(count));
    check_limit(PROXY_HOPS_MAX - 1, hops, 508, Failure::Loop);
    let extended = |bytes: usize| {
        get_with("Transfer-Encoding: chunked\r\n") + "0;" + &"x".repeat(bytes - 1) + "\r\n\r\n"
    };
    check_limit(PROXY_CHUNK_EXTENSION_MAX_BYTES, extended, 400, Failure::BadRequest);
}

#[test]
fn interim_responses_are_limited() {
    let limit = PROXY_INTERIM_RESPONSES_MAX;
    for (count, status) in [(limit, 200), (limit + 1, 502), (10 * limit, 502)] {
        let (mut bench, _, server) = forwarding(GET);
        bench.write(server, "HTTP/1.1 102 Processing\r\n\r\n".repeat(count) + OK);
        assert_eq!(bench.script.outcomes[0].status, Some(status));
    }
}

#[test]
fn only_a_small_body_is_kept_and_only_while_memory_allows() {
    let limit = PROXY_REPLAY_MAX_BYTES;
    for (bytes, memory_bytes, is_retried) in [
        (limit, 1 << 20, true),
        (limit + 1, 1 << 20, false),
        (10 * limit, 1 << 20, false),
        (limit, limit, false),
    ] {
        let mut bench = Bench::with(4_096, memory_bytes);
        bench.script.plan.is_repeatable = true;
        let (client, server, _) = bench.forward(&get_with("Transfer-Encoding: chunked\r\n"));
        bench.pump(
            client,
            format!("{bytes:x}\r\n{}\r\n0\r\n\r\n", "x".repeat(bytes)).as_bytes(),
            server,
        );
        bench.reset(server);
        assert_eq!(bench.network.accept().is_some(), is_retried);
    }
}

#[test]
fn a_slow_head_and_an_idle_client_are_timed_out() {
    let mut bench = Bench::new();
    let (idle, _) = bench.warm_up();
    let slow = bench.request("GET");
    bench.pass(PROXY_HEAD_TIMEOUT_MS - 1);
    assert_eq!(bench.answer(slow, " /", slow), "");
    bench.pass(1);
    bench.expect_failure(slow, 408, Failure::BadRequest);
    bench.pass(PROXY_LINGER_MS - 1);
    bench.expect_state(slow, PeerState::Finished);
    bench.pass(1);
    bench.expect_state(slow, PeerState::Reset);
    bench.pass(PROXY_CLIENT_IDLE_MS - PROXY_HEAD_TIMEOUT_MS - PROXY_LINGER_MS - 1);
    bench.expect_state(idle, PeerState::Open);
    bench.pass(1);
    bench.expect_state(idle, PeerState::Finished);
}

#[test]
fn a_pool_is_limited() {
    let mut bench = Bench::new();
    let requests: Vec<_> = (0..PROXY_IDLE_PER_TARGET_MAX + 5).map(|_| bench.forward(GET)).collect();
    for (client, server, _) in requests {
        bench.answer(server, OK, client);
    }
    assert_eq!(bench.proxy.status().idle_connections, PROXY_IDLE_PER_TARGET_MAX);
}

#[test]
fn clients_are_limited_and_idle_ones_are_cheap() {
    let mut bench = Bench::new();
    for _ in 1..PROXY_CLIENTS_MAX {
        bench.network.dial(MESH_PORT, instance(9));
    }
    let (last, excess) = (bench.dial(MESH_PORT), bench.dial(MESH_PORT));
    bench.expect_state(last, PeerState::Open);
    bench.expect_state(excess, PeerState::Reset);
    assert!(bench.proxy.status().used_bytes <= 256 * PROXY_CLIENTS_MAX);
    for id in 1..=last.0 {
        bench.network.reset(crate::StreamId(id));
    }
}

#[test]
fn a_thousand_requests_fit_into_the_default_budget() {
    let mut bench = Bench::with(64 * 1_024, super::DEFAULT_BUDGET_BYTES);
    for _ in 0..1_000 {
        let client = bench.network.dial(MESH_PORT, instance(9));
        bench.network.write(client, GET.as_bytes());
    }
    bench.run();
    assert_eq!(bench.proxy.status().requests, 1_000);
}

#[test]
fn a_body_is_read_only_as_fast_as_it_is_taken() {
    let mut bench = Bench::with(4_096, 1 << 20);
    let (client, server, _) = bench.forward(GET);
    let response =
        format!("HTTP/1.1 200 OK\r\ncontent-length: 1000000\r\n\r\n{}", "x".repeat(1_000_000));
    let taken = bench.write(server, &response);
    assert!(taken <= 2 * 4_096 + 512 && bench.proxy.status().used_bytes < 2_048);
    assert!(bench.pump(server, &response.as_bytes()[taken..], client) == response.as_bytes());
}

#[test]
fn a_large_body_does_not_starve_other_requests() {
    let mut bench = Bench::with(8 << 20, 1 << 20);
    let ((_, large, _), (client, small, _)) = (bench.forward(GET), bench.forward(GET));
    bench.network.write(large, b"HTTP/1.1 200 OK\r\n\r\n");
    bench.network.write(large, &vec![0; 4 << 20]);
    bench.network.write(small, OK.as_bytes());
    assert!(bench.network.step(&mut bench.proxy, &mut bench.script, bench.now));
    assert_eq!(bench.network.read(client, 100), OK.as_bytes());
}

#[test]
fn slow_clients_do_not_lock_out_quick_ones() {
    const BUDGET_BYTES: usize = 64 * 1_024;
    let padding = format!("A: {}\r\n", "x".repeat(4_000));
    for slow in [
        format!("GET / HTTP/1.1\r\n{padding}"),
        get_with(&format!("{padding}Content-Length: 9\r\n")),
    ] {
        let mut bench = Bench::with(8_192, BUDGET_BYTES);
        for _ in 0..50 {
            bench.request(&slow);
            assert!(bench.proxy.status().used_bytes <= BUDGET_BYTES);
        }
        while bench.network.accept().is_some() {}
        bench.pass(PROXY_SLOW_CLIENT_MS);
        // The slow clients that wait before it are admitted and dropped in their turn.
        let client = bench.request(POST);
        let server = loop {
            match bench.network.accept() {
                Some((server, _)) if bench.read(server).ends_with("body") => break server,
                Some(_) => {}
                None => bench.pass(PROXY_SLOW_CLIENT_MS),
            }
            assert_eq!(bench.read(client), "");
            bench.expect_state(client, PeerState::Open);
        };
        assert_eq!(bench.answer(server, OK, client), OK);
        assert!(bench.proxy.status().evicted_total > 0);
    }
}
