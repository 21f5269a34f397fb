//! The commands of the service, in four classes.
//!
//! A [`Write`] goes through the log and is executed by every node. A [`Read`] is executed by a single node,
//! once its state is recent enough. A [`Local`] command concerns the connection or the node and accesses no
//! data. A [`ServiceCommand`] is passed to another service of the node.

mod call;
mod codec;
mod cost;
mod databases;
mod decimal;
mod error;
mod keys;
mod local;
mod name;
mod needs;
mod notifications;
mod object;
mod options;
mod parse;
mod range;
mod spec;
mod strings;
mod table;
mod transaction;
mod value_type;
pub mod versions;
mod write;

use alloc::vec::Vec;

use base::LogIndex;
use bytes::Bytes;

use crate::resp::Protocol;

pub use call::{Call, PACKED_ELEMENTS_MAX, PACKED_MAX_BYTES, SCRIPT_MAX_BYTES, refuse_long_script};
pub use codec::Context;
pub use decimal::{Decimal, DecimalError};
pub use error::CommandError;
pub use error::{NOT_INTEGER, STRING_TOO_LONG, WRONG_TYPE};
pub use local::{ClientFilter, Credentials, Replying};
pub use notifications::Notifications;
pub use object::ObjectField;
pub use options::scan as scan_options;
pub use parse::{fits, integer, lower};
pub use range::{BitRange, Range};
pub use spec::{Keys, Spec};
pub use table::{OtherCommands, TABLE, find, permission_of};
pub use transaction::Transaction;
pub use value_type::ValueType;
pub use write::{ExpireCondition, Expiry, Set, SetAnswer, SetCondition, Transfer, Write};

/// A parsed command whose arguments are valid and within their limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Changes data.
    Write(Write),
    /// Reads data.
    Read(Read),
    /// Concerns the connection or the node.
    Local(Local),
    /// Executed by another service of the node.
    Service(ServiceCommand),
}

/// A command of another service of the node. That service validates the arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceCommand {
    /// The command's row in the service's table.
    pub spec: &'static Spec,
    /// The words after the name.
    pub arguments: Vec<Bytes>,
}

/// A command that reads data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Read {
    /// `GET`.
    Get(Bytes),
    /// `EXISTS` and `TOUCH`: the number of these keys that exist. A key that is given several times counts
    /// several times.
    Exists(Vec<Bytes>),
    /// `STRLEN`.
    StrLen(Bytes),
    /// `MGET`.
    MGet(Vec<Bytes>),
    /// `TTL`, in seconds.
    Ttl(Bytes),
    /// `PTTL`, in milliseconds.
    PTtl(Bytes),
    /// `TYPE`.
    Type(Bytes),
    /// `KEYS`.
    Keys(Bytes),
    /// `SCAN`.
    Scan(Scan),
    /// `DBSIZE`.
    DbSize,
    /// `WATCH`: when these keys were last modified.
    Watch(Vec<Bytes>),
    /// `RANDOMKEY`.
    RandomKey,
    /// `EXPIRETIME`, in seconds since 1970.
    ExpireTime(Bytes),
    /// `PEXPIRETIME`, in milliseconds since 1970.
    PExpireTime(Bytes),
    /// `TIME`.
    Time,
    /// `OBJECT` with a key.
    Object(ObjectField, Bytes),
    /// `GETRANGE` and `SUBSTR`.
    GetRange(Bytes, Range),
    /// `GETBIT`, with the position of the bit.
    GetBit(Bytes, u64),
    /// `BITCOUNT`.
    BitCount(Bytes, BitRange),
    /// `BITPOS`.
    BitPos(BitPos),
    /// `LCS`.
    Lcs(Lcs),
    /// A command that reads collections.
    Collection(Call),
    /// Like `GET`, but it also returns the encoding of a collection.
    Value(Bytes),
    /// `SCRIPT EXISTS`.
    HasScripts(Vec<Bytes>),
    /// See [`versions::wait`].
    Changed(Bytes, LogIndex),
    /// Becomes a [`Local::Subscribe`] once the node has caught up.
    Subscribe(Subscription),
}

/// The arguments of `BITPOS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BitPos {
    /// The key.
    pub key: Bytes,
    /// The bit to find.
    pub bit: bool,
    /// Where to search.
    pub range: BitRange,
    /// Whether the client has chosen the end. If not, a value of ones is followed by a zero.
    pub has_end: bool,
}

