//! The gateway over HTTP/1.1.

use base::limits::PROXY_HEAD_MAX_BYTES;
use grpc::{CallId, MESSAGE_MAX_BYTES};

use crate::{NO_LEADER, Server, field, note};

const CALL: CallId = CallId(1);
const OK: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n";
const STREAM: &str = "POST /v3/many HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n";

fn post(path: &str, body: &str) -> String {
    format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn chunk(text: &str) -> String {
    format!("{:x}\r\n{text}\r\n", text.len())
}

impl Server {
    fn talk(&mut self, text: &str) -> String {
        String::from_utf8(self.exchange(text.as_bytes())).unwrap()
    }
}

#[test]
fn requests_may_be_pipelined_and_split_anywhere() {
    let input = [
        &post("/v3beta/one", "{\"text\":\"a\"}\n"),
        "\r\n",
        &post("/v3alpha/one", ""),
        STREAM,
        &chunk("{} {"),
        &chunk("}"),
        "0\r\na: b\r\n\r\n",
        "HEAD /version HTTP/1.0\r\n\r\n",
    ]
    .concat();
    let expected = [
        OK,
        "content-length: 12\r\n\r\n{\"text\":\"a\"}",
        OK,
        "content-length: 2\r\n\r\n{}",
        OK,
        "transfer-encoding: chunked\r\n\r\n",
        &chunk("{\"result\":{}}\n").repeat(2),
        "0\r\n\r\nHTTP/1.1 200 OK\r\ncontent-type: text/plain\r\n",
        "content-length: 4\r\nconnection: close\r\n\r\n",
    ];
    for size in 1..=input.len() {
        let mut server = Server::new(true);
        let output = input.as_bytes().chunks(size).flat_map(|piece| server.exchange(piece));
        assert_eq!(String::from_utf8(output.collect()).unwrap(), expected.concat());
        assert!(server.connection.is_finished());
    }
}

#[test]
fn a_refused_request_leaves_the_connection_usable() {
    let sized = |bytes: usize| format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes - 4));
    let mut server = Server::new(true);
    for (path, body, status, end) in [
        ("/v3/none", "{}", "501", r#""code":12}"#),
        ("/v3/one?refused", "{}", "403", "no"),
        ("/v3/one", "{", "400", r#"incomplete","code":3}"#),
        ("/v3/one", "{}{}", "400", r#"one message","code":3}"#),
        ("/v3/many", "[", "400", r#""http_status":"Bad Request"}}"#),
        ("/v3/one", &sized(MESSAGE_MAX_BYTES + 1), "400", r#"too large","code":3}"#),
        ("/v3/one", &sized(3 * MESSAGE_MAX_BYTES), "400", r#"too large","code":3}"#),
        ("/v3/one", &sized(MESSAGE_MAX_BYTES), "200", r#"xx"}"#),
    ] {
        let response = server.talk(&post(path, body));
        assert!(response[9..].starts_with(status) && response.ends_with(end), "{response:.300}");
        assert!(server.connection.is_idle() && server.connection.memory_bytes() < 1_000);
    }
    assert_eq!(server.cancellations(), 5);
}

#[test]
fn invalid_http_ends_the_connection() {
    let head = |bytes: usize| format!("GET /{} HTTP/1.0\r\n\r\n", "a".repeat(bytes - 18));
    for (request, status) in [
        (head(PROXY_HEAD_MAX_BYTES), "200"),
        (head(PROXY_HEAD_MAX_BYTES + 1), "431"),
        (head(1 << 20), "431"),
        ("hello\n\n".into(), "400"),
        (format!("{STREAM}x"), "400"),
    ] {
        let mut server = Server::new(true);
        assert_eq!(&server.talk(&request)[9..12], status);
        assert!(server.connection.is_finished());
    }
}

#[test]
fn only_an_accepted_call_is_asked_for_its_body() {
    let head = "POST /v3/one HTTP/1.1\nhost: a\nexpect: 100-continue\ncontent-length: 2\n\n";
    let mut server = Server::new(true);
    assert_eq!(server.talk(head), "HTTP/1.1 100 Continue\r\n\r\n");
    assert!(server.talk("{}").starts_with(OK));
    assert!(server.talk(&head.replace("one", "one?refused")).starts_with("HTTP/1.1 403"));
    assert!(server.connection.is_finished());
}

#[test]
fn a_stream_outlives_its_request_and_has_one_chunk_for_each_message() {
    let mut server = Server::new(false);
    server.talk(&post("/v3/many", "{}"));
    let connection = &mut server.connection;
    assert!(!connection.is_input_over(CALL));
    assert!(connection.take_message(CALL).is_some() && connection.is_input_over(CALL));
    connection.send_long(CALL, &field(note::TEXT, "["), 6);
    connection.keep_together(CALL, &|| r#""a","]","#.len());
    ["a", "]"].iter().for_each(|line| connection.send_part(CALL, &field(note::LINES, line)));
    let message = r#"{"result":{"text":"[","lines":["a","]"]}"#;
    assert!(server.talk("").ends_with(&chunk(&format!("{message:91}}}\n"))));
    server.connection.finish(CALL, NO_LEADER);
    let error = r#"{"error":{"grpc_code":14,"http_code":503,"message":"no leader","#;
    assert_eq!(
        server.talk(""),
        chunk(&format!("{error}\"http_status\":\"Service Unavailable\"}}}}\n")) + "0\r\n\r\n"
    );
}

#[test]
fn a_long_message_needs_little_memory_and_breaks_off_if_it_is_incomplete() {
    let part = field(note::LINES, &"x".repeat(10_000));
    for (path, parts) in [("/v3/one", 100), ("/v3/many", 100), ("/v3/one", 99), ("/v3/many", 99)] {
        let mut server = Server::new(false);
        let mut response = server.talk(&post(path, ""));
        server.connection.send_long(CALL, &[], 100 * part.len());
        for _ in 0..parts {
            server.connection.send_part(CALL, &part);
            response += &server.talk("");
        }
        server.connection.finish(CALL, Ok(()));
        let json: String = response.split("\r\n").skip(5).step_by(2).collect();
        assert_eq!(json.parse::<serde_json::Value>().is_ok(), parts == 100);
        assert_eq!(server.talk("") == "0\r\n\r\n", parts == 100);
        assert!(server.connection.is_finished() == (parts < 100) && server.peak_bytes < 512 << 10);
    }
}

#[test]
fn a_client_that_leaves_cancels_its_call() {
    let mut server = Server::new(false);
    server.talk(STREAM);
    server.connection.handle_end_of_input();
    assert!(!server.connection.is_finished() && server.talk("").is_empty());
    assert!(server.connection.is_finished() && server.cancellations() == 1);
}
