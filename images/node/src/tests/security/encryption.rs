//! Certificates over time, and the memory and time that TLS takes.

use tls::{Certificate, Identity, Key, Name};

use super::{PASSWORD, TOKEN, client, settings};
use crate::settings::RESP_PORT;
use crate::tests::workers::QUEUES;
use crate::tests::world::World;

const DAY_MS: u64 = 86_400_000;

fn locked() -> World {
    let mut world = World::with(&format!("{} coterie.wall_ms=1800000000000", settings("yes")));
    world.tls = Some(client());
    world.origin_unix_seconds = 1_800_000_000;
    world
}

fn is_trusted(world: &mut World) -> bool {
    let connection = world.connect_many(RESP_PORT, 1)[0];
    world.machine.session(connection).is_some_and(|it| !it.is_handshaking())
        && world.send(connection, "PING\r\n").starts_with("-NOAUTH")
}

#[test]
fn certificates_are_renewed_without_a_restart_and_after_eleven_years() {
    let mut world = locked();
    for days in [0].into_iter().chain([7; 14]).chain([11 * 366]) {
        world.pause_ms(days * DAY_MS);
        world.pass_ms(500);
        assert!(is_trusted(&mut world), "after {} days", world.now().as_millis() / DAY_MS);
    }
    world.origin_unix_seconds += 40 * 86_400;
    assert!(!is_trusted(&mut world), "they do expire");
}

#[test]
fn a_node_with_a_wrong_clock_takes_the_date_of_the_cluster() {
    for wrong_ms in [0_u64, 4_102_444_800_000] {
        let date = |node| if node == 1 { wrong_ms } else { 1_800_000_000_000 };
        let mut world = World::with_three_nodes_each(&|node| {
            format!("{} coterie.wall_ms={}", settings("yes"), date(node))
        });
        world.tls = Some(client());
        world.origin_unix_seconds = 1_800_000_000;
        world.pass_ms(3_000);
        assert_eq!(world.redis_as(TOKEN, "SET a 1"), "+OK\r\n", "{wrong_ms}");
    }
}

#[test]
fn during_a_rotation_either_authority_is_enough() {
    let mut world = locked();
    let established = world.connect_many(RESP_PORT, 1)[0];
    world.administer("PUT /v1/security/rotation", "");
    let both =
        Certificate::parse_all(world.call_as(TOKEN, "GET /v1/security/ca", "").body.as_bytes())
            .unwrap();
    let trusts = |world: &mut World| {
        [1, 0].map(|index| {
            world.tls = Some(tls::Client { anchors: vec![both[index].clone()], ..client() });
            is_trusted(world)
        })
    };
    assert_eq!(trusts(&mut world), [true, true]);
    world.administer("DELETE /v1/security/rotation", "");
    assert_eq!(trusts(&mut world), [false, true]);
    assert_eq!(world.send(established, &format!("AUTH {TOKEN}\r\n")), "+OK\r\n");
}

#[test]
fn a_certificate_counts_while_a_user_lists_it() {
    let (mut world, key) = (locked(), Key::of_secret([8; 32]));
    let certificate = Certificate::of_user(&key);
    world.put_user("shop", &format!("on cert={} ~shop:* +@all", certificate.fingerprint()));
    world.tls =
        Some(tls::Client { identity: Some(Identity::new(&[certificate], key)), ..client() });
    assert_eq!(world.redis("SET shop:a 1; ACL WHOAMI"), "+OK\r\n$4\r\nshop\r\n");
    assert_eq!(world.call_as("", "GET /v1/kv/shop:a", "").body, "1");
    world.put_user("shop", "on ~shop:* +@all");
    assert!(world.redis("GET shop:a").starts_with("-NOAUTH"));
    assert_eq!(world.call_as("", "GET /v1/kv/shop:a", "").status, 401);
}

#[test]
fn slow_signatures_get_an_iteration_each() {
    let iterations = |key: Key| {
        let mut world = locked();
        let identity = Identity::new(&[Certificate::of_user(&key)], key);
        let client = tls::Client { identity: Some(identity), ..client() };
        let connections = world.start_connecting(RESP_PORT, 20);
        world.pass_ms(20);
        world.start_tls(&client, &connections);
        (1..1_000).find(|_| {
            world.step();
            world.node.tls_counts().established == 20
        })
    };
    let [usual, slow] = [32, 48].map(|it| iterations(Key::from_bytes(&vec![8; it]).unwrap()));
    assert!(slow.unwrap() >= usual.unwrap() + 5, "{usual:?} {slow:?}");
}

