//! Ten thousand connections.

use base::limits;
use kv::service::ClientId;

use crate::Server;

const CLIENTS: u64 = 10_000;

#[test]
fn the_list_of_clients_is_bounded() {
    let mut server = Server::upgraded(CLIENTS);
    assert!(server.ask(1, "INFO clients").contains("connected_clients:10000"));
    assert!(server.ask(1, "CLIENT LIST").len() < limits::KV_CLIENT_LIST_MAX_BYTES + 300);
    server.ask(CLIENTS, "CLIENT SETINFO lib-ver 1\nCLIENT SETNAME last\nSUBSCRIBE news");
    for filter in ["ID 10000", "TYPE pubsub"] {
        let line = server.ask(1, &format!("CLIENT LIST {filter}"));
        assert!(line.contains("name=last") && line.ends_with("lib-name= lib-ver=1"), "{line}");
    }
    assert_eq!(server.ask(1, "CLIENT KILL TYPE pubsub\nPUBLISH news 1"), ":1 :0");
    assert_eq!(server.ask(1, "CLIENT KILL ADDR 10.0.2.3:40000\nCLIENT KILL TYPE master"), ":0 :0");
    assert_eq!(server.ask(1, "CLIENT KILL ADDR 10.0.2.2:40000"), ":9998");
    server.service.check_invariants();
}

#[test]
fn a_flood_of_notifications_stays_within_the_budget() {
    let mut server = Server::upgraded(CLIENTS);
    (2..=CLIENTS).for_each(|client| drop(server.ask(client, "PSUBSCRIBE *")));
    assert_eq!(server.ask(1, "PUBSUB NUMPAT\nPUBLISH news 1"), ":1 :9999");
    server.ask(1, "CONFIG SET notify-keyspace-events KEA");
    let pairs: String = (0..2_000).map(|number| format!(" k{number} v")).collect();
    assert_eq!(server.ask(1, &format!("MSET{pairs}")), "+OK");
    assert!(server.service.client_bytes() <= limits::KV_CLIENT_MEMORY_MIN_BYTES);
    assert!(server.service.status().counters.evicted > 9_000);
    server.service.check_invariants();
}

#[test]
fn subscribers_share_one_copy_of_a_message() {
    let (mut server, text) = (Server::upgraded(501), "x".repeat(5_000));
    (2..=501).for_each(|client| drop(server.ask(client, "SUBSCRIBE news")));
    let idle = server.service.client_bytes();
    (0..20).for_each(|_| assert_eq!(server.ask(1, &format!("PUBLISH news {text}")), ":500"));
    assert!(server.service.client_bytes() - idle < 400_000);
    let expected = format!("*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5000\r\n{text}\r\n").repeat(20);
    assert!((2..=501).all(|client| server.read(client, usize::MAX) == expected.as_bytes()));
    assert_eq!(server.service.client_bytes(), idle);
}

#[test]
fn what_the_socket_has_no_room_for_is_accounted() {
    let mut server = Server::upgraded(2);
    server.ask(2, "SUBSCRIBE news");
    server.ask(1, &format!("PUBLISH news {}", "x".repeat(100_000)));
    let connection = server.connections.get_mut(&ClientId(2)).unwrap();
    for room in [0, 3, 1_000] {
        assert_eq!(connection.transmit(room, &mut server.service, server.now).len(), room);
        connection.sent(room);
        assert!(server.service.client_bytes() > 99_000);
    }
}
