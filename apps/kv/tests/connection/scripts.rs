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
    assert_eq!(before - server.service.client_bytes_max(), 1856 * 1024);
    (0..255).for_each(|n| _ = server.ask(1, &eval(&format!("--{n}"))));
    assert!(is_cached(server, "--0"));
    server.ask(1, &eval("--255"));
    assert_eq!(["--0", "--1", "--loaded"].map(|it| is_cached(server, it)), [false, true, true]);
    let long = |n| format!("{}{n}", "-".repeat(lua::Edition::First.source().bytes - 1));
    (0..9).for_each(|n| _ = server.ask(1, &format!("SCRIPT LOAD {}", long(n))));
    server.ask(1, &eval(&long(9)));
    assert_eq!([0, 1, 8, 9].map(|n| is_cached(server, &long(n))), [false, true, true, false]);
    assert!(server.ask(1, &eval(&long(10))).contains("upgrade all of them"));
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

/// A server of a cluster that has the second edition of scripts.
fn with_applications(clients: u64) -> Server {
    let mut server = Server::new(clients);
    server.agree_on(kv::machine::APPLICATIONS_VERSION);
    server
}

#[test]
fn the_limits_and_the_libraries_change_with_the_version() {
    let mut server = Server::with_types(1);
    let scripts = [
        ("for i=1,500000 do end return 1", "too many steps"),
        ("for i=1,100 do local s=('x'):rep(100):rep(100+i) end return 1", "768 KiB"),
        ("redis.call('set','k',('x'):rep(1000):rep(300)) return 1", "the script"),
        ("return cmsgpack.unpack(struct.pack('B',1))", "nonexistent global"),
    ];
    server.agree_on(kv::machine::APPLICATIONS_VERSION - 1);
    for (script, error) in scripts {
        let reply = server.ask(1, &eval(script));
        assert!(reply.starts_with("-ERR") && reply.contains(error), "{script}: {reply}");
    }
    server.agree_on(kv::machine::APPLICATIONS_VERSION);
    for (script, _) in scripts {
        assert_eq!(server.ask(1, &eval(script)), ":1", "{script}");
    }
}

#[test]
fn a_script_can_write_and_read_the_longest_value() {
    let mut server = with_applications(1);
    let write = eval("return redis.call('set','k',('x'):rep(1024):rep(1024))");
    assert_eq!(server.ask(1, &write), "+OK");
    let reply = server.ask(1, &eval("return redis.call('get','k')"));
    assert_eq!(reply, format!("$1048576 {}", "x".repeat(1 << 20)));
}

#[test]
fn messages_and_replies_share_the_memory_of_a_transaction() {
    let mut server = with_applications(2);
    server.ask(1, "SETRANGE long 999999 x");
    server.ask(2, "SUBSCRIBE news");
    let publish = |count: usize| {
        let message = "local s=('x'):rep(1000):rep(100)";
        eval(&format!("{message} for i=1,{count} do redis.call('publish','news',s) end return 1"))
    };
    let read = eval("return #redis.call('get','long')");
    for lines in [
        publish(21),
        publish(2_000),
        format!("MULTI\n{}\n{read}\nEXEC", publish(11)),
        format!("MULTI\nGET long\nGET long\n{read}\nEXEC"),
    ] {
        assert!(server.ask(1, &lines).ends_with("2 MiB together; nothing was changed"), "{lines}");
        assert_eq!(server.ask(2, ""), "");
    }
    assert_eq!(server.ask(1, &publish(20)), ":1");
    assert_eq!(server.ask(2, "").matches("message").count(), 20);
}

#[test]
fn loading_counts_toward_the_steps_of_a_transaction_with_scripts() {
    let mut server = with_applications(1);
    let mut exec = |loads: usize| {
        server.ask(
            1,
            &format!("MULTI\n{}{}\nEXEC", "SCRIPT LOAD --\n".repeat(loads), eval("return 1")),
        )
    };
    assert!(exec(5).ends_with(":1"));
    assert!(exec(6).contains("too many steps"));
}

#[test]
fn a_script_may_write_several_long_values() {
    let mut server = with_applications(1);
    server.ask(1, "SETRANGE long 999999 x");
    let copy = |count: usize| eval(&format!("for i=1,{count} do redis.call('copy','long',i) end"));
    for count in [6, 99] {
        assert!(server.ask(1, &copy(count)).contains("writes more than 5 MiB"));
    }
    assert_eq!(server.ask(1, &format!("DBSIZE\n{}\nDBSIZE", copy(4))), ":1 $-1 :5");
}

#[test]
fn a_command_does_not_start_without_the_steps_for_it() {
    let mut server = with_applications(1);
    server.ask(1, "SETRANGE long 999999 x");
    (0..15).for_each(|key| _ = server.ask(1, &format!("SETRANGE {key} 950000 x")));
    let copy = "redis.call('copy','long','copy')";
    assert!(server.ask(1, &eval(copy)).starts_with("-OOM"));
    assert!(
        server.ask(1, &eval(&format!("for i=1,1450000 do end {copy}"))).contains("too many steps")
    );
}

#[test]
fn long_scripts_need_the_new_version() {
    let mut server = Server::with_types(1);
    let source = |bytes: usize| format!("return(1){}", "-".repeat(bytes - 9));
    let too_long = "-ERR the script is longer than 16 KiB";
    let script = source(1 << 17);
    let reply = server.ask(1, &format!("MULTI\n{}\nSCRIPT LOAD {script}\nEXEC", eval(&script)));
    assert!(reply.ends_with(&format!("*2 {too_long} {too_long}")), "{reply}");
    for script in [source((16 << 10) + 1), script] {
        let nested = eval("return redis.pcall('eval',ARGV[1],0)");
        assert_eq!(server.ask(1, &format!("{nested} {script}")), too_long);
    }
    server.agree_on(kv::machine::APPLICATIONS_VERSION);
    let longest = source(64 << 10);
    assert_eq!(server.ask(1, &eval(&longest)), ":1");
    assert!(server.ask(1, &eval(&source((64 << 10) + 1))).ends_with("longer than 64 KiB"));
    let load = format!("SCRIPT LOAD {longest}\n");
    assert!(server.ask(1, &format!("MULTI\n{}EXEC", load.repeat(2))).contains("*2 $40"));
    assert!(server.ask(1, &format!("MULTI\n{}EXEC", load.repeat(3))).contains("-ERR"));

    let mut copy = KvMachine::new();
    server.service.machine_mut().begin_snapshot(&[], &States::new());
    copy.begin_restore();
    while let SnapshotPart::Bytes(part) = server.service.machine_mut().snapshot_part(1_000) {
        copy.restore(&part).unwrap();
    }
    copy.finish_restore().unwrap();
    assert_eq!(copy.digest(), server.service.machine().digest());
}
