//! The service Lease. Renewals go through the log, and deadlines are those of the cluster's clock, so an
//! election neither prolongs a lease nor lets a deposed leader end it.

use alloc::vec::Vec;

use acl::{Caller, Denied};
use base::limits;
use etcdapi::{
    lease_grant_request, lease_grant_response, lease_keep_alive_request, lease_keep_alive_response,
    lease_leases_response, lease_revoke_request, lease_status, lease_time_to_live_request,
};
use keyspace::{Keys, LEASE_CELLS, Lease, position_of};
use kv::{KvMachine, Mutant};
use protobuf::Message;

use super::{WORK_MAX, has_wide_limits};
use crate::encode::{begin, nested, numbers};
use crate::error::Error;
use crate::request::Fields;
use crate::rights;

/// etcd's bounds for the time to live, in seconds.
const TTL_MIN: u64 = 2;
const TTL_MAX: u64 = 9_000_000_000;
/// Maximum number of keys of a lease whose rights are checked key by key. Before version 12, no lease has
/// more.
pub(crate) const LEASE_KEYS_MAX: usize = 10_000;
/// How many leases one command renews if their keys need no check.
const RENEWALS_MAX: usize = 256;
/// The work of a renewal, apart from checking its keys.
const RENEWAL_WORK: usize = 4;
/// The time to live that is reported for a lease that does not exist.
const NO_TTL: i64 = -1;

/// The result of [`check_keys`].
pub(crate) struct KeyCheck {
    /// In visits of a key. The work counts even if the check has failed.
    pub(crate) work: usize,
    pub(crate) verdict: Result<(), Error>,
}

