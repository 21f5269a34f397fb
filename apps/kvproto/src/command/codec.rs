//! Encoding of writes in the log and in forwarded messages.
//!
//! A tag, followed by the fields in the order of their declaration. Decoding checks all limits again: the log
//! or a peer may be corrupted, and a write that exceeds a limit would exceed it on every node.

use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, DecodeError, Reader, Writer};
use base::limits;
use bytes::Bytes;

use super::{
    Decimal, ExpireCondition, Expiry, Notifications, Set, SetAnswer, SetCondition, Transaction,
    Transfer, Write,
};
use crate::{APPLICATIONS_VERSION, TYPES_VERSION};

const SET: u8 = 1;
const GET_DEL: u8 = 2;
const DEL: u8 = 3;
const ADD: u8 = 4;
const APPEND: u8 = 5;
const M_SET: u8 = 6;
const EXPIRE: u8 = 7;
const PERSIST: u8 = 8;
const FLUSH: u8 = 9;
// Since version 1 of the cluster:
const M_SET_NX: u8 = 10;
const DEL_IF: u8 = 11;
const GET_EX: u8 = 12;
const EXPIRE_AT: u8 = 13;
const TRANSFER: u8 = 14;
const SET_RANGE: u8 = 15;
const SET_BIT: u8 = 16;
const ADD_DECIMAL: u8 = 17;
const TRANSACTION: u8 = 18;
const NOTIFY: u8 = 19;
/// Once the policy has changed, this and a [`Grant`] precede each write.
const GRANTED: u8 = 20;
const GRANT_BYTES: usize = 9;
/// Since [`TYPES_VERSION`]: the words of a command.
const CALL: u8 = 21;
const LOAD_SCRIPT: u8 = 22;
const FLUSH_SCRIPTS: u8 = 23;
/// Since [`APPLICATIONS_VERSION`]: this and a number precede a write to another database than 0.
const SELECTED: u8 = 24;
const SELECTION_BYTES: usize = 2;
const FLUSH_ALL: u8 = 25;
const TRANSFER_TO: u8 = 26;
const WAITERS: u8 = 27;

/// For whom and where a write is executed.
#[derive(Clone, Copy, Debug)]
pub struct Context {
    /// What has allowed the write.
    pub grant: Grant,
    /// The database that its client has selected.
    pub database: u8,
}

impl Write {
    /// Whether an encoded write can only reduce memory usage: it deletes keys, or sets a deadline for that.
    pub fn frees_memory(encoded: &[u8]) -> bool {
        matches!(
            Write::split(encoded).1,
            [GET_DEL | DEL | EXPIRE | FLUSH | FLUSH_ALL | DEL_IF | EXPIRE_AT, ..]
        )
    }

    /// The context of an encoded write, and the write without it.
    #[inline]
    pub fn split(encoded: &[u8]) -> (Context, &[u8]) {
        let (grant, rest) = match encoded.split_first_chunk::<GRANT_BYTES>() {
            Some(([GRANTED, grant @ ..], write)) => {
                (Grant::from_bytes(grant).unwrap_or_default(), write)
            }
            _ => (Grant::default(), encoded),
        };
        match *rest {
            [SELECTED, database @ 1..acl::DATABASES, ref write @ ..] => {
                (Context { grant, database }, write)
            }
            _ => (Context { grant, database: 0 }, rest),
        }
    }

    /// Encodes a write to database 0 for the log, after the grant if it needs one.
    pub fn draft(&self, grant: Option<Grant>) -> sessions::Draft {
        self.draft_in(0, grant)
    }

    /// Encodes a write to any database for the log, after the grant if it needs one.
    pub fn draft_in(&self, database: u8, grant: Option<Grant>) -> sessions::Draft {
        sessions::Draft::new(GRANT_BYTES + SELECTION_BYTES + self.encoded_length(), |bytes| {
            if let Some(grant) = grant {
                grant.write(Writer::new(bytes).u8(GRANTED));
            }
            if database > 0 {
                bytes.extend([SELECTED, database]);
            }
            self.encode(bytes);
        })
    }

