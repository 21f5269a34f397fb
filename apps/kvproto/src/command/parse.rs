//! Parses commands from their words.

use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;

use super::name::Name;
use super::spec::Spec;
use super::table::{self, OtherCommands};
use super::{
    Command, CommandError, Local, Message, Read, ServiceCommand, Subscription, Transfer, Write,
};
use super::{call, databases, local, object, options, strings};

use crate::resp::parse_i64;

impl Command {
    /// Parses a command of the store.
    ///
    /// # Errors
    /// The error of Redis 7.0, or the limit that the command exceeds.
    pub fn parse(words: &[Bytes]) -> Result<Command, CommandError> {
        Command::parse_among(words, &[])
    }

    /// Like [`Command::parse`], but also accepts commands of other services, which are in the table `others`.
    ///
    /// # Errors
    /// As for [`Command::parse`].
    pub fn parse_among(words: &[Bytes], others: OtherCommands) -> Result<Command, CommandError> {
        Command::parse_as(words.first().and_then(|name| table::find(name, others)), words)
    }

    /// Parses a command whose name was looked up already.
    pub fn parse_as(spec: Option<&'static Spec>, words: &[Bytes]) -> Result<Command, CommandError> {
        let Some((name, args)) = words.split_first() else {
            return Err(CommandError::Syntax);
        };
        let Some(spec) = spec else {
            return Err(CommandError::Unknown { name: name.clone(), arguments: args.to_vec() });
        };
        if !spec.accepts(words.len()) {
            return Err(CommandError::Arity(spec.name));
        }
        let total: usize = words.iter().map(Bytes::len).sum();
        if !fits(words.len(), total) {
            return Err(CommandError::CommandTooLong);
        }
        build(spec, args)
    }
}

/// Whether a command may have this many words, with this many bytes in all of them.
pub fn fits(words: usize, bytes: usize) -> bool {
    let further = words.saturating_sub(limits::KV_FIRST_RELEASE_WORDS_MAX);
    bytes + further * limits::KV_WORD_BYTES <= limits::KV_COMMAND_MAX_BYTES
}

/// Builds the command. The table guarantees the minimum number of words, so these can be indexed.
fn build(spec: &'static Spec, args: &[Bytes]) -> Result<Command, CommandError> {
    Ok(match spec.id {
        Name::Append => Write::Append { key: key(&args[0])?, tail: value(&args[1])? }.into(),
        Name::Auth => Local::Auth(local::auth(args)?).into(),
        Name::BitCount => strings::bit_count(args)?.into(),
        Name::BitPos => strings::bit_pos(args)?.into(),
        Name::Client => local::client(&args[0], &args[1..])?.into(),
        Name::Collection | Name::LaterCollection => call::collection(spec, args)?,
        Name::Command => local::command(args)?.into(),
        Name::Config => local::config(&args[0], &args[1..])?,
        Name::Copy => options::copy(args)?.into(),
        Name::DbSize => Read::DbSize.into(),
        Name::Decr => Write::Add { key: key(&args[0])?, delta: -1 }.into(),
        Name::DecrBy => {
            let delta = integer(&args[1])?.checked_neg().ok_or(CommandError::DecrementOverflow)?;
            Write::Add { key: key(&args[0])?, delta }.into()
        }
        Name::Discard => Local::Discard.into(),
        Name::Eval => call::eval(spec, args)?,
        Name::Exec => Local::Exec.into(),
        Name::Del | Name::Unlink => Write::Del(keys(args)?).into(),
        Name::DelEx => options::delete_if(args)?.into(),
        Name::DelIfEq => options::delete_if_equal(&args[0], &args[1])?.into(),
        Name::Echo => Local::Echo(args[0].clone()).into(),
        Name::Exists | Name::Touch => Read::Exists(keys(args)?).into(),
        Name::Expire => options::expire(args, "expire", 1000)?.into(),
        Name::ExpireAt => options::expire_at(args, "expireat", 1000)?.into(),
        Name::ExpireTime => Read::ExpireTime(key(&args[0])?).into(),
        Name::FlushAll => options::flush(args).map(|()| Write::FlushAll)?.into(),
        Name::FlushDb => options::flush(args).map(|()| Write::Flush)?.into(),
        Name::Get => Read::Get(key(&args[0])?).into(),
        Name::GetBit => Read::GetBit(key(&args[0])?, strings::bit_offset(&args[1])?).into(),
        Name::GetDel => Write::GetDel(key(&args[0])?).into(),
        Name::GetEx => options::get_ex(args)?,
        Name::GetRange | Name::SubStr => {
            Read::GetRange(key(&args[0])?, strings::range(&args[1], &args[2])?).into()
        }
        Name::GetSet => options::get_set(args)?.into(),
        Name::Hello => local::hello(args)?.into(),
        Name::Incr => Write::Add { key: key(&args[0])?, delta: 1 }.into(),
        Name::IncrBy => Write::Add { key: key(&args[0])?, delta: integer(&args[1])? }.into(),
        Name::IncrByFloat => strings::add_decimal(args)?.into(),
        Name::Info => Local::Info(args.to_vec()).into(),
        Name::Keys => Read::Keys(key(&args[0])?).into(),
        Name::Lcs => strings::lcs(args)?.into(),
        Name::Memory => object::memory(&args[0], &args[1..])?,
        Name::MGet => Read::MGet(keys(args)?).into(),
        Name::Move => databases::move_key(&args[0], &args[1])?.into(),
        Name::Multi => Local::Multi.into(),
        Name::MSet => Write::MSet(pairs(args, "mset")?).into(),
        Name::MSetNx => Write::MSetNx(pairs(args, "msetnx")?).into(),
        Name::Object => object::object(&args[0], &args[1..])?,
        Name::Persist => Write::Persist(key(&args[0])?).into(),
        Name::PExpire => options::expire(args, "pexpire", 1)?.into(),
        Name::PExpireAt => options::expire_at(args, "pexpireat", 1)?.into(),
        Name::PExpireTime => Read::PExpireTime(key(&args[0])?).into(),
        Name::Ping => local::ping(args)?.into(),
        Name::PSubscribe => subscription(args, true, true)?,
        Name::PSetEx => options::set_ex(args, "psetex", 1)?.into(),
        Name::PTtl => Read::PTtl(key(&args[0])?).into(),
        Name::Publish => {
            Local::Publish(Message { channel: key(&args[0])?, text: value(&args[1])? }).into()
        }
        Name::PubSub => local::pubsub(&args[0], &args[1..])?.into(),
        Name::PUnsubscribe => subscription(args, true, false)?,
        Name::Quit => Local::Quit.into(),
        Name::RandomKey => Read::RandomKey.into(),
        Name::Rename => transfer(args, Transfer::Rename)?.into(),
        Name::RenameNx => transfer(args, Transfer::RenameNx)?.into(),
        Name::Reset => Local::Reset.into(),
        Name::Scan => Read::Scan(options::scan(args)?).into(),
        Name::Script => call::script(spec, args)?,
        Name::Select => Local::Select(databases::number(&args[0])?).into(),
        Name::Set => options::set(args)?.into(),
        Name::SetBit => strings::set_bit(args)?.into(),
        Name::SetEx => options::set_ex(args, "setex", 1000)?.into(),
        Name::SetNx => options::set_nx(args)?.into(),
        Name::SetRange => strings::set_range(args)?,
        Name::StrLen => Read::StrLen(key(&args[0])?).into(),
        Name::Subscribe => subscription(args, false, true)?,
        Name::Service => Command::Service(ServiceCommand { spec, arguments: args.to_vec() }),
        Name::Time => Read::Time.into(),
        Name::Ttl => Read::Ttl(key(&args[0])?).into(),
        Name::Type => Read::Type(key(&args[0])?).into(),
        Name::Unsubscribe => subscription(args, false, false)?,
        Name::Unwatch => Local::Unwatch.into(),
        Name::Wait => local::wait(args)?.into(),
        Name::Watch => Read::Watch(keys(args)?).into(),
    })
}

