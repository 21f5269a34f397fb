//! Users, the lock and TLS, as clients see them.

mod encryption;
mod keys;
mod walks;

use crypto::Digest;
use serde_json::{Value, json};

use super::world::{Answer, World, sealing_key};
use crate::settings::RESP_PORT;

pub(super) const TOKEN: &str = "the-token-of-the-owner";
/// That of the user `shop`.
pub(super) const PASSWORD: &str = "the-password-of-the-shop";
const SHOP: &str = "~shop:* &shop:* &__key* +@all -@dangerous +keys +info";

pub(super) fn settings(secure: &str) -> String {
    format!("coterie.secure={secure} coterie.token_sha256={}", Digest::of(TOKEN.as_bytes()))
}

pub(super) fn client() -> tls::Client {
    let anchors = security::Authorities::default().anchors(&sealing_key());
    tls::Client { anchors, identity: None, protocols: &[] }
}

impl World {
    /// Sends a request with a bearer token, unless that is empty.
    pub(super) fn call_as(&mut self, token: &str, request: &str, body: impl AsRef<[u8]>) -> Answer {
        let body = body.as_ref();
        let field = if token.is_empty() {
            String::new()
        } else {
            format!("Authorization: Bearer {token}\r\n")
        };
        let text = format!(
            "{request} HTTP/1.1\r\nHost: node\r\n{field}Content-Length: {}\r\n\r\n",
            body.len()
        );
        let connection = self.connect();
        let mut response =
            self.send_bytes(&[connection], &[text.as_bytes(), body].concat()).remove(0);
        for _ in 0..100 {
            if response.is_empty() {
                response = self.send(connection, "");
            }
        }
        self.machine.abort(connection);
        Answer::of(&response)
    }

    /// A request of the owner that must succeed.
    pub(super) fn administer(&mut self, request: &str, body: &str) -> Value {
        let answer = self.call_as(TOKEN, request, body);
        assert_eq!(answer.status, 200, "{request}: {}", answer.body);
        answer.body.parse().unwrap_or(answer.body.into())
    }

    pub(super) fn put_user(&mut self, name: &str, rules: &str) {
        self.administer(&format!("PUT /v1/users/{name}"), &json!({ "rules": rules }).to_string());
    }

    fn add_shop(&mut self) {
        self.put_user("shop", &format!("on >{PASSWORD} {SHOP}"));
    }

    fn redis_as(&mut self, token: &str, commands: &str) -> String {
        self.redis(&format!("AUTH {token}; {commands}"))
            .strip_prefix("+OK\r\n")
            .expect("it is let in")
            .into()
    }

    /// Types a line on the serial port.
    fn type_line(&mut self, line: &str) {
        self.node.handle_console(format!("{line}\r").as_bytes(), self.now());
        self.pass_ms(200);
    }
}

