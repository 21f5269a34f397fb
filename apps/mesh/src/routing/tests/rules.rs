//! Host names, matches, paths, rewrites and explanations.

use base::Prng;
use proxy::{RequestHead, ResponseHead};
use serde_json::json;

use super::{CLIENT, START, decide, forward, head, node, plain_router, respond, result, router};
use crate::routing::{Action, Decision, Loss, Precedence, Router, host_name};

#[test]
fn host_names_lose_port_dot_domain_and_case() {
    for authority in ["orders", "orders:80", "orders.", "Orders.MESH", "orders.mesh.:1", "orders:"]
    {
        assert_eq!(host_name(authority).as_deref(), Some("orders"), "{authority}");
    }
    for authority in ["", ".mesh", "a.b", "a.meshy", "a..", "a:x", "[::1]:80", "u@a", "a.mesé"] {
        assert_eq!(host_name(authority), None, "{authority}");
    }
    let is_name = |length| host_name(&"a".repeat(length)).is_some();
    assert_eq!([63, 64, 9_999].map(is_name), [true, false, false]);
}

#[test]
fn a_service_without_a_table_is_small_and_changes_nothing() {
    let mut router = plain_router();
    router.update(node(1), None, None, START);
    assert!(router.memory_bytes() <= 96);
    let (routed, sent) = forward(&mut router, "GET //a/../%zz");
    assert_eq!(sent, head("GET //a/../%zz"));
    assert_eq!(format!("{} {}", routed.label(), routed.selection), "default orders");
    assert!(router.memory_bytes() <= 224 && router.poll_timeout().is_none());
}

#[test]
fn each_step_of_precedence_beats_all_later_ones() {
    let one = json!({"a": "1"});
    let two = json!({"a": "1", "b": "2"});
    let path = json!({"prefix": "/x"});
    let ladder = [
        (json!({"path": path, "query": one}), Precedence::MoreParameters),
        (json!({"path": path, "query": two}), Precedence::MoreHeaders),
        (json!({"path": path, "headers": one}), Precedence::MoreHeaders),
        (json!({"path": path, "headers": two}), Precedence::Method),
        (json!({"path": path, "method": "GET"}), Precedence::LongerPrefix),
        (json!({"path": {"prefix": "/x/y/"}}), Precedence::ExactPath),
        (json!({"path": {"exact": "/x/y"}}), Precedence::Order),
        (json!({"path": {"exact": "/x/y"}}), Precedence::Order),
    ];
    let request = "GET /x/y?b=2&a=1 a:1 B:2";
    for pair in ladder.windows(2) {
        let mut router = router(json!([{"matches": [pair[0].0]}, {"matches": [pair[1].0]}]));
        let winner = if pair[0].1 == Precedence::Order { "rules[0]" } else { "rules[1]" };
        assert_eq!(result(&mut router, request), winner);
        let losers = router.explain(&head(request), CLIENT, START).losers;
        assert_eq!(losers[0].reasons, [Loss::Outranked(pair[0].1)]);
    }
}

#[test]
fn conditions_are_exact_and_explained() {
    let mut router = router(json!([{"name": "it", "matches": [
        {"path": {"prefix": "/v2"}, "method": "GET", "headers": {"X-A": "1,2"}, "query": {"q": "a b"}}
    ]}]));
    for request in ["GET /v2?q=a%20b x-a:1,2", "GET /v2/x?z&%71=a%20b&q=c x-a:1 x-a:2"] {
        assert_eq!(result(&mut router, request), "it");
    }
    for (request, reason) in [
        ("GET /v2x", "the path is not under /v2"),
        ("get /v2", "the method is not GET"),
        ("GET /v2 x-a:1", "the header X-A is not \"1,2\""),
        ("GET /v2 x-a:1,2 x-a:3", "the header X-A is not \"1,2\""),
        ("GET /v2?q=c&q=a%20b x-a:1,2", "the query parameter q is not \"a b\""),
    ] {
        assert_eq!(result(&mut router, request), "404");
        let explanation = router.explain(&head(request), CLIENT, START);
        assert_eq!(explanation.losers[0].reasons[0].to_string(), reason);
    }
}

