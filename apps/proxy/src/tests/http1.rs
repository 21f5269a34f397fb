//! Requests and responses in HTTP/1.1 and HTTP/1.0.

use super::{Bench, COMPLETED, GET, HOP, MESH_PORT, OK, POST, forwarding, get_with};
use crate::testing::PeerState;
use crate::{AttemptKind, AttemptOutcome, Failure};

#[test]
fn messages_are_rebuilt_without_hop_by_hop_fields() {
    let mut bench = Bench::new();
    let (client, server, request) = bench.forward(
        "GET /a?b HTTP/1.1\r\nHOST: a:1\r\nX-Kept:  1 \r\nX-Secret: 1\r\nConnection: x-secret, TE\r\n\
         TE: gzip, trailers\r\nKeep-Alive: 5\r\nProxy-Connection: close\r\nProxy-Authorization: x\r\n\r\n",
    );
    let hop = HOP.replace("host: a", "host: a:1");
    let te = "connection: te\r\nte: trailers\r\n";
    assert_eq!(request, format!("GET /a?b HTTP/1.1\r\nhost: a:1\r\nx-kept: 1\r\n{hop}{te}\r\n"));
    let response =
        "HTTP/1.1 200\r\nConnection: a\r\nA: 1\r\nKeep-Alive: 5\r\nContent-Length: 2\r\n\r\nok";
    assert_eq!(bench.answer(server, response, client), OK);
    bench.expect_attempts(&[(AttemptKind::First, COMPLETED)]);
    bench.expect_outcome(Some(200), None);
}

#[test]
fn an_absolute_target_overrides_the_host() {
    for (target, path) in [("http://b:2/x?y", "/x?y"), ("HTTP://b:2", "/"), ("http://b:2?y", "/?y")]
    {
        let (_, _, request) =
            Bench::new().forward(&format!("GET {target} HTTP/1.1\r\nHost: a\r\n\r\n"));
        let hop = HOP.replace("host: a", "host: b:2");
        assert_eq!(request, format!("GET {path} HTTP/1.1\r\nhost: b:2\r\n{hop}\r\n"));
    }
}

#[test]
fn earlier_hops_are_kept() {
    let fields = "X-Forwarded-For: 1.1.1.1\r\nVia: 1.0 x\r\nX-Forwarded-For: 2.2.2.2\r\n";
    let (_, _, request) = Bench::new().forward(&get_with(fields));
    assert!(
        request.contains("via: 1.0 x\r\nx-forwarded-for: 1.1.1.1, 2.2.2.2, 10.0.0.9\r\n"),
        "{request}"
    );
}

#[test]
fn pipelined_requests_are_served_in_order_on_one_connection() {
    let mut bench = Bench::new();
    let (client, server, first) = bench.forward(&format!("{POST}\r\n{GET}"));
    assert!(first.starts_with("POST") && first.ends_with("content-length: 4\r\n\r\nbody"));
    assert_eq!(bench.answer(server, OK, client), OK);
    assert!(bench.read(server).starts_with("GET"));
    assert_eq!(bench.answer(server, OK, client), OK);
    assert_eq!(bench.proxy.status().opened_total, 1);
}

#[test]
fn chunks_and_trailers_pass_in_both_directions_byte_by_byte() {
    let mut bench = Bench::with(1, 1 << 20);
    let body =
        "transfer-encoding: chunked\r\n\r\n1 ;a=b\r\nx\r\n0\r\nSum: 1\r\nContent-Length: 9\r\n\r\n";
    let rebuilt = "transfer-encoding: chunked\r\n\r\n1\r\nx\r\n0\r\nsum: 1\r\n\r\n";
    let client = bench.dial(MESH_PORT);
    let request = format!("PUT / HTTP/1.1\r\nHost: a\r\n{body}");
    let taken = bench.write(client, &request);
    let server = bench.accept();
    let received = bench.pump(client, &request.as_bytes()[taken..], server);
    assert_eq!(received, format!("PUT / HTTP/1.1\r\nhost: a\r\n{HOP}{rebuilt}").as_bytes());
    let received = bench.pump(server, format!("HTTP/1.1 200 OK\r\n{body}").as_bytes(), client);
    assert_eq!(received, format!("HTTP/1.1 200 OK\r\n{rebuilt}").as_bytes());
}

#[test]
fn a_response_that_ends_by_closing_is_chunked() {
    let (mut bench, client, server) = forwarding(GET);
    let start = bench.answer(server, "HTTP/1.0 200 OK\r\n\r\nok", client);
    assert_eq!(start, "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\n");
    bench.finish(server);
    assert_eq!(bench.read(client), "0\r\n\r\n");
    bench.expect_state(client, PeerState::Open);
    assert_eq!(bench.proxy.status().instance_connections, 0);
}

