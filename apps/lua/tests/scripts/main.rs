//! Compares scripts with Redis, and tests their limits and that their outcomes are fixed.

mod determinism;
mod limits;
mod redis;

use bytes::Bytes;
use lua::{Engine, Exceeded, Host, STEPS_MAX};
use sessions::Reply;

/// One script on each line.
const SCRIPTS: &str = include_str!("like-redis.txt");

/// Answers a command with its last word.
struct Echo;

impl Host for Echo {
    fn call(&mut self, words: &[Bytes]) -> Result<(Reply, u32), Exceeded> {
        match &words[0][..] {
            b"refused" => Err(Exceeded("ERR refused")),
            b"panic" => panic!("a bug of the host"),
            b"costly" => Ok((Reply::Ok, u32::MAX)),
            b"large" => Ok((Reply::Bulk(vec![0; 1 << 20].into()), 0)),
            b"long" => Ok((Reply::Array(vec![Reply::Nil; 100_000]), 0)),
            _ => Ok((Reply::Bulk(words[words.len() - 1].clone()), 0)),
        }
    }
}

/// The outcome, and the steps taken.
fn measure(engine: &mut Engine, source: &str) -> (Result<Reply, Exceeded>, u32) {
    let (mut steps, words): (u32, [Bytes; 1]) = (STEPS_MAX, ["a".into()]);
    let outcome = engine.run(source.as_bytes(), &words, &words, 1, &mut steps, &mut Echo);
    (outcome, STEPS_MAX - steps)
}

fn run(source: &str) -> Result<Reply, Exceeded> {
    measure(&mut Engine::default(), source).0
}
