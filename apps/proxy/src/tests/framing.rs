//! Messages that must be refused, and garbage.

use base::Prng;

use super::relay::client_hello;
use super::{Bench, GET, OK, POST, forwarding};
use crate::Failure;
use crate::testing::PeerState;

const CHUNKED: &str = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";

#[test]
fn ambiguous_heads_are_refused_before_routing() {
    let with_fields = [
        ("Content-Length: 1\r\nTransfer-Encoding: chunked", 400),
        ("Content-Length: 1\r\nContent-Length: 2", 400),
        ("Content-Length: 1, 1", 400),
        ("Content-Length: +1", 400),
        ("Content-Length:", 400),
        ("Content-Length: 18446744073709551616", 400),
        ("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked", 400),
        ("Transfer-Encoding: gzip, chunked", 501),
        ("Transfer-Encoding: chunked, gzip", 400),
        ("Transfer-Encoding: gzip", 400),
        ("Transfer-Encoding : chunked", 400),
        ("Transfer-Encoding: \x0cchunked", 400),
        ("A: 1\r\n folded: 2", 400),
        ("A: 1\nB: 2", 400),
        ("A: 1\rB: 2", 400),
        ("A: \0", 400),
        (": 1", 400),
        ("Host: a", 400),
    ];
    let whole = [
        ("GET / HTTP/1.1\r\n\r\n", 400),
        ("GET / HTTP/1.1\nHost: a\n\n", 400),
        ("GET / HTTP/1.1\r\nHost: a b\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: a:b\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: [::1\r\n\r\n", 400),
        ("GET /#a HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET http://:80/ HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        (&GET.replacen('/', &"/".repeat(20_000), 1), 414),
        ("GET  / HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET x HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET * HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET http://user@a/ HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET https://a/ HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("CONNECT a HTTP/1.1\r\nHost: a\r\n\r\n", 400),
        ("GET / HTTP/3.0\r\nHost: a\r\n\r\n", 505),
        ("POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400),
    ];
    let requests = with_fields
        .map(|(fields, status)| (format!("POST / HTTP/1.1\r\nHost: a\r\n{fields}\r\n\r\n"), status))
        .into_iter()
        .chain(whole.map(|(request, status)| (request.into(), status)));
    for (request, status) in requests {
        let mut bench = Bench::new();
        let client = bench.request(request + GET);
        bench.expect_failure(client, status, Failure::BadRequest);
        bench.expect_state(client, PeerState::Finished);
        assert_eq!(
            (bench.proxy.status().invalid_total, bench.proxy.status().requests_total),
            (1, 0)
        );
    }
}

#[test]
fn invalid_chunks_end_the_request() {
    let overflow = "10000000000000001\r\nx\r\n";
    for body in [
        overflow,
        "\r\n",
        "-1\r\n",
        "0x1\r\n",
        "1\nx",
        "1 \r\n",
        "1;\n",
        "1\r\nxy",
        "0\r\nA : 1\r\n\r\n",
    ] {
        let (mut bench, client, server) = forwarding(CHUNKED);
        bench.write(client, body);
        bench.expect_failure(client, 400, Failure::BadRequest);
        bench.expect_state(client, PeerState::Finished);
        bench.expect_state(server, PeerState::Reset);
    }
}

#[test]
fn invalid_responses_become_502() {
    for response in [
        "SSH-2.0\r\n\r\n",
        "HTTP/1.1 99 Low\r\n\r\n",
        "HTTP/1.1 2000 High\r\n\r\n",
        "HTTP/1.1 200 OK\n\n",
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx",
    ] {
        let (mut bench, client, server) = forwarding(GET);
        bench.write(server, response);
        bench.expect_failure(client, 502, Failure::BadResponse);
    }
}

#[test]
fn bytes_after_a_response_never_reach_the_next_request() {
    let (mut bench, client, server) = forwarding(GET);
    assert_eq!(bench.answer(server, &OK.repeat(2), client), OK);
    assert_eq!(bench.answer(client, GET, client), "");
    bench.accept();
}

fn damage(message: &[u8], prng: &mut Prng) -> Vec<u8> {
    let mut bytes = message.to_vec();
    for _ in 0..prng.below(4) {
        let position = prng.below(bytes.len() as u64) as usize;
        let known = message[prng.below(message.len() as u64) as usize];
        bytes[position] = if prng.chance(1, 2) { known } else { prng.next_u64() as u8 };
    }
    bytes.truncate(prng.below(3 * bytes.len() as u64) as usize);
    bytes
}

#[test]
fn damaged_and_truncated_messages_leave_nothing_behind() {
    let chunks = "2;a\r\nok\r\n0\r\nA: 1\r\n\r\n";
    let requests = [POST.into(), format!("{CHUNKED}{chunks}").into_bytes(), client_hello("a", 20)];
    let responses =
        [OK.into(), format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}")];
    for seed in 0..2_000 {
        let prng = &mut Prng::new(seed);
        let mut bench = Bench::with(prng.between(8, 300) as usize, 1 << 20);
        let client = bench.request(damage(&requests[seed as usize % 3], prng));
        if let Some((server, _)) = bench.network.accept() {
            bench.read_bytes(server);
            bench.pump(server, &damage(responses[seed as usize % 2].as_bytes(), prng), client);
        }
    }
}
