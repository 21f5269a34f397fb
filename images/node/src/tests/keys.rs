//! The store over HTTP, with a whole node.

use std::collections::BTreeSet;

use base::limits;

use crate::settings::HTTP_PORT;
use crate::tests::world::{Answer, World, statuses};

impl Answer {
    fn version(&self) -> &str {
        self.field("ETag").trim_matches('"')
    }
}

/// A request: its method and target, then its fields, each on a line.
fn text(lines: &str, body: &str) -> String {
    let header = format!("{lines}\nContent-Length: {}\n\n", body.len());
    header.replacen('\n', " HTTP/1.1\n", 1).replace('\n', "\r\n") + body
}

impl World {
    fn ask(&mut self, lines: &str, body: &str) -> Answer {
        self.exchange(&text(lines, body))
    }

    fn client_bytes(&mut self) -> usize {
        self.pass_ms(100);
        self.node.kv().expect("it serves").client_bytes()
    }
}

#[test]
fn http_and_redis_share_the_keys() {
    let mut world = World::start();
    assert_eq!(world.ask("GET /v1/kv/a/b%20c", "").status, 404);
    let put = world.ask("PUT /v1/kv/a/b%20c?ttl=100", "<b>hello");
    assert_eq!(put.body, format!("{{\"version\":{}}}\n", put.version()));
    assert_eq!(world.redis("GET 'a/b c'\r\nTTL 'a/b c'"), "$8\r\n<b>hello\r\n:100\r\n");
    let (get, head) = (world.ask("GET /v1/kv/a%2Fb%20c", ""), world.ask("HEAD /v1/kv/a/b%20c", ""));
    assert_eq!((get.body.as_str(), get.version()), ("<b>hello", put.version()));
    assert_eq!(get.field("Content-Type"), "application/octet-stream");
    assert_eq!((head.header, head.body), (get.header, String::new()));
    let part = world.ask("GET /v1/kv/a/b%20c\nRange: bytes=3-6", "");
    assert_eq!(
        (part.status, part.field("Content-Range"), part.body.as_str()),
        (206, "bytes 3-6/8", "hell")
    );
    let same = world.ask(&format!("GET /v1/kv/a/b%20c\nIf-None-Match: {}", put.field("ETag")), "");
    assert_eq!((same.status, same.body.as_str()), (304, ""));
    assert_eq!([0; 2].map(|_| world.ask("DELETE /v1/kv/a/b%20c", "").status), [200, 404]);
    world.ask("PUT /v1/kv/empty", "");
    assert_eq!(world.ask("GET /v1/kv/empty", "").field("Content-Length"), "0");
    assert_eq!(world.client_bytes(), 0);
}

#[test]
fn one_of_several_conditional_writes_wins() {
    let mut world = World::start();
    let clients = world.connect_many(HTTP_PORT, 20);
    assert_eq!(world.ask("PUT /v1/kv/lock\nIf-Match: *", "").status, 412);
    let mut race = |lines: &str| {
        let responses = world.send_all(&clients, &text(lines, "mine"));
        let answers = responses.iter().map(|response| Answer::of(response));
        let winners: Vec<_> = answers.filter(|answer| answer.status != 412).collect();
        assert!(matches!(winners[..], [Answer { status: 200, .. }]), "{responses:?}");
        winners[0].version().to_string()
    };
    let first = race("PUT /v1/kv/lock\nIf-None-Match: *");
    let second = race(&format!("PUT /v1/kv/lock\nIf-Match: \"{first}\""));
    race(&format!("DELETE /v1/kv/lock\nIf-Match: {second}"));
}

#[test]
fn mistakes_change_nothing() {
    let mut world = World::start();
    let long = |more| format!("PUT /v1/kv/{}", "k".repeat(limits::KEY_MAX_BYTES + more));
    for lines in [
        "PUT /v1/kv/",
        "PUT /v1/kv/a?tll=1",
        "PUT /v1/kv/a?ttl=",
        "PUT /v1/kv/a?ttl=0",
        "PUT /v1/kv/a?ttl=99999999999999999999",
        "PUT /v1/kv/a\nIf-Match: ",
        "PUT /v1/kv/a\nIf-Match: 0\nIf-Match: 1",
        "PUT /v1/kv/a\nIf-None-Match: 1",
        "PUT /v1/kv/a\nContent-Range: bytes 1-1/2",
        "GET /v1/kv/a?wait=-1",
        "GET /v1/kv/a?wait=0&timeout=3601",
        "GET /v1/kv?limit=1001",
        "GET /v1/kv?prefix=%zz",
        &long(1),
        &long(5_000),
    ] {
        assert_eq!(world.ask(lines, "x").status, 400, "{lines}");
    }
    assert_eq!(world.ask("POST /v1/kv/a", "x").field("Allow"), "GET, HEAD, PUT, DELETE, OPTIONS");
    assert_eq!(world.ask("PUT /v1/kv/a", &"x".repeat(limits::VALUE_MAX_BYTES + 1)).status, 413);
    assert_eq!(world.redis("DBSIZE"), ":0\r\n");
    assert_eq!(world.ask(&long(0), "x").status, 200);
}

