//! `wasi:keyvalue`, `wasi:config` and `wasi:logging`.

use base::Prng;
use wasi::{Reply, Status};

use crate::guest::{COMMAND, HANDLER};
use crate::pools::pool;
use crate::support::{Node, get, ok};

fn output(node: &Node) -> String {
    String::from_utf8(node.process.log().read(0).1.to_vec()).unwrap()
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn both_drafts_of_keyvalue_work_across_snapshots() {
    let mut node = Node::start(&COMMAND, &["keyvalue"]);
    node.migrates = true;
    assert_eq!(node.settle(), Status::Exited(0), "{}", node.report());
    assert_eq!(node.store.values, [(b"app:/../\0".into(), b"odd".into())].into());
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn concurrent_counters_count_each_request_once_in_any_order_of_replies() {
    for seed in 0..3 {
        let mut prng = Prng::new(seed);
        let mut node = pool(8, u64::MAX);
        node.migrates = true;
        node.held = Some(Vec::new());
        let paths = ["/swap", "/swap", "/increment"].into_iter().cycle().take(8);
        let clients: Vec<_> = paths.map(|path| node.ask(&get(path)).0).collect();
        assert_eq!(node.held_count(), 8);
        while node.held_count() > 0 {
            node.release(prng.below(node.held_count() as u64) as usize);
        }
        let mut sums: Vec<_> = clients.into_iter().map(|client| node.receive(client)).collect();
        sums.sort();
        assert_eq!(sums, Vec::from_iter((1..=8).map(|sum| ok(&sum.to_string()))));
        assert_eq!(node.store.values[&b"count"[..]], b"8");
        assert!(node.writes.len() > 5 * 3 + 3, "some swaps have had to try again");
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn pages_are_bounded_and_only_the_last_is_empty() {
    let mut node = Node::start(&HANDLER, &[]);
    let long = |number| format!("long:key{number:0997}").into_bytes();
    let short = |number| format!("short:key{number}").into_bytes();
    let keys = (0..96).map(long).chain((0..1_100).map(short)).chain([b"short:\xff".into()]);
    node.store.values.extend(keys.map(|key| (key, Vec::new())));
    for (bucket, pages) in [("long", "[64, 32]"), ("short", "[1024, 76]"), ("s*", "[0]")] {
        assert_eq!(node.ask(&get(&format!("/pages/{bucket}"))).1, ok(pages));
    }
    assert_eq!(node.writes.last().unwrap().key, br"\s\*\:*");
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn values_are_as_large_as_those_of_clients() {
    let mut node = pool(1, 3_300 << 10);
    assert_eq!(node.ask(&get("/large/1048576")).1, ok("1048576"));
    assert!(node.ask(&get("/large/1048577")).1.contains("exceeds 1 MiB"));
    assert_eq!(node.store.values[&b"large"[..]], vec![7; 1 << 20]);
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn each_failure_of_the_store_says_what_has_happened() {
    let mut node = Node::start(&HANDLER, &[]);
    for (reply, text) in [
        (Reply::Denied, "AccessDenied"),
        (Reply::Full, "is full"),
        (Reply::Unavailable, "nothing has changed"),
        (Reply::Unknown, "may or may not have happened"),
    ] {
        node.reply = Some(reply);
        assert!(node.ask(&get("/increment")).1.ends_with(text), "{reply:?}");
    }
    assert_eq!(node.writes.len(), 4, "nothing is repeated");
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_configuration_is_the_environment_and_then_the_secrets() {
    let mut node = Node::start(&COMMAND, &["config"]);
    assert_eq!(node.settle(), Status::Exited(0), "{}", node.report());
    assert_eq!(output(&node), format!("INFO b=c\n{}INFO A: b=c\n", "INFO none\n".repeat(8)));

    let mut node = Node::start(&COMMAND, &["config"]);
    for (name, value) in [("A", &b"hidden"[..]), ("binary", b"\xff"), ("token", b"open")] {
        node.process.add_secret(name, value).unwrap();
    }
    assert_eq!(node.settle(), Status::Exited(0), "{}", node.report());
    let binary = "the secret is not UTF-8: read it as a file in /run/secrets";
    let lines = [&["b=c", "none", "open", binary][..], &["none"; 5], &["A: b=c", "token: open"]];
    assert_eq!(
        output(&node),
        String::from_iter(lines.concat().iter().map(|it| format!("INFO {it}\n")))
    );
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_message_is_one_line_of_bounded_length() {
    let mut node = Node::start(&COMMAND, &["logging"]);
    assert!(matches!(node.settle(), Status::Trapped(_)));
    let levels = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "CRITICAL"];
    let mut lines = levels.map(|level| format!("{level} here: two\\nlines  ")).to_vec();
    let context = "c".repeat(256);
    lines.push(format!("INFO {context}: {}", "m".repeat(4_096)));
    lines.push(format!("INFO {context}...: {}...", "m".repeat(4_095)));
    lines.push("coterie: the component logs at a level that does not exist".into());
    assert_eq!(Vec::from_iter(output(&node).lines()), lines);
}
