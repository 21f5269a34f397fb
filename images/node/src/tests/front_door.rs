//! The front door of a whole node. The machine with the clients is also the instance.

use net::host::ConnectionId;
use serde_json::json;

use super::security::{TOKEN, client, settings};
use super::world::{Answer, World, statuses};

const SHOP: &str = "shop.example.com";
const ACCOUNT: &str = r#"{"directory":"https://10.77.0.2:1/","terms_agreed":true}"#;

/// A node with the service `web`, public tables for `*.example.com` and `plain.test`, and a private one.
fn start(secure: &str) -> World {
    let mut world = World::with(&settings(secure));
    world.tls = Some(client());
    let rules = json!([{ "backends": [{ "service": "web" }] }]);
    let manifest = json!({
        "services": { "web": { "check": { "enabled": false } } },
        "instances": { "web": { "a": { "address": "10.77.0.2:4318" } } },
        "routes": {
            "*.example.com": { "public": true, "rules": rules },
            "plain.test": { "public": true, "allow_http": true, "rules": rules },
            "private.example.com": { "terminate_tls": true, "rules": rules },
        },
    });
    world.administer("PUT /v1/mesh/config", &manifest.to_string());
    world
}

/// Connects to a port, with TLS if there is a server name.
fn connect(world: &mut World, port: u16, server: Option<&'static str>) -> ConnectionId {
    world.tls = server.map(|_| client());
    world.tls_host = server.unwrap_or_default();
    let connection = world.connect_many(port, 1)[0];
    world.tls = Some(client());
    world.tls_host = security::NODE_HOST;
    connection
}

fn get(host: &str, path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")
}

