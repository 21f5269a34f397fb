//! Bursts that exceed the node's connections or the memory budget.

use base::limits::{PROXY_ADMISSION_WAIT_MS, PROXY_QUEUE_RETRY_MS, PROXY_SLOW_CLIENT_MS};
use base::{Duration, Prng};

use super::{Bench, GET, MESH_PORT, OK, POST, instance};
use crate::AttemptKind::First;
use crate::AttemptOutcome::Cancelled;
use crate::testing::PeerState;
use crate::{Failure, StreamId};

/// Lets the instances answer all requests that have arrived.
fn answer_all(bench: &mut Bench, servers: &mut Vec<StreamId>) {
    servers.extend(core::iter::from_fn(|| bench.network.accept()).map(|(id, _)| id));
    servers.retain(|server| bench.network.state(*server) == PeerState::Open);
    for server in servers {
        if !bench.network.read(*server, usize::MAX).is_empty() {
            bench.network.write(*server, OK.as_bytes());
        }
    }
    bench.run();
}

/// Sends requests until one has to wait for memory. Returns that client, and the instances of the others.
fn fill_memory(bench: &mut Bench) -> (StreamId, Vec<StreamId>) {
    let mut servers = Vec::new();
    loop {
        let client = bench.request(GET);
        match bench.network.accept() {
            Some((server, _)) => servers.push(server),
            None => return (client, servers),
        }
    }
}

#[test]
fn a_thousand_clients_take_turns_on_the_connections_that_are_left() {
    let mut bench = Bench::with(4_096, 1 << 20);
    bench.network.streams_max = 1_024;
    bench.script.spread = Some(Prng::new(1));
    let mut clients: Vec<_> =
        (0..1_000).map(|_| (bench.network.dial(MESH_PORT, instance(9)), 0)).collect();
    let request = |client: StreamId| [GET, POST][client.0 as usize % 2].as_bytes();
    for (client, _) in &clients {
        bench.network.write(*client, request(*client));
    }
    bench.run();
    assert!(bench.proxy.status().requests < 900, "some clients wait for memory");
    let mut servers = Vec::new();
    // At this pace, both waits are long enough for a client to be mistaken for a slow one.
    for _ in 0..250 {
        bench.pass(35);
        answer_all(&mut bench, &mut servers);
        for (client, responses) in &mut clients {
            let response = bench.network.read(*client, usize::MAX);
            if !response.is_empty() {
                assert_eq!(String::from_utf8(response).unwrap(), OK);
                *responses += 1;
                bench.network.write(*client, request(*client));
            }
        }
        bench.run();
    }
    assert!(clients.iter().all(|(_, responses)| *responses >= 4));
    assert!(bench.script.outcomes.iter().all(|outcome| outcome.failure.is_none()));
    let status = bench.proxy.status();
    assert_eq!((status.overloaded_total, status.evicted_total), (0, 0));
    assert!(status.opened_total < status.requests_total / 4, "{status:?}");
    for (client, _) in clients {
        bench.network.reset(client);
    }
    bench.run();
    assert_eq!((bench.proxy.status().requests, bench.proxy.status().client_connections), (0, 0));
}

#[test]
fn the_wait_for_a_connection_ends_with_503_and_blames_no_instance() {
    for (timeout_ms, limit_ms) in [(60_000, 2_000), (700, 700)] {
        let mut bench = Bench::new();
        bench.network.streams_max = 1;
        bench.script.plan.timeout = Some(Duration::from_millis(timeout_ms));
        bench.script.plan.attempt_timeout = Some(Duration::from_millis(100));
        let client = bench.request(GET);
        bench.pass(limit_ms - 1);
        assert_eq!(bench.read(client), "");
        bench.pass(1);
        bench.expect_failure(client, 503, Failure::Overloaded);
        bench.expect_attempts(&[(First, Cancelled)]);
    }
}

#[test]
fn room_that_others_free_goes_to_the_first_waiter_that_is_still_there() {
    let mut bench = Bench::new();
    bench.network.streams_max = 0;
    let [gone, first, second] = [GET; 3].map(|request| bench.request(request));
    bench.reset(gone);
    bench.expect_outcome(None, Some(Failure::ClientGone));
    bench.network.streams_max = 3;
    bench.pass(PROXY_QUEUE_RETRY_MS);
    let server = bench.accept();
    assert_eq!(bench.answer(server, OK, first), OK);
    assert_eq!(bench.answer(server, OK, second), OK);
}

#[test]
fn a_health_check_never_waits_and_finds_a_spare_connection() {
    let mut bench = Bench::new();
    bench.network.streams_max = 50;
    for _ in 0..40 {
        bench.network.dial(MESH_PORT, instance(9));
    }
    for client in 1..=40 {
        bench.write(StreamId(client), GET);
    }
    bench.start_local(None);
    bench.expect_outcome(None, Some(Failure::Overloaded));
    answer_all(&mut bench, &mut Vec::new());
    bench.start_local(None);
    assert_eq!(bench.script.established, 1);
}

#[test]
fn the_wait_for_memory_ends_with_503() {
    let mut bench = Bench::with(4_096, 32 * 1_024);
    let (client, _) = fill_memory(&mut bench);
    bench.pass(PROXY_ADMISSION_WAIT_MS - 1);
    assert_eq!(bench.read(client), "");
    bench.pass(1);
    bench.expect_failure(client, 503, Failure::Overloaded);
    let status = bench.proxy.status();
    assert!(status.requests > 10 && status.used_bytes <= 32 * 1_024);
    assert_eq!((status.overloaded_total, status.evicted_total), (1, 0));
}

#[test]
fn memory_goes_to_the_first_waiter_that_is_still_there() {
    let mut bench = Bench::with(4_096, 32 * 1_024);
    let (gone, servers) = fill_memory(&mut bench);
    bench.request(POST);
    bench.request(GET);
    bench.pass(2 * PROXY_SLOW_CLIENT_MS);
    bench.reset(gone);
    let mut forwarded = String::new();
    for server in servers {
        bench.read(server);
        bench.write(server, OK);
        forwarded += &bench.read(server);
    }
    assert!(forwarded.starts_with("POST") && forwarded.matches("GET").count() == 1, "{forwarded}");
}
