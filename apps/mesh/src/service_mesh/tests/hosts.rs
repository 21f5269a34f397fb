//! Full host names and wildcards.

use proxy::{Director, RequestHead};
use serde_json::{Value, json};

use super::{CLIENT, Node, get};

fn to_web() -> Value {
    json!({"rules": [{"backends": [{"service": "web"}]}]})
}

#[test]
fn the_exact_name_wins_and_then_the_longest_suffix() {
    let names = ["shop.example.com", "*.example.com", "*.eu.example.com", "*.dev.localhost"];
    let routes: Value = names.iter().map(|name| (*name, to_web())).collect();
    let Node { mut mesh, now, .. } =
        Node::with(&json!({"services": {"web": {}}, "routes": routes}));
    let long = |labels| "a.".repeat(labels) + "example.com";
    for (authority, expected) in [
        ("SHOP.Example.com.:9101", Some("shop.example.com")),
        ("shop.example.com.localhost:9101", Some("shop.example.com")),
        ("web.example.com", Some("*.example.com")),
        ("a_b.shop.example.com", Some("*.example.com")),
        ("eu.example.com", Some("*.example.com")),
        ("a.b.eu.example.com", Some("*.eu.example.com")),
        ("a.dev.localhost", Some("*.dev.localhost")),
        ("Web.LocalHost.:9101", Some("web")),
        (&long(121), Some("*.example.com")),
        (&format!("a{}", long(121)), None),
        (&long(8_000), None),
        ("example.com", None),
        ("badexample.com", None),
        (".example.com", None),
        ("a..example.com", None),
        ("*.example.com", None),
        ("é.example.com", None),
        ("shop.example.com:x", None),
    ] {
        let requests = [
            mesh.route(&mut get(authority), &CLIENT.into(), now).0,
            mesh.route_connection(8080, Some(authority), &CLIENT.into(), now).0,
        ];
        for request in &requests {
            assert_eq!(mesh.name_of(request).map(|it| it.as_str()), expected, "{authority}");
        }
        let explained = mesh.explain(&get(authority), CLIENT, now);
        assert_eq!(explained.as_ref().map(|it| it.host.as_str()), expected);
    }
    let tls = mesh.route_connection(8080, Some("web.example.org"), &CLIENT.into(), now).0;
    assert_eq!(mesh.name_of(&tls).unwrap().as_str(), "web", "the first label is the fallback");
    assert!(mesh.explain(&get("web.example.org"), CLIENT, now).is_none());
}

#[test]
fn a_table_that_could_not_work_is_refused() {
    let mut node = Node::with(&json!({"routes": {"a.".repeat(126) + "b": to_web()}}));
    for name in [
        "*",
        "a.*.b",
        "*a.b",
        "a.b:80",
        "a..b",
        "a.mesh",
        "*.mesh",
        "a.localhost",
        &("a.".repeat(126) + "bc"),
    ] {
        assert!(node.apply(&json!({"routes": {name: to_web()}})).is_err(), "{name}");
    }
    for (manifest, error) in [
        (json!({"services": {"a.b": {}}}), "a name has only"),
        (json!({"routes": {"a.b": {"rules": [{}]}}}), "rules[0].backends: must name a service"),
        (json!({"canaries": {"a.b": {"to": {"service": "c"}}}}), "to: has no baseline"),
    ] {
        assert!(node.apply(&manifest).unwrap_err().contains(error), "{manifest}");
    }
}

#[test]
fn a_canary_for_a_full_name_takes_the_requests_of_one_service() {
    let api = json!({"matches": [{"path": {"prefix": "/api"}}], "backends": [{"service": "api"}]});
    let routes = json!({"*.shop": {"rules": [api, to_web()["rules"][0]]}});
    for (to, expected) in [
        (json!({"service": "next"}), [true, false]),
        (json!({"service": "api", "metadata": {"v": "2"}}), [false, true]),
    ] {
        let node = Node::with(&json!({"routes": routes, "canaries": {"*.shop": {"to": to}}}));
        let is_split = |path: &str| {
            let head = RequestHead { target: path.into(), ..get("my.shop") };
            node.mesh.explain(&head, CLIENT, node.now).unwrap().routing.canary.is_some()
        };
        assert_eq!(["/", "/api"].map(is_split), expected);
    }
}