#[test]
fn an_open_cluster_serves_everybody_as_before_except_for_security() {
    let mut world = World::with(&settings("no"));
    assert_eq!(world.redis("SET a 1; AUTH default anything; GET a"), "+OK\r\n+OK\r\n$1\r\n1\r\n");
    assert!(world.redis("ACL SETUSER thief on nopass +@all").starts_with("-NOPERM"));
    for request in
        ["PUT /v1/security/lock", "GET /v1/users", "PUT /v1/secrets/a", "GET /v1/security/audit"]
    {
        assert_eq!(world.call_as("", request, "").status, 401, "{request}");
    }
    world.add_shop();
    assert_eq!(world.redis_as(PASSWORD, "ACL WHOAMI"), "$4\r\nshop\r\n");
    let exposed = world.administer("GET /v1/security/clients", "").to_string();
    assert!(
        exposed.contains(r#""user":"default""#) && exposed.contains(r#""user":"shop""#),
        "{exposed}"
    );
}

#[test]
fn a_lock_ends_and_refuses_all_without_tls_or_a_user() {
    let mut world = World::with(&settings("no"));
    world.add_shop();
    let early = world.connect_many(RESP_PORT, 1)[0];
    assert!(world.send(early, "SUBSCRIBE news\r\n").contains("news"));
    world.administer("PUT /v1/security/lock", "");
    assert!(world.is_closed(early));
    assert_eq!(
        world.redis(&format!("AUTH {TOKEN}; SET a 1")).matches("connect with TLS").count(),
        2
    );
    assert_eq!(world.call_as(TOKEN, "GET /v1/kv/a", "").field("Coterie-Clients"), "locked");
    assert_eq!(world.call_as("", "GET /readyz", "").status, 200);

    world.tls = Some(client());
    let replies = world.redis("SET a 1; AUTH default anything; AUTH shop wrong; HELLO 3; GET a");
    assert_eq!(
        Vec::from_iter(replies.lines().map(|it| &it[..5])),
        ["-NOAU", "-WRON", "-WRON", "-NOAU", "-NOAU"]
    );
    assert_eq!(world.call_as("", "GET /metrics", "").status, 401);
    assert_eq!(world.redis_as(PASSWORD, "SET shop:a 1"), "+OK\r\n");
    assert_eq!(world.call_as(PASSWORD, "GET /v1/kv/shop:a", "").body, "1");
    assert!(world.administer("GET /v1/security/refusals", "").to_string().contains("shop"));

    world.administer("DELETE /v1/security/lock", "");
    world.tls = None;
    assert_eq!(world.redis("GET shop:a"), "$1\r\n1\r\n");
}

#[test]
fn a_cluster_that_starts_locked_is_never_open() {
    let mut world = World::with_three_nodes_and(&settings("yes"));
    assert!(world.redis("SET a 1").contains("TLS"));
    world.tls = Some(client());
    world.add_shop();
    world.administer("DELETE /v1/users/shop", "");
    // Without a majority, it cannot learn that its entries are committed.
    [3, 4].into_iter().for_each(|node| world.kill(node));
    world.restart_as_before();
    world.pass_ms(3_000);
    assert!(!world.redis(&format!("AUTH shop {PASSWORD}")).contains("OK"));
    assert_ne!(world.call_as("", "GET /v1/log", "").status, 200);
    assert_eq!(world.call_as(TOKEN, "GET /v1/raft/status", "").status, 200);
}

#[test]
fn a_revoked_user_gets_nothing_more_on_any_connection() {
    for revoke in [
        "DELUSER shop",
        "SETUSER shop off",
        "SETUSER shop resetpass",
        "SETUSER shop resetkeys resetchannels",
    ] {
        let mut world = World::with_three_nodes_and(&settings("no"));
        world.add_shop();
        let [writer, subscriber, transaction] = world.connect_many(RESP_PORT, 3)[..] else {
            unreachable!()
        };
        world.send_all(&[writer, subscriber, transaction], &format!("AUTH shop {PASSWORD}\r\n"));
        world.send(subscriber, "SUBSCRIBE shop:news\r\n");
        world.send(transaction, "MULTI\r\nSET shop:a 2\r\n");
        assert_eq!(world.send(writer, "SET shop:a 1\r\n"), "+OK\r\n");
        let (watcher, index) = (
            world.connect(),
            world.call_as(TOKEN, "GET /v1/kv/shop:a", "").field("ETag").replace('"', ""),
        );
        let wait = format!(
            "GET /v1/kv/shop:a?wait={index}&timeout=30 HTTP/1.1\r\nHost: n\r\n\
             Authorization: Bearer {PASSWORD}\r\n\r\n"
        );
        assert_eq!(world.send(watcher, &wait), "");

        assert!(!world.redis_as(TOKEN, &format!("ACL {revoke}")).starts_with('-'));
        assert!(world.is_closed(subscriber), "{revoke}");
        for (connection, commands) in
            [(writer, "SET shop:a 3\r\nGET shop:a\r\n"), (transaction, "EXEC\r\n")]
        {
            if !world.is_closed(connection) {
                assert!(
                    world.send(connection, commands).lines().all(|it| it.starts_with('-')),
                    "{revoke}"
                );
            }
        }
        assert_eq!(
            world.redis_as(TOKEN, "GET shop:a; SET shop:a later"),
            "$1\r\n1\r\n+OK\r\n",
            "{revoke}"
        );
        let ended = world.send(watcher, "");
        assert!(ended.starts_with("HTTP/1.1 4") && !ended.contains("later"), "{revoke}: {ended}");
    }
}

#[test]
fn the_serial_shell_is_the_way_back_in_and_is_audited() {
    let mut world = World::with(&settings("yes"));
    world.tls = Some(client());
    world.redis_as(TOKEN, "ACL SETUSER admin resetpass");
    assert_eq!(world.call_as(TOKEN, "GET /v1/users", "").status, 401);
    world.type_line(&format!("user set admin #{}", Digest::of(PASSWORD.as_bytes())));
    let trail = world.call_as(PASSWORD, "GET /v1/security/audit", "").body;
    let records: Vec<Value> = serde_json::from_str(&trail).unwrap();
    let actors =
        Vec::from_iter(records.iter().rev().take(2).map(|it| it["actor"].as_str().unwrap()));
    assert_eq!(actors, ["(serial shell)", "admin"], "{trail}");
    assert!(!trail.contains(&Digest::of(PASSWORD.as_bytes()).to_string()));
}

#[test]
fn secrets_and_passwords_reach_neither_the_disk_nor_a_report() {
    const MARK: &str = "a-marked-secret-value";
    let mut world = World::with_containers_and(&format!("{} coterie.trace=100%", settings("no")));
    world.administer("PUT /v1/secrets/db", MARK);
    world.redis_as(
        TOKEN,
        &format!(
            "ACL SETUSER a on >{MARK}; AUTH a {MARK}; AUTH {MARK} {MARK}; HELLO 2 AUTH {MARK} b"
        ),
    );
    world.put_user("b", &format!("on >{MARK}2"));
    for page in
        ["secrets", "users", "log", "raft/log", "traces", "security/audit", "security/refusals"]
    {
        assert!(
            !world.administer(&format!("GET /v1/{page}"), "").to_string().contains(MARK),
            "{page}"
        );
    }
    for (bytes, status) in [(16 << 10, 200), ((16 << 10) + 1, 413), (200 << 10, 413)] {
        assert_eq!(world.call_as(TOKEN, "PUT /v1/secrets/large", "a".repeat(bytes)).status, status);
    }
    world.redis("SET a a-value-in-clear");
    assert_eq!(
        [MARK, "a-value-in-clear"].map(|it| world.corrupt(it.as_bytes()) > 0),
        [false, true]
    );
}
