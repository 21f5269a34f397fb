//! Requests that are too long for one entry of the log, and therefore take two.
//!
//! The first entry leaves the request's tail in the store, as a *parcel*. The second one has the head, and
//! executes the whole. So neither links nor disks see anything longer than before, and a parcel whose second
//! entry never comes just expires.
//!
//! ```text
//! LEAVE   the tail                   is answered with   id:8
//! JOIN    the head  id:8  method:1
//! ```

use alloc::vec::Vec;

use base::limits;
use etcdapi::Method;
use keyspace::LARGE_ENTRY_CELLS;
use kv::KvMachine;

use super::{LOGGED, number_of};
use crate::error::Error;

/// These methods are never written to the log, so there their numbers stand for the two entries.
pub(crate) const LEAVE: Method = Method::Watch;
/// See [`LEAVE`].
pub(crate) const JOIN: Method = Method::Observe;
/// A request up to this length takes one entry.
pub(crate) const WHOLE_MAX_BYTES: usize = limits::KV_COMMAND_MAX_BYTES - 64;
/// The length of the head of a longer one.
pub(crate) const HEAD_BYTES: usize = 1024 * 1024;
/// The length of what follows the head.
pub(crate) const TRAILER_BYTES: usize = 9;
/// A parcel lasts so many seconds, which is longer than a call waits for the log.
const TTL: u64 = 30;

const _: () = assert!(HEAD_BYTES + TRAILER_BYTES <= WHOLE_MAX_BYTES);
const _: () = assert!(limits::ETCD_REQUEST_MAX_BYTES - HEAD_BYTES <= WHOLE_MAX_BYTES);

/// Executes [`LEAVE`].
pub(super) fn leave(machine: &mut KvMachine, tail: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
    Error::TooLarge.unless(HEAD_BYTES + tail.len() <= limits::ETCD_REQUEST_MAX_BYTES)?;
    let keyspace = machine.keyspace();
    let spare = machine.spare_cells();
    // The nodes of a store that is too small for such a value need not find the memory to join it.
    Error::NoSpace.unless(keyspace.data_cells() + spare >= LARGE_ENTRY_CELLS)?;
    Error::NoSpace.unless(keyspace.parcel_cells(tail.len()) <= spare)?;
    out.extend_from_slice(&machine.put_parcel(tail, TTL).to_le_bytes());
    Ok(())
}

/// Turns a head into the request of [`JOIN`], with the response to [`LEAVE`].
pub(crate) fn address(head: &mut Vec<u8>, response: &[u8], method: Method) {
    head.extend_from_slice(response);
    head.push(number_of(method));
}

/// Removes the parcel that the request of a [`JOIN`] names. Returns the client's method and message.
pub(super) fn join(machine: &mut KvMachine, request: &[u8]) -> Result<(Method, Vec<u8>), Error> {
    let (head, [id @ .., number]) =
        request.split_last_chunk::<TRAILER_BYTES>().ok_or(Error::Unsupported)?;
    let method = *LOGGED.get(usize::from(*number)).ok_or(Error::Unsupported)?;
    let parcel = machine.keyspace().parcel(u64::from_le_bytes(*id)).ok_or(Error::TimedOut)?;
    let cells = machine.keyspace().cells();
    let mut message = Vec::with_capacity(head.len() + cells.value_bytes(parcel));
    message.extend_from_slice(head);
    cells.value(parcel).append_to(&mut message);
    machine.delete_item(parcel);
    Ok((method, message))
}
