//! Orders with an authority whose responses are written down here.

use base::Duration;
use base64ct::{Base64UrlUnpadded, Encoding};
use serde_json::{Value, json};
use tls::{Authority, Key, Name};

use crate::{Failure, Order, Progress, Reader, Response, Url};

const HOST: &str = "shop.test";

fn response(status: u16, fields: &str, body: impl ToString) -> Response {
    let body = body.to_string();
    let mut reader = Reader::default();
    let text =
        format!("HTTP/1.1 {status} A\r\n{fields}Content-Length: {}\r\n\r\n{body}", body.len());
    text.as_bytes().chunks(7).for_each(|part| reader.receive(part).unwrap());
    reader.complete(false).unwrap().clone()
}

fn url(path: &str) -> String {
    format!("https://ca.test/{path}")
}

fn authorization(status: &str) -> Response {
    let error = json!({ "detail": "no\nroute" });
    let challenge =
        json!({ "type": "http-01", "url": url("challenge"), "status": status, "error": error });
    response(200, "", json!({ "status": status, "challenges": [{ "type": "dns-01" }, challenge] }))
}

/// The path of each request of a successful order, its response, and the seconds until the next request.
fn script() -> Vec<(&'static str, Response, u64)> {
    let directory =
        json!({ "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new") });
    let order = |status| {
        json!({
            "status": status,
            "authorizations": [url("authorization")],
            "finalize": url("finalize"),
            "certificate": url("chain"),
        })
    };
    let bad_nonce = json!({ "type": "urn:ietf:params:acme:error:badNonce" });
    vec![
        ("directory", response(200, "", directory), 0),
        ("nonce", response(200, "Replay-Nonce: old\r\n", ""), 0),
        ("account", response(400, "Replay-Nonce: new\r\n", bad_nonce), 0),
        ("account", response(201, "Location: https://ca.test/me\r\n", "{}"), 0),
        ("new", response(201, "Location: https://ca.test/order\r\n", order("pending")), 0),
        ("authorization", authorization("pending"), 0),
        ("challenge", response(200, "", "{}"), 1),
        ("authorization", authorization("pending"), 1),
        ("authorization", authorization("valid"), 0),
        ("order", response(200, "", order("ready")), 0),
        ("finalize", response(200, "Retry-After: 9999\r\n", order("processing")), 30),
        ("order", response(200, "", order("valid")), 0),
    ]
}

/// An order after so many steps of the script.
fn order_after(steps: usize) -> Order {
    let [account, key] = [1, 2].map(|it| Key::of_secret([it; 32]));
    let mut order =
        Order::new(Url::parse(&url("directory")).unwrap(), account, "a@b.test", HOST, key);
    for (path, response, seconds) in script().into_iter().take(steps) {
        assert_eq!(order.request().url.as_str(), url(path));
        assert_eq!(
            order.handle_response(&response),
            Ok(Progress::Next(Duration::from_secs(seconds)))
        );
    }
    order
}

fn protected(order: &Order) -> Value {
    let body: Value = order.request().text.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    serde_json::from_slice(
        &Base64UrlUnpadded::decode_vec(body["protected"].as_str().unwrap()).unwrap(),
    )
    .unwrap()
}

#[test]
fn an_order_takes_only_the_certificate_that_it_has_asked_for() {
    let finish = |key: u8, host: &str, copies| {
        let authority = Authority::new(Key::of_secret([3; 32]));
        let issued =
            authority.issue(&Key::of_secret([key; 32]), &[Name::Host(host.into())], &(0..=9));
        order_after(usize::MAX).handle_response(&response(200, "", issued.to_pem().repeat(copies)))
    };
    assert!(matches!(finish(2, HOST, 2), Ok(Progress::Issued(chain)) if chain.len() == 2));
    for wrong in
        [finish(1, HOST, 1), finish(2, "bank.test", 1), finish(2, HOST, 0), finish(2, HOST, 20)]
    {
        assert!(wrong.is_err());
    }
}

#[test]
fn requests_have_the_latest_nonce_and_name_the_account_once_it_exists() {
    let [before, after] = [3, 4].map(|steps| protected(&order_after(steps)));
    assert_eq!((&before["nonce"], &before["jwk"]["crv"]), (&json!("new"), &json!("P-256")));
    assert_eq!(
        after,
        json!({ "alg": "ES256", "kid": url("me"), "nonce": "new", "url": url("new") })
    );
}

#[test]
fn failures_say_what_the_authority_has_said() {
    let failure =
        |steps, response: Response| order_after(steps).handle_response(&response).unwrap_err();
    assert!(failure(7, authorization("invalid")).text.ends_with("front door: no?route"));
    let limited = failure(4, response(429, "Retry-After: 70\r\n", json!({ "detail": "too many" })));
    let text = "https://ca.test/new answers with status 429: too many".into();
    assert_eq!(limited, Failure { text, retry_after: 70 });
    assert!(failure(0, response(200, "", "<html>")).text.contains("check the directory"));
    let mut endless = order_after(7);
    let polls = (7..).find(|_| endless.handle_response(&authorization("pending")).is_err());
    assert_eq!(polls, Some(99));
}

#[test]
fn urls_are_plain_and_of_https() {
    let long = |bytes: usize| format!("https://a/{}", "b".repeat(bytes - 10));
    assert_eq!(
        ["https://a.test", "https://10.0.0.1:14000/dir", &long(512)]
            .map(|it| Url::parse(it).unwrap().port),
        [443, 14_000, 443]
    );
    for wrong in [
        "",
        "http://a/",
        "https://",
        "https://a:0/",
        "https://u@a/",
        "https://a/\r\n",
        "https://a/\"",
        &long(513),
    ] {
        assert_eq!(Url::parse(wrong), None, "{wrong}");
    }
}

#[test]
fn a_response_may_have_any_framing_but_not_any_size() {
    let read = |text: &str, has_ended| {
        let mut reader = Reader::default();
        reader.receive(text.as_bytes()).map(|()| reader.complete(has_ended).map(|it| it.body.len()))
    };
    let chunked =
        "HTTP/1.1 103 A\r\n\r\nHTTP/1.1 200 A\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n";
    assert_eq!(
        [read(chunked, true), read(&format!("{chunked}0\r\n\r\n"), false)],
        [Ok(None), Ok(Some(2))]
    );
    let of = |bytes: usize| format!("HTTP/1.1 200 A\r\n\r\n{}", "a".repeat(bytes - 18));
    assert_eq!([read(&of(32_768), false), read(&of(32_768), true)], [Ok(None), Ok(Some(32_750))]);
    assert!(read(&of(32_769), true).is_err() && read("SSH-2.0\r\n\r\n", true).is_err());
}
