//! Locks and elections: a queue of keys `NAME/LEASE`, in which the oldest one wins. Clients that implement
//! this themselves, such as `etcdctl lock`, use the same keys.

use alloc::format;
use alloc::vec::Vec;

use acl::Caller;
use etcdapi::{
    Method, campaign_request, campaign_response, leader_key, proclaim_request, unlock_request,
};
use keyspace::{CellId, Keys};
use kv::KvMachine;
use protobuf::Encoder;

use super::{LATEST, WORK_MAX, lease, txn};
use crate::encode::numbers;
use crate::error::Error;
use crate::request::{Fields, Operation, Put, Target};

/// The lease of a client that names none lasts so many seconds, as in etcd.
const DEFAULT_TTL: u64 = 60;
/// A field of our own, in the reply of [`join`] and in the `Resign` that takes it back: the revision that has
/// written the key. By then the client may have tried again and won. A client that had won before has none.
pub(crate) const JOINED: u8 = 3;

/// The keys of one lock or election, which are those that begin with `NAME/`.
pub(crate) struct Queue {
    start: Vec<u8>,
    /// Exclusive.
    end: Vec<u8>,
}

/// The result of [`Queue::survey`].
pub(crate) struct Survey {
    /// The oldest key, which holds the lock or leads.
    pub(crate) winner: Option<CellId>,
    /// The key that is directly ahead of the given place.
    pub(crate) previous: Option<CellId>,
}

impl Queue {
    pub(crate) fn named(name: &[u8]) -> Result<Queue, Error> {
        Error::KeyTooLong.unless(name.len() < base::limits::KEY_MAX_BYTES)?;
        let [start, end] = [b'/', b'/' + 1].map(|last| [name, &[last]].concat());
        Ok(Queue { start, end })
    }

    pub(crate) fn keys(&self) -> Keys<'_> {
        Keys::Range(&self.start, Some(&self.end))
    }

    /// Finds the key that wins at `revision`, and the last key that was created before `created`.
    pub(crate) fn survey(
        &self,
        machine: &KvMachine,
        revision: u64,
        created: u64,
    ) -> Result<Survey, Error> {
        Error::TooMuchWork.unless(machine.keyspace().count_present(self.keys()) <= WORK_MAX)?;
        let mut survey = Survey { winner: None, previous: None };
        let mut winner_created = u64::MAX;
        let mut previous_created = 0;
        for item in machine.keyspace().scan(self.keys(), revision, false).filter_map(|it| it.item) {
            let own = Target::Created.number(machine, item);
            if own < winner_created {
                winner_created = own;
                survey.winner = Some(item);
            }
            if (previous_created..created).contains(&own) {
                previous_created = own;
                survey.previous = Some(item);
            }
        }
        Ok(survey)
    }
}

/// The item of a `LeaderKey`, unless that has lost its place.
pub(crate) fn place_of(machine: &KvMachine, leader: &Fields<'_>) -> Option<CellId> {
    let item = machine.keyspace().item_of(leader.bytes(leader_key::KEY))?;
    (Target::Created.number(machine, item) == leader.bits(leader_key::REV)).then_some(item)
}

/// Enters the queue, and responds as `Campaign` does. A request of `Lock` has the same fields, but no value.
pub(crate) fn join(
    machine: &mut KvMachine,
    caller: &Caller,
    request: &Fields<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    use campaign_request::{LEASE, NAME, VALUE};
    let name = request.bytes(NAME);
    let value = request.bytes(VALUE);
    let given = request.bits(LEASE);
    let queue = Queue::named(name)?;
    let id = if given == 0 { lease::create(machine, 0, DEFAULT_TTL)? } else { given };
    let sign = if id.cast_signed() < 0 { "-" } else { "" };
    let key = [name, format!("/{sign}{:x}", id.cast_signed().unsigned_abs()).as_bytes()].concat();
    let before = machine.keyspace().item_of(&key);
    let created =
        before.map_or(machine.entry_version().0, |it| Target::Created.number(machine, it));
    machine.spend_on_keys(before.map_or(0, |_| machine.keyspace().count_present(queue.keys())));
    let winner = || queue.survey(machine, LATEST, 0).map(|survey| survey.winner);
    let joined =
        if before.is_some() && winner() == Ok(before) { 0 } else { machine.entry_version().0 };
    if let Err(error) = put(machine, caller, &key, value, id) {
        if let Some(lease) = machine.keyspace().lease(id).filter(|_| given == 0) {
            machine.delete_item(lease.item);
        }
        return Err(error);
    }
    let start = Encoder(out).open(campaign_response::LEADER);
    Encoder(out).bytes(leader_key::NAME, name).bytes(leader_key::KEY, &key);
    numbers(out, &[(leader_key::REV, created), (leader_key::LEASE, id)]);
    Encoder(out).close(start);
    numbers(out, &[(JOINED, joined)]);
    Ok(())
}

fn put(
    machine: &mut KvMachine,
    caller: &Caller,
    key: &[u8],
    value: &[u8],
    lease: u64,
) -> Result<(), Error> {
    let put = Put::new(key, value, lease)?;
    put.check_short()?;
    txn::run(machine, caller, &Operation::Put(put), &mut Vec::new()).map(drop)
}

/// The key that `Unlock`, `Proclaim` or `Resign` changes.
pub(crate) fn key_of<'a>(method: Method, request: &Fields<'a>) -> Result<&'a [u8], Error> {
    if method == Method::Unlock {
        let key = request.bytes(unlock_request::KEY);
        return Error::EmptyKey.unless(!key.is_empty()).map(|()| key);
    }
    let key = Fields::of(request.bytes(proclaim_request::LEADER)).bytes(leader_key::KEY);
    Error::NoLeaderKey.unless(!key.is_empty()).map(|()| key)
}

/// Executes `Unlock`, `Proclaim` or `Resign`.
pub(crate) fn change(
    machine: &mut KvMachine,
    caller: &Caller,
    method: Method,
    request: &Fields<'_>,
) -> Result<(), Error> {
    let key = key_of(method, request)?;
    let leader = Fields::of(request.bytes(proclaim_request::LEADER));
    let item = match method {
        Method::Unlock => machine.keyspace().item_of(key),
        _ => place_of(machine, &leader),
    };
    if method == Method::Proclaim {
        let lease = machine.keyspace().cells().lease(item.ok_or(Error::NotElected)?);
        return put(machine, caller, key, request.bytes(proclaim_request::VALUE), lease);
    }
    let joined = request.positive(JOINED);
    if let Some(item) = item.filter(|it| joined.is_none_or(|at| machine.revision_of(*it) == at)) {
        machine.delete_item(item);
    }
    Ok(())
}