    /// The version that the cluster must have agreed on before the write is proposed (see
    /// [`sessions::Settings`]). Members of an earlier version cannot decode it.
    pub fn needs_version(&self) -> u32 {
        let is_old = match self {
            Write::Collection(call) => return call.needs_version(),
            Write::Eval(call) => return super::call::version_for(&call.words[1]),
            Write::LoadScript(source) => return super::call::version_for(source),
            Write::FlushScripts => return TYPES_VERSION,
            Write::FlushAll | Write::TransferTo { .. } | Write::Waiters { .. } => {
                return APPLICATIONS_VERSION;
            }
            Write::Set(set) => {
                matches!(
                    set.condition,
                    SetCondition::Always | SetCondition::Absent | SetCondition::Present
                ) && !matches!(set.expiry, Expiry::At(_))
                    && matches!(set.answer, SetAnswer::Done | SetAnswer::Previous)
            }
            Write::Del(keys) => keys.len() < limits::KV_FIRST_RELEASE_WORDS_MAX,
            Write::MSet(pairs) => 2 * pairs.len() < limits::KV_FIRST_RELEASE_WORDS_MAX,
            Write::GetDel(_)
            | Write::Add { .. }
            | Write::Append { .. }
            | Write::Expire { .. }
            | Write::Persist(_)
            | Write::Flush => true,
            Write::MSetNx(_)
            | Write::DelIf { .. }
            | Write::GetEx { .. }
            | Write::ExpireAt { .. }
            | Write::Transfer { .. }
            | Write::SetRange { .. }
            | Write::SetBit { .. }
            | Write::AddDecimal { .. }
            | Write::Notify(_)
            | Write::Transaction(_) => false,
        };
        u32::from(!is_old)
    }

    /// An upper bound for the encoded length, at most a few bytes too high.
    pub fn encoded_length(&self) -> usize {
        let longest = |bytes: &Bytes| 4 + bytes.len();
        match self {
            Write::Set(set) => {
                longest(&set.key) + longest(&set.value) + condition_length(&set.condition) + 11
            }
            Write::GetDel(key) | Write::Persist(key) => 1 + longest(key),
            Write::Del(keys) => 3 + keys.iter().map(longest).sum::<usize>(),
            Write::Add { key, .. } => 9 + longest(key),
            Write::Append { key, tail } => 1 + longest(key) + longest(tail),
            Write::MSet(pairs) | Write::MSetNx(pairs) => {
                3 + pairs.iter().map(|(key, value)| longest(key) + longest(value)).sum::<usize>()
            }
            Write::Expire { key, .. } | Write::ExpireAt { key, .. } | Write::GetEx { key, .. } => {
                10 + longest(key)
            }
            Write::Flush | Write::FlushAll | Write::FlushScripts => 1,
            Write::Waiters { sequences, .. } => 4 + 8 * sequences.len(),
            Write::LoadScript(source) => 1 + longest(source),
            Write::Collection(call) | Write::Eval(call) => 1 + Transaction::length_of(&call.words),
            Write::Notify(_) => 3,
            Write::Transaction(transaction) => 1 + transaction.encoded_length(),
            Write::DelIf { key, condition } => 1 + longest(key) + condition_length(condition),
            Write::Transfer { from, to, .. } | Write::TransferTo { from, to, .. } => {
                3 + longest(from) + longest(to)
            }
            Write::SetRange { key, bytes, .. } => 5 + longest(key) + longest(bytes),
            Write::SetBit { key, .. } => 6 + longest(key),
            Write::AddDecimal { key, .. } => 17 + longest(key),
        }
    }

