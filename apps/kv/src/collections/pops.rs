//! Commands that take elements from an end of a list or a sorted set.
//!
//! A blocking one answers with nil if there is none. The state machine then lets its client wait.

use alloc::vec;

use bytes::Bytes;
use keyspace::Kind;

use super::arguments::{at_least, key_count, part, quantity};
use super::score::parse_score;
use super::{Collection, Executed, Output, Shape, Workspace};
use crate::command::{Call, CommandError, lower};
use crate::machine::Event;
use crate::resp::Reply;

/// An end of a collection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    First,
    Last,
}

pub fn execute(work: &Workspace<'_>, name: &'static str, kind: Kind) -> Executed {
    let args = &work.call.words[1..];
    let end = if name.ends_with("rpop") || name.ends_with("max") { End::Last } else { End::First };
    match name {
        "lpop" | "rpop" => pop_list(work, name, args, end),
        "zpopmin" | "zpopmax" => pop_sorted_set(work, args, end),
        "blpop" | "brpop" | "bzpopmin" | "bzpopmax" => {
            timeout_ms(work.call)?;
            pop_one(work, &args[..args.len() - 1], kind, end)
        }
        "lmpop" | "zmpop" => pop_many(work, args, kind),
        "blmpop" | "bzmpop" => pop_many(work, &args[1..], kind),
        "lmove" | "blmove" => {
            let ends = [End::parse(&args[2], kind)?, End::parse(&args[3], kind)?];
            move_one(work, &args[0], &args[1], ends)
        }
        "rpoplpush" | "brpoplpush" => move_one(work, &args[0], &args[1], [End::Last, End::First]),
        _ => Err(CommandError::Syntax),
    }
}

/// How long a blocking command waits, in milliseconds. `None` for ever, or if it does not block.
///
/// # Errors
/// If the timeout is malformed.
pub fn timeout_ms(call: &Call) -> Result<Option<u64>, CommandError> {
    let Some(word) = call.timeout() else { return Ok(None) };
    let seconds = parse_score(word)
        .ok_or(CommandError::Other("ERR timeout is not a float or out of range"))?;
    let milliseconds = seconds * 1000.0;
    if milliseconds <= -1.0 {
        Err(CommandError::Other("ERR timeout is negative"))
    } else if milliseconds >= i64::MAX as f64 {
        Err(CommandError::Other("ERR timeout is out of range"))
    } else {
        Ok((milliseconds > 0.0).then_some((milliseconds as u64).max(1)))
    }
}

impl End {
    fn parse(word: &[u8], kind: Kind) -> Result<End, CommandError> {
        match (&lower(word)[..], kind) {
            (b"left", Kind::List) | (b"min", Kind::SortedSet) => Ok(End::First),
            (b"right", Kind::List) | (b"max", Kind::SortedSet) => Ok(End::Last),
            _ => Err(CommandError::Syntax),
        }
    }

    fn events(self, kind: Kind) -> &'static [Event] {
        match (self, kind) {
            (End::First, Kind::List) => &[Event::LPop],
            (End::Last, Kind::List) => &[Event::RPop],
            (End::First, _) => &[Event::ZPopMin],
            (End::Last, _) => &[Event::ZPopMax],
        }
    }

    /// The place of the element at this end.
    fn place(self, of: &Collection<'_, '_>) -> usize {
        if self == End::Last { of.len() - 1 } else { 0 }
    }
}

/// Takes up to so many elements, and lists them.
fn take(mut from: Collection<'_, '_>, end: End, count: usize, shape: Shape) -> Executed {
    let places = part(0..from.len(), 0..count, end == End::Last);
    let output = from.list(places.clone(), end == End::Last, shape);
    if !places.is_empty() {
        let events = end.events(from.kind());
        from.remove_range(places)?;
        from.save(events)?;
    }
    Ok(output)
}

/// Takes an element from a collection that has one.
fn take_one(mut from: Collection<'_, '_>, end: End) -> Result<[Bytes; 2], CommandError> {
    let place = end.place(&from);
    let element = from.element(place);
    let events = end.events(from.kind());
    from.remove_range(place..place + 1)?;
    from.save(events).map(|()| element)
}

