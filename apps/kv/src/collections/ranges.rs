//! Commands that list, count, copy or remove a range of a sorted set.

use core::ops::Range;

use bytes::Bytes;
use keyspace::Kind;

use super::arguments::{between, part, positions};
use super::collection::Limit;
use super::gathered::Gathered;
use super::score::{parse_score, score_of};
use super::{Collection, Executed, Shape, Workspace, count};
use crate::command::{CommandError, integer, lower};
use crate::machine::Event;

/// What the ends of a range are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

/// A range of a set, as a command names it.
struct Selection<'a> {
    by: By,
    /// The two ends, and whatever follows them.
    ends: &'a [Bytes],
    is_reversed: bool,
    /// The part that `LIMIT` asks for.
    wanted: Range<usize>,
    has_scores: bool,
}

pub fn execute(work: &Workspace<'_>, name: &str, key: &Bytes, args: &[Bytes]) -> Executed {
    let select = |by| Selection::new(by, args).open(work, key);
    let (by, is_reversed) = match name {
        "zcount" => return count(select(By::Score)?.1.len()),
        "zlexcount" => return count(select(By::Member)?.1.len()),
        "zremrangebyrank" => return remove(select(By::Rank)?, &[Event::ZRemRangeByRank]),
        "zremrangebyscore" => return remove(select(By::Score)?, &[Event::ZRemRangeByScore]),
        "zremrangebylex" => return remove(select(By::Member)?, &[Event::ZRemRangeByLex]),
        "zrangestore" => return store(work, key, &args[0], &args[1..]),
        "zrange" => (None, false),
        "zrevrange" => (Some(By::Rank), true),
        "zrangebyscore" => (Some(By::Score), false),
        "zrevrangebyscore" => (Some(By::Score), true),
        "zrangebylex" => (Some(By::Member), false),
        "zrevrangebylex" => (Some(By::Member), true),
        _ => return Err(CommandError::Syntax),
    };
    let selection = Selection::parse(args, by, is_reversed, true)?;
    let (set, places) = selection.open(work, key)?;
    let shape = if selection.has_scores { Shape::Scores } else { Shape::Names };
    Ok(set.list(places, selection.is_reversed, shape))
}

impl<'s> Selection<'s> {
    fn new(by: By, ends: &'s [Bytes]) -> Selection<'s> {
        Selection { by, ends, is_reversed: false, wanted: 0..usize::MAX, has_scores: false }
    }

    /// The arguments of `ZRANGE`, or of an older form, whose name says what its ends are.
    fn parse(
        args: &'s [Bytes],
        named: Option<By>,
        is_reversed: bool,
        allows_scores: bool,
    ) -> Result<Selection<'s>, CommandError> {
        let mut selection = Selection { is_reversed, ..Selection::new(By::Rank, args) };
        let mut by = named;
        let mut limit = [0, -1];
        let mut rest = &args[2..];
        while let Some(option) = rest.split_off_first() {
            match (&lower(option)[..], rest) {
                (b"withscores", _) if allows_scores => selection.has_scores = true,
                (b"limit", [offset, count, behind @ ..]) => {
                    limit = [integer(offset)?, integer(count)?];
                    rest = behind;
                }
                (b"rev", _) if named.is_none() && !selection.is_reversed => {
                    selection.is_reversed = true;
                }
                (b"byscore", _) if by.is_none() => by = Some(By::Score),
                (b"bylex", _) if by.is_none() => by = Some(By::Member),
                _ => return Err(CommandError::Syntax),
            }
        }
        let [offset, count] = limit.map(|it| usize::try_from(it).unwrap_or(usize::MAX));
        match by.unwrap_or(By::Rank) {
            By::Rank if limit[1] != -1 => Err(CommandError::Other(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            )),
            By::Member if selection.has_scores => Err(CommandError::Other(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            )),
            By::Rank => Ok(selection),
            by => Ok(Selection { by, wanted: offset..offset.saturating_add(count), ..selection }),
        }
    }

    /// The set, and the selected places. Malformed ends are reported before a wrong type.
    fn open<'w, 'a>(
        &self,
        work: &'w Workspace<'a>,
        key: &Bytes,
    ) -> Result<(Collection<'w, 'a>, Range<usize>), CommandError> {
        let set = work.open(key, Kind::SortedSet);
        let places = if self.by == By::Rank {
            let length = set.as_ref().map_or(0, Collection::len);
            part(0..length, between(positions(self.ends)?, length), self.is_reversed)
        } else {
            let set = set.as_ref().ok();
            let start = boundary(set, &self.ends[usize::from(self.is_reversed)], self.by, false)?;
            let end = boundary(set, &self.ends[usize::from(!self.is_reversed)], self.by, true)?;
            part(start..end.max(start), self.wanted.clone(), self.is_reversed)
        };
        Ok((set?, places))
    }
}

/// The number of elements before a range with this minimum, or up to the end of one with this maximum.
fn boundary(
    set: Option<&Collection<'_, '_>>,
    word: &[u8],
    by: By,
    is_max: bool,
) -> Result<usize, CommandError> {
    let open = word.strip_prefix(b"(");
    let limit = match (by, word) {
        (By::Score, _) => Limit::Score(
            parse_score(open.unwrap_or(word))
                .ok_or(CommandError::Other("ERR min or max is not a float"))?,
        ),
        (_, b"-") => return Ok(0),
        (_, b"+") => return Ok(set.map_or(0, Collection::len)),
        (_, [b'(' | b'[', name @ ..]) => Limit::Name(name),
        _ => return Err(CommandError::Other("ERR min or max not valid string range item")),
    };
    Ok(set.map_or(0, |set| set.count_below(limit, open.is_some() != is_max)))
}

fn remove(
    (mut set, places): (Collection<'_, '_>, Range<usize>),
    events: &'static [Event],
) -> Executed {
    if !places.is_empty() {
        set.remove_range(places.clone())?;
        set.save(events)?;
    }
    count(places.len())
}

fn store(work: &Workspace<'_>, destination: &Bytes, source: &Bytes, args: &[Bytes]) -> Executed {
    let (set, places) = Selection::parse(args, None, false, false)?.open(work, source)?;
    let mut result = Gathered::default();
    for element in set.elements(places) {
        let score = score_of(&element[1]);
        result.push(work, element, score)?;
    }
    result.store(work, destination, Kind::SortedSet, &[Event::ZRangeStore])
}