    /// Appends the encoded write to `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut writer = Writer::new(bytes);
        match self {
            Write::Set(set) => {
                writer.u8(SET).length_prefixed(&set.key).length_prefixed(&set.value);
                encode_condition(&set.condition, &mut writer);
                encode_expiry(set.expiry, &mut writer);
                writer.u8(match set.answer {
                    SetAnswer::Done => 0,
                    SetAnswer::Previous => 1,
                    SetAnswer::Count => 2,
                    SetAnswer::Version => 3,
                });
            }
            Write::GetDel(key) => {
                writer.u8(GET_DEL).length_prefixed(key);
            }
            Write::Del(keys) => {
                encode_count(keys.len(), writer.u8(DEL));
                for key in keys {
                    writer.length_prefixed(key);
                }
            }
            Write::Add { key, delta } => {
                writer.u8(ADD).length_prefixed(key).u64(delta.cast_unsigned());
            }
            Write::Append { key, tail } => {
                writer.u8(APPEND).length_prefixed(key).length_prefixed(tail);
            }
            Write::MSet(pairs) | Write::MSetNx(pairs) => {
                let tag = if matches!(self, Write::MSet(_)) { M_SET } else { M_SET_NX };
                encode_count(pairs.len(), writer.u8(tag));
                for (key, value) in pairs {
                    writer.length_prefixed(key).length_prefixed(value);
                }
            }
            Write::Expire { key, ttl_ms, condition } => {
                writer.u8(EXPIRE).length_prefixed(key).u64(ttl_ms.cast_unsigned());
                writer.u8(expire_code(*condition));
            }
            Write::Persist(key) => {
                writer.u8(PERSIST).length_prefixed(key);
            }
            Write::Flush => {
                writer.u8(FLUSH);
            }
            Write::LoadScript(source) => _ = writer.u8(LOAD_SCRIPT).length_prefixed(source),
            Write::FlushScripts => _ = writer.u8(FLUSH_SCRIPTS),
            Write::Collection(call) | Write::Eval(call) => {
                writer.u8(CALL);
                Transaction::add_command(bytes, &call.words);
            }
            Write::Notify(classes) => {
                writer.u8(NOTIFY).u16(classes.0);
            }
            Write::Transaction(transaction) => transaction.encode(writer.u8(TRANSACTION)),
            Write::DelIf { key, condition } => {
                encode_condition(condition, writer.u8(DEL_IF).length_prefixed(key));
            }
            Write::GetEx { key, expiry } => {
                encode_expiry(*expiry, writer.u8(GET_EX).length_prefixed(key));
            }
            Write::ExpireAt { key, unix_ms, condition } => {
                writer.u8(EXPIRE_AT).length_prefixed(key).u64(unix_ms.cast_unsigned());
                writer.u8(expire_code(*condition));
            }
            Write::Transfer { from, to, mode } => {
                writer.u8(TRANSFER).length_prefixed(from).length_prefixed(to).u8(*mode as u8);
            }
            Write::TransferTo { from, to, mode, database } => {
                writer.u8(TRANSFER_TO).length_prefixed(from).length_prefixed(to);
                writer.u8(*mode as u8).u8(*database);
            }
            Write::FlushAll => _ = writer.u8(FLUSH_ALL),
            Write::Waiters { are_waiting, sequences } => {
                encode_count(sequences.len(), writer.u8(WAITERS).bool(*are_waiting));
                sequences.iter().for_each(|sequence| _ = writer.u64(*sequence));
            }
            Write::SetRange { key, offset, bytes } => {
                writer.u8(SET_RANGE).length_prefixed(key).u32(*offset).length_prefixed(bytes);
            }
            Write::SetBit { key, offset, bit } => {
                writer.u8(SET_BIT).length_prefixed(key).u32(*offset).bool(*bit);
            }
            Write::AddDecimal { key, delta } => {
                writer.u8(ADD_DECIMAL).length_prefixed(key).u128(delta.bits());
            }
        }
    }

    /// Decodes `bytes` as one write. Its keys and values share the memory of `bytes`.
    ///
    /// # Errors
    /// If the bytes are not exactly one write, or if the write exceeds a limit.
    pub fn decode(bytes: &Bytes) -> Result<Write, DecodeError> {
        let mut reader = Reader::new(Write::split(bytes).1);
        let write = match reader.u8()? {
            SET => Write::Set(Set {
                key: key(&mut reader, bytes)?,
                value: value(&mut reader, bytes)?,
                condition: condition(&mut reader, bytes)?,
                expiry: expiry(&mut reader)?,
                answer: match reader.u8()? {
                    0 => SetAnswer::Done,
                    1 => SetAnswer::Previous,
                    2 => SetAnswer::Count,
                    3 => SetAnswer::Version,
                    4.. => return Err(DecodeError),
                },
            }),
            GET_DEL => Write::GetDel(key(&mut reader, bytes)?),
            DEL => Write::Del(several(&mut reader, bytes, key)?),
            ADD => Write::Add { key: key(&mut reader, bytes)?, delta: reader.u64()?.cast_signed() },
            APPEND => {
                Write::Append { key: key(&mut reader, bytes)?, tail: value(&mut reader, bytes)? }
            }
            M_SET => Write::MSet(several(&mut reader, bytes, pair)?),
            EXPIRE => Write::Expire {
                key: key(&mut reader, bytes)?,
                ttl_ms: reader.u64()?.cast_signed(),
                condition: expire_condition(reader.u8()?)?,
            },
            PERSIST => Write::Persist(key(&mut reader, bytes)?),
            FLUSH => Write::Flush,
            FLUSH_ALL => Write::FlushAll,
            WAITERS => Write::Waiters {
                are_waiting: reader.bool()?,
                sequences: several(&mut reader, bytes, |reader, _| reader.u64())?,
            },
            LOAD_SCRIPT => Write::LoadScript(value(&mut reader, bytes)?),
            FLUSH_SCRIPTS => Write::FlushScripts,
            CALL => super::call::decode(&mut reader, bytes)?,
            NOTIFY => Write::Notify(Notifications(reader.u16()?)),
            TRANSACTION => Write::Transaction(Transaction::decode(&mut reader, bytes)?),
            tag => decode_new(tag, &mut reader, bytes)?,
        };
        reader.finish()?;
        Ok(write)
    }
}