#[test]
fn workers_sign_the_identities_of_services() {
    QUEUES.set(Some(false));
    let mut world = World::with_containers_and(&settings("no"));
    world.pass_ms(1_000);
    for count in 1..=3 {
        let pem = world.administer("POST /v1/identities/shop", "")["pem"].take();
        let pem = pem.as_str().unwrap().as_bytes();
        let names = Certificate::parse_all(pem).unwrap()[0].names();
        assert!(matches!(&names[..], [Name::Uri(uri)] if uri.ends_with("/service/shop")));
        assert!(Key::parse(pem).is_ok());
        assert_eq!(world.administer("GET /v1/processors", "")["processors"][1]["jobs"], count);
    }
}

#[test]
fn all_connections_can_use_tls_at_once() {
    let mut world = locked();
    world.add_shop();
    let connections = world.connect_many(RESP_PORT, 1_024);
    let replies = world.send_all(&connections, &format!("AUTH {PASSWORD}\r\nEXISTS shop:a\r\n"));
    assert_eq!(replies.iter().filter(|it| *it == "+OK\r\n:0\r\n").count(), 1_024);
    let value = "v".repeat(100_000);
    let request =
        format!("*3\r\n$3\r\nSET\r\n$6\r\nshop:a\r\n$100000\r\n{value}\r\nGET shop:a\r\n");
    for reply in world.send_all(&connections[..60], &request) {
        assert!(
            reply == format!("+OK\r\n$100000\r\n{value}\r\n"),
            "{} bytes: {reply:.80}",
            reply.len()
        );
    }
}

#[test]
fn a_handshake_that_stalls_or_is_nonsense_is_ended() {
    let mut world = World::with(&settings("yes"));
    for start in [
        &b"\x16"[..],
        b"\x16\x03\x01\x3f\xff",
        b"\x16\x03\x01\xff\xff",
        b"\x16\x03\x01\0\x04\x01\0\0\0",
    ] {
        let connection = world.connect();
        world.machine.send(connection, start);
        world.pass_ms(12_000);
        world.machine.receive(connection, <[u8]>::len);
        assert!(world.is_closed(connection), "{start:?}");
    }
}

#[test]
fn a_failed_handshake_is_logged_once_with_its_cause() {
    let mut world = locked();
    let anchors = vec![tls::Authority::new(Key::of_secret([8; 32])).certificate()];
    world.tls = Some(tls::Client { anchors, ..client() });
    world.connect_many(RESP_PORT, 20);
    world.tls = None;
    let silent = world.connect();
    world.machine.send(silent, b"\x16");
    world.pass_ms(11_000);
    world.tls = Some(client());
    let log = world.administer("GET /v1/log", "").to_string();
    assert_eq!(log.matches("a handshake with 10.77.0.2 has failed").count(), 2, "{log}");
    assert!(log.contains("does not trust") && log.contains("in time (and 19 before"), "{log}");
}

/// Whether a client that trusts these authorities reaches the node by this name or address.
fn is_reached(world: &mut World, host: &'static str, anchors: &[Certificate]) -> bool {
    world.tls = Some(tls::Client { anchors: anchors.into(), ..client() });
    world.tls_host = host;
    let is_reached = is_trusted(world);
    world.tls = Some(client());
    world.tls_host = security::NODE_HOST;
    is_reached
}

#[test]
fn an_own_certificate_is_shown_for_an_address_of_the_node() {
    let mut world = locked();
    let (company, key) =
        (tls::Authority::new(Key::of_secret([8; 32])), Key::from_bytes(&[9; 48]).unwrap());
    let pem = |names: &[Name]| company.issue(&key, names, &(0..=u64::MAX)).to_pem() + &key.to_pem();
    let trusts = |world: &mut World| {
        [vec![company.certificate()], client().anchors]
            .map(|it| is_reached(world, "10.77.0.1", &it))
    };
    world.administer("PUT /v1/certificates/other", &pem(&[Name::Address([10, 77, 0, 3].into())]));
    assert_eq!(trusts(&mut world), [false, true]);
    world.administer("PUT /v1/certificates/own", &pem(&[Name::Address([10, 77, 0, 1].into())]));
    assert_eq!(trusts(&mut world), [true, false]);
    assert_eq!(world.administer("GET /v1/certificates", "")[1]["hosts"], "10.77.0.1");
    world.administer("DELETE /v1/certificates/own", "");
    assert_eq!(trusts(&mut world), [false, true]);
    let nameless =
        world.call_as(TOKEN, "PUT /v1/certificates/own", pem(&[Name::Uri("a:b".into())]));
    assert!(nameless.status == 400 && nameless.body.contains("no IPv4 address"));
}

