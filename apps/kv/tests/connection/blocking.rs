//! Commands that wait for an element.

use crate::{Server, request};

#[test]
fn the_longest_waiter_gets_the_next_element() {
    let mut server = Server::current(4);
    assert_eq!(server.ask(2, "BLPOP other q 0"), "");
    assert_eq!(server.ask(1, "BLMOVE q done LEFT RIGHT 0"), "");
    assert_eq!(server.ask(3, "BLMPOP 0 2 none q LEFT COUNT 5"), "");
    assert!(server.ask(4, "INFO clients").contains("blocked_clients:3"));
    assert_eq!(server.ask(4, "RPUSH q a b\nLLEN q\nLRANGE done 0 -1"), ":2 :0 *1 $1 b");
    assert_eq!([1, 2, 3].map(|client| server.ask(client, "")), ["$1 b", "*2 $1 q $1 a", ""]);
    server.ask(4, "MULTI\nRPUSH q c\nRPUSH q d\nEXEC");
    assert_eq!(server.ask(3, ""), "*2 $1 q *2 $1 c $1 d");
    server.ask(4, "FLUSHALL");
    assert_eq!(server.service.machine().memory_bytes(), 0, "no waiter is left");
}

#[test]
fn a_move_serves_the_waiters_of_its_destination() {
    let mut server = Server::current(3);
    server.ask(1, "BRPOPLPUSH a b 0");
    server.ask(2, "BRPOP b 0");
    assert_eq!(server.ask(3, "LPUSH a x\nDBSIZE"), ":1 :0");
    assert_eq!([1, 2].map(|client| server.ask(client, "")), ["$1 x", "*2 $1 b $1 x"]);
}

#[test]
fn waiters_stay_in_their_database_and_with_their_type() {
    let mut server = Server::current(3);
    server.ask(1, "SELECT 1\nBZPOPMIN k 0");
    server.ask(2, "BLPOP k 0");
    server.ask(3, "ZADD k 1 a\nFLUSHALL\nSELECT 1\nRPUSH k x\nFLUSHDB");
    assert_eq!([1, 2].map(|client| server.ask(client, "")), ["", ""]);
    server.ask(3, "ZADD j 2 b\nRENAME j k\nRPUSH l y\nCOPY l k DB 0");
    assert_eq!([1, 2].map(|client| server.ask(client, "")), ["*3 $1 k $1 b $1 2", "*2 $1 k $1 y"]);
}

#[test]
fn a_wait_ends_at_its_timeout_and_not_before() {
    let mut server = Server::current(2);
    server.ask(1, "BRPOP q 25.5");
    server.ask(2, "BRPOP q 0");
    for _ in 0..25 {
        server.wait(1_000);
        assert_eq!(server.ask(1, ""), "");
    }
    server.wait(600);
    assert_eq!(server.ask(1, ""), "*-1");
    server.ask(1, "LPUSH q x");
    assert_eq!(server.ask(2, ""), "*2 $1 q $1 x");
}

#[test]
fn later_commands_wait_behind_a_blocked_one() {
    let mut server = Server::current(2);
    let first = request(&[b"BLPOP", b"q", b"0"]);
    let both = [&first[..], &request(&[b"RPUSH", b"q", b"own"])].concat();
    assert_eq!(server.send(1, &both), first.len());
    server.ask(2, "RPUSH q x");
    assert_eq!(server.ask(1, "RPUSH q own"), "*2 $1 q $1 x :1");
}

#[test]
fn a_client_that_has_left_takes_nothing() {
    for is_committed in [true, false] {
        let mut server = Server::current(3);
        server.commits = is_committed;
        server.ask(1, "BLPOP q 0");
        server.ask(2, "BLPOP q 0");
        server.close(1);
        let half_closed = server.connections.get_mut(&kv::service::ClientId(2)).unwrap();
        server.service.receive_end(half_closed, server.now);
        server.drain();
        server.commits = true;
        server.commit();
        server.drain();
        assert_eq!(server.ask(3, "RPUSH q x\nLLEN q"), ":1 :1");
        assert_eq!(server.ask(2, ""), "*-1");
    }
}

#[test]
fn a_waiter_that_is_not_renewed_takes_nothing() {
    let mut server = Server::current(2);
    server.ask(1, "BLPOP q 0");
    // The node stands still, so its renewal comes after the lease has ended.
    server.now += base::Duration::from_millis(11_000);
    server.ask(2, "SET k 1");
    assert!(server.ask(1, "").starts_with("-CLUSTERDOWN"));
    assert_eq!(server.ask(2, "RPUSH q x\nLLEN q"), ":1 :1");
}

#[test]
fn more_waiters_than_one_entry_serves_keep_their_order() {
    let mut server = Server::current(1_001);
    for client in 1..=1_000 {
        server.ask(client, "BLPOP q 0");
    }
    server.ask(1_001, &format!("RPUSH q{}", String::from_iter((1..=900).map(|n| format!(" {n}")))));
    (0..10).for_each(|_| server.wait(100));
    for client in 1..=1_000 {
        let reply = server.ask(client, "");
        assert!(if client <= 900 {
            reply.ends_with(&format!(" {client}"))
        } else {
            reply.is_empty()
        });
    }
    server.settle();
}

#[test]
fn nothing_blocks_in_a_transaction_or_a_script() {
    let mut server = Server::current(1);
    assert!(
        server.ask(1, "MULTI\nBLPOP q 0\nBLMOVE q r LEFT LEFT 0\nEXEC").ends_with("*2 *-1 $-1")
    );
    assert_eq!(server.ask(1, "EVAL return(redis.call('brpop','q',0)) 0"), "$-1");
}

#[test]
fn a_waiter_is_limited() {
    let mut server = Server::current(1);
    for keys in
        [" k".repeat(257), " k".repeat(20_000), format!(" {}", "k".repeat(1_000)).repeat(17)]
    {
        assert!(
            server.ask(1, &format!("BLPOP{keys} 0")).starts_with("-ERR a blocking command has")
        );
    }
    assert_eq!(server.ask(1, &format!("BLPOP{} 0", " k".repeat(256))), "");
}