/// Decodes a write that version 1 of the cluster has introduced.
fn decode_new(tag: u8, reader: &mut Reader<'_>, bytes: &Bytes) -> Result<Write, DecodeError> {
    if tag == M_SET_NX {
        return Ok(Write::MSetNx(several(reader, bytes, pair)?));
    }
    let key = key(reader, bytes)?;
    Ok(match tag {
        DEL_IF => Write::DelIf { key, condition: condition(reader, bytes)? },
        GET_EX => Write::GetEx { key, expiry: expiry(reader)? },
        EXPIRE_AT => Write::ExpireAt {
            key,
            unix_ms: reader.u64()?.cast_signed(),
            condition: expire_condition(reader.u8()?)?,
        },
        TRANSFER | TRANSFER_TO => {
            let to = self::key(reader, bytes)?;
            let mode = match reader.u8()? {
                0 => Transfer::Rename,
                1 => Transfer::RenameNx,
                2 => Transfer::Copy,
                3 => Transfer::CopyReplace,
                4.. => return Err(DecodeError),
            };
            match (tag == TRANSFER_TO).then(|| reader.u8()).transpose()? {
                None => Write::Transfer { from: key, to, mode },
                Some(acl::DATABASES..) => return Err(DecodeError),
                Some(database) => Write::TransferTo { from: key, to, mode, database },
            }
        }
        SET_RANGE => {
            let offset = reader.u32()?;
            let bytes = value(reader, bytes)?;
            if offset as usize + bytes.len() > limits::VALUE_MAX_BYTES {
                return Err(DecodeError);
            }
            Write::SetRange { key, offset, bytes }
        }
        SET_BIT => {
            let offset = reader.u32()?;
            let bit = reader.bool()?;
            if offset as usize / 8 >= limits::VALUE_MAX_BYTES {
                return Err(DecodeError);
            }
            Write::SetBit { key, offset, bit }
        }
        ADD_DECIMAL => {
            let delta = Decimal::from_bits(reader.u128()?).ok_or(DecodeError)?;
            Write::AddDecimal { key, delta }
        }
        _ => return Err(DecodeError),
    })
}

#[inline(never)]
fn key(reader: &mut Reader<'_>, source: &Bytes) -> Result<Bytes, DecodeError> {
    Ok(source.slice_ref(reader.length_prefixed(limits::KEY_MAX_BYTES)?))
}