fn guarded() -> Router {
    router(json!([
        {"name": "rest"},
        {"name": "admin", "matches": [{"path": {"prefix": "/admin"}}, {"path": {"exact": "/a:b"}}]},
        {"name": "escaped", "matches": [{"path": {"prefix": "/x%2Fy"}}]},
    ]))
}

#[test]
fn no_spelling_of_a_path_slips_past_a_rule() {
    let mut router = guarded();
    for (target, rule, sent) in [
        ("/public/../admin?a=/../", "admin", "/admin?a=/../"),
        ("//admin//x/.", "admin", "/admin/x/"),
        ("/../public/%2e%2E/%61dmin", "admin", "/admin"),
        ("/a%3ab", "admin", "/a%3ab"),
        ("/admin/..", "rest", "/"),
        ("/.well-known/a%2Fb;v=1", "rest", "/.well-known/a%2Fb;v=1"),
        ("/%2561dmin", "rest", "/%2561dmin"),
        ("/x%2fy/z", "escaped", "/x%2fy/z"),
        ("//admin/x", "admin", "/admin/x"),
        ("//x/admin", "rest", "/x/admin"),
        ("//x//admin;a", "rest", "/x/admin;a"),
        ("/admin//%2e/x", "admin", "/admin/x"),
        ("*", "rest", "*"),
    ] {
        let (routed, head) = forward(&mut router, &format!("GET {target}"));
        assert_eq!((&*routed.label().to_string(), &*head.target), (rule, sent));
    }
    let refused =
        "/p/..%2Fadmin /p/..;/admin /p\\..\\x /admin%2fx /%5Cadmin /admin;x /admin#x /%%361 /%6";
    for target in refused.split(' ') {
        assert_eq!(result(&mut router, &format!("GET {target}")), "400", "{target}");
    }
}

#[test]
fn a_path_stays_as_written_if_that_has_the_same_rule() {
    for target in
        ["/admin/bucket//key", "/admin//", "/b///%7Ek%41?a=//", "//key", "/%61dmin/..a//.b"]
    {
        assert_eq!(forward(&mut guarded(), &format!("GET {target}")).1.target, target);
    }
}

#[test]
fn doubled_slashes_do_not_mislead_a_rewrite() {
    let under = |prefix| json!({"path": {"prefix": prefix}});
    let mut router = router(json!([
        {"matches": [under("/api"), under("/api/v1")], "rewrite": {"prefix": "/"}},
        {"matches": [under("/api/admin")]},
    ]));
    for (target, sent) in
        [("/api//v1/a", "/a"), ("/api//x/admin", "/x/admin"), ("/api/b//k", "/b//k")]
    {
        assert_eq!(forward(&mut router, &format!("GET {target}")).1.target, sent);
    }
}

