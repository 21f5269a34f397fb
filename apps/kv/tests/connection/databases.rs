//! Databases, and `KEYS` in a large store.

use std::collections::BTreeSet;

use kv::machine::APPLICATIONS_VERSION;

use crate::{Server, request};

#[test]
fn databases_are_separate() {
    let mut server = Server::current(2);
    assert_eq!(
        server.ask(1, "SET k 0\nGET k\nSELECT 15\nGET k\nSET k 15\nKEYS *"),
        "+OK $1 0 +OK $-1 +OK *1 $1 k"
    );
    assert_eq!(server.ask(2, "GET k\nSELECT 16"), "$1 0 -ERR DB index is out of range");
    assert_eq!(server.ask(1, "SET t 1 PX 50\nMOVE t 0\nMOVE k 0\nSET u 1 PX 50"), "+OK :1 :0 +OK");
    assert!(server.ask(1, "INFO keyspace").contains("db15:keys=2,expires=1"));
    server.wait(200);
    assert_eq!(server.ask(1, "DBSIZE\nFLUSHDB\nDBSIZE\nGET k\nRANDOMKEY"), ":1 +OK :0 $-1 $-1");
    assert_eq!(server.ask(2, "DBSIZE\nGET k"), ":1 $1 0");
    assert_eq!(
        server.ask(1, "SET k again\nRESET\nFLUSHDB\nSELECT 15\nGET k"),
        "+OK +RESET +OK +OK $5 again"
    );
    server.ask(2, "FLUSHALL");
    server.settle();
    assert_eq!(server.service.machine().memory_used_bytes(), 0);
}

#[test]
fn a_flush_takes_what_its_transaction_has_written_before_it() {
    let mut server = Server::current(1);
    let lines = "SET kept 1\nMULTI\nSET also 1\nSELECT 2\nSET a 1\nSET a 2\nFLUSHDB\nSET b 1\nEXEC";
    server.ask(1, lines);
    assert_eq!(server.ask(1, "KEYS *\nSELECT 0\nDBSIZE"), "*1 $1 b +OK :2");
    server.settle();
}

#[test]
fn only_an_executed_transaction_selects() {
    let mut server = Server::current(2);
    server.ask(1, "SET k 0\nSELECT 1\nWATCH k\nSELECT 0");
    server.ask(2, "SELECT 1\nSET k 1");
    assert!(server.ask(1, "MULTI\nSELECT 1\nEXEC\nGET k").ends_with("*-1 $1 0"));
    assert_eq!(
        server.ask(1, "EVAL redis.call('select',1)return(redis.call('get','k')) 0\nGET k"),
        "$1 1 $1 0"
    );
}

#[test]
fn all_members_must_know_databases() {
    let mut server = Server::with_types(1);
    assert_eq!(server.ask(1, "SET k 1\nCOPY k l DB 0\nFLUSHALL\nSET k 1"), "+OK :1 +OK +OK");
    for line in ["MOVE k 1", "SADD s 1", "MULTI\nSELECT 1\nEXEC", "SELECT 1\nSET k 1", "FLUSHDB"] {
        assert!(server.ask(1, line).contains("upgrade"), "{line}");
    }
    assert!(
        server.ask(1, "SELECT 0\nEVAL return(redis.pcall('llen','q')) 0").contains("Unknown Redis")
    );
    assert!(server.ask(1, "EVAL return(redis.pcall('select',1)) 0").contains("out of range"));
    server.agree_on(APPLICATIONS_VERSION);
    assert_eq!(server.ask(1, "MOVE k 1"), ":1");
}

fn fill(server: &mut Server, prefix: &str, count: usize) {
    for start in (0..count).step_by(5_000) {
        let pairs =
            String::from_iter((start..count.min(start + 5_000)).map(|n| format!(" {prefix}{n} v")));
        assert_eq!(server.ask(1, &format!("MSET{pairs}")), "+OK");
    }
}

fn listed(reply: &str) -> BTreeSet<String> {
    let keys = Vec::from_iter(reply.split(' ').skip(2).step_by(2).map(String::from));
    assert!(reply.starts_with(&format!("*{} ", keys.len())), "{reply:.80}");
    let distinct = BTreeSet::from_iter(keys.clone());
    assert_eq!(distinct.len(), keys.len(), "no key is listed twice");
    distinct
}

#[test]
fn keys_finds_a_few_among_many() {
    let mut server = Server::current(1);
    fill(&mut server, "other:", 30_000);
    fill(&mut server, "cache:", 3);
    assert_eq!(listed(&server.ask(1, "KEYS cache:*")).len(), 3);
    assert_eq!(listed(&server.ask(1, "KEYS *")).len(), 30_003);
    assert_eq!(server.ask(1, "SELECT 1\nKEYS *\nSET only 1\nRANDOMKEY"), "+OK *0 +OK $4 only");
}

/// Keys are renamed between the steps of the search, so a plain scan would miss some or list them twice.
#[test]
fn keys_lists_one_state_while_entries_are_applied() {
    let mut server = Server::current(2);
    fill(&mut server, "other:", 20_000);
    fill(&mut server, "a", 300);
    server.commits = false;
    let renames =
        String::from_iter((0..100).map(|n| format!("RENAME a{n} ab{n}\nSET a{} w\n", n + 100)));
    server.ask(2, &format!("MULTI\n{renames}EXEC"));
    let connection = server.connections.get_mut(&kv::service::ClientId(1)).unwrap();
    server.service.receive(connection, &request(&[b"KEYS", b"a*"]), server.now);
    while let Some(output) = server.service.poll_output(server.now) {
        server.handle(output);
    }
    (0..4).for_each(|_| server.service.handle_timeout(server.now));
    assert!(!server.service.has_replies(kv::service::ClientId(1)), "the search is under way");
    server.commits = true;
    server.commit();
    server.drain();
    let expected = (0..300).map(|n| if n < 100 { format!("ab{n}") } else { format!("a{n}") });
    assert_eq!(listed(&server.ask(1, "")), BTreeSet::from_iter(expected));
    assert_eq!(server.service.machine().orphan_bytes(), 0);
}
