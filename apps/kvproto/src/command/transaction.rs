//! `MULTI … EXEC`: several commands in one log entry.
//!
//! The entry contains the words of the commands, as the client has sent them. Every node parses and executes
//! them, so a command may only be part of a transaction once all members of the cluster know it.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::limits;
use bytes::Bytes;

use super::{Command, CommandError, Write, codec};

/// Numbers have at most this many digits, point and sign included.
const NUMBER_MAX_BYTES: usize = 64;

/// Integers have at most this many digits, sign included.
const INTEGER_MAX_BYTES: usize = 20;

/// The encoded size of the length in front of a word, a key or a part of a transaction.
const LENGTH_BYTES: usize = size_of::<u32>();

/// The length of a watched key has its database above so many bits.
const DATABASE_SHIFT: u32 = 24;

/// Commands that are executed together, without any other command in between. They stay encoded until they
/// are executed, because short commands would take ten times as much memory otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transaction {
    /// The result of [`add_watched`](Self::add_watched). If a key has changed, nothing is executed.
    pub watched: Bytes,
    /// The result of [`add_command`](Self::add_command).
    pub commands: Bytes,
}

impl Transaction {
    /// The encoded length of a command, in bytes.
    pub fn length_of(words: &[Bytes]) -> usize {
        size_of::<u16>() + words.iter().map(|word| LENGTH_BYTES + word.len()).sum::<usize>()
    }

    /// The encoded length of a watched key with its mark, in bytes.
    pub fn watched_length_of(key: &[u8]) -> usize {
        LENGTH_BYTES + key.len() + size_of::<u64>()
    }

    /// Encodes a watched key with its mark, which changes whenever the key does.
    pub fn add_watched(watched: &mut Vec<u8>, database: u8, key: &[u8], mark: u64) {
        let place = u32::from(database) << DATABASE_SHIFT | key.len() as u32;
        Writer::new(watched).u32(place).bytes(key).u64(mark);
    }

    /// Encodes a command.
    pub fn add_command(commands: &mut Vec<u8>, words: &[Bytes]) {
        let mut writer = Writer::new(commands);
        writer.u16(words.len() as u16);
        for word in words {
            writer.length_prefixed(word);
        }
    }

    /// The watched keys, each after its database and before its mark.
    pub fn watched(&self) -> impl Iterator<Item = (u8, &[u8], u64)> {
        let mut reader = Reader::new(&self.watched);
        core::iter::from_fn(move || {
            let place = reader.u32().ok()?;
            let database =
                Some((place >> DATABASE_SHIFT) as u8).filter(|it| *it < acl::DATABASES)?;
            let length = place as usize % (1 << DATABASE_SHIFT);
            let key = reader.bytes(length).ok().filter(|_| length <= limits::KEY_MAX_BYTES)?;
            Some((database, key, reader.u64().ok()?))
        })
    }

    /// The commands, in order.
    pub fn commands(&self) -> impl Iterator<Item = Result<Command, CommandError>> {
        self.words().map(|words| Command::parse(&words))
    }

    /// The words of each command.
    pub fn words(&self) -> impl Iterator<Item = Vec<Bytes>> {
        let mut reader = Reader::new(&self.commands);
        core::iter::from_fn(move || codec::several(&mut reader, &self.commands, codec::value).ok())
    }

    pub(super) fn encoded_length(&self) -> usize {
        2 * LENGTH_BYTES + self.watched.len() + self.commands.len()
    }

    pub(super) fn encode(&self, writer: &mut Writer<'_>) {
        writer.length_prefixed(&self.watched).length_prefixed(&self.commands);
    }

    /// Decodes a transaction, which shares the memory of `source`.
    pub(super) fn decode(
        reader: &mut Reader<'_>,
        source: &Bytes,
    ) -> Result<Transaction, DecodeError> {
        let mut part =
            || Ok(source.slice_ref(reader.length_prefixed(limits::KV_COMMAND_MAX_BYTES)?));
        let transaction = Transaction { watched: part()?, commands: part()? };
        // Both iterators end early at malformed bytes.
        let watched: usize =
            transaction.watched().map(|(_, key, _)| Transaction::watched_length_of(key)).sum();
        let words = transaction.words().take(limits::COMMAND_WORDS_MAX);
        let commands: usize = words.map(|words| Transaction::length_of(&words)).sum();
        let is_whole =
            (watched, commands) == (transaction.watched.len(), transaction.commands.len());
        if is_whole { Ok(transaction) } else { Err(DecodeError) }
    }
}

impl Write {
    /// Calls `note` for each key that gets a new value or deadline. The last argument computes the length of
    /// the value from that of another key, the second argument, which is often the same. A cluster that
    /// `has_trees` stores large collections outside of values.
    pub fn lengths<'a>(
        &'a self,
        has_trees: bool,
        mut note: impl FnMut(&'a Bytes, &'a Bytes, &dyn Fn(usize) -> usize),
    ) {
        match self {
            Write::Set(set) => note(&set.key, &set.key, &|_| set.value.len()),
            Write::MSet(pairs) | Write::MSetNx(pairs) => {
                for (key, value) in pairs {
                    note(key, key, &|_| value.len());
                }
            }
            Write::Append { key, tail } => note(key, key, &|length| length + tail.len()),
            Write::SetRange { key, offset, bytes } => {
                note(key, key, &|length| length.max(*offset as usize + bytes.len()));
            }
            Write::SetBit { key, offset, .. } => {
                note(key, key, &|length| length.max(*offset as usize / 8 + 1));
            }
            Write::Add { key, .. } => note(key, key, &|_| INTEGER_MAX_BYTES),
            Write::AddDecimal { key, .. } => {
                note(key, key, &|_| NUMBER_MAX_BYTES);
            }
            Write::Expire { key, .. }
            | Write::ExpireAt { key, .. }
            | Write::GetEx { key, .. }
            | Write::Persist(key) => note(key, key, &|length| length),
            Write::Transfer { from, to, .. } | Write::TransferTo { from, to, .. } => {
                note(to, from, &|length| length);
            }
            Write::Collection(call) if has_trees => {
                for (key, _) in call.keys().filter(|(_, access)| *access != acl::Access::Read) {
                    note(key, key, &|length| call.packed_length_after(length));
                }
            }
            Write::Collection(call) => {
                note(call.key(), call.key(), &|length| call.length_after(length))
            }
            Write::GetDel(_)
            | Write::Del(_)
            | Write::DelIf { .. }
            | Write::Flush
            | Write::FlushAll
            | Write::Waiters { .. }
            | Write::Notify(_)
            | Write::Eval(_)
            | Write::LoadScript(_)
            | Write::FlushScripts
            | Write::Transaction(_) => {}
        }
    }
}