#[inline(never)]
pub(super) fn value(reader: &mut Reader<'_>, source: &Bytes) -> Result<Bytes, DecodeError> {
    Ok(source.slice_ref(reader.length_prefixed(limits::VALUE_MAX_BYTES)?))
}

fn pair(reader: &mut Reader<'_>, source: &Bytes) -> Result<(Bytes, Bytes), DecodeError> {
    Ok((key(reader, source)?, value(reader, source)?))
}

fn encode_count(count: usize, writer: &mut Writer<'_>) {
    writer.u16(u16::try_from(count).expect("a command has at most COMMAND_WORDS_MAX words"));
}

pub(super) fn several<T>(
    reader: &mut Reader<'_>,
    source: &Bytes,
    one: fn(&mut Reader<'_>, &Bytes) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = usize::from(reader.u16()?);
    if count == 0 || count > limits::COMMAND_WORDS_MAX {
        return Err(DecodeError);
    }
    let mut all = Vec::with_capacity(count);
    for _ in 0..count {
        all.push(one(reader, source)?);
    }
    Ok(all)
}

fn condition_length(condition: &SetCondition) -> usize {
    match condition {
        SetCondition::Always | SetCondition::Absent | SetCondition::Present => 1,
        SetCondition::Equal(value) | SetCondition::Different(value) => 5 + value.len(),
        SetCondition::Version(_) => 9,
    }
}

fn encode_condition(condition: &SetCondition, writer: &mut Writer<'_>) {
    match condition {
        SetCondition::Always => writer.u8(0),
        SetCondition::Absent => writer.u8(1),
        SetCondition::Present => writer.u8(2),
        SetCondition::Equal(value) => writer.u8(3).length_prefixed(value),
        SetCondition::Different(value) => writer.u8(4).length_prefixed(value),
        SetCondition::Version(version) => writer.u8(5).log_index(*version),
    };
}

fn condition(reader: &mut Reader<'_>, source: &Bytes) -> Result<SetCondition, DecodeError> {
    match reader.u8()? {
        0 => Ok(SetCondition::Always),
        1 => Ok(SetCondition::Absent),
        2 => Ok(SetCondition::Present),
        3 => Ok(SetCondition::Equal(value(reader, source)?)),
        4 => Ok(SetCondition::Different(value(reader, source)?)),
        5 => Ok(SetCondition::Version(reader.log_index()?)),
        6.. => Err(DecodeError),
    }
}

fn encode_expiry(expiry: Expiry, writer: &mut Writer<'_>) {
    match expiry {
        Expiry::Never => writer.u8(0),
        Expiry::Keep => writer.u8(1),
        Expiry::After(ttl_ms) => writer.u8(2).u64(ttl_ms),
        Expiry::At(unix_ms) => writer.u8(3).u64(unix_ms),
    };
}

fn expiry(reader: &mut Reader<'_>) -> Result<Expiry, DecodeError> {
    match reader.u8()? {
        0 => Ok(Expiry::Never),
        1 => Ok(Expiry::Keep),
        2 => Ok(Expiry::After(reader.u64()?)),
        3 => Ok(Expiry::At(reader.u64()?)),
        4.. => Err(DecodeError),
    }
}

fn expire_code(condition: ExpireCondition) -> u8 {
    match condition {
        ExpireCondition::Always => 0,
        ExpireCondition::NoDeadline => 1,
        ExpireCondition::Deadline => 2,
        ExpireCondition::Later => 3,
        ExpireCondition::Earlier => 4,
        ExpireCondition::DeadlineLater => 5,
        ExpireCondition::DeadlineEarlier => 6,
    }
}

fn expire_condition(code: u8) -> Result<ExpireCondition, DecodeError> {
    match code {
        0 => Ok(ExpireCondition::Always),
        1 => Ok(ExpireCondition::NoDeadline),
        2 => Ok(ExpireCondition::Deadline),
        3 => Ok(ExpireCondition::Later),
        4 => Ok(ExpireCondition::Earlier),
        5 => Ok(ExpireCondition::DeadlineLater),
        6 => Ok(ExpireCondition::DeadlineEarlier),
        7.. => Err(DecodeError),
    }
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
