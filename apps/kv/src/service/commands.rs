//! Replies to `COMMAND`, from the command tables of the store and of other services (`others`).

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::command::{self, Command, Keys, OtherCommands, Read, Spec, TABLE, Write};
use crate::resp::Reply;

/// Calls `add` with the command of each name, or with all commands if there are no names.
#[inline(never)]
fn collect(
    names: &[Bytes],
    others: OtherCommands,
    add: fn(Option<&Spec>, &mut Vec<Reply>),
) -> Vec<Reply> {
    let mut replies = Vec::new();
    for name in names {
        add(command::find(name, others), &mut replies);
    }
    if names.is_empty() {
        for spec in TABLE.iter().chain(others.iter().copied()) {
            add(Some(spec), &mut replies);
        }
    }
    replies
}

/// `COMMAND COUNT`.
pub fn count(others: OtherCommands) -> Reply {
    Reply::count(TABLE.len() + others.len())
}

/// `COMMAND LIST`.
pub fn list(others: OtherCommands) -> Reply {
    Reply::Array(collect(&[], others, |spec, all| {
        all.push(spec.map_or(Reply::Nil, |it| Reply::text(it.name)))
    }))
}

/// `COMMAND INFO` for these names, with nil for unknown ones. Without names, for all commands.
pub fn info(names: &[Bytes], others: OtherCommands) -> Reply {
    Reply::Array(collect(names, others, |spec, all| all.push(spec.map_or(Reply::Nil, describe))))
}

/// `COMMAND DOCS` for these names, omitting unknown ones. Without names, for all commands.
pub fn docs(names: &[Bytes], others: OtherCommands) -> Reply {
    Reply::Map(collect(names, others, |spec, all| {
        if let Some(spec) = spec {
            let fields = ["summary", spec.summary, "since", spec.since, "group", spec.group];
            all.push(Reply::text(spec.name));
            all.push(Reply::Map(fields.map(Reply::text).into()));
        }
    }))
}

/// `COMMAND GETKEYS` for a command of at least one word.
pub fn keys(words: &[Bytes], others: OtherCommands) -> Reply {
    let Some(spec) = command::find(&words[0], others) else {
        return Reply::error("ERR Invalid command specified");
    };
    if let Ok(Command::Write(Write::Eval(call))) = Command::parse(words)
        && let Ok((keys, _)) = call.inputs()
    {
        return Reply::Array(keys.iter().cloned().map(Reply::Bulk).collect());
    }
    if let Ok(Command::Write(Write::Collection(call)) | Command::Read(Read::Collection(call))) =
        Command::parse(words)
        && spec.flags.contains(&"movablekeys")
    {
        let mut keys = Vec::from_iter(call.keys().map(|(key, _)| Reply::Bulk(key.clone())));
        if spec.name == "sort" {
            keys.reverse();
        }
        return Reply::Array(keys);
    }
    // The key of `OBJECT` and `MEMORY` belongs to their subcommands, which the table does not list.
    let KeyPositions { first, last, step } = match (spec.name, words.len()) {
        ("object", 3) | ("memory", 3..) => KeyPositions { first: 2, last: 2, step: 1 },
        _ => positions(spec),
    };
    if first == 0 {
        return Reply::error("ERR The command has no key arguments");
    }
    if !spec.accepts(words.len()) {
        return Reply::error("ERR Invalid number of arguments specified for command");
    }
    let last = usize::try_from(last).unwrap_or(words.len().saturating_add_signed(last as isize));
    let keys = words[first as usize..=last].chunks(step as usize);
    Reply::Array(keys.map(|words| Reply::Bulk(words[0].clone())).collect())
}

/// Which words of a command are keys, as Redis reports that. All fields are 0 if there are no keys.
struct KeyPositions {
    first: i64,
    /// The position of the last key; -1 stands for the last word, and -2 for the one before.
    last: i64,
    step: i64,
}

fn positions(spec: &Spec) -> KeyPositions {
    match spec.keys {
        Keys::None | Keys::Counted | Keys::CountedSecond => {
            KeyPositions { first: 0, last: 0, step: 0 }
        }
        Keys::First | Keys::FirstAndCounted => KeyPositions { first: 1, last: 1, step: 1 },
        Keys::FirstTwo => KeyPositions { first: 1, last: 2, step: 1 },
        Keys::All => KeyPositions { first: 1, last: -1, step: 1 },
        Keys::AllButLast => KeyPositions { first: 1, last: -2, step: 1 },
        Keys::Pairs => KeyPositions { first: 1, last: -1, step: 2 },
    }
}

/// Name, arity, flags, first key, last key, step; then categories, tips, key specifications, subcommands.
fn describe(spec: &Spec) -> Reply {
    let KeyPositions { first, last, step } = positions(spec);
    Reply::Array(vec![
        Reply::text(spec.name),
        Reply::Integer(spec.arity),
        Reply::Set(spec.flags.iter().copied().map(Reply::Simple).collect()),
        Reply::Integer(first),
        Reply::Integer(last),
        Reply::Integer(step),
        Reply::Set(vec![]),
        Reply::Set(vec![]),
        Reply::Set(vec![]),
        Reply::Set(vec![]),
    ])
}
