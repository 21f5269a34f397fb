//! Tests of heads, trailers and content lengths.

use base::limits::{PROXY_FIELDS_MAX, PROXY_HEAD_MAX_BYTES};

use super::super::headers::INTERIM_RESPONSES_MAX;
use super::*;

fn post_with<'a>(fields: &[Field<'a>]) -> Vec<Field<'a>> {
    [&POST, fields].concat()
}

#[track_caller]
fn assert_malformed(fields: &[Field]) {
    let mut script = Script::server();
    script.headers(1, 0, fields);
    assert_eq!(script.events, [], "{fields:?}");
    assert_eq!(script.sent_numbers(kind::RST_STREAM), [(1, ErrorCode::PROTOCOL_ERROR.0)]);
    script.headers(3, 0, &POST);
    assert!(matches!(script.events[..], [Event::Request { .. }]));
}

/// The status with which the server itself answers a request, if it does.
fn local_status(fields: &[Field]) -> Option<String> {
    let mut script = Script::server();
    script.headers(1, flag::END_STREAM, fields);
    let (_, block) = script.sent().pop()?;
    assert_eq!(script.events, []);
    let mut status = None;
    let mut visit = |_: &[u8], value: &[u8], _| status = String::from_utf8(value.into()).ok();
    hpack::Decoder::new().decode(&block, &mut visit).unwrap();
    status
}

#[test]
fn a_request_follows_the_contract_of_heads() {
    let mut script = Script::server();
    let pseudo = [(":path", "/"), (":method", "POST"), (":scheme", "https")];
    let fields = [
        ("cookie", "a=1"),
        ("host", "shop"),
        ("te", "trailers"),
        ("content-length", "7"),
        ("cookie", "b=2"),
    ];
    script.headers(1, 0, &[&pseudo[..], &fields].concat());
    let mut head = request("POST");
    head.fields.add("te", b"trailers");
    head.fields.add("cookie", b"a=1; b=2");
    let event = Event::Request { stream: FIRST, head, content_length: Some(7), is_end: false };
    assert_eq!(script.events, [event]);
}

#[test]
fn malformed_fields_are_rejected() {
    let names = ["", "Upper", "a b", "a:b", "a\r\nb", "\u{e9}", ":status", ":protocol", ":path"];
    let hops =
        ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "te"];
    for name in names.into_iter().chain(hops).chain(["host"]) {
        assert_malformed(&post_with(&[(name, "x")]));
    }
    for value in ["a\rb", "a\nb", "a\0b", " a", "a\t", "\x7f"] {
        assert_malformed(&post_with(&[("x", value)]));
        assert_malformed(&post_with(&[("cookie", "a"), ("cookie", value)]));
    }
    for length in ["", "+1", "-1", "1,1", "0x1", "18446744073709551616"] {
        assert_malformed(&post_with(&[("content-length", length)]));
    }
    assert_malformed(&post_with(&[("content-length", "1"), ("content-length", "2")]));
    assert_malformed(&post_with(&[("host", "shop"), ("host", "shop")]));
}

#[test]
fn malformed_pseudo_header_fields_are_rejected() {
    let invalid: [&[&str]; 4] = [
        &["", "GET /", "GET\r\n"],
        &["", "http://a"],
        &["a b", "user@shop", "shop/a", "a\tb", "a\r\nb"],
        &["", "a", "*", "http://a/", "/ HTTP/1.1", "/\ta", "/\r\n", "/#a", "/\0"],
    ];
    for (position, values) in invalid.into_iter().enumerate() {
        for value in values {
            let mut fields = POST;
            fields[position].1 = value;
            assert_malformed(&fields);
        }
    }
    for missing in [0, 1, 3] {
        assert_malformed(&[&POST[..missing], &POST[missing + 1..]].concat());
    }
    assert_malformed(&[&POST[..3], &[("cookie", "a")], &POST[3..]].concat());
    assert_malformed(&[POST[0], POST[1], POST[3], ("host", "a b")]);
}

#[test]
fn large_heads_and_tunnels_are_declined() {
    assert_eq!(local_status(&[(":method", "CONNECT"), (":authority", "a:1")]).unwrap(), "501");
    let used: usize =
        post_with(&[("x", "")]).iter().map(|(name, value)| name.len() + value.len() + 4).sum();
    for (excess, status) in [(0, None), (1, Some("431")), (10_000, Some("431"))] {
        let value = "v".repeat(PROXY_HEAD_MAX_BYTES - used + excess);
        assert_eq!(local_status(&post_with(&[("x", &value)])).as_deref(), status);
        let fields = vec![("age", ""); PROXY_FIELDS_MAX + excess];
        assert_eq!(local_status(&post_with(&fields)).as_deref(), status);
    }
}