/// The arguments of `LCS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lcs {
    /// The two keys.
    pub keys: [Bytes; 2],
    /// The content of the reply.
    pub answer: LcsAnswer,
    /// Matches that are shorter are not listed.
    pub length_min: u64,
    /// Whether the length of each match is listed.
    pub has_lengths: bool,
}

/// The content of the reply to `LCS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LcsAnswer {
    /// The longest common subsequence.
    Text,
    /// The length of the longest common subsequence (`LEN`).
    Length,
    /// The ranges that match, last one first, and the length (`IDX`).
    Matches,
}

/// The arguments of `SCAN`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// Where to continue.
    pub cursor: u64,
    /// The pattern for keys, or `None` for all keys.
    pub pattern: Option<Bytes>,
    /// The number of keys to visit, at least one.
    pub count: usize,
    /// The `TYPE` of the keys, if one is asked for. `Some(None)` is a type that no key has.
    pub kind: Option<Option<ValueType>>,
}

/// A change of a client's subscriptions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// The channels or patterns. If there are none, all are removed.
    pub names: Vec<Bytes>,
    /// Whether these are patterns.
    pub is_pattern: bool,
    /// Whether they are added or removed.
    pub is_added: bool,
}

/// A message for the subscribers of a channel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The name of the channel.
    pub channel: Bytes,
    /// The text.
    pub text: Bytes,
}

/// A question about the subscriptions on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PubSub {
    /// `PUBSUB CHANNELS`: the channels, or those that match the pattern.
    Channels(Option<Bytes>),
    /// `PUBSUB NUMSUB`: the number of subscribers of each of these channels.
    Subscribers(Vec<Bytes>),
    /// `PUBSUB NUMPAT`: the number of patterns.
    Patterns,
}

/// A command that concerns the connection or the node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Local {
    /// `PING`.
    Ping(Option<Bytes>),
    /// `ECHO`.
    Echo(Bytes),
    /// `SELECT`.
    Select(u8),
    /// `HELLO`: the protocol and the client name, if it sets them.
    Hello {
        /// The protocol of this reply and all later ones.
        protocol: Option<Protocol>,
        /// The client name.
        name: Option<Bytes>,
        /// The credentials of `AUTH`. Unless they are right, nothing changes.
        auth: Option<Credentials>,
    },
    /// `AUTH`.
    Auth(Credentials),
    /// `QUIT`.
    Quit,
    /// `RESET`.
    Reset,
    /// `MULTI`.
    Multi,
    /// `EXEC`.
    Exec,
    /// `DISCARD`.
    Discard,
    /// `UNWATCH`.
    Unwatch,
    /// `SUBSCRIBE`, `UNSUBSCRIBE`, `PSUBSCRIBE` and `PUNSUBSCRIBE`.
    Subscribe(Subscription),
    /// `PUBLISH`.
    Publish(Message),
    /// `PUBSUB`.
    PubSub(PubSub),
    /// `COMMAND`: details about all commands.
    Commands,
    /// `COMMAND COUNT`.
    CommandCount,
    /// `COMMAND LIST`.
    CommandList,
    /// `COMMAND INFO` for these commands, or for all if empty.
    CommandInfo(Vec<Bytes>),
    /// `COMMAND DOCS` for these commands, or for all if empty.
    CommandDocs(Vec<Bytes>),
    /// `COMMAND GETKEYS` for the command with these words.
    CommandKeys(Vec<Bytes>),
    /// `CONFIG GET` for the settings that match one of these patterns.
    ConfigGet(Vec<Bytes>),
    /// `INFO` for these sections, or for all if empty.
    Info(Vec<Bytes>),
    /// The help of a command with subcommands, in lines.
    Help(&'static [&'static str]),
    /// `CLIENT ID`.
    ClientId,
    /// `CLIENT INFO`.
    ClientInfo,
    /// `CLIENT LIST`.
    ClientList(ClientFilter),
    /// `CLIENT GETNAME`.
    ClientGetName,
    /// `CLIENT SETNAME`.
    ClientSetName(Bytes),
    /// `CLIENT SETINFO LIB-NAME`.
    ClientSetLibrary(Bytes),
    /// `CLIENT SETINFO LIB-VER`.
    ClientSetLibraryVersion(Bytes),
    /// `CLIENT KILL`.
    ClientKill(ClientFilter),
    /// `CLIENT NO-EVICT` and `CLIENT NO-TOUCH`: accepted, but without effect.
    ClientAccepted,
    /// `CLIENT REPLY`.
    ClientReply(Replying),
    /// `WAIT`.
    Wait,
}