/// Checks that a user has a right to all keys of a lease, which is what it takes to use the lease.
pub(crate) fn check_keys(
    machine: &KvMachine,
    caller: &Caller,
    lease: Lease,
    right: fn(&Caller, Keys<'_>) -> Result<(), Denied>,
) -> KeyCheck {
    if right(caller, Keys::ALL).is_ok() || has_right_to_prefix(machine, caller, lease, &[], right) {
        return KeyCheck { work: 0, verdict: Ok(()) };
    } else if lease.keys > LEASE_KEYS_MAX {
        return KeyCheck { work: 0, verdict: Err(Error::Denied) };
    }
    let mut key = Vec::new();
    let verdict = machine.keyspace().keys_of_lease(lease.item).try_for_each(|item| {
        machine.keyspace().cells().copy_key(item, &mut key);
        right(caller, Keys::One(&key)).or(Err(Error::Denied))
    });
    KeyCheck { work: lease.keys, verdict }
}

/// Whether a user has a right to the prefix that the keys of a lease share with the `added` ones. This looks
/// only at the first and the last key of the lease, and is false before version 12.
pub(crate) fn has_right_to_prefix(
    machine: &KvMachine,
    caller: &Caller,
    lease: Lease,
    added: &[&[u8]],
    right: fn(&Caller, Keys<'_>) -> Result<(), Denied>,
) -> bool {
    let keyspace = machine.keyspace();
    let ends =
        keyspace.keys_of_lease(lease.item).next().zip(keyspace.last_key_of_lease(lease.item));
    let Some(ends) = ends.filter(|_| has_wide_limits(machine)) else { return false };
    let [first, last] = <[_; 2]>::from(ends).map(|item| {
        let mut key = Vec::new();
        keyspace.cells().copy_key(item, &mut key);
        key
    });
    let first = added.iter().copied().fold(&first[..], Ord::min);
    let end = [added.iter().copied().fold(&last[..], Ord::max), &[0]].concat();
    right(caller, Keys::Range(first, Some(&end))).is_ok()
}

/// Creates a lease for `ttl` seconds. Returns its ID, which is chosen here if `id` is 0.
pub(crate) fn create(machine: &mut KvMachine, mut id: u64, ttl: u64) -> Result<u64, Error> {
    Error::LeaseExists.unless(machine.keyspace().lease(id).is_none())?;
    Error::NoSpace.unless(machine.spare_cells() >= LEASE_CELLS)?;
    while id == 0 || machine.keyspace().lease(id).is_some() {
        let origin = [id, machine.applied().0, machine.clock_ms()].map(u64::to_le_bytes);
        id = position_of(origin.as_flattened());
    }
    machine.put_lease(id, ttl);
    Ok(id)
}

pub(crate) fn grant(
    machine: &mut KvMachine,
    request: &Fields<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let ttl = request.positive(lease_grant_request::TTL).unwrap_or(0).max(TTL_MIN);
    Error::TtlTooLarge.unless(ttl <= TTL_MAX)?;
    let id = create(machine, request.bits(lease_grant_request::ID), ttl)?;
    numbers(out, &[(lease_grant_response::ID, id), (lease_grant_response::TTL, ttl)]);
    Ok(())
}

pub(crate) fn revoke(
    machine: &mut KvMachine,
    caller: &Caller,
    request: &Fields<'_>,
) -> Result<(), Error> {
    let lease = machine
        .keyspace()
        .lease(request.bits(lease_revoke_request::ID))
        .ok_or(Error::LeaseNotFound)?;
    let KeyCheck { work, verdict } = check_keys(machine, caller, lease, rights::to_delete);
    machine.spend_on_keys(work);
    verdict?;
    machine.delete_item(lease.item);
    Ok(())
}

/// How many leases one command renews. A user with fewer rights has the keys of each one checked.
pub(crate) fn renewals_max(caller: &Caller) -> usize {
    if rights::to_put(caller, Keys::ALL).is_ok() { RENEWALS_MAX } else { WORK_MAX / LEASE_KEYS_MAX }
}

/// Renews leases. The command has one field for each ID, and the reply has one field for each response.
pub(crate) fn renew(
    machine: &mut KvMachine,
    caller: &Caller,
    command: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    use lease_keep_alive_response::{ID, TTL};
    let ids = Message(command).take(renewals_max(caller)).map(|field| field.bits);
    for id in ids.clone() {
        let Some(lease) = machine.keyspace().lease(id) else { continue };
        let KeyCheck { work, verdict } = check_keys(machine, caller, lease, rights::to_put);
        machine.spend_on_keys(RENEWAL_WORK + work);
        verdict?;
    }
    for id in ids {
        let ttl = machine.keyspace().lease(id).map(|lease| lease.ttl);
        if let Some(ttl) = ttl.filter(|_| !machine.has_bug(Mutant::RenewalsAreLost)) {
            machine.put_lease(id, ttl);
        }
        nested(out, lease_keep_alive_request::ID, &[(ID, id), (TTL, ttl.unwrap_or(0))]);
    }
    Ok(())
}

/// Answers `LeaseTimeToLive`. `now_ms` is this node's estimate of the cluster's clock.
pub(crate) fn describe(
    machine: &KvMachine,
    caller: &Caller,
    request: &Fields<'_>,
    now_ms: u64,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    use etcdapi::lease_time_to_live_response::{GRANTED_TTL, ID, KEYS, TTL};
    let id = request.bits(lease_time_to_live_request::ID);
    let cells = machine.keyspace().cells();
    let Some(lease) = machine.keyspace().lease(id) else {
        numbers(out, &[(ID, id), (TTL, NO_TTL.cast_unsigned())]);
        return Ok(());
    };
    let left_ms = cells.deadline_ms(lease.item).saturating_sub(now_ms.max(machine.clock_ms()));
    numbers(out, &[(ID, id), (TTL, left_ms / 1000), (GRANTED_TTL, lease.ttl)]);
    if request.flag(lease_time_to_live_request::KEYS) {
        check_keys(machine, caller, lease, rights::to_read).verdict?;
        for item in machine.keyspace().keys_of_lease(lease.item) {
            Error::ResponseTooLarge
                .unless(out.len() + cells.key_bytes(item) < limits::KV_REPLY_MAX_BYTES)?;
            begin(out, KEYS, cells.key_bytes(item));
            cells.key(item).append_to(out);
        }
    }
    Ok(())
}

pub(crate) fn list(machine: &KvMachine, out: &mut Vec<u8>) -> Result<(), Error> {
    Error::ResponseTooLarge.unless(machine.keyspace().lease_count() <= WORK_MAX)?;
    for id in machine.keyspace().lease_ids() {
        nested(out, lease_leases_response::LEASES, &[(lease_status::ID, id)]);
    }
    Ok(())
}
