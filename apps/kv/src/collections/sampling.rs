//! Commands that choose elements at random.

use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::Kind;

use super::arguments::{quantity, signed};
use super::gathered::Gathered;
use super::{Collection, Executed, Shape, Workspace};
use crate::command::CommandError;
use crate::machine::Event;
use crate::resp::Reply;

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub fn show(work: &Workspace<'_>, key: &Bytes, kind: Kind, args: &[Bytes]) -> Executed {
    let [count, options @ ..] = args else {
        let from = work.open(key, kind)?;
        let name = (from.len() > 0).then(|| from.name(work.choose(from.len())));
        return Ok(name.map_or(Reply::Nil, Reply::Bulk).into());
    };
    if kind == Kind::Set && !options.is_empty() {
        return Err(CommandError::Syntax);
    }
    let count = signed(count)?;
    let shape = match (kind, options) {
        (_, []) => Shape::Names,
        (Kind::Hash, [word]) if word.eq_ignore_ascii_case(b"withvalues") => Shape::Entries,
        (Kind::SortedSet, [word]) if word.eq_ignore_ascii_case(b"withscores") => Shape::Scores,
        _ => return Err(CommandError::Syntax),
    };
    let from = work.open(key, kind)?;
    if from.len() == 0 || count >= from.len() as i64 {
        return Ok(from.list(0..from.len(), false, shape));
    }
    Ok(sample(&from, count)?.reply(shape).into())
}

/// `SPOP`.
pub fn pop(work: &Workspace<'_>, key: &Bytes, args: &[Bytes]) -> Executed {
    let count = match args {
        [] => 1,
        [count] => quantity(count)?,
        _ => return Err(CommandError::Syntax),
    };
    let mut set = work.open(key, Kind::Set)?;
    let before = set.len();
    let output = if count >= before && !args.is_empty() {
        let output = set.list(0..before, false, Shape::Members);
        set.remove_range(0..before)?;
        output
    } else {
        let chosen = sample(&set, count.min(before) as i64)?;
        set.expect(chosen.elements.len())?;
        for element in &chosen.elements {
            set.remove(&element.name)?;
        }
        match chosen.elements.first() {
            _ if !args.is_empty() => chosen.reply(Shape::Members).into(),
            Some(element) => Reply::Bulk(element.name.clone()).into(),
            None => Reply::Nil.into(),
        }
    };
    if set.len() < before {
        set.save(&[Event::SPop])?;
    }
    Ok(output)
}

/// So many different elements, at most all. If `count` is negative, they may be repeated.
fn sample(from: &Collection<'_, '_>, count: i64) -> Result<Gathered, CommandError> {
    let mut chosen = Gathered::default();
    let mut places = Vec::new();
    let wanted = count.unsigned_abs() as usize;
    for number in 0..wanted {
        let mut place = from.work.choose(from.len());
        if count > 0 {
            // Floyd's algorithm needs no second attempts.
            let last = from.len() - wanted + number;
            place = from.work.choose(last + 1);
            match places.binary_search(&(place as u32)) {
                Err(at) => places.insert(at, place as u32),
                Ok(_) => {
                    place = last;
                    places.push(last as u32);
                }
            }
        }
        chosen.push(from.work, from.element(place), 0.0)?;
    }
    Ok(chosen)
}