#[test]
fn the_largest_values_travel_both_ways_for_many_clients() {
    let mut world = World::start();
    let value: String =
        (0..limits::VALUE_MAX_BYTES).map(|at| char::from(b'a' + (at % 23) as u8)).collect();
    let clients = world.connect_many(HTTP_PORT, 8);
    assert_eq!(
        statuses(&world.send_all(&clients, &text("PUT /v1/kv/big", &value)).concat()),
        ["200"; 8]
    );
    for client in &clients {
        world.machine.send(*client, text("GET /v1/kv/big", "").as_bytes());
    }
    assert!(world.client_bytes() < 64 * 1024, "nothing is copied");
    assert_eq!(world.ask("PUT /v1/kv/big", "small").status, 200);
    world.machine.abort(clients[0]);
    assert!(
        world.send_all(&clients[1..], "").iter().all(|response| Answer::of(response).body == value)
    );
    assert_eq!(world.client_bytes(), 0);
}

#[test]
fn long_polls_end_with_a_change_a_timeout_or_their_client() {
    let mut world = World::start();
    let clients = world.connect_many(HTTP_PORT, 300);
    assert_eq!(world.send_all(&clients, &text("GET /v1/kv/a?wait=0", "")).concat(), "");
    world.machine.abort(clients[0]);
    world.machine.close(clients[1]);
    world.ask("PUT /v1/kv/other", "1");
    world.pass_ms(5_000);
    assert_eq!(world.metric("coterie_kv_long_polls"), 298);
    let put = world.ask("PUT /v1/kv/a?ttl=4", "1");
    assert!(
        world.send_all(&clients[2..], "").iter().all(|response| Answer::of(response).body == "1")
    );
    assert_eq!(world.ask("GET /v1/kv/a?wait=0", "").body, "1", "a change is not missed");
    let wait =
        |timeout| text(&format!("GET /v1/kv/a?wait={}&timeout={timeout}", put.version()), "");
    assert_eq!(world.send(clients[2], &(wait(1) + &wait(3_600))), "");
    world.pass_ms(1_000);
    assert_eq!(Answer::of(&world.send(clients[2], "")).version(), put.version());
    world.pass_ms(3_000);
    assert_eq!(statuses(&world.send(clients[2], "")), ["404"], "it has expired");
    assert_eq!((world.metric("coterie_kv_long_polls"), world.client_bytes()), (0, 0));
}

#[test]
fn a_write_is_not_waited_for_once_its_client_has_gone() {
    let mut world = World::with_three_nodes();
    let client = world.connect();
    world.kill(4);
    world.kill(3);
    assert_eq!(world.send(client, &text("PUT /v1/kv/a", "1")), "");
    let ended = "coterie_operation_seconds_count{operation=\"PUT /v1/kv/KEY\"} 1";
    assert!(!world.request("GET", "/metrics").1.contains(ended));
    world.machine.abort(client);
    world.pass_ms(10);
    assert!(world.request("GET", "/metrics").1.contains(ended));
}

#[test]
fn pages_list_each_key_once() {
    let mut world = World::start();
    let keys: BTreeSet<_> = (0..300).map(|number| format!("a b/\"{number:0900}")).collect();
    let commands: Vec<_> = keys.iter().map(|key| format!("MSET '{key}' 12 'x{key}' 1")).collect();
    world.redis(&commands.join("\r\n"));
    for (limit, most) in [(10, 30), (1_000, 90)] {
        let (mut found, mut cursor) = (Vec::new(), Some(0));
        while let Some(at) = cursor {
            let answer =
                world.ask(&format!("GET /v1/kv?prefix=a+b%2F&limit={limit}&cursor={at}"), "");
            let page: serde_json::Value = serde_json::from_str(&answer.body).expect("it is JSON");
            let rows = page["keys"].as_array().expect("it has keys");
            assert!(rows.len() <= most && rows.iter().all(|row| row["bytes"] == 2));
            found.extend(rows.iter().map(|row| row["key"].as_str().unwrap().to_string()));
            cursor = page["cursor"].as_u64();
        }
        found.sort();
        assert!(found.iter().eq(&keys));
    }
}
