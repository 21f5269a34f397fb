//! Runs the scripts of `EVAL` with the reference implementation of Lua 5.1, which Redis uses too.
//!
//! The outcome of a run, including the steps that it takes, depends only on its arguments and on the replies
//! of its [`Host`]. See `docs/internals/scripts.md`.
#![no_std]

extern crate alloc;

mod bridge;
mod edition;
mod exchange;
mod header;
mod numbers;

use bytes::Bytes;
use sessions::Reply;

use bridge::{Arena, Status, Task};
pub use edition::{Edition, Limit};
use exchange::Exchange;

/// The size of a SHA-1 digest.
const DIGEST_BYTES: usize = 20;
/// 2⁶⁴ divided by the golden ratio. Multiplying by it spreads consecutive numbers evenly.
const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;
/// The size of the state of `math.random`.
const RANDOM_STATE_BITS: u32 = 48;

/// A limit has ended a script. The text is a whole Redis error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Exceeded(pub &'static str);

impl Exceeded {
    /// The script has used up its steps, which are at most [`Edition::steps_max`].
    pub const STEPS: Exceeded =
        Exceeded("ERR the script takes too many steps; nothing was changed");
    /// A reply has more than 32 levels of lists.
    pub const DEPTH: Exceeded =
        Exceeded("ERR the reply of the script has more than 32 levels; nothing was changed");
    /// A message is larger than [`Host::room_bytes`].
    pub const ROOM: Exceeded = Exceeded(
        "ERR the script's writes, messages and replies exceed 2 MiB together; nothing was changed",
    );
}

/// Executes the commands of a script.
pub trait Host {
    /// Executes a command of at least one word. Returns its reply, and the steps to charge for it. The host
    /// should not start a command that takes more than `steps_left`.
    ///
    /// # Errors
    /// A limit of the host, which ends the script.
    fn call(&mut self, words: &[Bytes], steps_left: u32) -> Result<(Reply, u32), Exceeded>;

    /// The memory that the host has left for the next command, or for the reply of the script.
    fn room_bytes(&self) -> usize {
        usize::MAX
    }
}

/// The name of a script: its SHA-1.
#[inline(never)]
pub fn digest(source: &[u8]) -> [u8; DIGEST_BYTES] {
    sha1_smol::Sha1::from(source).digest().bytes()
}

fn hex_digest(source: &[u8]) -> [u8; 2 * DIGEST_BYTES] {
    let mut text = [0; 2 * DIGEST_BYTES];
    hex::encode_to_slice(digest(source), &mut text).expect("a byte has two digits");
    text
}

/// Whether the script's first line has the flag `no-writes`. It is up to the [`Host`] to refuse writes then.
pub fn is_read_only(source: &[u8]) -> bool {
    header::parse(source).is_ok_and(|script| script.is_read_only)
}

/// Runs scripts. From its first use on, it keeps [`Edition::memory`] and about 32 KiB more.
pub struct Engine {
    edition: Edition,
    arena: Option<Arena>,
}

impl core::fmt::Debug for Engine {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        formatter.write_str("Engine")
    }
}

impl Engine {
    /// An engine that has no memory yet.
    pub const fn new(edition: Edition) -> Engine {
        Engine { edition, arena: None }
    }

    /// The edition of all its runs.
    pub fn edition(&self) -> Edition {
        self.edition
    }

    /// Compiles a script, in at most so many steps.
    ///
    /// # Errors
    /// The reply for a script that is malformed or exceeds a limit.
    pub fn check(&mut self, source: &[u8], mut steps: u32) -> Result<(), Reply> {
        let exchange = Exchange::new(self.edition, [&[], &[]], None);
        match self.perform(Task::Compile, source, &mut steps, exchange) {
            Ok(Reply::Nil) => Ok(()),
            Ok(error) => Err(error),
            Err(Exceeded(text)) => Err(Reply::error(text)),
        }
    }

    /// Runs a script. `steps` is what is left of the caller's budget; the run subtracts what it takes, which
    /// is at most [`Edition::steps_max`]. `seed` starts `math.random`. An error of the script is a reply.
    ///
    /// # Errors
    /// The limit that has ended the script. The caller must undo its commands.
    pub fn run(
        &mut self,
        source: &[u8],
        keys: &[Bytes],
        arguments: &[Bytes],
        seed: u64,
        steps: &mut u32,
        host: &mut dyn Host,
    ) -> Result<Reply, Exceeded> {
        // Consecutive seeds must not give similar first numbers.
        let random = seed.wrapping_mul(GOLDEN_RATIO) >> (u64::BITS - RANDOM_STATE_BITS);
        let exchange = Exchange::new(self.edition, [keys, arguments], Some(host));
        self.perform(Task::Evaluate { random }, source, steps, exchange)
    }

    fn perform(
        &mut self,
        task: Task,
        source: &[u8],
        steps: &mut u32,
        mut exchange: Exchange<'_>,
    ) -> Result<Reply, Exceeded> {
        let edition = self.edition;
        if source.len() > edition.source().bytes {
            return Err(edition.source().exceeded);
        }
        let body = match header::parse(source) {
            Ok(script) => script.body,
            Err(error) => return Ok(error),
        };
        let arena = self.arena.get_or_insert_with(|| Arena::new(edition));
        match arena.perform(task, body, steps, &mut exchange) {
            Status::Done => Ok(exchange.reply),
            Status::Failed => Ok(failure(&exchange.reply, source)),
            Status::NoSteps => Err(Exceeded::STEPS),
            Status::NoMemory => Err(edition.memory().exceeded),
            Status::TooDeep => Err(Exceeded::DEPTH),
            Status::Refused => Err(exchange.refusal),
        }
    }
}

/// The reply for an error, which is described by its text and, after a zero, its place.
fn failure(description: &Reply, source: &[u8]) -> Reply {
    let Reply::Bulk(text) = description else { return Reply::error("ERR unknown error") };
    let Some(end) = text.iter().position(|&byte| byte == 0) else { return error(&[text]) };
    error(&[&text[..end], b" script: ", &hex_digest(source), b", on ", &text[end + 1..], b"."])
}

/// An error without line breaks, which would end it early in RESP.
fn error(parts: &[&[u8]]) -> Reply {
    let mut text = parts.concat();
    text.iter_mut().filter(|byte| matches!(byte, b'\r' | b'\n')).for_each(|byte| *byte = b' ');
    Reply::Error(text.into())
}
