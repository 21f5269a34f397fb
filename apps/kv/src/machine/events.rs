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
    ZRemRangeByLex,
    ZRangeStore,
    ZInterStore,
    ZUnionStore,
    ZDiffStore,
    LPush,
    LTrim,
    RPush,
    LPop,
    RPop,
    LInsert,
    LSet,
    LRem,
    SortStore,
    SAdd,
    SRem,
    SPop,
    SInterStore,
    SUnionStore,
    SDiffStore,
    RenameFrom,
    RenameTo,
    CopyTo,
    MoveFrom,
    MoveTo,
    Expire,
    Persist,
    Del,
}

impl Event {
    /// Whether the write does not build on the old value.
    pub(super) fn replaces_value(self) -> bool {
        use Event::{New, SDiffStore, SInterStore, SUnionStore, Set, SortStore};
        use Event::{ZDiffStore, ZInterStore, ZRangeStore, ZUnionStore};
        matches!(self, New | Set | SortStore | SInterStore | SUnionStore | SDiffStore)
            || matches!(self, ZRangeStore | ZInterStore | ZUnionStore | ZDiffStore)
    }
}

/// How an event is published.
#[derive(Clone, Copy)]
pub struct Notification {
    /// The letter of the event's class in `notify-keyspace-events`.
    pub class: u8,
    pub name: &'static str,
}

/// The notification for each [`Event`], in the order of its variants.
pub const EVENTS: [Notification; Event::Del as usize + 1] = [
    Notification { class: b'x', name: "expired" },
    Notification { class: b'n', name: "new" },
    Notification { class: b'$', name: "set" },
    Notification { class: b'$', name: "setrange" },
    Notification { class: b'$', name: "setbit" },
    Notification { class: b'$', name: "append" },
    Notification { class: b'$', name: "incrby" },
    Notification { class: b'$', name: "incrbyfloat" },
    Notification { class: b'h', name: "hset" },
    Notification { class: b'h', name: "hincrby" },
    Notification { class: b'h', name: "hincrbyfloat" },
    Notification { class: b'h', name: "hdel" },
    Notification { class: b'z', name: "zadd" },
    Notification { class: b'z', name: "zincr" },
    Notification { class: b'z', name: "zrem" },
    Notification { class: b'z', name: "zremrangebyrank" },
    Notification { class: b'z', name: "zremrangebyscore" },
    Notification { class: b'z', name: "zpopmin" },
    Notification { class: b'z', name: "zpopmax" },
    Notification { class: b'z', name: "zremrangebylex" },
    Notification { class: b'z', name: "zrangestore" },
    Notification { class: b'z', name: "zinterstore" },
    Notification { class: b'z', name: "zunionstore" },
    Notification { class: b'z', name: "zdiffstore" },
    Notification { class: b'l', name: "lpush" },
    Notification { class: b'l', name: "ltrim" },
    Notification { class: b'l', name: "rpush" },
    Notification { class: b'l', name: "lpop" },
    Notification { class: b'l', name: "rpop" },
    Notification { class: b'l', name: "linsert" },
    Notification { class: b'l', name: "lset" },
    Notification { class: b'l', name: "lrem" },
    Notification { class: b'l', name: "sortstore" },
    Notification { class: b's', name: "sadd" },
    Notification { class: b's', name: "srem" },
    Notification { class: b's', name: "spop" },
    Notification { class: b's', name: "sinterstore" },
    Notification { class: b's', name: "sunionstore" },
    Notification { class: b's', name: "sdiffstore" },
    Notification { class: b'g', name: "rename_from" },
    Notification { class: b'g', name: "rename_to" },
    Notification { class: b'g', name: "copy_to" },
    Notification { class: b'g', name: "move_from" },
    Notification { class: b'g', name: "move_to" },
    Notification { class: b'g', name: "expire" },
    Notification { class: b'g', name: "persist" },
    Notification { class: b'g', name: "del" },
];

/// A short entry can delete many keys. Beyond so many bytes of them, it counts as a flush.
const KEYS_MAX_BYTES: usize = 2 << 20;

/// The events of one log entry.
#[derive(Clone, Debug, Default)]
pub struct Events {
    /// The keys, concatenated.
    keys: Vec<u8>,
    /// One mark for each key. Invariant: their lengths add up to the length of `keys`.
    marks: Vec<Mark>,
    /// A bit for each database whose keys were all removed.
    pub flushed: u16,
    /// What transactions and scripts have published.
    pub messages: Vec<Publication>,
}

/// What has happened to one key.
#[derive(Clone, Copy, Debug)]
struct Mark {
    database: u8,
    key_bytes: u16,
    /// A bit for each [`Event`].
    bits: u64,
}

/// A message that an entry has published.
#[derive(Clone, Debug)]
pub struct Publication {
    /// The position of the `PUBLISH` in its transaction; `None` if a script has called it.
    pub position: Option<usize>,
    pub message: Message,
}

impl Events {
    pub(super) fn push(&mut self, event: Event, database: u8, key: &[u8]) {
        let length = key.len() as u16;
        let bit = 1 << event as u16;
        match self.marks.last_mut() {
            Some(last)
                if (last.database, last.key_bytes) == (database, length)
                    && last.bits < bit
                    && self.keys.ends_with(key) =>
            {
                last.bits |= bit
            }
            Some(_) if self.keys.len() + key.len() > KEYS_MAX_BYTES => {
                self.flushed |= 1 << database
            }
            Some(_) | None => {
                self.keys.extend_from_slice(key);
                self.marks.push(Mark { database, key_bytes: length, bits: bit });
            }
        }
    }

    /// The keys in the order of their changes, each after its database, with a bit for each [`Event`].
    pub fn keys(&self) -> impl Iterator<Item = (u8, &[u8], u64)> {
        let mut rest = &self.keys[..];
        self.marks.iter().filter_map(move |mark| {
            Some((mark.database, rest.split_off(..usize::from(mark.key_bytes))?, mark.bits))
        })
    }
}
