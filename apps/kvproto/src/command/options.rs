//! Parsers for commands with options, deadlines or conditions: `SET`, `EXPIRE`, `SCAN`, `COPY` and others.

use alloc::vec;

use base::limits;
use bytes::Bytes;

use super::parse::{integer, key, value};
use super::{
    Command, CommandError, ExpireCondition, Expiry, Read, Scan, Set, SetAnswer, SetCondition,
    Transfer, Write, databases,
};
use crate::resp::parse_u64;

/// Redis rejects a time to live if the resulting deadline does not fit into 63 bits of milliseconds. Here
/// only the leader knows the current time, so 2^46 ms (until the year 4199) are reserved for it.
const TTL_MAX_MS: i64 = i64::MAX - (1 << 46);

/// The number of keys that `SCAN` visits without the option `COUNT`.
const SCAN_COUNT: usize = 10;

/// An option that sets a deadline: `EX`, `PX`, `EXAT` or `PXAT`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Unit {
    /// The length of the unit in milliseconds.
    ms: i64,
    /// Whether the time is counted from 1970.
    is_absolute: bool,
}

impl Unit {
    /// The unit of an option in capitals. `None` for other options.
    fn of(option: &[u8]) -> Option<Unit> {
        let (ms, is_absolute) = match option {
            b"EX" => (1000, false),
            b"PX" => (1, false),
            b"EXAT" => (1000, true),
            b"PXAT" => (1, true),
            _ => return None,
        };
        Some(Unit { ms, is_absolute })
    }