/// Sends a request. Returns what the instance gets, or else the response.
fn send(world: &mut World, visitor: ConnectionId, request: &str) -> String {
    let response = world.send(visitor, request);
    let Some(instance) = world.accept() else { return response };
    let received = world.send(instance, "");
    world.send(instance, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
    assert_eq!(statuses(&world.send(visitor, "")), ["204"]);
    received
}

fn visit(world: &mut World, port: u16, request: &str) -> String {
    let visitor = connect(world, port, None);
    send(world, visitor, request)
}

#[test]
fn port_80_is_shared_only_while_the_cluster_is_locked() {
    let world = &mut start("no");
    let status = |world: &mut World, request| world.call_as(TOKEN, request, "").status;
    assert!(
        visit(world, 80, &get("plain.test", "/")).contains("Coterie node 1"),
        "it is off by default"
    );
    assert_eq!(status(world, "PUT /v1/front-door"), 409);
    world.administer("PUT /v1/security/lock", "");
    world.administer("PUT /v1/front-door", "");
    assert_eq!(status(world, "DELETE /v1/security/lock"), 409);
    let visitor = connect(world, 80, None);
    assert!(send(world, visitor, &get("plain.test", "/")).starts_with("GET / "));
    world.administer("DELETE /v1/front-door", "");
    world.administer("DELETE /v1/security/lock", "");
    for host in ["plain.test", "web", "10.77.0.1"] {
        assert_eq!(statuses(&send(world, visitor, &get(host, "/v1/mesh"))), ["404"], "{host}");
    }
}

#[test]
fn visitors_reach_public_tables_and_nothing_else() {
    let world = &mut start("no");
    world.administer("PUT /v1/front-door", r#"{"http_port":8000,"redirect_port":8443}"#);
    let redirect = Answer::of(&visit(world, 8_000, &get("Shop.example.com:8000", "/a?b")));
    assert_eq!(
        (redirect.status, redirect.field("location")),
        (308, "https://shop.example.com:8443/a?b")
    );
    let claims = "X-Forwarded-Proto: https\r\nX-Forwarded-For: 1.1.1.1\r\n\
                  X_Real_IP: 1.1.1.1\r\nForwarded: for=1.1.1.1\r\n";
    let claiming = |host| format!("GET / HTTP/1.1\r\nHost: {host}\r\n{claims}\r\n");
    assert_eq!(statuses(&visit(world, 8_000, &claiming(SHOP))), ["308"]);
    let visitor = connect(world, 443, Some(SHOP));
    for (received, scheme) in [
        (send(world, visitor, &claiming(SHOP)), "https"),
        (visit(world, 8_000, &claiming("plain.test")), "http"),
    ] {
        let expected =
            ["x-forwarded-for: 10.77.0.2\r\n".into(), format!("x-forwarded-proto: {scheme}\r\n")];
        assert!(
            expected.iter().all(|it| received.contains(it)) && !received.contains("1.1.1.1"),
            "{received}"
        );
    }
    for host in [
        "web",
        "web.mesh",
        "private.example.com",
        "10.77.0.1",
        "localhost",
        "summary.federation.mesh",
    ] {
        assert_eq!(statuses(&send(world, visitor, &get(host, "/v1/mesh"))), ["404"], "{host}");
        assert_eq!(statuses(&visit(world, 8_000, &get(host, "/v1/mesh"))), ["404"], "{host}");
    }
    assert_eq!(statuses(&visit(world, 8_000, "CONNECT web:1 HTTP/1.1\r\n\r\n")), ["403"]);
    let private = connect(world, 443, Some("private.example.com"));
    assert!(world.is_closed(private));
}

#[test]
fn management_keeps_its_addresses_on_the_shared_port() {
    let world = &mut start("yes");
    world.administer("PUT /v1/host-names/admin.example.com", "");
    world.administer("PUT /v1/front-door", "");
    for host in ["10.77.0.1", "localhost:8101", "admin.example.com", "[::1]"] {
        let health = visit(world, 80, &get(host, "/healthz"));
        assert!(health.ends_with("\r\nok\n") && health.contains("close"), "{host}: {health}");
        assert_eq!(statuses(&visit(world, 80, &get(host, "/v1/mesh"))), ["403"]);
    }
    let captured = connect(world, 443, Some("admin.example.com"));
    assert!(world.is_closed(captured));
    let slow = connect(world, 80, None);
    for part in ["GET /healthz HT", "TP/1.1\r\nHost: shop.exam"] {
        assert_eq!(world.send(slow, part), "");
    }
    assert_eq!(statuses(&world.send(slow, "ple.com\r\n\r\n")), ["308"]);
    let long = format!("/{}", "a".repeat(12_000));
    assert!(visit(world, 80, &get("plain.test", &long)).contains(&long));
    world.restart_as_before();
    world.pass_ms(3_000);
    assert_eq!(statuses(&visit(world, 80, &get(SHOP, "/"))), ["308"]);
}

#[test]
fn a_crowd_of_visitors_leaves_room_for_management() {
    let world = &mut start("yes");
    world.administer("PUT /v1/front-door", "");
    world.tls = None;
    // The node is full, so that further connections need a reserve.
    world.connect_many(mesh::MESH_PORT, base::limits::CONNECTIONS_SMALL_NODE_MAX);
    for _ in 0..10 {
        let visitors = world.connect_many(80, 30);
        // A request that is not complete keeps its connection.
        world.send_all(&visitors, "GET / HTTP/1.1\r\nHost: plain.test\r\n");
    }
    assert_eq!(statuses(&visit(world, 80, &get("10.77.0.1", "/healthz"))), ["200"]);
}

#[test]
fn challenges_are_answered_for_listed_hosts_and_failures_are_shown() {
    let world = &mut start("yes");
    world.administer("PUT /v1/acme", ACCOUNT);
    world.administer("PUT /v1/acme/hosts/shop.example.com", "");
    let host = |world: &mut World| world.administer("GET /v1/acme", "")["hosts"][0].take();
    assert!(host(world)["error"].as_str().unwrap().contains("front door is closed"));
    world.administer("PUT /v1/front-door", "");
    world.pass_ms(15_000);
    let failing = host(world);
    assert!(
        failing["failures"] == 2 && failing["error"].as_str().unwrap().contains("does not accept"),
        "{failing}"
    );
    assert!(
        visit(world, 80, &get("localhost", "/healthz"))
            .contains("warning: ACME gives no certificate")
    );
    let challenge = |world: &mut World, host, token: &str| {
        Answer::of(&visit(world, 80, &get(host, &format!("/.well-known/acme-challenge/{token}"))))
    };
    let answer = challenge(world, SHOP, "a-_9").body;
    assert!(answer.starts_with("a-_9.") && answer.trim_end().len() == 5 + 43, "{answer}");
    assert_eq!(challenge(world, SHOP, &"a".repeat(128)).status, 200);
    for (host, token) in
        [("other.example.com", "a"), (SHOP, "<b>"), (SHOP, ""), (SHOP, &"a".repeat(129))]
    {
        assert_eq!(challenge(world, host, token).status, 308, "{host} {token}");
    }
    assert_eq!(world.administer("PUT /v1/acme", ACCOUNT)["result"], "unchanged");
}

#[test]
fn mistakes_are_named() {
    let world = &mut start("yes");
    assert_eq!(world.call_as(TOKEN, "PUT /v1/acme/hosts/a.test", "").status, 409);
    world.administer("PUT /v1/acme", ACCOUNT);
    for (request, body, text) in [
        ("PUT /v1/front-door", r#"{"https_port":80}"#, "neither 80"),
        ("PUT /v1/front-door", r#"{"http_port":443}"#, "nor the HTTP port"),
        ("PUT /v1/front-door", r#"{"http_port":8080}"#, "nodes use"),
        ("PUT /v1/front-door", r#"{"https_port":49152}"#, "49151"),
        ("PUT /v1/front-door", r#"{"http_port":65536}"#, "http_port"),
        ("PUT /v1/front-door", r#"{"port":1}"#, "redirect_port"),
        ("PUT /v1/acme", "", "directory"),
        ("PUT /v1/acme", &ACCOUNT.replace("https", "http"), "https://"),
        ("PUT /v1/acme", &ACCOUNT.replace("true", "false"), "terms"),
        ("PUT /v1/acme", &ACCOUNT.replace('{', r#"{"email":"a","#), "email"),
        ("PUT /v1/acme/hosts/*.example.com", "", "wildcards"),
        ("PUT /v1/acme/hosts/10.0.0.1", "", "host name"),
        ("PUT /v1/mesh/routes/web", r#"{"public":true}"#, "full host name"),
        ("PUT /v1/mesh/routes/10.77.0.1", r#"{"public":true}"#, "full host name"),
        ("PUT /v1/mesh/routes/a.test", r#"{"allow_http":true}"#, "needs public"),
        ("PUT /v1/mesh/services/a", r#"{"tls_server_name":"a:1"}"#, "without a port"),
    ] {
        let answer = world.call_as(TOKEN, request, body);
        assert!(
            answer.status == 400 && answer.body.contains(text),
            "{request} {body}: {}",
            answer.body
        );
    }
    world.administer("PUT /v1/front-door", r#"{"https_port":49151}"#);
}