#[test]
fn random_paths_keep_their_rule_and_are_forwarded_as_explained() {
    let pieces = ["/", "/", "/", ".", "..", "%2e", "%2F", "%", "admin", "%61", "\\", ";", "é", "?"];
    let mut router = guarded();
    let mut prng = Prng::new(1);
    for _ in 0..5_000 {
        let mut request = head("GET /");
        for _ in 0..prng.below(8) {
            request.target += pieces[prng.below(pieces.len() as u64) as usize];
        }
        let written = request.target.clone();
        let explained = router.explain(&request, CLIENT, START);
        match (decide(&mut router, &mut request, START), explained.action) {
            (Decision::Forward(routed), Action::Forward { head, .. }) => {
                assert_eq!((&head, Some(routed.label())), (&request, explained.winner));
                let path = head.path();
                assert!(path.replace("%2e", ".").split('/').all(|it| it != "." && it != ".."));
                assert!(head.target == written || !path.contains("//"), "{written}");
                let is_literal = path.split('/').nth(1) == Some("admin");
                assert_eq!(is_literal, routed.index == 1, "{path}");
                let lenient = path.replace("%2F", "/").replace('\\', "/");
                let mut names = lenient.split('/').filter_map(|it| it.split(';').next());
                let is_admin = names.find(|name| !name.is_empty()) == Some("admin");
                assert_eq!(is_admin, routed.index == 1, "{path}");
                decide(&mut router, &mut request, START);
                assert_eq!(head, request);
            }
            (Decision::Respond { response, .. }, Action::BadPath(_)) => {
                assert_eq!(response.status, 400)
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn prefixes_are_replaced_by_whole_segments() {
    for (target, prefix, replacement, expected) in [
        ("/foo/bar?a", "/foo", "/xyz", "/xyz/bar?a"),
        ("/foo/bar", "/foo/", "/xyz/", "/xyz/bar"),
        ("/foo", "/foo", "/xyz", "/xyz"),
        ("/foo/", "/foo", "/xyz", "/xyz/"),
        ("/foo/bar", "/foo", "", "/bar"),
        ("/foo", "/foo", "/", "/"),
        ("/foo/", "/foo", "", "/"),
        ("/foo/a//%7Eb", "/foo", "/xyz", "/xyz/a//%7Eb"),
        ("/f%6fo//a", "/foo", "/xyz", "/xyz//a"),
        ("//foo/a//b", "/foo", "/xyz", "/xyz/a/b"),
        ("/foo//bar/a", "/foo/bar", "/xyz", "/xyz/a"),
        ("/../bar", "/", "/xyz", "/xyz/bar"),
    ] {
        let matches = json!([{"path": {"prefix": prefix}}]);
        let mut router = router(json!([{"matches": matches, "rewrite": {"prefix": replacement}}]));
        assert_eq!(forward(&mut router, &format!("GET {target}")).1.target, expected);
    }
}

#[test]
fn redirects_keep_the_port_unless_the_scheme_changes() {
    for (redirect, authority, expected) in [
        (json!({"path": "/b"}), "orders:81", "http://orders:81/b?q"),
        (json!({"prefix": "/b"}), "orders:80", "http://orders/b/a?q"),
        (json!({"scheme": "https"}), "orders:81", "https://orders/a?q"),
        (json!({"host": "shop"}), "orders:81", "http://shop:81/a?q"),
        (json!({"host": "shop:8443", "scheme": "https"}), "orders", "https://shop:8443/a?q"),
    ] {
        let request = RequestHead { authority: authority.into(), ..head("GET /a?q") };
        let response = respond(&mut router(json!([{"redirect": redirect}])), request);
        assert_eq!((response.status, response.failure), (302, None));
        assert_eq!(response.fields.get("location"), Some(expected.as_bytes()));
    }
}

#[test]
fn fields_are_removed_set_and_added_but_never_corrupted() {
    let changes = json!({
        "remove": ["A"], "set": {"b": "2", "bad name": "x"}, "add": {"c": "2", "Content-Length": "1"}
    });
    let mut router = router(json!([{
        "request_headers": changes, "response_headers": changes,
        "rewrite": {"host": "inner:1", "path": "/x\r\ny"},
    }]));
    let (routed, sent) = forward(&mut router, "GET / a:1 b:1 c:1");
    assert_eq!((&*sent.authority, &*sent.target), ("inner:1", "/"));
    assert_eq!(sent.fields.as_lines(), b"c: 1\r\nb: 2\r\nc: 2\r\n");
    router.update(node(1), None, None, START);
    let mut response = ResponseHead::default();
    routed.change_response(&mut response);
    assert_eq!(response.fields.as_lines(), b"b: 2\r\nc: 2\r\n");
}

#[test]
fn only_the_named_nodes_use_the_trial() {
    let table = json!({"rules": [], "trial": {"nodes": [2], "rules": [{"name": "new"}]}});
    let table = std::sync::Arc::new(serde_json::from_value(table).unwrap());
    for (number, expected) in [(1, "404"), (2, "new")] {
        let mut router = plain_router();
        router.update(node(number), Some(&table), None, START);
        assert_eq!(result(&mut router, "GET /"), expected);
        assert_eq!(router.explain(&head("GET /"), CLIENT, START).is_trial, number == 2);
    }
}
