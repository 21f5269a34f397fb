//! `SORT` and `SORT_RO`, without the options that read other keys.

use bytes::Bytes;
use keyspace::Kind;

use super::arguments::part;
use super::gathered::Gathered;
use super::score::parse_score;
use super::workspace::LOOKUP_STEPS;
use super::{Executed, Shape, Workspace};
use crate::command::{CommandError, integer, lower};
use crate::machine::Event;

const NO_NUMBER: CommandError =
    CommandError::Other("ERR One or more scores can't be converted into double");
const OTHER_KEYS: CommandError =
    CommandError::Other("ERR SORT supports no BY and no GET: read the other keys with MGET");

pub fn execute(work: &Workspace<'_>, key: &Bytes, mut options: &[Bytes]) -> Executed {
    let mut is_reversed = false;
    let mut is_text = false;
    let mut wanted = 0..usize::MAX;
    let mut destination = None;
    while let Some(option) = options.split_off_first() {
        match (&lower(option)[..], options) {
            (direction @ (b"asc" | b"desc"), _) => is_reversed = direction == b"desc",
            (b"alpha", _) => is_text = true,
            (b"limit", [offset, count, rest @ ..]) => {
                let offset = usize::try_from(integer(offset)?).unwrap_or(0);
                let count = usize::try_from(integer(count)?).unwrap_or(usize::MAX);
                wanted = offset..offset.saturating_add(count);
                options = rest;
            }
            (b"store", [key, rest @ ..]) if work.call.spec.is_write() => {
                destination = Some(key);
                options = rest;
            }
            (b"by" | b"get", [_, ..]) => return Err(OTHER_KEYS),
            _ => return Err(CommandError::Syntax),
        }
    }
    let mut sorted = sort(work, key, is_text)?;
    let kept = part(0..sorted.elements.len(), wanted, is_reversed);
    sorted.elements.truncate(kept.end);
    sorted.elements.drain(..kept.start);
    if is_reversed {
        sorted.elements.reverse();
    }
    match destination {
        Some(key) => sorted.store(work, key, Kind::List, &[Event::SortStore]),
        None => Ok(sorted.reply(Shape::Names).into()),
    }
}

fn sort(work: &Workspace<'_>, key: &Bytes, is_text: bool) -> Result<Gathered, CommandError> {
    let source = work.open_any(key, &[Kind::List, Kind::Set, Kind::SortedSet])?;
    let mut sorted = Gathered::default();
    for [name, _] in source.elements(0..source.len()) {
        let score = if is_text || name.is_empty() { Some(0.0) } else { parse_score(&name) };
        sorted.push(work, [name, Bytes::new()], score.ok_or(NO_NUMBER)?)?;
    }
    work.spend(sorted.elements.len() * LOOKUP_STEPS)?;
    sorted.sort_by_score();
    Ok(sorted)
}
