//! The commands for hashes, sets, sorted sets and lists.
//!
//! A command opens [collections](collection::Collection) in a [`Workspace`], and saves those that it has
//! changed. It does not know whether they are [packed] values or trees.

mod algebra;
mod arguments;
mod collection;
mod editing;
mod gathered;
mod hash;
mod list;
mod listing;
mod order;
mod packed;
mod pops;
mod ranges;
mod readings;
mod sampling;
mod scan;
mod score;
mod set;
mod sort;
mod sorted_set;
mod workspace;

use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::Kind;

use crate::command::{CommandError, ValueType};
use crate::machine::Event;
use crate::resp::Reply;
use collection::Collection;
pub use listing::{Listing, Output, Shape};
pub use order::first_in_order;
pub(crate) use order::order;
pub use pops::timeout_ms;
pub use readings::{Reading, readings};
pub use workspace::{Change, Content, Rules, STEPS_MAX, Usage, Workspace};

/// The result of a command. After an error, its changes are discarded.
type Executed = Result<Output, CommandError>;

/// The type that clients see for an item of this kind. A lease is not a key, and has none.
pub fn type_of(kind: Kind) -> Option<ValueType> {
    match kind {
        Kind::String => Some(ValueType::String),
        Kind::Hash => Some(ValueType::Hash),
        Kind::SortedSet => Some(ValueType::SortedSet),
        Kind::List => Some(ValueType::List),
        Kind::Set => Some(ValueType::Set),
        Kind::Lease => None,
    }
}

/// Executes the command of a workspace. One that would block does not.
pub fn execute(work: &Workspace<'_>) -> Executed {
    let name = work.call.name();
    let (key, args) = (work.call.key(), &work.call.words[2..]);
    let kind = match work.call.spec.group {
        "hash" => Kind::Hash,
        "list" => Kind::List,
        "set" => Kind::Set,
        "sorted-set" => Kind::SortedSet,
        _ => return sort::execute(work, key, args),
    };
    match (name, kind) {
        ("hlen" | "llen" | "scard" | "zcard", _) => count(work.open(key, kind)?.len()),
        ("hscan" | "sscan" | "zscan", _) => scan::execute(work, key, kind, args),
        ("hrandfield" | "srandmember" | "zrandmember", _) => sampling::show(work, key, kind, args),
        ("hdel", _) => remove(work.open(key, kind)?, args, &[Event::HDel]),
        ("srem", _) => remove(work.open(key, kind)?, args, &[Event::SRem]),
        ("zrem", _) => remove(work.open(key, kind)?, args, &[Event::ZRem]),
        (_, Kind::Hash) => hash::execute(work, name, key, args),
        (_, Kind::List) => list::execute(work, name, key, args),
        (_, Kind::Set) => set::execute(work, name, key, args),
        _ => sorted_set::execute(work, name, key, args),
    }
}

fn count(count: usize) -> Executed {
    Ok(Reply::count(count).into())
}

fn remove(mut from: Collection<'_, '_>, names: &[Bytes], events: &'static [Event]) -> Executed {
    from.expect(names.len())?;
    let mut removed = 0;
    for name in names {
        removed += usize::from(from.remove(name)?);
    }
    if removed > 0 {
        from.save(events)?;
    }
    count(removed)
}

/// The values of these names, or nil.
fn values_of(mut from: Collection<'_, '_>, names: &[Bytes], wrap: fn(Bytes) -> Reply) -> Executed {
    from.expect(names.len())?;
    let mut replies = Vec::with_capacity(names.len());
    let mut left = keyspace::VALUE_ENCODING_MAX_BYTES;
    for name in names {
        let value = from.value_of(name);
        left = left.checked_sub(value.as_ref().map_or(0, Bytes::len)).ok_or(
            CommandError::Other("ERR the values have more than 1 MiB: ask for fewer fields"),
        )?;
        replies.push(value.map_or(Reply::Nil, wrap));
    }
    Ok(Reply::Array(replies).into())
}

#[cfg(test)]
mod tests {
    use keyspace::{Keyspace, Part, Properties};
    use proptest::prelude::*;

    use super::*;
    use crate::command::{Call, TABLE};

    fn run(keyspace: &mut Keyspace, call: &Call, has_trees: bool) {
        let rules = Rules {
            packs: false,
            clock_ms: 0,
            has_trees,
            is_alone: true,
            cells_max: 1_000,
            is_nearly_full: false,
            seed: 0,
        };
        let work = Workspace::new(call, keyspace, rules, Usage::default());
        let _ = execute(&work);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// A damaged snapshot may contain anything: no netstrings, repeated names, or no order.
        #[test]
        fn no_value_causes_a_panic(value in "(1:[0-3a],){0,12}([0-9:,]{0,24})?", words in "[0-3]{7}") {
            let mut keyspace = Keyspace::new(4_096).unwrap();
            let kinds = [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet];
            for (kind, key) in kinds.into_iter().zip(["0", "1", "2", "3"]) {
                let properties = Properties { kind, ..Properties::PLAIN };
                keyspace.put(key.as_bytes(), &[Part::Bytes(value.as_bytes())], properties);
            }
            for spec in TABLE.iter().filter(|it| it.is_for_collections()) {
                for count in (2..=7).filter(|count| spec.accepts(*count)) {
                    let words = words.bytes().take(count).map(|it| vec![it].into()).collect();
                    let call = Call { spec, words };
                    run(&mut keyspace, &call, false);
                    run(&mut keyspace, &call, true);
                }
            }
        }
    }
}