    /// The deadline that `word` sets in this unit.
    fn expiry(self, word: &Bytes, command: &'static str) -> Result<Expiry, CommandError> {
        let time_ms = integer(word)?.checked_mul(self.ms).filter(|time_ms| *time_ms > 0);
        let time_ms = time_ms.ok_or(CommandError::ExpireTime(command))?;
        match self.is_absolute {
            true => Ok(Expiry::At(time_ms.unsigned_abs())),
            false if time_ms <= TTL_MAX_MS => Ok(Expiry::After(time_ms.unsigned_abs())),
            false => Err(CommandError::ExpireTime(command)),
        }
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value] [GET] [EX seconds | PX milliseconds | EXAT seconds |
/// PXAT milliseconds | KEEPTTL]`, options in any order.
pub(super) fn set(args: &[Bytes]) -> Result<Write, CommandError> {
    let mut condition = SetCondition::Always;
    let mut answer = SetAnswer::Done;
    let mut keep = false;
    let mut time: Option<(Unit, &Bytes)> = None;
    let mut rest = &args[2..];
    while let [option, behind @ ..] = rest {
        rest = behind;
        let option = option.to_ascii_uppercase();
        match (&option[..], &condition) {
            (b"NX", SetCondition::Always | SetCondition::Absent) => {
                condition = SetCondition::Absent
            }
            (b"XX", SetCondition::Always | SetCondition::Present) => {
                condition = SetCondition::Present;
            }
            (b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE", SetCondition::Always) => {
                let (word, behind) = rest.split_first().ok_or(CommandError::Syntax)?;
                rest = behind;
                condition = comparison(&option, word)?;
            }
            (b"GET", _) => answer = SetAnswer::Previous,
            (b"KEEPTTL", _) if time.is_none() => keep = true,
            (option, _) => {
                let unit = Unit::of(option)
                    .filter(|unit| !keep && time.is_none_or(|(before, _)| before == *unit));
                let (word, behind) = rest.split_first().ok_or(CommandError::Syntax)?;
                rest = behind;
                time = Some((unit.ok_or(CommandError::Syntax)?, word));
            }
        }
    }
    let expiry = match time {
        // As in Redis, syntax errors take precedence over invalid numbers.
        Some((unit, word)) => unit.expiry(word, "set")?,
        None if keep => Expiry::Keep,
        None => Expiry::Never,
    };
    Ok(Write::Set(Set { key: key(&args[0])?, value: value(&args[1])?, condition, expiry, answer }))
}

/// `IFEQ value` or `IFNE value`, with the option in capitals.
fn comparison(option: &[u8], word: &Bytes) -> Result<SetCondition, CommandError> {
    match option {
        b"IFEQ" => Ok(SetCondition::Equal(value(word)?)),
        b"IFNE" => Ok(SetCondition::Different(value(word)?)),
        b"IFDEQ" | b"IFDNE" => Err(CommandError::Digest),
        _ => Err(CommandError::Syntax),
    }
}

/// A `SET` without options.
fn plain_set(name: &Bytes, text: &Bytes) -> Result<Set, CommandError> {
    let condition = SetCondition::Always;
    let expiry = Expiry::Never;
    let answer = SetAnswer::Done;
    Ok(Set { key: key(name)?, value: value(text)?, condition, expiry, answer })
}

/// `SETEX key seconds value` and `PSETEX key milliseconds value`.
pub(super) fn set_ex(
    args: &[Bytes],
    command: &'static str,
    ms: i64,
) -> Result<Write, CommandError> {
    let expiry = Unit { ms, is_absolute: false }.expiry(&args[1], command)?;
    Ok(Write::Set(Set { expiry, ..plain_set(&args[0], &args[2])? }))
}

/// `SETNX key value`.
pub(super) fn set_nx(args: &[Bytes]) -> Result<Write, CommandError> {
    let condition = SetCondition::Absent;
    let answer = SetAnswer::Count;
    Ok(Write::Set(Set { condition, answer, ..plain_set(&args[0], &args[1])? }))
}

/// `GETSET key value`.
pub(super) fn get_set(args: &[Bytes]) -> Result<Write, CommandError> {
    let answer = SetAnswer::Previous;
    Ok(Write::Set(Set { answer, ..plain_set(&args[0], &args[1])? }))
}

/// `GETEX key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST]`.
pub(super) fn get_ex(args: &[Bytes]) -> Result<Command, CommandError> {
    let key = key(&args[0])?;
    let expiry = match &args[1..] {
        [] => return Ok(Read::Get(key).into()),
        [option] if option.eq_ignore_ascii_case(b"persist") => Expiry::Never,
        [option, word] => {
            let unit = Unit::of(&option.to_ascii_uppercase()).ok_or(CommandError::Syntax)?;
            unit.expiry(word, "getex")?
        }
        _ => return Err(CommandError::Syntax),
    };
    Ok(Write::GetEx { key, expiry }.into())
}

/// `DELEX key [IFEQ value | IFNE value]`.
pub(super) fn delete_if(args: &[Bytes]) -> Result<Write, CommandError> {
    let key = key(&args[0])?;
    match &args[1..] {
        [] => Ok(Write::Del(vec![key])),
        [option, word] => {
            let condition = comparison(&option.to_ascii_uppercase(), word)?;
            Ok(Write::DelIf { key, condition })
        }
        _ => Err(CommandError::Arity("delex")),
    }
}

/// `DELIFEQ key value`.
pub(super) fn delete_if_equal(name: &Bytes, text: &Bytes) -> Result<Write, CommandError> {
    Ok(Write::DelIf { key: key(name)?, condition: SetCondition::Equal(value(text)?) })
}

/// `COPY key key [DB database] [REPLACE]`, options in any order.
pub(super) fn copy(args: &[Bytes]) -> Result<Write, CommandError> {
    let from = key(&args[0])?;
    let to = key(&args[1])?;
    let mut mode = Transfer::Copy;
    let mut database = None;
    let mut rest = &args[2..];
    while let [option, behind @ ..] = rest {
        rest = match behind {
            _ if option.eq_ignore_ascii_case(b"replace") => {
                mode = Transfer::CopyReplace;
                behind
            }
            [index, behind @ ..] if option.eq_ignore_ascii_case(b"db") => {
                database = Some(databases::number(index)?);
                behind
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    match database {
        Some(database) => Ok(Write::TransferTo { from, to, mode, database }),
        None if from == to => Err(CommandError::SameObject),
        None => Ok(Write::Transfer { from, to, mode }),
    }
}

/// `EXPIRE key amount [NX | XX] [GT | LT]`.
pub(super) fn expire(
    args: &[Bytes],
    command: &'static str,
    unit_ms: i64,
) -> Result<Write, CommandError> {
    let condition = expire_condition(&args[2..])?;
    let ttl_ms = integer(&args[1])?
        .checked_mul(unit_ms)
        .filter(|&ttl_ms| ttl_ms <= TTL_MAX_MS)
        .ok_or(CommandError::ExpireTime(command))?;
    Ok(Write::Expire { key: key(&args[0])?, ttl_ms, condition })
}

/// `EXPIREAT key time [NX | XX] [GT | LT]`.
pub(super) fn expire_at(
    args: &[Bytes],
    command: &'static str,
    unit_ms: i64,
) -> Result<Write, CommandError> {
    let condition = expire_condition(&args[2..])?;
    let unix_ms =
        integer(&args[1])?.checked_mul(unit_ms).ok_or(CommandError::ExpireTime(command))?;
    Ok(Write::ExpireAt { key: key(&args[0])?, unix_ms, condition })
}

/// `[NX | XX] [GT | LT]`. `NX` excludes all other options.
fn expire_condition(options: &[Bytes]) -> Result<ExpireCondition, CommandError> {
    let mut nx = false;
    let mut xx = false;
    let mut gt = false;
    let mut lt = false;
    for option in options {
        match &option.to_ascii_uppercase()[..] {
            b"NX" => nx = true,
            b"XX" => xx = true,
            b"GT" => gt = true,
            b"LT" => lt = true,
            _ => return Err(CommandError::UnsupportedOption(option.clone())),
        }
    }
    match (nx, xx, gt, lt) {
        (false, false, false, false) => Ok(ExpireCondition::Always),
        (true, false, false, false) => Ok(ExpireCondition::NoDeadline),
        (false, true, false, false) => Ok(ExpireCondition::Deadline),
        (false, false, true, false) => Ok(ExpireCondition::Later),
        (false, false, false, true) => Ok(ExpireCondition::Earlier),
        (false, true, true, false) => Ok(ExpireCondition::DeadlineLater),
        (false, true, false, true) => Ok(ExpireCondition::DeadlineEarlier),
        (true, _, _, _) => Err(CommandError::ExpireNxXxGtLt),
        (false, _, true, true) => Err(CommandError::ExpireGtLt),
    }
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`, options in any order.
pub fn scan(args: &[Bytes]) -> Result<Scan, CommandError> {
    // Redis parses the cursor with strtoul, which accepts a sign. No client sends one.
    let cursor = parse_u64(&args[0]).ok_or(CommandError::Cursor)?;
    let mut scan = Scan { cursor, pattern: None, count: SCAN_COUNT, kind: None };
    let (options, []) = args[1..].as_chunks::<2>() else {
        return Err(CommandError::Syntax);
    };
    for [option, argument] in options {
        match &option.to_ascii_uppercase()[..] {
            b"MATCH" => scan.pattern = Some(key(argument)?),
            b"COUNT" => {
                let count = integer(argument)?;
                let count = usize::try_from(count).ok().filter(|&count| count > 0);
                scan.count = count.ok_or(CommandError::Syntax)?.min(limits::KV_SCAN_COUNT_MAX);
            }
            b"TYPE" => scan.kind = Some(super::ValueType::named(argument)),
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(scan)
}

/// `FLUSHALL [ASYNC | SYNC]`. Both modes are the same here: one log entry.
pub(super) fn flush(args: &[Bytes]) -> Result<(), CommandError> {
    match args {
        [] => Ok(()),
        [mode] if mode.eq_ignore_ascii_case(b"async") || mode.eq_ignore_ascii_case(b"sync") => {
            Ok(())
        }
        _ => Err(CommandError::Syntax),
    }
}