#[test]
fn the_body_must_have_the_announced_length() {
    for (bytes, has_trailers) in [4, 5, 6, 9_000].into_iter().flat_map(|n| [(n, false), (n, true)])
    {
        let mut script = Script::server();
        script.headers(1, 0, &post_with(&[("content-length", "5")]));
        script.data(1, bytes);
        if has_trailers {
            script.headers(1, flag::END_STREAM, &[("x", "y")]);
        } else {
            script.frame(kind::DATA, flag::END_STREAM, 1, &[]);
        }
        if bytes != 5 {
            script.assert_reset(1, ErrorCode::PROTOCOL_ERROR);
            continue;
        }
        assert_eq!(script.connection.take_end(FIRST), None);
        script.connection.consume(FIRST, 5);
        assert_eq!(script.connection.take_end(FIRST).unwrap().get("x").is_some(), has_trailers);
        assert_eq!(script.connection.take_end(FIRST), None);
    }
    let mut script = Script::server();
    script.headers(1, flag::END_STREAM, &post_with(&[("content-length", "5")]));
    assert_eq!(script.events, []);
}

#[test]
fn invalid_trailers_reset_the_stream() {
    let names = [":path", "content-length", "host", "transfer-encoding"];
    for (flags, name) in names.map(|name| (flag::END_STREAM, name)).into_iter().chain([(0, "x")]) {
        let mut script = Script::serving();
        script.headers(1, flags, &[(name, "0")]);
        script.assert_reset(1, ErrorCode::PROTOCOL_ERROR);
    }
}

#[test]
fn malformed_responses_reset_the_stream() {
    let statuses =
        ["", "20", "2000", "099", "+20", "101", "100"].map(|status| vec![(":status", status)]);
    let others = [OK[0], (":path", "/"), ("connection", "close"), ("content-length", "1")];
    for fields in statuses.into_iter().chain(others.map(|field| vec![OK[0], field])).chain([vec![]])
    {
        let mut script = Script::client("GET", Body::None);
        script.headers(1, flag::END_STREAM, &fields);
        script.assert_reset(1, ErrorCode::PROTOCOL_ERROR);
    }
    let mut script = Script::client("GET", Body::None);
    script.data(1, 1);
    script.assert_reset(1, ErrorCode::PROTOCOL_ERROR);
}

#[test]
fn some_responses_announce_a_length_and_have_no_data() {
    for (method, status) in [("HEAD", "200"), ("GET", "304"), ("GET", "204")] {
        let fields = [(":status", status), ("content-length", "5")];
        let mut script = Script::client(method, Body::None);
        script.headers(1, flag::END_STREAM, &fields);
        assert!(matches!(script.events[..], [Event::Response { content_length: Some(5), .. }]));
        assert_eq!(script.connection.open_streams(), 0);

        let mut script = Script::client(method, Body::None);
        script.headers(1, 0, &fields);
        script.data(1, 5);
        script.assert_reset(1, ErrorCode::PROTOCOL_ERROR);
    }
}

#[test]
fn interim_responses_are_limited() {
    for count in [INTERIM_RESPONSES_MAX, INTERIM_RESPONSES_MAX + 1, u8::MAX] {
        let mut script = Script::client("GET", Body::None);
        (0..count).for_each(|_| script.headers(1, 0, &[(":status", "103")]));
        script.headers(1, flag::END_STREAM, &OK);
        let is_complete =
            matches!(script.events.last(), Some(Event::Response { is_end: true, .. }));
        assert_eq!(is_complete, count == INTERIM_RESPONSES_MAX);
    }
}

#[test]
fn a_complete_response_survives_a_reset() {
    let mut script = Script::client("POST", Body::Follows);
    script.headers(1, 0, &OK);
    script.frame(kind::DATA, flag::END_STREAM, 1, b"early");
    script.reset(1, ErrorCode::NO_ERROR);
    let connection = &mut script.connection;
    assert_eq!(connection.data(FIRST), b"early");
    connection.consume(FIRST, 5);
    assert!(connection.take_end(FIRST).is_some());
    assert_eq!(connection.send_data(FIRST, b"rest"), 4);
    connection.send_end(FIRST, &Fields::default());
    assert_eq!((connection.open_streams(), connection.output().len()), (0, 0));
}
