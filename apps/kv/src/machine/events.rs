//! What a log entry has done to which keys, for clients that wait for changes or have subscribed to them.
//!
//! Events are not part of the replicated state: a node only records them while one of its clients listens.

use alloc::vec::Vec;

use crate::command::Message;

/// Something that has happened to a key, in the order in which one command can cause them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    Expired,
    New,
    Set,
    SetRange,
    SetBit,
    Append,
    IncrBy,
    IncrByFloat,
    HSet,
    HIncrBy,
    HIncrByFloat,
    HDel,
    ZAdd,
    ZIncr,
    ZRem,
    ZRemRangeByRank,
    ZRemRangeByScore,
    ZPopMin,
    ZPopMax,
    LPush,
    LTrim,
    RenameFrom,
    RenameTo,
    CopyTo,
    Expire,
    Persist,
    Del,
}

/// For each [`Event`], its class in `notify-keyspace-events` and its name.
pub const EVENTS: [(u8, &str); Event::Del as usize + 1] = [
    (b'x', "expired"),
    (b'n', "new"),
    (b'$', "set"),
    (b'$', "setrange"),
    (b'$', "setbit"),
    (b'$', "append"),
    (b'$', "incrby"),
    (b'$', "incrbyfloat"),
    (b'h', "hset"),
    (b'h', "hincrby"),
    (b'h', "hincrbyfloat"),
    (b'h', "hdel"),
    (b'z', "zadd"),
    (b'z', "zincr"),
    (b'z', "zrem"),
    (b'z', "zremrangebyrank"),
    (b'z', "zremrangebyscore"),
    (b'z', "zpopmin"),
    (b'z', "zpopmax"),
    (b'l', "lpush"),
    (b'l', "ltrim"),
    (b'g', "rename_from"),
    (b'g', "rename_to"),
    (b'g', "copy_to"),
    (b'g', "expire"),
    (b'g', "persist"),
    (b'g', "del"),
];

/// The events of one log entry. They take little more memory than the keys in that entry.
#[derive(Clone, Debug, Default)]
pub struct Events {
    /// The keys, concatenated.
    keys: Vec<u8>,
    /// For each key its length, and a bit for each of its events.
    marks: Vec<(u16, u32)>,
    /// Whether all keys were removed.
    pub is_flushed: bool,
    /// What was published, each with the position of its command, unless a script has called that.
    pub messages: Vec<(Option<usize>, Message)>,
}

impl Events {
    pub(super) fn push(&mut self, event: Event, key: &[u8]) {
        let (length, bit) = (key.len() as u16, 1 << event as u16);
        match self.marks.last_mut() {
            Some((last, bits)) if *last == length && *bits < bit && self.keys.ends_with(key) => {
                *bits |= bit
            }
            Some(_) | None => {
                self.keys.extend_from_slice(key);
                self.marks.push((length, bit));
            }
        }
    }

    /// The keys in the order of their changes, each with a bit for each [`Event`].
    pub fn keys(&self) -> impl Iterator<Item = (&[u8], u32)> {
        let mut rest = &self.keys[..];
        self.marks.iter().filter_map(move |(length, bits)| {
            Some((rest.split_off(..usize::from(*length))?, *bits))
        })
    }
}
