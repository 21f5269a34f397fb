//! Commands for lists, except those that [pop](super::pops) elements.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use keyspace::{Kind, VALUE_ELEMENTS_MAX};

use super::arguments::{at_least, between, part, positions, signed};
use super::{Collection, Executed, Shape, Workspace, count, pops};
use crate::command::{CommandError, integer, lower};
use crate::machine::Event;
use crate::resp::Reply;

const ZERO_RANK: CommandError = CommandError::Other(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
     start from the end of the list",
);

pub fn execute(work: &Workspace<'_>, name: &'static str, key: &Bytes, args: &[Bytes]) -> Executed {
    let open = || work.open(key, Kind::List);
    match name {
        "lpushx" | "rpushx" if open()?.len() == 0 => count(0),
        "lpush" | "lpushx" => push(open()?, args, false),
        "rpush" | "rpushx" => push(open()?, args, true),
        "lindex" => index(&open()?, &args[0]),
        "lrange" => {
            let positions = positions(args)?;
            open().map(|list| list.list(between(positions, list.len()), false, Shape::Names))
        }
        "ltrim" => trim(positions(args)?, open()?),
        "lset" => set(open()?, &args[0], &args[1]),
        "linsert" => match &lower(&args[0])[..] {
            b"before" => insert(open()?, 0, &args[1], &args[2]),
            b"after" => insert(open()?, 1, &args[1], &args[2]),
            _ => Err(CommandError::Syntax),
        },
        "lrem" => remove(signed(&args[0])?, open()?, &args[1]),
        "lpos" => Search::parse(&args[1..])?.run(&open()?, &args[0]),
        _ => pops::execute(work, name, Kind::List),
    }
}

fn push(mut list: Collection<'_, '_>, elements: &[Bytes], is_right: bool) -> Executed {
    for element in elements {
        list.insert(if is_right { list.len() } else { 0 }, element)?;
    }
    let length = list.len();
    list.save(if is_right { &[Event::RPush] } else { &[Event::LPush] })?;
    count(length)
}

fn place_of(list: &Collection<'_, '_>, position: &Bytes) -> Result<Option<usize>, CommandError> {
    Ok(between([integer(position)?; 2], list.len()).next())
}

fn index(list: &Collection<'_, '_>, position: &Bytes) -> Executed {
    let place = if list.len() == 0 { None } else { place_of(list, position)? };
    Ok(place.map_or(Reply::Nil, |place| Reply::Bulk(list.name(place))).into())
}

fn trim(positions: [i64; 2], mut list: Collection<'_, '_>) -> Executed {
    if list.len() > 0 {
        let kept = between(positions, list.len());
        list.remove_range(kept.end..list.len())?;
        list.remove_range(0..kept.start)?;
        list.save(&[Event::LTrim])?;
    }
    Ok(Reply::Ok.into())
}

fn set(mut list: Collection<'_, '_>, position: &Bytes, element: &[u8]) -> Executed {
    if list.len() == 0 {
        return Err(CommandError::Other("ERR no such key"));
    }
    let place = place_of(&list, position)?.ok_or(CommandError::Other("ERR index out of range"))?;
    list.remove_range(place..place + 1)?;
    list.insert(place, element)?;
    list.save(&[Event::LSet])?;
    Ok(Reply::Ok.into())
}

/// Adds an element so many places after the first `pivot`.
fn insert(mut list: Collection<'_, '_>, distance: usize, pivot: &[u8], element: &[u8]) -> Executed {
    let Some(place) = list.search(&mut (0..list.len()), false, pivot)? else {
        return Ok(Reply::Integer(if list.len() == 0 { 0 } else { -1 }).into());
    };
    list.insert(place + distance, element)?;
    let length = list.len();
    list.save(&[Event::LInsert])?;
    count(length)
}

/// `LREM`. Equal neighbours are removed together.
fn remove(wanted: i64, mut list: Collection<'_, '_>, element: &[u8]) -> Executed {
    let is_reversed = wanted < 0;
    let wanted = if wanted == 0 { usize::MAX } else { wanted.unsigned_abs() as usize };
    let mut places = 0..list.len();
    let mut runs: Vec<Range<usize>> = Vec::new();
    let mut removed = 0;
    while removed < wanted
        && let Some(place) = list.search(&mut places, is_reversed, element)?
    {
        removed += 1;
        match runs.last_mut() {
            Some(run) if run.end == place => run.end += 1,
            Some(run) if run.start == place + 1 => run.start -= 1,
            _ => {
                list.work.spend(super::workspace::CHANGE_STEPS)?;
                runs.push(place..place + 1);
            }
        }
    }
    if !is_reversed {
        runs.reverse();
    }
    for run in runs {
        list.remove_range(run)?;
    }
    if removed > 0 {
        list.save(&[Event::LRem])?;
    }
    count(removed)
}

/// The options of `LPOS`.
struct Search {
    rank: i64,
    /// How many matches to return in an array; 0 for all.
    count: Option<usize>,
    /// How many elements to look at; 0 for all.
    length_max: usize,
}

impl Search {
    fn parse(args: &[Bytes]) -> Result<Search, CommandError> {
        let mut search = Search { rank: 1, count: None, length_max: 0 };
        for option in args.chunks(2) {
            match (&lower(&option[0])[..], option.get(1)) {
                (b"rank", Some(rank)) => {
                    search.rank = Some(signed(rank)?).filter(|it| *it != 0).ok_or(ZERO_RANK)?;
                }
                (b"count", Some(count)) => {
                    search.count = Some(at_least(0, count, "ERR COUNT can't be negative")?);
                }
                (b"maxlen", Some(length)) => {
                    search.length_max = at_least(0, length, "ERR MAXLEN can't be negative")?;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(search)
    }

    fn run(self, list: &Collection<'_, '_>, element: &[u8]) -> Executed {
        let or_all = |count| if count == 0 { usize::MAX } else { count };
        let is_reversed = self.rank < 0;
        let mut places = part(0..list.len(), 0..or_all(self.length_max), is_reversed);
        let mut skipped = 1;
        let mut found = Vec::new();
        while found.len() < self.count.map_or(1, or_all)
            && let Some(place) = list.search(&mut places, is_reversed, element)?
        {
            if skipped < self.rank.unsigned_abs() {
                skipped += 1;
            } else if found.len() < VALUE_ELEMENTS_MAX {
                found.push(Reply::count(place));
            } else {
                return Err(CommandError::Other("ERR there are over 16384 matches: lower COUNT"));
            }
        }
        Ok(match self.count {
            Some(_) => Reply::Array(found).into(),
            None => found.pop().unwrap_or(Reply::Nil).into(),
        })
    }
}