#[test]
fn the_owner_adds_names_and_addresses_to_the_certificate_of_the_node() {
    let mut world = locked();
    let reached = |world: &mut World| {
        ["db.example.com", "192.0.2.7"].map(|it| is_reached(world, it, &client().anchors))
    };
    assert_eq!(reached(&mut world), [false, false]);
    world.administer("PUT /v1/host-names/DB.example.com", "");
    world.administer("PUT /v1/host-names/192.0.2.7", "");
    assert_eq!(reached(&mut world), [true, true]);
    assert_eq!(world.administer("GET /v1/host-names", "")[1]["name"], "db.example.com");
    world.administer("DELETE /v1/host-names/db.example.com", "");
    assert_eq!(reached(&mut world), [false, true]);
    for wrong in ["*.example.com", "a..b", "-a", "300.1.1.1", "::1", "0.0.0.0"] {
        let answer = world.call_as(TOKEN, &format!("PUT /v1/host-names/{wrong}"), "");
        assert_eq!(answer.status, 400, "{wrong}");
    }
    assert_eq!(world.call_as(TOKEN, "DELETE /v1/host-names/a", "").status, 404);
}

/// A client with a certificate from this authority, whose common name is `Coterie`.
fn client_of(authority: &tls::Authority, valid_until: u64) -> Option<tls::Client> {
    let key = Key::of_secret([9; 32]);
    let certificate = authority.issue(&key, &[Name::Host("a".into())], &(0..=valid_until));
    Some(tls::Client { identity: Some(Identity::new(&[certificate], key)), ..client() })
}

#[test]
fn a_trusted_authority_logs_in_the_user_that_it_names() {
    let mut world = locked();
    let [company, other] = [7, 8].map(|seed| tls::Authority::new(Key::of_secret([seed; 32])));
    let is_user = |world: &mut World, client| {
        world.tls = client;
        let by_redis = world.redis("ACL WHOAMI") == "$7\r\nCoterie\r\n";
        assert_eq!(world.call_as("", "GET /v1/kv/a", "").status, if by_redis { 404 } else { 401 });
        by_redis
    };
    world.put_user("Coterie", "on ~* +@all");
    assert!(!is_user(&mut world, client_of(&company, u64::MAX)));
    world.administer("PUT /v1/client-authorities/company", &company.certificate().to_pem());
    assert!(is_user(&mut world, client_of(&company, u64::MAX)));
    for stranger in
        [client_of(&company, 1_700_000_000), client_of(&other, u64::MAX), Some(client())]
    {
        assert!(!is_user(&mut world, stranger));
    }
    world.put_user("Coterie", "off ~* +@all");
    assert!(!is_user(&mut world, client_of(&company, u64::MAX)));
    let log = world.administer("GET /v1/log", "").to_string();
    assert!(["the dates", "UnknownIssuer", "is off"].iter().all(|it| log.contains(it)), "{log}");
    for wrong in [
        String::new(),
        Certificate::of_user(&Key::of_secret([9; 32])).to_pem(),
        other.certificate().to_pem().repeat(9),
    ] {
        assert_eq!(world.call_as(TOKEN, "PUT /v1/client-authorities/a", wrong).status, 400);
    }
}

#[test]
fn removing_an_authority_ends_the_connections_of_its_clients_only() {
    let mut world = locked();
    world.put_user("Coterie", "on ~* +@all");
    let [gone, kept] = [7, 8].map(|seed| {
        let authority = tls::Authority::new(Key::of_secret([seed; 32]));
        let path = format!("PUT /v1/client-authorities/n{seed}");
        world.administer(&path, &authority.certificate().to_pem());
        world.tls = client_of(&authority, u64::MAX);
        let connection = world.connect_many(RESP_PORT, 1)[0];
        assert_eq!(world.send(connection, "SET a 1\r\n"), "+OK\r\n");
        connection
    });
    world.administer("DELETE /v1/client-authorities/n7", "");
    assert!(world.is_closed(gone));
    assert_eq!(world.send(kept, "SET a 2\r\n"), "+OK\r\n");
    assert_eq!(world.administer("GET /v1/client-authorities", "")[0]["name"], "n8");
}