#[test]
fn old_clients_get_neither_chunks_nor_interim_responses() {
    let mut bench = Bench::new();
    let (client, server, request) =
        bench.forward("GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    assert!(request.contains("via: 1.0 coterie-1"));
    let response = bench.answer(server, &format!("HTTP/1.1 103 Hints\r\n\r\n{OK}"), client);
    assert_eq!(
        response,
        "HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: keep-alive\r\n\r\nok"
    );
    bench.write(client, "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
    assert_eq!(
        bench.answer(server, chunked, client),
        "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nok"
    );
    bench.expect_state(client, PeerState::Finished);
}

#[test]
fn responses_without_a_body_keep_their_length() {
    for (method, status) in
        [("HEAD", "200 OK"), ("GET", "204 No Content"), ("GET", "304 Not Modified")]
    {
        let (mut bench, client, server) =
            forwarding(&format!("{method} / HTTP/1.1\r\nHost: a\r\n\r\n"));
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: 7\r\n\r\n");
        // Except for 204, which must not have one (RFC 9110, section 8.6).
        let expected = response.replace("No Content\r\ncontent-length: 7", "No Content");
        assert_eq!(bench.answer(server, &response, client), expected);
        assert_eq!(bench.proxy.status().idle_connections, 1);
    }
}

#[test]
fn a_client_that_expects_100_gets_it_from_the_instance() {
    let mut bench = Bench::new();
    let (client, server, request) = bench
        .forward("PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n");
    assert!(request.contains("expect: 100-continue"));
    let interim = "HTTP/1.1 100 Continue\r\n\r\n";
    assert_eq!(bench.answer(server, interim, client), interim);
    assert_eq!(bench.answer(client, "x", server), "x");
    assert_eq!(bench.answer(server, OK, client), OK);
}

#[test]
fn an_early_response_arrives_while_the_rest_of_the_request_is_discarded() {
    let mut bench = Bench::with(256, 1 << 20);
    let (client, server, _) =
        bench.forward("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n");
    bench.write(server, "HTTP/1.1 413 No\r\nContent-Length: 0\r\n\r\n");
    assert_eq!(bench.write(client, [0; 50_000]), 50_000);
    assert!(bench.read(client).ends_with("content-length: 0\r\nconnection: close\r\n\r\n"));
    bench.expect_state(client, PeerState::Finished);
    bench.expect_state(server, PeerState::Reset);
    bench.expect_attempts(&[(AttemptKind::First, COMPLETED)]);
}

#[test]
fn a_client_that_closes_its_side_gets_its_response() {
    let (mut bench, client, server) = forwarding(POST);
    bench.finish(client);
    assert_eq!(bench.answer(server, OK, client), OK);
    bench.expect_state(client, PeerState::Finished);
}

#[test]
fn beyond_a_few_half_closed_clients_those_that_have_left_are_found() {
    const LIMIT: usize = base::limits::PROXY_HALF_CLOSED_MAX;
    for count in [LIMIT, LIMIT + 1, 8 * LIMIT] {
        let mut bench = Bench::new();
        let pairs: Vec<_> = (0..count).map(|_| bench.forward(GET)).collect();
        pairs.iter().for_each(|(client, ..)| bench.finish(*client));
        for (number, &(client, server, _)) in pairs.iter().enumerate() {
            let question = if number < LIMIT { "" } else { "HTTP/1.1 100 Continue\r\n\r\n" };
            assert_eq!(bench.read(client), question);
            if number <= LIMIT {
                assert_eq!(bench.answer(server, OK, client), OK);
            } else {
                // So does a closed socket.
                bench.reset(client);
                bench.expect_state(server, PeerState::Reset);
            }
        }
    }
}

#[test]
fn a_client_that_leaves_cancels_its_attempt() {
    for leave in [Bench::reset, Bench::finish] {
        let (mut bench, client, server) = forwarding(POST.trim_end_matches('y'));
        leave(&mut bench, client);
        bench.expect_state(server, PeerState::Reset);
        bench.expect_attempts(&[(AttemptKind::First, AttemptOutcome::Cancelled)]);
        bench.expect_outcome(None, Some(Failure::ClientGone));
    }
}

#[test]
fn a_truncated_response_resets_the_client() {
    let (mut bench, client, server) = forwarding(GET);
    bench.answer(server, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n", client);
    bench.finish(server);
    bench.expect_state(client, PeerState::Reset);
    bench.expect_outcome(Some(200), Some(Failure::InstanceReset));
}

#[test]
fn local_responses_suit_the_request_and_keep_the_connection() {
    let mut bench = Bench::new();
    let client = bench.request(POST.replace("Host: a", "Host: unknown"));
    bench.expect_failure(client, 404, Failure::NoRoute);
    bench.expect_outcome(Some(404), Some(Failure::NoRoute));
    let response = bench.answer(client, "HEAD / HTTP/1.1\r\nHost: unknown\r\n\r\n", client);
    assert!(response.starts_with("HTTP/1.1 404") && response.ends_with("\r\n\r\n"));
    let call = "POST / HTTP/1.1\r\nHost: unknown\r\nContent-Type: application/grpc+proto\r\n\r\n";
    let response = bench.answer(client, call, client);
    assert!(
        response.starts_with("HTTP/1.1 200")
            && response.contains("grpc-status: 12\r\ngrpc-message: No ")
    );
}
