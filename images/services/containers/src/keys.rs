//! Translates the requests of programs into commands of the store, and their replies back.

use alloc::string::ToString;
use alloc::vec::Vec;

use base::limits::{KEY_MAX_BYTES, WASI_LISTED_KEYS_MAX, WASI_VALUES_MIN_BYTES};
use base::{Instant, LogIndex};
use bytes::Bytes;
use kvproto::Reply;
use kvproto::command::{Command, Expiry, Read, Scan, SetCondition, Write, versions};
use service::{ErrorCode, Outcome, ServiceError};
use wasi::{Operation, Process};

use super::ids::RunId;

/// `COUNT` is only a hint, so a page needs room for more.
const SCAN_COUNT: usize = WASI_LISTED_KEYS_MAX / 4;
/// For a listing with a pattern. Even if all keys are long, the page fits the smallest replica.
const MATCH_COUNT: usize = WASI_VALUES_MIN_BYTES / KEY_MAX_BYTES - WASI_LISTED_KEYS_MAX;
/// No key has this version, so a wait for another one ends at once, with the key's version.
const NO_VERSION: LogIndex = LogIndex(u64::MAX);

/// The error for a request that the program's user may not make.
pub(super) const DENIED: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "the store does not take this");

/// The error for a program that runs without a lease. Unlike after a timeout, it is certain that the store
/// has not changed.
pub(super) const NO_LEASE: ServiceError =
    ServiceError::new(ErrorCode::Unavailable, "this node has no lease");

/// What a program has asked of the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Access {
    pub(super) run: RunId,
    pub(super) ticket: wasi::Ticket,
    pub(super) operation: Operation,
}

/// The name of the store's command for an operation.
pub(super) fn name_of(operation: Operation) -> &'static str {
    match operation {
        Operation::Get => "GET",
        Operation::Put | Operation::Create | Operation::Swap(_) => "SET",
        Operation::Append => "APPEND",
        Operation::Overwrite(_) => "SETRANGE",
        Operation::Delete => "DEL",
        Operation::List | Operation::Scan(_) => "SCAN",
        Operation::Exists => "EXISTS",
        Operation::Add(_) => "INCRBY",
        Operation::Version => "WATCH",
    }
}

/// The store's command for a program's request; `None` if the store would refuse it.
pub(super) fn command(request: &wasi::Request) -> Option<Command> {
    let key = Bytes::from(request.key.clone());
    let value = Bytes::from(request.value.clone());
    let name = Bytes::from(name_of(request.operation));
    let words: &[Bytes] = match request.operation {
        Operation::Get | Operation::Delete | Operation::Exists => &[name, key],
        Operation::Put | Operation::Append => &[name, key, value],
        Operation::Create => &[name, key, value, "NX".into()],
        Operation::Overwrite(offset) => &[name, key, offset.to_string().into(), value],
        Operation::List => {
            let cursor = if key.is_empty() { "0".into() } else { key };
            &[name, cursor, "COUNT".into(), SCAN_COUNT.to_string().into()]
        }
        // The process has checked the sizes of the key and the value.
        Operation::Add(delta) => return Some(Write::Add { key, delta }.into()),
        Operation::Version => return Some(versions::wait(key, NO_VERSION)),
        Operation::Swap(version) => {
            let condition = SetCondition::Version(LogIndex(version));
            return Some(versions::set(key, value, condition, Expiry::Never));
        }
        Operation::Scan(cursor) => {
            let scan = Scan { cursor, pattern: Some(key), count: MATCH_COUNT, kind: None };
            return Some(Read::Scan(scan).into());
        }
    };
    match Command::parse(words).ok()? {
        // A file has no type.
        Command::Read(Read::Get(key)) => Some(Read::Value(key).into()),
        command => Some(command),
    }
}

/// Gives a program the outcome of its request.
pub(super) fn answer(
    process: &mut Process,
    ticket: wasi::Ticket,
    operation: Operation,
    outcome: &Outcome,
    now: Instant,
) {
    let keys: Vec<&[u8]>;
    let reply = match (outcome, operation) {
        (Outcome::Executed(Reply::Bulk(value)), Operation::Get) => wasi::Reply::Value(value),
        (Outcome::Executed(Reply::Nil), Operation::Create) => wasi::Reply::Exists,
        (Outcome::Executed(Reply::Nil), Operation::Swap(_)) => wasi::Reply::Changed,
        (Outcome::Executed(Reply::Nil), _)
        | (Outcome::Executed(Reply::Integer(0)), Operation::Delete | Operation::Exists) => {
            wasi::Reply::Missing
        }
        (Outcome::Executed(Reply::Integer(number)), Operation::Add(_) | Operation::Version) => {
            wasi::Reply::Number(*number)
        }
        (Outcome::Executed(Reply::Array(page)), _) => match &page[..] {
            [Reply::Bulk(cursor), Reply::Array(found)] => {
                keys = found.iter().filter_map(bulk).collect();
                wasi::Reply::Keys { keys: &keys, cursor: if cursor == "0" { &[] } else { cursor } }
            }
            _ => wasi::Reply::Unknown,
        },
        (Outcome::Executed(_), _) => wasi::Reply::Done,
        (Outcome::Failed(error), _) if *error == NO_LEASE => wasi::Reply::Unavailable,
        (Outcome::Failed(error), _) => match error.code() {
            ErrorCode::Full | ErrorCode::OutOfMemory => wasi::Reply::Full,
            ErrorCode::Invalid if matches!(operation, Operation::Add(_)) && *error != DENIED => {
                wasi::Reply::NoNumber
            }
            ErrorCode::Invalid | ErrorCode::Forbidden => wasi::Reply::Denied,
            _ => wasi::Reply::Unknown,
        },
        _ => wasi::Reply::Unknown,
    };
    if process.handle_reply(ticket, reply, now).is_err() {
        // The program must not wait for ever. If it does not wait at all, this fails too.
        let _ = process.handle_reply(ticket, wasi::Reply::Unknown, now);
    }
}

fn bulk(reply: &Reply) -> Option<&[u8]> {
    if let Reply::Bulk(bytes) = reply { Some(bytes) } else { None }
}