fn pop_list(work: &Workspace<'_>, name: &'static str, args: &[Bytes], end: End) -> Executed {
    let count = match args {
        [_] => None,
        [_, count] => Some(quantity(count)?),
        _ => return Err(CommandError::Arity(name)),
    };
    let list = work.open(&args[0], Kind::List)?;
    match (list.len(), count) {
        (0, None) => Ok(Reply::Nil.into()),
        (0, Some(_)) => Ok(Reply::NilArray.into()),
        (_, None) => take_one(list, end).map(|[name, _]| Reply::Bulk(name).into()),
        (_, Some(count)) => take(list, end, count, Shape::Names),
    }
}

fn pop_sorted_set(work: &Workspace<'_>, args: &[Bytes], end: End) -> Executed {
    let count = match args {
        [_] => 1,
        [_, count] => quantity(count)?,
        _ => return Err(CommandError::Syntax),
    };
    match take(work.open(&args[0], Kind::SortedSet)?, end, count, Shape::Scores)? {
        Output::Reply(Reply::Pairs(pair)) if args.len() == 1 => Ok(Reply::Array(pair).into()),
        output => Ok(output),
    }
}

/// The first of these keys that has elements.
fn first_filled<'w, 'a>(
    work: &'w Workspace<'a>,
    keys: &[Bytes],
    kind: Kind,
) -> Result<Option<Collection<'w, 'a>>, CommandError> {
    let key = keys.iter().find(|key| work.find(key).is_some());
    Ok(key.map(|key| work.open(key, kind)).transpose()?.filter(|it| it.len() > 0))
}

fn pop_one(work: &Workspace<'_>, keys: &[Bytes], kind: Kind, end: End) -> Executed {
    let Some(from) = first_filled(work, keys, kind)? else { return Ok(Reply::NilArray.into()) };
    let key = Bytes::copy_from_slice(&from.key);
    let [name, score] = take_one(from, end)?;
    let mut replies = vec![Reply::Bulk(key), Reply::Bulk(name)];
    replies.extend((kind == Kind::SortedSet).then_some(Reply::Double(score)));
    Ok(Reply::Array(replies).into())
}

/// `count key… end [COUNT count]`.
fn pop_many(work: &Workspace<'_>, args: &[Bytes], kind: Kind) -> Executed {
    let Some((keys, [end, options @ ..])) = args[1..].split_at_checked(key_count(&args[0])?) else {
        return Err(CommandError::Syntax);
    };
    let end = End::parse(end, kind)?;
    let mut count = None;
    for option in options.chunks(2) {
        match option {
            [name, word] if count.is_none() && name.eq_ignore_ascii_case(b"count") => {
                count = Some(at_least(1, word, "ERR count should be greater than 0")?);
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    timeout_ms(work.call)?;
    let Some(from) = first_filled(work, keys, kind)? else { return Ok(Reply::NilArray.into()) };
    let key = from.key.clone();
    let shape = if kind == Kind::List { Shape::Names } else { Shape::ScorePairs };
    Ok(take(from, end, count.unwrap_or(1), shape)?.after_key(&key))
}

fn move_one(work: &Workspace<'_>, from: &Bytes, to: &Bytes, [out, into]: [End; 2]) -> Executed {
    timeout_ms(work.call)?;
    let mut source = work.open(from, Kind::List)?;
    if source.len() == 0 {
        return Ok(Reply::Nil.into());
    }
    let place = out.place(&source);
    let element = source.name(place);
    let push = |list: &mut Collection<'_, '_>| {
        list.insert(if into == End::Last { list.len() } else { 0 }, &element)
    };
    if from == to {
        source.remove_range(place..place + 1)?;
        push(&mut source)?;
        source.save(match (into, out) {
            (End::First, End::First) => &[Event::LPush, Event::LPop],
            (End::First, End::Last) => &[Event::LPush, Event::RPop],
            (End::Last, End::First) => &[Event::RPush, Event::LPop],
            (End::Last, End::Last) => &[Event::RPush, Event::RPop],
        })?;
    } else {
        let mut destination = work.open(to, Kind::List)?;
        push(&mut destination)?;
        destination.save(if into == End::Last { &[Event::RPush] } else { &[Event::LPush] })?;
        take_one(source, out)?;
    }
    Ok(Reply::Bulk(element).into())
}
