//! What requests do to the store. Every node executes the writes, with the same result.
//!
//! ```text
//! command   grant:8  method:1  the client's message
//! reply     the response without its header  revision:8        or the number of an error
//! ```

pub(crate) mod lease;
pub(crate) mod queue;
pub(crate) mod range;
pub(crate) mod txn;

use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, Writer};
use bytes::Bytes;
use etcdapi::{Method, compaction_request};
use kv::KvMachine;
use sessions::{Draft, Entry, Reply};

use crate::error::Error;
use crate::request::{Fields, Operation};

/// In the log, this method orders more keys.
pub(crate) const ORDER: Method = Method::Range;
/// The methods by their numbers in the log.
const LOGGED: [Method; 13] = [
    ORDER,
    Method::Put,
    Method::DeleteRange,
    Method::Txn,
    Method::Compact,
    Method::LeaseGrant,
    Method::LeaseRevoke,
    Method::LeaseKeepAlive,
    Method::Lock,
    Method::Unlock,
    Method::Campaign,
    Method::Proclaim,
    Method::Resign,
];
const HEAD_BYTES: usize = 9;
/// Revisions stay exact as floating-point numbers.
const SKIPPED_MAX: u64 = 1 << 52;
/// Maximum work of a request that is executed at once, in visits of a key. No heartbeat is sent meanwhile.
pub(crate) const WORK_MAX: usize = 100_000;

pub(crate) fn draft(grant: Grant, method: Method, request: &[u8]) -> Draft {
    let number = LOGGED.iter().position(|it| *it == method).expect("the method writes");
    Draft::new(HEAD_BYTES + request.len(), |bytes| {
        let mut writer = Writer::new(bytes);
        grant.write(&mut writer);
        writer.u8(number as u8).bytes(request);
    })
}

/// Whether an entry can only free memory, so that a log that is almost full should take it.
#[cold]
pub fn frees_memory(entry: &Bytes) -> bool {
    let Ok(Entry::Request { request, .. }) = Entry::decode(entry) else { return false };
    match split(&request.command) {
        Some((_, Method::Txn, request)) => Operation::decode(Method::Txn, request)
            .is_ok_and(|txn| !txn.any(&mut |it| matches!(it, Operation::Put(_)))),
        Some((_, method, _)) => {
            use Method::{Compact, DeleteRange, LeaseRevoke, Resign, Unlock};
            matches!(method, Compact | DeleteRange | LeaseRevoke | Resign | Unlock)
        }
        None => false,
    }
}

fn split(command: &[u8]) -> Option<(Grant, Method, &[u8])> {
    let ([grant @ .., number], request) = command.split_first_chunk::<HEAD_BYTES>()?;
    Some((
        Grant::from_bytes(grant).unwrap_or_default(),
        *LOGGED.get(usize::from(*number))?,
        request,
    ))
}

/// The revision and the response in a reply.
pub(crate) fn split_reply(reply: &[u8]) -> (u64, &[u8]) {
    reply
        .split_last_chunk()
        .map_or((0, reply), |(body, revision)| (u64::from_le_bytes(*revision), body))
}

/// The revision for headers.
pub(crate) fn revision(machine: &KvMachine) -> u64 {
    machine.keyspace().revisions().current.max(1)
}

/// Executes a committed command, as a [`kv::machine::Decision::Execute`]. One that fails changes nothing, and
/// none causes a panic.
pub fn execute(machine: &mut KvMachine, command: &[u8]) -> Reply {
    let mut out = Vec::with_capacity(size_of::<u64>());
    if let Err(error) = run(machine, command, &mut out) {
        return error.reply();
    }
    out.reserve_exact(size_of::<u64>());
    out.extend_from_slice(&revision(machine).to_le_bytes());
    Reply::Bulk(out.into_boxed_slice().into())
}

fn run(machine: &mut KvMachine, command: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
    let (grant, method, request) = split(command).ok_or(Error::Unsupported)?;
    Error::NeedsUpgrade.unless(machine.settings().version >= crate::VERSION)?;
    let is_ordered = machine.keyspace().is_ordered();
    if method == ORDER {
        return Error::NoSpace.unless(is_ordered || machine.order_more());
    }
    Error::Unsupported.unless(is_ordered)?;
    let policy = machine.policy();
    let caller =
        &policy.caller(grant.login).filter(|_| policy.honours(grant)).ok_or(Error::OldRights)?;
    match method {
        Method::Put | Method::DeleteRange | Method::Txn => {
            txn::run(machine, caller, &Operation::decode(method, request)?, out).map(drop)
        }
        Method::Compact => compact(machine, &Fields::of(request)),
        Method::LeaseGrant => lease::grant(machine, &Fields::of(request), out),
        Method::LeaseRevoke => lease::revoke(machine, caller, &Fields::of(request)),
        Method::LeaseKeepAlive => lease::renew(machine, caller, request, out),
        Method::Lock | Method::Campaign => queue::join(machine, caller, &Fields::of(request), out),
        _ => queue::change(machine, caller, method, &Fields::of(request)),
    }
}

/// It is no error if the history has compacted itself further: Kubernetes would log one each time.
fn compact(machine: &mut KvMachine, request: &Fields<'_>) -> Result<(), Error> {
    let revision = request.positive(compaction_request::REVISION).unwrap_or(0);
    let revisions = machine.keyspace().revisions();
    Error::Compacted.unless(revision > revisions.compacted)?;
    let may_skip = request.flag(compaction_request::SKIP) && revision <= SKIPPED_MAX;
    Error::FutureRevision.unless(revision <= revisions.current || may_skip)?;
    machine.compact(revision);
    Ok(())
}
