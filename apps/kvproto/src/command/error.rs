//! Errors for invalid commands, with the messages of Redis 7.0, because clients depend on them.

use alloc::format;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;

use super::decimal::DecimalError;
use crate::resp::Reply;

/// Error messages truncate each repeated part of the client's input to about this many bytes.
const ECHO_MAX_BYTES: usize = 128;

/// Why a command is invalid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// The command is unknown.
    Unknown {
        /// The name of the command.
        name: Bytes,
        /// The words after the name.
        arguments: Vec<Bytes>,
    },
    /// The command has no such subcommand.
    UnknownSubcommand {
        /// The name of the command, in lower case.
        command: &'static str,
        /// The name of the subcommand.
        name: Bytes,
    },
    /// The number of arguments is wrong for this command (`client|setname` for a subcommand).
    Arity(&'static str),
    /// An option is unknown or incomplete, or options contradict each other.
    Syntax,
    /// An argument is not an integer, or out of range.
    NotInteger,
    /// `DECRBY` with the smallest integer, which cannot be negated.
    DecrementOverflow,
    /// The time to live is out of range for this command.
    ExpireTime(&'static str),
    /// `EXPIRE` with an unknown option.
    UnsupportedOption(Bytes),
    /// `EXPIRE` with `NX` and another option.
    ExpireNxXxGtLt,
    /// `EXPIRE` with `GT` and `LT`.
    ExpireGtLt,
    /// The number of `INCRBYFLOAT` is invalid.
    Decimal(DecimalError),
    /// The position of a bit is not a number, or out of range.
    BitOffset,
    /// `SETBIT` with a bit other than 0 and 1.
    Bit,
    /// `BITPOS` with a bit other than 0 and 1.
    SoughtBit,
    /// `SETRANGE` with a negative offset.
    Offset,
    /// `SETRANGE` would make the value longer than [`limits::VALUE_MAX_BYTES`].
    StringTooLong,
    /// `LCS` with `LEN` and `IDX`.
    LcsLenIdx,
    /// `COPY` of a key to itself.
    SameObject,
    /// A comparison with the digest of a value.
    Digest,
    /// The cursor of `SCAN` is not a number.
    Cursor,
    /// The database index is not 0. There is only one database.
    DbIndex,
    /// The protocol version of `HELLO` is not a number.
    ProtocolNumber,
    /// The protocol version of `HELLO` is neither 2 nor 3.
    ProtocolVersion,
    /// `HELLO` with an unknown or incomplete option.
    HelloOption(Bytes),
    /// `CLIENT SETINFO` with an unknown attribute.
    UnrecognizedOption(Bytes),
    /// A client ID that is not a positive number.
    ClientId,
    /// A client type that does not exist.
    ClientType(Bytes),
    /// A client name with a character that is not printable ASCII, or with a space.
    ClientName,
    /// `CONFIG` with a subcommand that changes a read-only setting.
    ConfigReadOnly,
    /// `notify-keyspace-events` with an unknown letter.
    EventClass,
    /// The key has another type than the command is for.
    WrongType,
    /// This command needs a key to read.
    NoInput(&'static str),
    /// Another invalid argument, with the whole message.
    Other(&'static str),
    /// A key is longer than [`limits::KEY_MAX_BYTES`].
    KeyTooLong,
    /// A value is longer than [`limits::VALUE_MAX_BYTES`].
    ValueTooLong,
    /// The command is longer than [`limits::KV_COMMAND_MAX_BYTES`].
    CommandTooLong,
}

impl CommandError {
    /// Whether the error discards the transaction that contains the command with these words. Redis only
    /// checks the name and the number of words before it executes a command.
    pub fn aborts_transaction(&self, words: &[Bytes]) -> bool {
        match self {
            CommandError::Arity(name) => {
                super::find(name.as_bytes(), &[]).is_none_or(|spec| !spec.accepts(words.len()))
            }
            CommandError::Unknown { .. } | CommandError::UnknownSubcommand { .. } => true,
            // Redis has no such limits, so the client does not expect the command to fail.
            CommandError::KeyTooLong
            | CommandError::ValueTooLong
            | CommandError::CommandTooLong => true,
            _ => false,
        }
    }

    /// The error as a reply to the client.
    pub fn reply(&self) -> Reply {
        match self {
            CommandError::Unknown { name, arguments } => unknown(name, arguments),
            CommandError::UnknownSubcommand { command, name } => {
                let tail = format!("'. Try {} HELP.", command.to_ascii_uppercase());
                echo("ERR unknown subcommand '", name, &tail)
            }
            CommandError::UnsupportedOption(option) => echo("ERR Unsupported option ", option, ""),
            CommandError::HelloOption(option) => {
                echo("ERR Syntax error in HELLO option '", option, "'")
            }
            CommandError::Arity(command) => {
                echo("ERR wrong number of arguments for '", command.as_bytes(), "' command")
            }
            CommandError::ExpireTime(command) => {
                echo("ERR invalid expire time in '", command.as_bytes(), "' command")
            }
            CommandError::NoInput(command) => {
                echo("ERR at least 1 input key is needed for '", command.as_bytes(), "' command")
            }
            CommandError::Other(text) => Reply::error(text),
            CommandError::WrongType => WRONG_TYPE,
            CommandError::Syntax => Reply::error("ERR syntax error"),
            CommandError::NotInteger => NOT_INTEGER,
            CommandError::DecrementOverflow => Reply::error("ERR decrement would overflow"),
            CommandError::ExpireNxXxGtLt => {
                Reply::error("ERR NX and XX, GT or LT options at the same time are not compatible")
            }
            CommandError::ExpireGtLt => {
                Reply::error("ERR GT and LT options at the same time are not compatible")
            }
            CommandError::Decimal(DecimalError::Malformed) => {
                Reply::error("ERR value is not a valid float")
            }
            CommandError::Decimal(DecimalError::TooLarge) => {
                Reply::error("ERR value is out of range: INCRBYFLOAT adds numbers below 2^63")
            }
            CommandError::BitOffset => {
                Reply::error("ERR bit offset is not an integer or out of range")
            }
            CommandError::Bit => Reply::error("ERR bit is not an integer or out of range"),
            CommandError::SoughtBit => Reply::error("ERR The bit argument must be 1 or 0."),
            CommandError::Offset => Reply::error("ERR offset is out of range"),
            CommandError::StringTooLong => STRING_TOO_LONG,
            CommandError::LcsLenIdx => {
                Reply::error("ERR If you want both the length and indexes, please just use IDX.")
            }
            CommandError::SameObject => {
                Reply::error("ERR source and destination objects are the same")
            }
            CommandError::Digest => {
                Reply::error("ERR digests are not supported: compare the value with IFEQ or IFNE")
            }
            CommandError::Cursor => Reply::error("ERR invalid cursor"),
            CommandError::DbIndex => Reply::error("ERR DB index is out of range"),
            CommandError::ProtocolNumber => {
                Reply::error("ERR Protocol version is not an integer or out of range")
            }
            CommandError::ProtocolVersion => Reply::error("NOPROTO unsupported protocol version"),
            CommandError::UnrecognizedOption(option) => {
                echo("ERR Unrecognized option '", option, "'")
            }
            CommandError::ClientId => Reply::error("ERR client-id should be greater than 0"),
            CommandError::ClientType(kind) => echo("ERR Unknown client type '", kind, "'"),
            CommandError::ClientName => Reply::error(
                "ERR Client names cannot contain spaces, newlines or special characters.",
            ),
            CommandError::ConfigReadOnly => Reply::error(
                "ERR settings come with the image and its command line: CONFIG can only GET, and SET \
                 notify-keyspace-events",
            ),
            CommandError::EventClass => Reply::error(
                "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid \
                 event class character. Use 'Ag$lshzxeKEtmdn'.",
            ),
            CommandError::KeyTooLong => too_long("key", limits::KEY_MAX_BYTES),
            CommandError::ValueTooLong => too_long("value", limits::VALUE_MAX_BYTES),
            CommandError::CommandTooLong => Reply::Error(Bytes::from(format!(
                "ERR a command may have at most {} bytes, including {} for each word after the first {}",
                limits::KV_COMMAND_MAX_BYTES,
                limits::KV_WORD_BYTES,
                limits::KV_FIRST_RELEASE_WORDS_MAX
            ))),
        }
    }
}

/// The reply to a command for another type of value than its key has.
pub const WRONG_TYPE: Reply =
    Reply::error("WRONGTYPE Operation against a key holding the wrong kind of value");
/// The error of `INCRBY key abc`, and of `INCR` if the value is a text.
pub const NOT_INTEGER: Reply = Reply::error("ERR value is not an integer or out of range");
/// The error of `SETRANGE` and `APPEND` if the value would be too long.
pub const STRING_TOO_LONG: Reply =
    Reply::error("ERR string exceeds maximum allowed size (proto-max-bulk-len)");

impl From<DecimalError> for CommandError {
    fn from(error: DecimalError) -> CommandError {
        CommandError::Decimal(error)
    }
}

/// Commands of Redis 7.0 for data types and functions that the store lacks.
const OTHER_TYPES: &str = "\
    fcall fcall_ro function geoadd geodist geohash geopos georadius georadius_ro georadiusbymember \
    georadiusbymember_ro geosearch geosearchstore pfadd pfcount pfmerge xack xadd xautoclaim xclaim \
    xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim";

fn too_long(what: &str, length_max: usize) -> Reply {
    Reply::Error(Bytes::from(format!("ERR a {what} may have at most {length_max} bytes")))
}

/// An error message that contains client input, truncated.
fn echo(before: &str, words: &[u8], behind: &str) -> Reply {
    let words = &words[..words.len().min(ECHO_MAX_BYTES)];
    Reply::Error(Bytes::from([before.as_bytes(), words, behind.as_bytes()].concat()))
}

fn unknown(name: &[u8], arguments: &[Bytes]) -> Reply {
    if OTHER_TYPES
        .as_bytes()
        .split(|byte| *byte == b' ')
        .any(|other| name.eq_ignore_ascii_case(other))
    {
        let why = "': it is out of scope; COMMAND LIST shows what is supported";
        return echo("ERR unknown command '", name, why);
    }
    let mut listed = Vec::new();
    for argument in arguments {
        let Some(room) = ECHO_MAX_BYTES.checked_sub(listed.len()).filter(|&room| room > 0) else {
            break;
        };
        listed.push(b'\'');
        listed.extend_from_slice(&argument[..argument.len().min(room)]);
        listed.extend_from_slice(b"' ");
    }
    let name = &name[..name.len().min(ECHO_MAX_BYTES)];
    let parts: [&[u8]; 4] =
        [b"ERR unknown command '", name, b"', with args beginning with: ", &listed];
    Reply::Error(Bytes::from(parts.concat()))
}
