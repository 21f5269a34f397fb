//! Components of `wasi:http`, with clients and services that behave well and badly.

use base::Prng;

use crate::guest::{HANDLER, handler_with_data};
use crate::support::{Node, get, ok, post};

const CHUNKED_OK: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
const CHUNKED_ECHO: &str = "POST /echo HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n";

fn start() -> Node {
    Node::start(&HANDLER, &[])
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn one_instance_serves_pipelined_requests_across_migrations() {
    let mut node = start();
    node.migrates = true;
    node.settle();
    assert!(node.process.has_listened());
    let (client, answers) = node.ask(&(get("/") + &post("/", 6) + "unread\r\n" + &get("/")));
    assert_eq!(answers, ok("request 1") + &ok("request 2") + &ok("request 3"));
    let head = node.exchange(client, &get("/").replace("GET", "HEAD"));
    assert_eq!(head + "request 4", ok("request 4"));
    let old = node.exchange(client, "GET /zeroes/1 HTTP/1.0\r\n\r\n");
    assert_eq!(old, format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{}", "\0".repeat(1_024)));
    assert!(node.is_closed(client));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_engine_for_javascript_starts_afresh_for_each_request() {
    let mut node = Node::start(&handler_with_data("FetchEvent#respondWith"), &[]);
    node.migrates = true;
    let answers = node.ask(&(get("/") + &get("/grow")).repeat(2)).1;
    assert_eq!(answers, (ok("request 1") + &ok("pages 2")).repeat(2));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn only_the_engine_for_python_starts_afresh_when_it_has_grown() {
    for (data, last) in [("componentize_py_runtime", 2), ("other", 302)] {
        let answers = Node::start(&handler_with_data(data), &[]).ask(&get("/grow").repeat(4)).1;
        assert_eq!(answers, [2, 102, 202, last].map(|it| ok(&format!("pages {it}"))).concat());
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn bodies_stream_in_both_directions_with_trailers() {
    let mut node = start();
    let body: String = (0..200_000).map(|number| number.to_string()).collect();
    let (client, echo) = node.ask(&(post("/echo", body.len()) + &body));
    assert!(echo == ok(&body));
    assert_eq!(node.exchange(client, &(post("/", body.len()) + &body)), ok("request 1"));
    assert!(node.process.usage().memory_bytes < 512 << 10);
    node.migrates = true;
    node.send(client, &format!("{CHUNKED_ECHO}1\r\na\r\n"));
    node.pass_ms(250);
    assert_eq!(node.receive(client), format!("{CHUNKED_OK}1\r\na\r\n"));
    for part in ["2\r\nbc\r\n", "0\r\nsum: 3\r\n\r\n"] {
        assert_eq!(node.exchange(client, part), part);
    }
    let expecting = post("/", 1).replace("host", "expect: 100-continue\r\nhost");
    assert_eq!(node.exchange(client, &expecting), "HTTP/1.1 100 Continue\r\n\r\n");
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_failed_response_never_looks_complete() {
    let mut node = start();
    for (path, end) in [
        ("/silent", "see its log.\n"),
        ("/error", "see its log.\n"),
        ("/dropped", "1\r\na\r\n"),
        ("/five/1234", "5\r\n\r\n1234"),
        ("/five/123456", "5\r\n\r\n"),
    ] {
        let (client, answer) = node.ask(&(get(path) + &get("/")));
        assert!(answer.ends_with(end) && node.is_closed(client), "{answer}");
    }
    assert!(node.report().contains("without a response\ncoterie: the handler has failed: why\n"));
    assert_eq!(node.ask(&(get("/five/12345") + &get("/"))).1, ok("12345") + &ok("request 1"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn bad_requests_do_not_reach_the_handler() {
    let mut node = start();
    let sized = |bytes: usize| get(&"/".repeat(bytes - get("").len()));
    for (request, status) in [
        ("nonsense\r\n\r\n".into(), "400"),
        (format!("{CHUNKED_ECHO}x"), "400"),
        ("CONNECT a:1 HTTP/1.1\r\n\r\n".into(), "501"),
        (sized(32_769), "431"),
        (sized(1 << 20), "431"),
    ] {
        assert_eq!(&node.ask(&request).1[9..12], status);
    }
    assert_eq!(node.ask(&sized(32_768)).1, ok("request 1"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn idle_and_slow_clients_hold_up_nobody() {
    let mut node = start();
    let [idle, head, body, reader] = [(); 4].map(|()| node.connect());
    node.send(head, "GET / HT");
    node.send(body, &(post("/echo", 60_000) + &"a".repeat(59_999)));
    node.send(reader, &get("/zeroes/60"));
    assert_eq!(node.ask(&get("/")).1, ok("request 1"));
    node.pass_ms(29_999);
    assert!(node.receive(reader).ends_with("\0\r\n0\r\n\r\n") && !node.is_closed(idle));
    node.pass_ms(1);
    assert!(node.receive(body).starts_with("HTTP/1.1 408"));
    assert!([idle, head, body].iter().all(|it| node.is_closed(*it)));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_client_that_stalls_the_handler_is_dropped_once_others_wait() {
    for request in [get("/zeroes/1000"), format!("{CHUNKED_ECHO}ff\r\n")] {
        let mut node = start();
        let slow = node.connect();
        node.send(slow, &request);
        node.pass_ms(1_000);
        node.pass_ms(100_000);
        let (other, _) = node.ask(&get("/"));
        node.pass_ms(2_999);
        node.send(slow, "a");
        assert_eq!(node.receive(other), "");
        node.pass_ms(1);
        assert_eq!(node.receive(other), ok("request 1"));
        assert!(!node.receive(slow).ends_with("0\r\n\r\n") && node.is_closed(slow));
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn many_uploads_at_once_fit_a_small_replica() {
    let mut node = start();
    let body = "a".repeat(60_000);
    let request = post("/", body.len()) + &body;
    node.ask(&get("/http/silent"));
    let begin = |_| {
        let client = node.connect();
        (client, node.send(client, &request))
    };
    let clients: Vec<_> = (0..63).map(begin).collect();
    node.pass_ms(1_000);
    for (client, sent) in clients {
        assert!(node.exchange(client, &request[sent..]).starts_with("HTTP/1.1 200"));
    }
    assert!(node.process.usage().memory_bytes < 640 << 10, "{:?}", node.process.usage());
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn damaged_and_abandoned_requests_leave_nothing_behind() {
    let mut node = start();
    let mut memory = Vec::new();
    let whole = format!("{CHUNKED_ECHO}2\r\nab\r\n0\r\na: b\r\n\r\n") + &get("/http/none");
    // The same cases four times, so that the later ones need nothing new.
    for case in 0..400 {
        let mut prng = Prng::new(case % 100);
        let mut text = whole[..=prng.below(whole.len() as u64) as usize].to_owned();
        if prng.chance(1, 2) {
            text.remove(prng.below(text.len() as u64) as usize);
        }
        let (client, _) = node.ask(&text);
        node.pass_ms(prng.below(500));
        match prng.chance(1, 2) {
            true => node.process.streams_mut().abort(client),
            false => node.process.streams_mut().close(client),
        }
        node.receive(client);
        memory.push(node.process.usage().memory_bytes);
    }
    assert_eq!((memory[100], node.process.poll_timeout()), (memory[399], None));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn requests_reach_services() {
    let mut node = start();
    node.migrates = true;
    let (client, _) = node.ask(&get("/http/Backend.mesh:80"));
    let sent = node.exchange(node.calls[0], &format!("HTTP/1.1 103 \r\n\r\n{}", ok("hi")));
    assert_eq!(sent, "GET / HTTP/1.1\r\nhost: Backend.mesh:80\r\nconnection: close\r\n\r\n");
    assert_eq!(node.receive(client), ok("hi"));
    assert!(node.is_closed(node.calls[0]));

    node.send(client, &(post("/http/backend", 2) + "up"));
    let sent = node.exchange(node.calls[1], "HTTP/1.0 200 OK\r\n\r\ndown");
    assert!(sent.starts_with("POST") && sent.ends_with("chunked\r\n\r\n2\r\nup\r\n0\r\n\r\n"));
    node.process.streams_mut().close(node.calls[1]);
    assert_eq!(node.receive(client), format!("{CHUNKED_OK}4\r\ndown\r\n0\r\n\r\n"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn failed_requests_have_error_codes() {
    let mut node = start();
    for (path, response, ms, expected) in [
        ("/http/none", "", 0, "ConnectionRefused"),
        ("/http/a~b", "", 0, "DestinationNotFound"),
        ("/https/backend", "", 0, "ConnectionRefused"),
        ("/https/Silent.example.", "", 1_000, "ConnectionTimeout"),
        ("/http/silent", "", 1_000, "ConnectionTimeout"),
        ("/http/backend", "HTTP/1.1", 60_000, "ConnectionReadTimeout"),
        ("/http/backend", "nonsense\r\n\r\n", 0, "HttpProtocolError"),
        ("/http/backend", CHUNKED_OK, 60_000, CHUNKED_OK),
    ] {
        let (client, early) = node.ask(&get(path));
        let call = node.calls.pop();
        call.into_iter().for_each(|it| _ = node.exchange(it, response));
        node.pass_ms(ms);
        let answer = early + &node.receive(client);
        assert!(answer.contains(expected) && call.is_none_or(|it| node.is_closed(it)), "{answer}");
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_value_is_written_at_once_however_it_is_split() {
    for length in [1, 4_096, 4_097, 200_000, 1 << 20] {
        let mut node = start();
        assert_eq!(node.ask(&get(&format!("/put/{length}"))).1, ok("true"));
        assert_eq!(Vec::from_iter(node.writes.iter().map(|it| it.value.len())), [length]);
    }
    for length in [(1 << 20) + 1, 3 << 20] {
        let mut node = start();
        assert_eq!(node.ask(&get(&format!("/put/{length}"))).1, ok("false"));
        assert!(node.writes.is_empty(), "the old value stays");
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_write_that_the_store_refuses_never_looks_successful() {
    let mut node = start();
    node.reply = Some(wasi::Reply::Full);
    assert_eq!(node.ask(&get("/put/5000")).1, ok("false"));
    // No shorter piece follows, so the handler cannot be told.
    assert!(node.ask(&get("/put/8192")).1.starts_with("HTTP/1.1 500"));
    assert_eq!(Vec::from_iter(node.writes.iter().map(|it| it.value.len())), [5_000, 8_192]);
}
