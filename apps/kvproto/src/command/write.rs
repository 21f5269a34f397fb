//! The commands that change data.

use alloc::vec::Vec;

use base::LogIndex;
use bytes::Bytes;

use super::{Call, Decimal, Notifications, Transaction};

/// A command that changes data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Write {
    /// `SET`, `SETEX`, `PSETEX`, `SETNX` and `GETSET`.
    Set(Set),
    /// `GETDEL`.
    GetDel(Bytes),
    /// `DEL` or `UNLINK` of at least one key.
    Del(Vec<Bytes>),
    /// `INCR`, `INCRBY`, `DECR` and `DECRBY`.
    Add {
        /// The key of the number.
        key: Bytes,
        /// The number to add.
        delta: i64,
    },
    /// `APPEND`.
    Append {
        /// The key.
        key: Bytes,
        /// The bytes to append.
        tail: Bytes,
    },
    /// `MSET` of at least one pair.
    MSet(Vec<(Bytes, Bytes)>),
    /// `EXPIRE` and `PEXPIRE`.
    Expire {
        /// The key.
        key: Bytes,
        /// The time to live in milliseconds. If it is not positive, the key is deleted immediately.
        ttl_ms: i64,
        /// The condition for executing the command.
        condition: ExpireCondition,
    },
    /// `PERSIST`.
    Persist(Bytes),
    /// `FLUSHDB`.
    Flush,
    /// `FLUSHALL`.
    FlushAll,
    /// `EXEC`.
    Transaction(Transaction),
    /// `CONFIG SET notify-keyspace-events`.
    Notify(Notifications),
    /// `MSETNX` of at least one pair.
    MSetNx(Vec<(Bytes, Bytes)>),
    /// `DELEX` with a condition, and `DELIFEQ`.
    DelIf {
        /// The key.
        key: Bytes,
        /// The condition for deleting the key, if it exists.
        condition: SetCondition,
    },
    /// `GETEX` with an option. Without one, it is a [`Read::Get`](super::Read::Get).
    GetEx {
        /// The key.
        key: Bytes,
        /// The new deadline. `PERSIST` is [`Expiry::Never`].
        expiry: Expiry,
    },
    /// `EXPIREAT` and `PEXPIREAT`.
    ExpireAt {
        /// The key.
        key: Bytes,
        /// The deadline in milliseconds since 1970. If it has passed, the key is deleted immediately.
        unix_ms: i64,
        /// The condition for executing the command.
        condition: ExpireCondition,
    },
    /// `RENAME`, `RENAMENX` and `COPY`.
    Transfer {
        /// The key with the value.
        from: Bytes,
        /// The key that gets the value, with its deadline.
        to: Bytes,
        /// Which of the commands it is.
        mode: Transfer,
    },
    /// `MOVE`, and `COPY` with a database.
    TransferTo {
        /// The key with the value.
        from: Bytes,
        /// The key that gets the value, with its deadline.
        to: Bytes,
        /// Which of the commands it is. `MOVE` is [`Transfer::RenameNx`].
        mode: Transfer,
        /// The database of `to`.
        database: u8,
    },
    /// `SETRANGE`.
    SetRange {
        /// The key.
        key: Bytes,
        /// The position of the first byte to replace. A shorter value is filled up with zeros.
        offset: u32,
        /// The new bytes.
        bytes: Bytes,
    },
    /// `SETBIT`.
    SetBit {
        /// The key.
        key: Bytes,
        /// The position of the bit. Bit 0 is the highest bit of the first byte.
        offset: u32,
        /// The new bit.
        bit: bool,
    },
    /// `INCRBYFLOAT`.
    AddDecimal {
        /// The key of the number.
        key: Bytes,
        /// The number to add.
        delta: Decimal,
    },
    /// A command that changes collections.
    Collection(Call),
    /// `EVAL` in all its forms.
    Eval(Call),
    /// `SCRIPT LOAD`.
    LoadScript(Bytes),
    /// `SCRIPT FLUSH`.
    FlushScripts,
    /// What has become of blocking commands that the same node has written, by their sequence numbers.
    Waiters {
        /// Whether their clients still wait. If not, the commands end without an element.
        are_waiting: bool,
        /// At least one number.
        sequences: Vec<u64>,
    },
}

/// A command that gives a key the value and the deadline of another one. The log contains the numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transfer {
    /// `RENAME`.
    Rename = 0,
    /// `RENAMENX`.
    RenameNx = 1,
    /// `COPY`.
    Copy = 2,
    /// `COPY … REPLACE`.
    CopyReplace = 3,
}

/// The arguments of `SET`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Set {
    /// The key.
    pub key: Bytes,
    /// The new value.
    pub value: Bytes,
    /// The condition for setting the value.
    pub condition: SetCondition,
    /// When the new value expires.
    pub expiry: Expiry,
    /// The content of the reply.
    pub answer: SetAnswer,
}

/// The condition of `SET` and `DELEX`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SetCondition {
    /// No condition.
    Always,
    /// The key must not exist (`NX`).
    Absent,
    /// The key must exist (`XX`).
    Present,
    /// The key must exist and have this value (`IFEQ`).
    Equal(Bytes),
    /// The key must not have this value (`IFNE`).
    Different(Bytes),
    /// The key must have this [version](super::versions).
    Version(LogIndex),
}

/// When a value that is set expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// Never.
    Never,
    /// At the deadline of the previous value (`KEEPTTL`).
    Keep,
    /// After this many milliseconds, at least one (`EX`, `PX`).
    After(u64),
    /// This many milliseconds after the beginning of 1970, at least one (`EXAT`, `PXAT`).
    At(u64),
}

/// The content of the reply to `SET`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetAnswer {
    /// `OK`, or nil if the condition does not hold.
    Done,
    /// The previous value (`GET`).
    Previous,
    /// 1, or 0 if the condition does not hold (`SETNX`).
    Count,
    /// The new [version](super::versions), or nil if the condition does not hold.
    Version,
}

/// The condition of `EXPIRE`, for a key that exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpireCondition {
    /// No condition.
    Always,
    /// The key must not have a deadline (`NX`).
    NoDeadline,
    /// The key must have a deadline (`XX`).
    Deadline,
    /// The new deadline must be later (`GT`). A key without a deadline counts as having the latest one.
    Later,
    /// The new deadline must be earlier (`LT`).
    Earlier,
    /// `XX` and `GT` together.
    DeadlineLater,
    /// `XX` and `LT` together.
    DeadlineEarlier,
}
