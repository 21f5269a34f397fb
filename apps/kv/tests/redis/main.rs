//! Compares the store with Redis 7.0: random commands must get the same replies and notifications
//! from both, in RESP2 and RESP3.
//!
//! `REDIS_COMMANDS` is the number of commands, 20,000 by default. A failure is printed as the shortest
//! sequence that was found. [`differences`] lists the intended differences.

mod collections;
mod commands;
mod differences;
mod pair;
mod peer;
mod reply;
mod server;
mod store;
mod unordered;

use std::fmt::Write;

use bytes::Bytes;

use commands::Generator;
use differences::Case;
use pair::Pair;
use peer::Peer;
use reply::Reply;
use server::Server;
use store::Store;

/// Number of random commands after which both stores are emptied.
const RUN: u64 = 100;

/// The test stops after this many differences.
const FAILURES_MAX: usize = 10;

/// The words of a command.
type Words = Vec<Bytes>;

/// Executes commands on two empty stores. Returns the first reply that should not differ, and its position.
fn first_difference(
    server: &mut Server,
    protocol: u64,
    commands: &[Words],
) -> Option<(usize, Box<Case>)> {
    let mut pair = Pair::new(server, protocol);
    commands.iter().enumerate().find_map(|(at, words)| Some((at, pair.compare(words).err()?)))
}

/// Removes commands as long as there is still a difference. Returns the rest, and their difference.
fn shorten(
    server: &mut Server,
    protocol: u64,
    mut commands: Vec<Words>,
    mut case: Box<Case>,
) -> (Vec<Words>, Box<Case>) {
    let mut count = commands.len();
    while count > 0 {
        let mut at = 0;
        while at < commands.len() {
            let mut fewer = commands.clone();
            fewer.drain(at..(at + count).min(commands.len()));
            match first_difference(server, protocol, &fewer) {
                Some((last, found)) => {
                    fewer.truncate(last + 1);
                    commands = fewer;
                    case = found;
                }
                None => at += count,
            }
        }
        count /= 2;
    }
    (commands, case)
}

fn show(words: &[Bytes]) -> String {
    words.iter().fold(String::new(), |mut line, word| {
        let is_plain = !word.is_empty() && word.iter().all(u8::is_ascii_graphic);
        let quote = if is_plain { "" } else { "\"" };
        write!(line, "{quote}{}{quote} ", word.escape_ascii()).expect("a string takes all text");
        line
    })
}

#[test]
#[ignore = "needs Redis 7.0, which scripts/setup installs"]
fn random_commands_get_the_replies_of_redis() {
    let mut server = Server::start();
    let commands = std::env::var("REDIS_COMMANDS").map_or(20_000, |count| count.parse().unwrap());
    let mut failures = Vec::new();
    for seed in 0..u64::div_ceil(commands, RUN) {
        let mut generator = Generator::new(seed);
        let (commands, protocol) = (generator.commands(RUN as usize), 2 + seed % 2);
        let Some((last, case)) = first_difference(&mut server, protocol, &commands) else {
            continue;
        };
        let (commands, case) = shorten(&mut server, protocol, commands[..=last].to_vec(), case);
        let shown: Vec<String> = commands.iter().map(|words| show(words)).collect();
        let Case { ours, theirs, .. } = *case;
        failures.push(format!("{}\n ours: {ours:?}\nredis: {theirs:?}\n", shown.join("\n")));
        if failures.len() == FAILURES_MAX {
            break;
        }
    }
    assert!(failures.is_empty(), "replies differ:\n\n{}", failures.join("\n"));
}

/// Name, arity, flags and positions of keys, which clients of a cluster and proxies depend on.
#[test]
#[ignore = "needs Redis 7.0, which scripts/setup installs"]
fn the_command_table_is_that_of_redis() {
    let mut server = Server::start();
    let mut store = Store::new();
    store.prepare(3);
    server.prepare(3);
    let Reply::Array(commands) = store.execute(&["COMMAND".into()]) else {
        panic!("COMMAND returns a list")
    };
    for ours in commands {
        let Reply::Array(fields) = ours else { panic!("{ours:?} describes a command") };
        let Reply::Bulk(name) = &fields[0] else { panic!("{fields:?} begin with a name") };
        let words = [&b"COMMAND"[..], b"INFO", name].map(Bytes::copy_from_slice);
        let Reply::Array(found) = server.execute(&words) else { panic!("INFO returns a list") };
        // Commands of later versions are not in the table of Redis 7.0.
        if let Reply::Array(theirs) = &found[0] {
            assert_eq!(fields[..6], theirs[..6]);
        }
    }
}
