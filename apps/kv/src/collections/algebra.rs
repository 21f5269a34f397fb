//! Unions, intersections and differences of sets and of sorted sets.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::Kind;

use super::arguments::{at_least, key_count};
use super::gathered::Gathered;
use super::score::{parse_score, score_of};
use super::workspace::LOOKUP_STEPS;
use super::{Collection, Executed, Shape, Workspace, count, order};
use crate::command::{CommandError, integer, lower};
use crate::machine::Event;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// A parsed command.
struct Plan<'a> {
    operation: Operation,
    /// The kinds that the sources may have. The first is that of the result.
    kinds: &'static [Kind],
    keys: &'a [Bytes],
    weights: Vec<f64>,
    aggregate: fn(f64, f64) -> f64,
    shape: Shape,
    /// For a command that only counts: where it stops, or 0.
    limit: usize,
}

pub fn execute(work: &Workspace<'_>, name: &'static str, kind: Kind) -> Executed {
    let mut args = &work.call.words[1..];
    let destination = name.ends_with("store").then(|| args.split_off_first()).flatten();
    let plan = Plan::parse(work, name, kind, args)?;
    let mut result = plan.compute(work)?;
    if name.ends_with("card") {
        let limit = if plan.limit == 0 { usize::MAX } else { plan.limit };
        return count(result.elements.len().min(limit));
    }
    if kind == Kind::SortedSet {
        result.sort_by_score();
    }
    let Some(destination) = destination else { return Ok(result.reply(plan.shape).into()) };
    let events: &[Event] = match (plan.operation, kind) {
        (Operation::Union, Kind::Set) => &[Event::SUnionStore],
        (Operation::Intersection, Kind::Set) => &[Event::SInterStore],
        (Operation::Difference, Kind::Set) => &[Event::SDiffStore],
        (Operation::Union, _) => &[Event::ZUnionStore],
        (Operation::Intersection, _) => &[Event::ZInterStore],
        (Operation::Difference, _) => &[Event::ZDiffStore],
    };
    result.store(work, destination, kind, events)
}

fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// The keys of a command, and the options after them.
fn split_keys<'a>(
    name: &'static str,
    args: &'a [Bytes],
) -> Result<(&'a [Bytes], &'a [Bytes]), CommandError> {
    if name == "sintercard" {
        let keys = args[1..].split_at_checked(key_count(&args[0])?);
        keys.ok_or(CommandError::Other("ERR Number of keys can't be greater than number of args"))
    } else if name.starts_with('z') {
        let count = usize::try_from(integer(&args[0])?).ok().filter(|count| *count > 0);
        args[1..]
            .split_at_checked(count.ok_or(CommandError::NoInput(name))?)
            .ok_or(CommandError::Syntax)
    } else {
        Ok((args, &[]))
    }
}

impl<'a> Plan<'a> {
    fn parse(
        work: &Workspace<'_>,
        name: &'static str,
        kind: Kind,
        args: &'a [Bytes],
    ) -> Result<Plan<'a>, CommandError> {
        let (keys, mut options) = split_keys(name, args)?;
        let mut plan = Plan {
            operation: match &name[1..5] {
                "unio" => Operation::Union,
                "inte" => Operation::Intersection,
                _ => Operation::Difference,
            },
            kinds: if kind == Kind::Set { &[Kind::Set] } else { &[Kind::SortedSet, Kind::Set] },
            keys,
            weights: vec![1.0; keys.len()],
            aggregate: |one, other| or_zero(one + other),
            shape: if kind == Kind::Set { Shape::Members } else { Shape::Names },
            limit: 0,
        };
        let is_wrong =
            |key: &Bytes| work.find(key).is_some_and(|(_, it)| !plan.kinds.contains(&it));
        if kind == Kind::SortedSet && keys.iter().any(is_wrong) {
            return Err(CommandError::WrongType);
        }
        while let Some(option) = options.split_off_first() {
            options = plan.take_option(name, &lower(option), options)?;
        }
        Ok(plan)
    }

    /// Parses an option, and returns the words after it.
    fn take_option(
        &mut self,
        name: &str,
        option: &[u8],
        rest: &'a [Bytes],
    ) -> Result<&'a [Bytes], CommandError> {
        let only_counts = name.ends_with("card");
        let has_weights = !only_counts && self.operation != Operation::Difference;
        let taken = match (option, rest) {
            (b"weights", _) if has_weights && rest.len() >= self.keys.len() => {
                for (weight, word) in self.weights.iter_mut().zip(rest) {
                    *weight = parse_score(word)
                        .ok_or(CommandError::Other("ERR weight value is not a float"))?;
                }
                self.keys.len()
            }
            (b"aggregate", [how, ..]) if has_weights => {
                self.aggregate = match &lower(how)[..] {
                    b"sum" => |one, other| or_zero(one + other),
                    b"min" => |one, other| if other < one { other } else { one },
                    b"max" => |one, other| if other > one { other } else { one },
                    _ => return Err(CommandError::Syntax),
                };
                1
            }
            (b"withscores", _) if !only_counts && !name.ends_with("store") => {
                self.shape = Shape::Scores;
                0
            }
            (b"limit", [limit, ..]) if only_counts => {
                self.limit = at_least(0, limit, "ERR LIMIT can't be negative")?;
                1
            }
            _ => return Err(CommandError::Syntax),
        };
        Ok(&rest[taken..])
    }

    /// The result, in no particular order. One source is open at a time.
    fn compute(&self, work: &Workspace<'_>) -> Result<Gathered, CommandError> {
        let open = |source: usize| work.open_any(&self.keys[source], self.kinds);
        let mut lengths = Vec::with_capacity(self.keys.len());
        for source in 0..self.keys.len() {
            lengths.push(open(source)?.len());
        }
        // As in Redis, whose sums have the same order then.
        let sources = order(lengths.len(), &|one, other| match self.operation {
            Operation::Difference => one.cmp(&other),
            _ => lengths[one].cmp(&lengths[other]),
        });
        let mut result = Gathered::default();
        for (number, source) in sources.into_iter().enumerate() {
            let weight = self.weights[source];
            if number == 0 || self.operation == Operation::Union {
                let from = open(source)?;
                for [name, text] in from.elements(0..from.len()) {
                    result.push(work, [name, Bytes::new()], or_zero(weighted(&text, weight)))?;
                }
            } else {
                self.filter(&mut result, open(source)?, weight)?;
            }
        }
        if self.operation == Operation::Union {
            work.spend(result.elements.len() * LOOKUP_STEPS)?;
            result.sort(&|one, other| one.name.cmp(&other.name));
            result.elements.dedup_by(|later, first| {
                let is_equal = later.name == first.name;
                if is_equal {
                    first.score = (self.aggregate)(first.score, later.score);
                }
                is_equal
            });
        }
        Ok(result)
    }

    /// Keeps the elements that a further source has, or for a difference those that it lacks.
    fn filter(
        &self,
        result: &mut Gathered,
        mut source: Collection<'_, '_>,
        weight: f64,
    ) -> Result<(), CommandError> {
        source.expect(result.elements.len())?;
        result.elements.retain_mut(|element| {
            match (source.value_of(&element.name), self.operation) {
                (Some(text), Operation::Intersection) => {
                    element.score = (self.aggregate)(element.score, weighted(&text, weight));
                    true
                }
                (found, operation) => found.is_none() && operation == Operation::Difference,
            }
        });
        Ok(())
    }
}

/// A member of a set has no text, and counts as 1.
fn weighted(text: &[u8], weight: f64) -> f64 {
    if text.is_empty() { weight } else { score_of(text) * weight }
}