fn subscription(args: &[Bytes], is_pattern: bool, is_added: bool) -> Result<Command, CommandError> {
    let names = keys(args)?;
    Ok(Local::Subscribe(Subscription { names, is_pattern, is_added }).into())
}

/// A key, or a pattern for keys, which has the same limit.
#[inline(never)]
pub(super) fn key(word: &Bytes) -> Result<Bytes, CommandError> {
    if word.len() > limits::KEY_MAX_BYTES {
        return Err(CommandError::KeyTooLong);
    }
    Ok(word.clone())
}

#[inline(never)]
pub(super) fn value(word: &Bytes) -> Result<Bytes, CommandError> {
    if word.len() > limits::VALUE_MAX_BYTES {
        return Err(CommandError::ValueTooLong);
    }
    Ok(word.clone())
}

#[inline(never)]
/// Parses an argument that must be an integer.
///
/// # Errors
/// If it is none, or does not fit 64 bits.
pub fn integer(word: &Bytes) -> Result<i64, CommandError> {
    parse_i64(word).ok_or(CommandError::NotInteger)
}

/// A word in lower case.
#[inline(never)]
pub fn lower(word: &[u8]) -> Vec<u8> {
    word.to_ascii_lowercase()
}

fn keys(words: &[Bytes]) -> Result<Vec<Bytes>, CommandError> {
    if words.iter().any(|word| word.len() > limits::KEY_MAX_BYTES) {
        return Err(CommandError::KeyTooLong);
    }
    Ok(words.to_vec())
}

fn transfer(args: &[Bytes], mode: Transfer) -> Result<Write, CommandError> {
    Ok(Write::Transfer { from: key(&args[0])?, to: key(&args[1])?, mode })
}

fn pairs(words: &[Bytes], command: &'static str) -> Result<Vec<(Bytes, Bytes)>, CommandError> {
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(CommandError::Arity(command));
    };
    let mut checked = Vec::with_capacity(pairs.len());
    for [name, text] in pairs {
        checked.push((key(name)?, value(text)?));
    }
    Ok(checked)
}

impl From<Write> for Command {
    fn from(write: Write) -> Command {
        Command::Write(write)
    }
}

impl From<Read> for Command {
    fn from(read: Read) -> Command {
        Command::Read(read)
    }
}

impl From<Local> for Command {
    fn from(local: Local) -> Command {
        Command::Local(local)
    }
}

#[cfg(test)]
#[path = "parse_tests.rs"]
mod tests;
