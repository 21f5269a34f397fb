//! `raft log`: the latest entries of the log, described in a few words. Values are never shown, and keys
//! only to those who may read them.

use alloc::format;
use alloc::string::String;

use acl::Caller;
use base::LogIndex;
use bytes::Bytes;
use kv::command::{Transfer, Write};
use raft::{Payload, RaftNode};
use replica::SETTINGS;
use sessions::Entry;
use shell::{Listing, Value};

use crate::machines::{ETCD, STORE};
use crate::services;

/// The number of entries that are listed by default.
pub(super) const LISTED: u64 = 20;
/// The most entries that a request may ask for.
pub(super) const LISTED_MAX: u64 = 100;
/// Keys are cut to this many characters.
const KEY_MAX: usize = 64;

/// The last `count` entries, oldest first. They are decoded from Raft's cache, so writes do no work for this.
pub(super) fn latest(raft: &RaftNode, count: u64, caller: &Caller) -> Listing {
    let mut listing = Listing::new(&["index", "term", "kind", "is_committed", "bytes", "summary"]);
    let last = raft.last_index().0;
    let first = raft.first_index().0.max(last.saturating_sub(count) + 1);
    for index in (first..=last).map(LogIndex) {
        let Description { kind, bytes, summary } = match raft.entry_in_memory(index) {
            Some(entry) => describe(&entry.payload, caller),
            None => {
                Description { kind: "unknown", bytes: None, summary: "only on the disk".into() }
            }
        };
        listing.push([
            index.0.into(),
            raft.term_at(index).map(|term| term.0).into(),
            kind.into(),
            (index <= raft.commit_index()).into(),
            bytes.into(),
            Value::Text(summary.into()),
        ]);
    }
    listing
}

/// What the listing says about an entry.
struct Description {
    kind: &'static str,
    /// The size of the command, if the entry has one.
    bytes: Option<usize>,
    /// What the entry does.
    summary: String,
}

fn describe(payload: &Payload, caller: &Caller) -> Description {
    let command = match payload {
        Payload::Noop => {
            let summary = "a leader begins its term".into();
            return Description { kind: "noop", bytes: None, summary };
        }
        Payload::Configuration(members) => {
            let voters: String = members.voters.iter().map(|id| format!(" {id}")).collect();
            let learners: String =
                members.learners.iter().map(|id| format!(", learner {id}")).collect();
            let summary = format!("voters{voters}{learners}");
            return Description { kind: "members", bytes: None, summary };
        }
        Payload::Command(content) => {
            let summary = of_store(content, caller);
            return Description { kind: "store", bytes: Some(content.len()), summary };
        }
        Payload::Named(command) => command,
    };
    let (kind, purpose) = match command.machine() {
        STORE => ("store", ""),
        ETCD => ("store", "a request of an etcd client"),
        SETTINGS => ("settings", "the settings of the cluster change"),
        id => services::of_machine(id)
            .map_or(("unknown", "a command of another service"), |(name, machine)| {
                (name, machine.summary)
            }),
    };
    let (content, part) = (command.content(), command.part());
    let summary = match command.machine() {
        _ if part > 0 || command.goes_on() => {
            format!("part {} of a large command", u32::from(part) + 1)
        }
        STORE => of_store(&content, caller),
        _ => purpose.into(),
    };
    Description { kind, bytes: Some(content.len()), summary }
}

fn of_store(content: &Bytes, caller: &Caller) -> String {
    let (write, database) = match Entry::decode(content) {
        Ok(Entry::Tick { .. }) => return "time passes".into(),
        Ok(Entry::Request { request, .. }) => {
            (Write::decode(&request.command), Write::split(&request.command).0.database)
        }
        Err(error) => (Err(error), 0),
    };
    let Ok(write) = write else { return "malformed".into() };
    let (name, key, count) = name_and_keys(&write);
    let name = if let Write::Collection(_) = write { &name.to_ascii_uppercase() } else { name };
    let may_read = |key: &&Bytes| {
        caller.has(|it| it.may_use_database(database) && it.allow_key(key, acl::Access::Read))
    };
    let Some(key) = key.filter(may_read).map(|key| String::from_utf8_lossy(key)) else {
        return name.into();
    };
    // Control characters would reach the terminal of the shell.
    let shown = key.chars().take(KEY_MAX).map(|it| if it.is_control() { '\u{fffd}' } else { it });
    let cut = key.chars().nth(KEY_MAX).map(|_| '…');
    let summary = format!("{name} {}", shown.chain(cut).collect::<String>());
    if count > 1 { format!("{summary} and {} more", count - 1) } else { summary }
}

/// The Redis command that has this effect, its first key, and the number of its keys.
fn name_and_keys(write: &Write) -> (&'static str, Option<&Bytes>, usize) {
    let (name, key) = match write {
        Write::Del(keys) => return ("DEL", keys.first(), keys.len()),
        Write::MSet(pairs) => return ("MSET", pairs.first().map(|it| &it.0), pairs.len()),
        Write::MSetNx(pairs) => return ("MSETNX", pairs.first().map(|it| &it.0), pairs.len()),
        Write::Flush => return ("FLUSHDB", None, 0),
        Write::FlushAll => return ("FLUSHALL", None, 0),
        Write::Waiters { are_waiting: true, .. } => return ("clients keep waiting", None, 0),
        Write::Waiters { .. } => return ("a client stops waiting", None, 0),
        Write::TransferTo { from, mode: Transfer::RenameNx, .. } => ("MOVE", from),
        Write::TransferTo { from, .. } => ("COPY", from),
        Write::Transaction(_) => return ("EXEC", None, 0),
        Write::Notify(_) => return ("CONFIG SET notify-keyspace-events", None, 0),
        Write::Collection(call) => (call.name(), call.sources().first().unwrap_or(call.key())),
        Write::Eval(_) => return ("EVAL", None, 0),
        Write::LoadScript(_) => return ("SCRIPT LOAD", None, 0),
        Write::FlushScripts => return ("SCRIPT FLUSH", None, 0),
        Write::Set(set) => ("SET", &set.key),
        Write::GetDel(key) => ("GETDEL", key),
        Write::DelIf { key, .. } => ("DEL", key),
        Write::Add { key, .. } => ("INCRBY", key),
        Write::AddDecimal { key, .. } => ("INCRBYFLOAT", key),
        Write::Append { key, .. } => ("APPEND", key),
        Write::Expire { key, .. } => ("EXPIRE", key),
        Write::ExpireAt { key, .. } => ("EXPIREAT", key),
        Write::Persist(key) => ("PERSIST", key),
        Write::GetEx { key, .. } => ("GETEX", key),
        Write::Transfer { from, mode: Transfer::Copy | Transfer::CopyReplace, .. } => {
            ("COPY", from)
        }
        Write::Transfer { from, .. } => ("RENAME", from),
        Write::SetRange { key, .. } => ("SETRANGE", key),
        Write::SetBit { key, .. } => ("SETBIT", key),
    };
    (name, Some(key), 1)
}
