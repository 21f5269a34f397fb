//! Limits and encoding of collections. The comparison with Redis covers their commands.

use base::limits;
use kv::Reply;
use kv::command::Read;

use crate::Server;

const TOO_LARGE: &str = "-ERR a hash, sorted set or list may have at most 16384 elements and 1 MiB";

#[test]
fn other_protocols_see_netstrings() {
    let mut server = Server::with_types(1);
    server.ask(1, "HSET h name Ada\nLPUSH l a bc\nZADD z 1e20 c 0.1 b 1.5e-7 a");
    for (key, value) in
        [("h", "4:name,3:Ada,"), ("l", "2:bc,1:a,"), ("z", "1:a,7:1.5e-07,1:b,3:0.1,1:c,5:1e+20,")]
    {
        let machine = server.service.machine_mut();
        let answer = machine.read(&Read::Value(key.into()), 0);
        assert_eq!(machine.resolve(answer), Reply::text(value));
    }
    assert!(server.ask(1, "DELIFEQ h 4:name,3:Ada,").starts_with("-WRONGTYPE"));
    assert!(server.ask(1, "SET h 1 IFNE 2").starts_with("-WRONGTYPE"));
}

#[test]
fn elements_are_limited() {
    for (command, before) in [("HSET", " f"), ("ZADD", " "), ("LPUSH", "")] {
        let mut server = Server::with_types(1);
        let mut add = |numbers: std::ops::Range<u32>| {
            let words =
                |n| if before.is_empty() { format!(" {n}") } else { format!("{before}{n} {n}") };
            server.ask(1, &format!("{command} k{}", String::from_iter(numbers.map(words))))
        };
        assert!(add(0..8_192).starts_with(':') && add(8_192..16_384).starts_with(':'));
        assert_eq!([add(16_384..16_385), add(20_000..30_000)], [TOO_LARGE; 2]);
    }
    assert_eq!(Server::with_types(1).ask(1, &format!("HDEL k{}", " a".repeat(16_385))), TOO_LARGE);
}

#[test]
fn bytes_are_limited() {
    let mut server = Server::with_types(1);
    let value = "v".repeat(limits::VALUE_MAX_BYTES - "1:f,1234567:,".len());
    assert_eq!(server.ask(1, &format!("HSET k f {value}")), ":1");
    assert_eq!(server.ask(1, &format!("HSET k f {value}v")), TOO_LARGE);
    assert_eq!(server.ask(1, &format!("HSET k g {value}")), TOO_LARGE);
    assert!(server.ask(1, "HMGET k f f").starts_with("-ERR the values have more"));
    assert!(server.ask(1, "MULTI\nHSET k f 1\nCOPY k l\nEXEC").contains("too much data"));
    assert!(
        server.ask(1, &format!("MULTI\n{}EXEC", "HLEN k\n".repeat(50))).contains("too much work")
    );
    let last = (0..16).map(|n| server.ask(1, &format!("HSET {n} f {value}"))).collect::<Vec<_>>();
    assert!(last[15].starts_with("-OOM"));
    assert_eq!(server.ask(1, "HDEL k f\nEXISTS k"), ":1 :0");
}

#[test]
fn a_transaction_changes_one_collection_a_thousand_times() {
    let lines = format!("MULTI\n{}EXEC", "HINCRBY k visits 1\n".repeat(1_000));
    assert!(Server::with_types(1).ask(1, &lines).ends_with(":1000"));
}

#[test]
fn all_members_must_know_collections() {
    let mut server = Server::upgraded(1);
    assert!(server.ask(1, "HSET k f v").contains("upgrade"));
    for line in ["HSET k f v", "HGET k f", "MEMORY USAGE k"] {
        let replies = server.ask(1, &format!("MULTI\n{line}\nEXEC"));
        assert!(replies.contains("upgrade") && replies.contains("EXECABORT"), "{replies}");
    }
}
