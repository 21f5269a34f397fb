//! Commands for sorted sets that concern members by name.

use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::Kind;

use super::score::{format_score, parse_score, score_of};
use super::{Executed, Workspace, algebra, pops, ranges, values_of};
use crate::command::{CommandError, DecimalError, lower};
use crate::machine::Event;
use crate::resp::Reply;

pub fn execute(work: &Workspace<'_>, name: &'static str, key: &Bytes, args: &[Bytes]) -> Executed {
    let open = || work.open(key, Kind::SortedSet);
    match name {
        "zadd" | "zincrby" => add(work, key, args, name == "zincrby"),
        "zscore" => Ok(open()?.value_of(&args[0]).map_or(Reply::Nil, Reply::Double).into()),
        "zmscore" => values_of(open()?, args, Reply::Double),
        "zrank" | "zrevrank" => {
            let set = open()?;
            let rank = |place| if name == "zrank" { place } else { set.len() - 1 - place };
            Ok(set.place_of(&args[0]).map(rank).map_or(Reply::Nil, Reply::count).into())
        }
        "zpopmin" | "zpopmax" | "bzpopmin" | "bzpopmax" | "zmpop" | "bzmpop" => {
            pops::execute(work, name, Kind::SortedSet)
        }
        "zunion" | "zunionstore" | "zinter" | "zinterstore" | "zintercard" | "zdiff"
        | "zdiffstore" => algebra::execute(work, name, Kind::SortedSet),
        _ => ranges::execute(work, name, key, args),
    }
}

/// The options of `ZADD`.
#[derive(Default)]
struct Options {
    nx: bool,
    xx: bool,
    gt: bool,
    lt: bool,
    ch: bool,
    incr: bool,
}

impl Options {
    /// Parses the options. Also returns the scores and members after them.
    fn parse(mut args: &[Bytes], incr: bool) -> Result<(Options, &[Bytes]), CommandError> {
        let mut options = Options { incr, ..Options::default() };
        while let [word, rest @ ..] = args {
            match &lower(word)[..] {
                b"nx" => options.nx = true,
                b"xx" => options.xx = true,
                b"gt" => options.gt = true,
                b"lt" => options.lt = true,
                b"ch" => options.ch = true,
                b"incr" => options.incr = true,
                _ => break,
            }
            args = rest;
        }
        let Options { nx, xx, gt, lt, incr, .. } = options;
        Err(CommandError::Other(match args.len() {
            count if count == 0 || count % 2 == 1 => return Err(CommandError::Syntax),
            _ if nx && xx => "ERR XX and NX options at the same time are not compatible",
            _ if gt && lt || nx && (gt || lt) => {
                "ERR GT, LT, and/or NX options at the same time are not compatible"
            }
            3.. if incr => "ERR INCR option supports a single increment-element pair",
            _ => return Ok((options, args)),
        }))
    }

    /// The new score of a member, unless an option excludes it.
    fn apply(&self, old: Option<f64>, given: f64) -> Result<Option<f64>, CommandError> {
        let Some(old) = old else { return Ok((!self.xx).then_some(given)) };
        let new = if self.incr { old + given } else { given };
        if new.is_nan() && !self.nx {
            return Err(CommandError::Other("ERR resulting score is not a number (NaN)"));
        }
        let is_excluded = self.nx || self.gt && new <= old || self.lt && new >= old;
        Ok((!is_excluded).then_some(new))
    }
}

fn add(work: &Workspace<'_>, key: &Bytes, args: &[Bytes], incr: bool) -> Executed {
    let (options, pairs) = Options::parse(args, incr)?;
    let (pairs, _) = pairs.as_chunks();
    let mut given = Vec::with_capacity(pairs.len());
    for [score, _] in pairs {
        given.push(parse_score(score).ok_or(DecimalError::Malformed)?);
    }
    let mut set = work.open(key, Kind::SortedSet)?;
    set.expect(pairs.len())?;
    let mut count = 0;
    let mut is_changed = false;
    let mut last = None;
    for ([_, member], given) in pairs.iter().zip(given) {
        let old = set.value_of(member).map(|text| score_of(&text));
        last = options.apply(old, given)?;
        if let Some(score) = last.filter(|_| last != old) {
            set.put_scored(member, score, format_score(score).as_bytes())?;
            is_changed = true;
            count += i64::from(old.is_none() || options.ch);
        }
    }
    if is_changed {
        set.save(if options.incr { &[Event::ZIncr] } else { &[Event::ZAdd] })?;
    }
    Ok(match options.incr {
        true => last.map_or(Reply::Nil, |it| Reply::Double(format_score(it).into())).into(),
        false => Reply::Integer(count).into(),
    })
}
