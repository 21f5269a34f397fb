//! Compares scripts with Redis, and tests their limits and that their outcomes are fixed.

mod determinism;
mod garbage;
mod limits;
mod packing;
mod redis;

use bytes::Bytes;
use lua::{Edition, Engine, Exceeded, Host};
use sessions::Reply;

/// One script on each line.
const SCRIPTS: &str = include_str!("like-redis.txt");
/// Scripts that need the second edition.
const SECOND_SCRIPTS: &str = include_str!("like-redis-second.txt");
const EDITIONS: [Edition; 2] = [Edition::First, Edition::Second];

/// Answers a command with its last word.
struct Echo;

impl Host for Echo {
    fn call(&mut self, words: &[Bytes], _: u32) -> Result<(Reply, u32), Exceeded> {
        match &words[0][..] {
            b"refused" => Err(Exceeded("ERR refused")),
            b"panic" => panic!("a bug of the host"),
            b"costly" => Ok((Reply::Ok, u32::MAX)),
            b"large" => Ok((Reply::Bulk(vec![0; 2 << 20].into()), 0)),
            b"long" => Ok((Reply::Array(vec![Reply::Nil; 100_000]), 0)),
            _ => Ok((Reply::Bulk(words[words.len() - 1].clone()), 0)),
        }
    }
}

/// The outcome, and the steps taken.
fn measure(engine: &mut Engine, source: &str) -> (Result<Reply, Exceeded>, u32) {
    let steps_max = engine.edition().steps_max();
    let mut steps = steps_max;
    let words: [Bytes; 1] = ["a".into()];
    let outcome = engine.run(source.as_bytes(), &words, &words, 1, &mut steps, &mut Echo);
    (outcome, steps_max - steps)
}

fn run_in(edition: Edition, source: &str) -> Result<Reply, Exceeded> {
    measure(&mut Engine::new(edition), source).0
}

fn run(source: &str) -> Result<Reply, Exceeded> {
    run_in(Edition::Second, source)
}

fn with_arguments(edition: Edition, source: &str, arguments: &[Bytes]) -> Result<Reply, Exceeded> {
    Engine::new(edition).run(source.as_bytes(), &[], arguments, 0, &mut { u32::MAX }, &mut Echo)
}

fn fails_with(source: &str, text: &str) -> bool {
    matches!(run(source), Ok(Reply::Error(error)) if String::from_utf8_lossy(&error).contains(text))
}
