//! What requests do to the store. Every node executes the writes, with the same result.
//!
//! ```text
//! command   grant:8  method:1  the client's message
//! reply     the response without its header  revision:8        or the number of an error
//! ```

pub(crate) mod lease;
pub(crate) mod parcel;
pub(crate) mod queue;
pub(crate) mod range;
pub(crate) mod txn;

use alloc::vec::Vec;

use acl::{Caller, Grant};
use base::codec::{Codec, Writer};
use bytes::Bytes;
use etcdapi::{Method, compaction_request};
use kv::KvMachine;
use sessions::{Draft, Entry, Reply};

use crate::error::Error;
use crate::request::{Fields, Operation};

/// A range is never written to the log, so there its number stands for a step that orders more keys.
pub(crate) const ORDER: Method = Method::Range;
/// The methods by their numbers in the log.
const LOGGED: [Method; 15] = [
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
    parcel::LEAVE,
    parcel::JOIN,
];
/// The grant and the method of a command.
const HEAD_BYTES: usize = 9;
/// Stands for the current revision in a scan.
pub(crate) const LATEST: u64 = u64::MAX;
/// A compaction may skip ahead up to this revision, so that revisions stay exact as floating-point numbers.
const SKIPPED_MAX: u64 = 1 << 52;
/// Maximum work of a request that is executed at once, in visits of a key. No heartbeat is sent meanwhile.
pub(crate) const WORK_MAX: usize = 100_000;

/// The number of a method in the log.
fn number_of(method: Method) -> u8 {
    LOGGED.iter().position(|it| *it == method).expect("the method writes") as u8
}

/// Whether the cluster has the longer keys and values, and the larger leases, of version 12.
pub(crate) fn has_wide_limits(machine: &KvMachine) -> bool {
    machine.settings().version >= kv::machine::APPLICATIONS_VERSION
}

/// A write, as the log has it.
#[derive(Clone, Copy)]
pub(crate) struct Command<'a> {
    /// The user, and the revision of the policy that has allowed the write.
    pub(crate) grant: Grant,
    /// Invariant: it is in [`LOGGED`].
    pub(crate) method: Method,
    /// The client's message.
    pub(crate) request: &'a [u8],
}

impl<'a> Command<'a> {
    /// Encodes the command.
    pub(crate) fn draft(self) -> Draft {
        let Command { grant, method, request } = self;
        Draft::new(HEAD_BYTES + request.len(), |bytes| {
            let mut writer = Writer::new(bytes);
            grant.write(&mut writer);
            writer.u8(number_of(method)).bytes(request);
        })
    }

    /// Returns `None` if the bytes are too short, or the method is unknown.
    fn decode(bytes: &'a [u8]) -> Option<Command<'a>> {
        let ([grant @ .., number], request) = bytes.split_first_chunk::<HEAD_BYTES>()?;
        let grant = Grant::from_bytes(grant).unwrap_or_default();
        let method = *LOGGED.get(usize::from(*number))?;
        Some(Command { grant, method, request })
    }
}

/// The reply to a command that has succeeded.
pub(crate) struct WriteReply<'a> {
    /// The revision after the command.
    pub(crate) revision: u64,
    /// The response without its header.
    pub(crate) response: &'a [u8],
}

impl<'a> WriteReply<'a> {
    pub(crate) fn decode(reply: &'a [u8]) -> WriteReply<'a> {
        match reply.split_last_chunk() {
            Some((response, revision)) => {
                WriteReply { revision: u64::from_le_bytes(*revision), response }
            }
            None => WriteReply { revision: 0, response: reply },
        }
    }
}

/// Whether an entry can only free memory, so that a log that is almost full should take it.
#[cold]
pub fn frees_memory(entry: &Bytes) -> bool {
    let Ok(Entry::Request { request, .. }) = Entry::decode(entry) else { return false };
    let Some(command) = Command::decode(&request.command) else { return false };
    match command.method {
        Method::Txn => Operation::decode(Method::Txn, command.request)
            .is_ok_and(|txn| !txn.any(&mut |it| matches!(it, Operation::Put(_)))),
        Method::Compact
        | Method::DeleteRange
        | Method::LeaseRevoke
        | Method::Resign
        | Method::Unlock => true,
        _ => false,
    }
}

/// The revision for headers.
pub(crate) fn revision(machine: &KvMachine) -> u64 {
    machine.keyspace().revisions().current.max(1)
}

/// Executes a committed command, as a [`kv::machine::Decision::Execute`]. A command that fails changes
/// nothing, and no command causes a panic.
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
    let Command { grant, method, request } = Command::decode(command).ok_or(Error::Unsupported)?;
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
            operate(machine, caller, method, request, out)
        }
        parcel::LEAVE | parcel::JOIN if !has_wide_limits(machine) => Err(Error::Unsupported),
        parcel::LEAVE => parcel::leave(machine, request, out),
        parcel::JOIN => {
            let (method, request) = parcel::join(machine, request)?;
            operate(machine, caller, method, &request, out)
        }
        Method::Compact => compact(machine, &Fields::of(request)),
        Method::LeaseGrant => lease::grant(machine, &Fields::of(request), out),
        Method::LeaseRevoke => lease::revoke(machine, caller, &Fields::of(request)),
        Method::LeaseKeepAlive => lease::renew(machine, caller, request, out),
        Method::Lock | Method::Campaign => queue::join(machine, caller, &Fields::of(request), out),
        _ => queue::change(machine, caller, method, &Fields::of(request)),
    }
}

/// Executes a request of the service KV.
fn operate(
    machine: &mut KvMachine,
    caller: &Caller,
    method: Method,
    request: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let operation = Operation::decode(method, request)?;
    if !has_wide_limits(machine) {
        operation.check_short()?;
    }
    txn::run(machine, caller, &operation, out).map(drop)
}

/// Drops old revisions. The history may already have dropped more by itself; that is no error, because
/// Kubernetes would log it each time.
fn compact(machine: &mut KvMachine, request: &Fields<'_>) -> Result<(), Error> {
    let revision = request.positive(compaction_request::REVISION).unwrap_or(0);
    let revisions = machine.keyspace().revisions();
    Error::Compacted.unless(revision > revisions.compacted)?;
    let may_skip = request.flag(compaction_request::SKIP) && revision <= SKIPPED_MAX;
    Error::FutureRevision.unless(revision <= revisions.current || may_skip)?;
    machine.compact(revision);
    Ok(())
}
