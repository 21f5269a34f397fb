//! Collections that are trees: their limits, their memory, and what other protocols see of them.

use kv::Reply;
use kv::command::Read;
use kv::machine::APPLICATIONS_VERSION;

use crate::{Server, request};

fn words(numbers: std::ops::Range<usize>, each: impl Fn(usize) -> String) -> String {
    numbers.map(each).collect()
}

fn value_of(server: &mut Server, key: &'static str) -> Reply {
    let machine = server.service.machine_mut();
    let answer = machine.read(&Read::Value(key.into()), 0);
    machine.resolve(answer)
}

/// Compares a cluster of release 0.3.0 with one that is upgraded halfway.
#[test]
fn a_converted_collection_keeps_its_encoding_and_order() {
    let fill = [
        format!("HSET h{}", words(0..3_000, |n| format!(" f{} {n}", n * 7 % 2_500))),
        format!("ZADD z{}", words(0..3_000, |n| format!(" {}.5 m{n}", n % 40))),
        format!("LPUSH l{}", words(0..3_000, |n| format!(" {n}"))),
    ];
    let change = "HSET h f9 x new y\nHDEL h f7\nHSET h f7 last\nZADD z -0 m5 1e20 m6\n\
                  ZPOPMIN z 7\nLTRIM l 5 -9";
    let [old, new] = [false, true].map(|is_upgraded| {
        let mut server = Server::with_types(1);
        server.ask(1, &fill.join("\n"));
        if is_upgraded {
            server.agree_on(APPLICATIONS_VERSION);
        }
        let replies =
            server.ask(1, &format!("{change}\nHGETALL h\nHSCAN h 0\nZRANGE z 0 -1 WITHSCORES"));
        assert_eq!(server.ask(1, "OBJECT ENCODING h").ends_with("hashtable"), is_upgraded);
        (replies, ["h", "z", "l"].map(|key| value_of(&mut server, key)))
    });
    assert!(old == new);
}

#[test]
fn the_largest_collection_of_the_last_release_is_converted_by_a_script() {
    let mut server = Server::with_types(1);
    for start in [0, 8_192] {
        server
            .ask(1, &format!("ZADD z{}", words(start..start + 8_192, |n| format!(" {n} {n:050}"))));
    }
    server.agree_on(APPLICATIONS_VERSION);
    assert_eq!(
        server.ask(1, "EVAL return(redis.call('zadd','z',1,'more')) 0\nZCARD z"),
        ":1 :16385"
    );
    assert!(
        matches!(value_of(&mut server, "z"), Reply::Error(text) if text.starts_with(b"ERR the key is a"))
    );
    server.ask(1, "ZREM z more");
    assert!(matches!(value_of(&mut server, "z"), Reply::Bulk(_)));
}

#[test]
fn a_full_store_refuses_growth_and_allows_removals() {
    let mut server = Server::with_types(1);
    server.ask(1, &format!("HSET old{}", words(0..2_000, |n| format!(" {n} {n}"))));
    server.agree_on(APPLICATIONS_VERSION);
    server.ask(1, &format!("SADD s{}", words(0..2_000, |n| format!(" {n}"))));
    for length in [900_000, 10_000, 1] {
        while server.ask(1, &format!("RPUSH q {}", "x".repeat(length))).starts_with(':') {}
    }
    let mut add =
        |width| server.ask(1, &format!("SADD s{}", words(0..50, |n| format!(" n{n:0width$}"))));
    assert!(add(5_000).starts_with("-OOM"));
    assert_eq!(add(1), ":50", "the set is packed to make room");
    assert_eq!(server.ask(1, &format!("SREM s{}", words(0..50, |n| format!(" n{n}")))), ":50");
    assert_eq!(server.ask(1, "SCARD s\nHDEL old 7\nHLEN old"), ":2000 :1 :1999");
    assert_eq!(server.ask(1, &format!("SREM s{}", words(0..1_000, |n| format!(" {n}")))), ":1000");
    assert_eq!(server.ask(1, "DEL s q old"), ":3");
    server.settle();
    assert_eq!(server.service.machine().memory_used_bytes(), 0);
}

#[test]
fn a_long_reply_has_the_elements_of_its_time() {
    let mut server = Server::current(2);
    server.ask(1, &format!("ZADD z{}", words(0..5_000, |n| format!(" {n} m{n}"))));
    let expected = server.ask(1, "HELLO 3\nZREVRANGE z 0 -1 WITHSCORES");
    assert!(expected.ends_with("*2 $2 m1 ,1 *2 $2 m0 ,0"));
    server.send(1, &request(&[b"ZREVRANGE", b"z", b"0", b"-1", b"WITHSCORES"]));
    assert!(server.service.client_bytes() < 1_000, "nothing is copied");
    let mut reply = server.read(1, 777);
    assert_eq!(server.ask(2, "ZREMRANGEBYRANK z 100 4800\nZSCORE z m200\nDEL z"), ":4701 $-1 :1");
    reply.extend(server.read(1, usize::MAX));
    assert!(expected.ends_with(&String::from_utf8(reply).unwrap().trim_end().replace("\r\n", " ")));
    server.settle();
    assert_eq!(server.service.machine().memory_used_bytes(), 0);
}

#[test]
fn a_reader_that_holds_up_entries_is_disconnected() {
    let mut server = Server::current(4);
    let push = format!("RPUSH q {}", "x".repeat(1_000_000));
    for reader in 2..=4 {
        (0..12).for_each(|_| assert!(server.ask(1, &push).starts_with(':')));
        server.send(reader, &request(&[b"LRANGE", b"q", b"0", b"-1"]));
        server.ask(1, "DEL q");
    }
    assert_eq!(server.service.status().counters.evicted, 1);
}

#[test]
fn an_aborted_script_leaves_a_tree_as_it_was() {
    let mut server = Server::current(1);
    server.ask(1, &format!("ZADD z{}", words(0..1_000, |n| format!(" {n} m{n}"))));
    let before = value_of(&mut server, "z");
    let reply = server.ask(1, "EVAL for\ti=1,1e9\tdo\tredis.call('zadd','z',i,'m'..i%1500)end 0");
    assert!(reply.contains("steps"), "{reply}");
    assert_eq!(value_of(&mut server, "z"), before);
    server.settle();
}

#[test]
fn a_transaction_pushes_thousands_of_jobs() {
    let mut server = Server::current(1);
    let lines = format!("MULTI\n{}EXEC", format!("RPUSH q {}\n", "j".repeat(100)).repeat(4_000));
    assert!(server.ask(1, &lines).ends_with(":4000"));
}

#[test]
fn computed_results_are_limited() {
    let mut server = Server::current(1);
    server.ask(1, &format!("SADD s{}", words(0..16_384, |n| format!(" {n}"))));
    assert_eq!(
        server.ask(1, "SADD few 1 x\nSINTERSTORE d s s\nSINTERCARD 2 d few"),
        ":2 :16384 :1"
    );
    for line in ["SUNION s few", "SRANDMEMBER few -16385", "SRANDMEMBER few -9000000000000"] {
        assert!(server.ask(1, line).starts_with("-ERR this command works on at most"), "{line}");
    }
}
