//! Scripts: their limits, their cache, and the rights of their users.

use std::sync::Arc;

use kv::KvMachine;
use kv::machine::{SnapshotPart, States};

use crate::Server;

/// The command for a script, which must be one word.
fn eval(source: &str) -> String {
    format!("EVAL {} 0", source.replace(' ', "\t"))
}

fn is_cached(server: &mut Server, source: &str) -> bool {
    let name = String::from_iter(lua::digest(source.as_bytes()).map(|it| format!("{it:02x}")));
    server.ask(1, &format!("SCRIPT EXISTS {name}")) == "*1 :1"
}

const CHANGES: &str = "redis.call('incr','a') redis.call('del','b') redis.call('hset','c','f',1) \
    redis.call('expire','a',9) redis.call('publish','news','x')";

#[test]
fn a_script_that_exceeds_a_limit_changes_and_publishes_nothing() {
    let mut server = Server::with_types(2);
    server.ask(1, "CONFIG SET notify-keyspace-events KEA\nMSET a 1 b 2\nSETRANGE long 1000000 x");
    server.ask(2, "PSUBSCRIBE *");
    let version = server.service.machine().version(b"a");
    for (rest, error) in [
        ("while true do end", "steps"),
        ("while true do redis.pcall('nosuch') end", "the script"),
        ("while true do redis.pcall('incr','n') end", "steps"),
        ("redis.pcall('bitcount','long')", "steps"),
        ("redis.pcall('get','long')", "memory"),
        ("for i=1,2 do redis.pcall('expire','long',9) end", "writes more"),
        ("for i=1,99 do redis.pcall('copy','long',i) end", "writes more"),
    ] {
        let line = eval(&format!("{CHANGES} {rest}"));
        for lines in [format!("MULTI\nINCR a\n{line}\nEXEC"), line] {
            let reply = server.ask(1, &lines);
            assert!(
                reply.contains(error) && reply.ends_with("nothing was changed"),
                "{rest}: {reply}"
            );
            assert_eq!(server.ask(1, "MGET a b\nTTL a\nDBSIZE"), "*2 $1 1 $1 2 :-1 :3");
            assert_eq!(server.ask(2, ""), "");
        }
    }
    assert_eq!(server.service.machine().version(b"a"), version);
    assert!(server.ask(1, &eval(&format!("{CHANGES} error('x')"))).starts_with("-ERR"));
    assert_eq!(server.ask(1, "MGET a b"), "*2 $1 2 $-1", "an ordinary error keeps the writes");
    assert!(server.ask(2, "").ends_with("news $1 x"));
}

#[test]
fn a_full_store_ends_a_script() {
    let mut server = Server::with_types(1);
    (0..16).for_each(|key| _ = server.ask(1, &format!("SETRANGE {key} 1000000 x")));
    let line = eval(&format!("{CHANGES} redis.pcall('copy','0','copy')"));
    assert!(server.ask(1, &line).starts_with("-OOM"));
    assert_eq!(server.ask(1, "EXISTS a c"), ":0");
}

#[test]
fn a_transaction_shares_the_limits_of_its_scripts() {
    let mut server = Server::with_types(1);
    let mut exec = |lines: &str| server.ask(1, &format!("MULTI\n{lines}EXEC"));
    let busy = eval("for i=1,10000 do end return 1") + "\n";
    assert!(exec(&busy.repeat(2)).ends_with("*2 :1 :1"));
    assert!(exec(&busy.repeat(50)).contains("steps"));
    assert!(
        exec(&(eval("redis.call('setrange','k',1000000,'x')") + "\nCOPY k l\n"))
            .contains("writes more")
    );
    assert!(exec(&(busy + "FLUSHALL\n")).contains("cannot have FLUSHALL"));
}

#[test]
fn a_script_sees_nothing_that_differs_between_nodes() {
    let mut server = Server::with_types(2);
    server.ask(2, "MSET d 1 b 1 a 1 c 1\nSUBSCRIBE news");
    let mut call =
        |words| server.ask(1, &format!("{} {words}", eval("return redis.call(unpack(ARGV))")));
    assert_eq!(call("KEYS *"), "*4 $1 a $1 b $1 c $1 d");
    assert_eq!(call("PUBLISH news 1"), ":0");
    for words in ["RANDOMKEY", "SCAN 0", "INFO", "FLUSHALL", "EVAL x 0", "SCRIPT FLUSH", "WAIT 0 0"]
    {
        assert!(call(words).contains("not allowed from script"), "{words}");
    }
}

#[test]
fn each_call_needs_the_rights_of_the_user() {
    let (mut server, mut policy) = (Server::with_types(1), acl::Policy::default());
    let rules = "on >word ~own* %W~drop +@scripting +@hash +@sortedset +keys +publish -eval_ro";
    let rules = rules.split(' ').map(|it| acl::Rule::parse(it.as_bytes(), &|_| true).unwrap());
    policy.set_user("shop", &Vec::from_iter(rules)).unwrap();
    server.service.set_policy(Arc::new(policy), server.now);
    assert!(server.ask(1, "AUTH shop word\nEVAL_RO return 0").starts_with("+OK -NOPERM"));
    let mut call =
        |words| server.ask(1, &format!("{} {words}", eval("return redis.call(unpack(ARGV))")));
    assert_eq!([call("HSET own f 1"), call("ZADD drop 1 incr")], [":1"; 2]);
    for words in [
        "HGET other f",
        "HSET other f 1",
        "DEL own",
        "KEYS *",
        "PUBLISH a b",
        "ZPOPMIN drop",
        "ZADD drop XX INCR 0 incr",
    ] {
        assert!(call(words).starts_with("-NOPERM"), "{words}");
    }
}

#[test]
fn the_cache_is_bounded_and_keeps_loaded_scripts_longest() {
    let server = &mut Server::with_types(1);
    let before = server.service.client_bytes_max();
    server.ask(1, "SCRIPT LOAD --loaded\nFLUSHALL");
    assert_eq!(before - server.service.client_bytes_max(), 1536 * 1024);
    (0..255).for_each(|n| _ = server.ask(1, &eval(&format!("--{n}"))));
    assert!(is_cached(server, "--0"));
    server.ask(1, &eval("--255"));
    assert_eq!(["--0", "--1", "--loaded"].map(|it| is_cached(server, it)), [false, true, true]);
    let long = |n| format!("{}{n}", "-".repeat(lua::SOURCE_MAX_BYTES - 1));
    (0..9).for_each(|n| _ = server.ask(1, &format!("SCRIPT LOAD {}", long(n))));
    server.ask(1, &eval(&long(9)));
    assert_eq!([0, 1, 8, 9].map(|n| is_cached(server, &long(n))), [false, true, true, false]);
    assert!(server.ask(1, &eval(&long(10))).contains("longer than"));
}

#[test]
fn snapshots_have_scripts_and_collections() {
    let mut server = Server::with_types(1);
    for lines in ["SCRIPT LOAD --loaded\nEVAL --run 0", "HSET h f 1\nZADD z 1 m", "SCRIPT FLUSH"] {
        server.ask(1, lines);
        let (digest, mut copy) = (server.service.machine().digest(), KvMachine::new());
        server.service.machine_mut().begin_snapshot(&[], &States::new());
        server
            .ask(1, &eval("redis.call('del','h') redis.call('zadd','z',2,'m') while true do end"));
        copy.begin_restore();
        while let SnapshotPart::Bytes(part) = server.service.machine_mut().snapshot_part(7) {
            copy.restore(&part).unwrap();
        }
        copy.finish_restore().unwrap();
        assert_eq!(copy.digest(), digest);
        assert_eq!(copy.script_bytes() == 0, lines == "SCRIPT FLUSH");
    }
}

#[test]
fn a_script_can_bisect_a_long_moving_window() {
    let mut server = Server::with_types(1);
    server.ask(1, &format!("LPUSH k{}", " 1798000000.1234567".repeat(3_000)));
    let line = eval("for i=1,14 do tonumber(redis.call('lindex','k',-i)) end return 1");
    assert_eq!(server.ask(1, &line), ":1");
}
