//! What a call does with a request.

use alloc::boxed::Box;
use alloc::vec::Vec;

use acl::Area;
use etcdapi::{Method, campaign_request};
use keyspace::Keys;
use kv::Mutant;
use protobuf::{Encoder, Message};

use super::election::{self, Candidate, Observer};
use super::handover::Handover;
use super::hashing::Hashing;
use super::health::Probe;
use super::interests::Interests;
use super::large_write::LargeWrite;
use super::long_range::LongRange;
use super::maintenance;
use super::turn::{BYTES_PER_WORK, STEP_BYTES, STEP_WORK, Stop, Turn, WHOLE_MAX_BYTES};
use super::watches::Watches;
use crate::error::Error;
use crate::request::{Fields, Operation, Target};
use crate::rights;
use crate::store::queue::{self, Queue};
use crate::store::{WORK_MAX, WriteReply, lease, parcel, txn};

/// What a call has to do next.
pub(super) enum Task {
    /// Wait for the next request.
    Receive,
    LargeWrite(Box<LargeWrite>),
    Write {
        /// What the log calls the request.
        method: Method,
        /// Empty once the log has taken it.
        request: Vec<u8>,
        /// The expected length of the reply.
        reply_bytes: usize,
    },
    Read {
        request: Vec<u8>,
        is_serializable: bool,
    },
    /// A request that needs no keys.
    Maintain(Vec<u8>),
    LongRange(Box<LongRange>),
    Watch(Box<Watches>),
    Campaign(Candidate),
    Observe(Box<Observer>),
    Hash(Box<Hashing>),
    MoveLeader(Handover),
    Probe(Probe),
    Done,
}

impl Task {
    /// Goes on until the call is done or must stop.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        loop {
            *self = match self {
                Task::Receive if turn.call.method == Method::Watch => Task::Watch(Box::default()),
                Task::Receive => match turn.connection.take_message(turn.call.id) {
                    Some(request) => admit(turn, request)?,
                    None if turn.connection.is_input_over(turn.call.id) => Task::Done,
                    None => return Err(Stop::Later),
                },
                Task::LargeWrite(large) => Task::Write {
                    method: large.prepare(turn)?,
                    request: core::mem::take(&mut large.request),
                    reply_bytes: large.reply_bytes,
                },
                Task::Write { method, request, reply_bytes } => {
                    write(turn, *method, request, *reply_bytes)?
                }
                Task::Read { request, is_serializable } => {
                    *is_serializable |= turn.machine().has_bug(Mutant::RangesSkipConfirmation);
                    turn.await_data(*is_serializable)?;
                    read(turn, request)?
                }
                Task::Maintain(request) => {
                    maintenance::answer(turn, request).map(|()| Task::Done)?
                }
                Task::LongRange(range) => range.advance(turn).map(|()| Task::Done)?,
                Task::Watch(watches) => watches.advance(turn).map(|()| Task::Done)?,
                Task::Campaign(candidate) => candidate.advance(turn).map(|()| Task::Done)?,
                Task::Observe(observer) => observer.advance(turn).map(|()| Task::Done)?,
                Task::Hash(hashing) => hashing.advance(turn).map(|()| Task::Done)?,
                Task::MoveLeader(handover) => handover.advance(turn).map(|()| Task::Done)?,
                Task::Probe(probe) => probe.advance(turn).map(|()| Task::Done)?,
                Task::Done => return turn.flush(),
            }
        }
    }

    /// Called when a change has ended an interest. No change up to the revision `quiet` has concerned it.
    pub(super) fn handle_change(&mut self, watch: u64, quiet: u64) {
        match self {
            Task::Watch(watches) => watches.handle_change(watch, quiet),
            Task::Observe(observer) => observer.handle_change(quiet),
            _ => {}
        }
    }

    /// The revision after which the call still has to read the history.
    pub(super) fn lag(&self) -> Option<u64> {
        match self {
            Task::LongRange(range) => Some(range.revision),
            Task::Hash(hashing) => Some(hashing.revision),
            Task::Watch(watches) => watches.lag(),
            Task::Observe(observer) => observer.lag(),
            _ => None,
        }
    }

    pub(super) fn forget_interests(&self, call: u64, interests: &mut Interests) {
        match self {
            Task::Watch(watches) => watches.forget_interests(call, interests),
            Task::Campaign(candidate) => candidate.forget_interests(call, interests),
            Task::Observe(observer) => interests.remove(observer.interest(call)),
            _ => {}
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Task::Receive | Task::MoveLeader(_) | Task::Probe(_) | Task::Done => 0,
            Task::Hash(hashing) => hashing.memory_bytes(),
            Task::Write { request, .. } | Task::Read { request, .. } | Task::Maintain(request) => {
                request.capacity()
            }
            Task::LargeWrite(large) => large.memory_bytes(),
            Task::LongRange(range) => range.memory_bytes(),
            Task::Watch(watches) => watches.memory_bytes(),
            Task::Campaign(candidate) => candidate.memory_bytes(),
            Task::Observe(observer) => observer.memory_bytes(),
        }
    }
}

/// Checks a request and the user's rights to it, and chooses its task.
fn admit(turn: &mut Turn<'_>, request: Vec<u8>) -> Result<Task, Error> {
    let method = turn.call.method;
    let caller = &turn.call.caller;
    let mut writes = false;
    let mut is_serializable = false;
    let mut reply_bytes = 0;
    let mut old_limits = Ok(());
    let verdict = match method {
        Method::Range | Method::Put | Method::DeleteRange | Method::Txn => {
            let operation = Operation::decode(method, &request)?;
            Error::DuplicateKey.unless(method != Method::Txn || !operation.has_duplicate())?;
            is_serializable = operation.is_serializable();
            writes = operation.may_write();
            if writes {
                reply_bytes = txn::guess_bytes(turn.machine(), &operation);
                let is_whole = request.len() <= parcel::WHOLE_MAX_BYTES;
                old_limits = Error::TooLarge.unless(is_whole).and(operation.check_short());
            }
            rights::to_run(caller, &operation)
        }
        Method::Compact => {
            writes = true;
            rights::to_delete(caller, Keys::ALL)
        }
        Method::LeaseGrant | Method::LeaseRevoke | Method::LeaseKeepAlive => {
            writes = true;
            caller.check(&rights::SET)
        }
        Method::LeaseTimeToLive => caller.check(&rights::GET),
        Method::LeaseLeases | Method::HashKv => rights::to_read(caller, Keys::ALL),
        Method::Lock | Method::Campaign | Method::Leader | Method::Observe => {
            let queue = Queue::named(Fields::of(&request).bytes(campaign_request::NAME))?;
            let keys = queue.keys();
            writes = matches!(method, Method::Lock | Method::Campaign);
            let to_write = rights::to_put(caller, keys).and(rights::to_delete(caller, keys));
            rights::to_read(caller, keys).and(if writes { to_write } else { Ok(()) })
        }
        Method::Unlock | Method::Proclaim | Method::Resign => {
            writes = true;
            let right = if method == Method::Proclaim { rights::to_put } else { rights::to_delete };
            right(caller, Keys::One(queue::key_of(method, &Fields::of(&request))?))
        }
        Method::MoveLeader => {
            turn.allow(caller.check(&Area::Members.change()))?;
            return Ok(Task::MoveLeader(Handover::new(turn, &request)?));
        }
        Method::HealthCheck | Method::HealthWatch => return Ok(Task::Probe(Probe::new(&request))),
        Method::Snapshot => return Err(Error::NoSnapshots),
        _ => return Ok(Task::Maintain(request)),
    };
    turn.allow(verdict)?;
    let request =
        if method == Method::LeaseKeepAlive { join_renewals(turn, request) } else { request };
    turn.work += request.len() / BYTES_PER_WORK;
    Ok(match old_limits {
        Err(error) => {
            Task::LargeWrite(Box::new(LargeWrite::new(turn, request, reply_bytes, error)))
        }
        Ok(()) if writes => Task::Write { method, request, reply_bytes },
        Ok(()) => Task::Read { request, is_serializable },
    })
}

/// Sends a request through the log, and responds with the result.
fn write(
    turn: &mut Turn<'_>,
    method: Method,
    request: &mut Vec<u8>,
    reply_bytes: usize,
) -> Result<Task, Stop> {
    let reply = turn.await_write(method, request, reply_bytes)?;
    if let Method::Lock | Method::Campaign = turn.call.method {
        return Ok(Task::Campaign(Candidate::new(reply)));
    }
    let WriteReply { revision, response: body } = WriteReply::decode(&reply);
    let is_shared = turn.machine().has_bug(Mutant::WritesShareRevisions);
    let mut out = turn.header(if is_shared { turn.revision() } else { revision });
    if turn.call.method == Method::LeaseKeepAlive {
        for renewal in Message(body) {
            turn.send([&out, renewal.bytes].concat());
        }
        return Ok(Task::Receive);
    }
    if body.len() <= STEP_BYTES {
        out.extend_from_slice(body);
        turn.send(out);
    } else {
        // The response is the start of the reply, whose memory is reused.
        let length = body.len();
        let mut body = Vec::from(reply);
        body.truncate(length);
        turn.send_after(&out, body);
    }
    Ok(Task::Done)
}

/// Joins the renewals that have arrived into one command: a client has one stream for all of its leases.
fn join_renewals(turn: &mut Turn<'_>, first: Vec<u8>) -> Vec<u8> {
    use etcdapi::lease_keep_alive_request::ID;
    let mut command = Vec::new();
    let mut next = Some(first);
    for count in 1.. {
        let Some(request) = next.take() else { break };
        Encoder(&mut command).integer(ID, Message(&request).get(ID).bits);
        if count < lease::renewals_max(&turn.call.caller) {
            next = turn.connection.take_message(turn.call.id);
        }
    }
    command
}

/// Answers a request from this node's data, or begins a task that does so over several turns.
fn read(turn: &mut Turn<'_>, request: &[u8]) -> Result<Task, Stop> {
    let machine = turn.kv.machine();
    let caller = &turn.call.caller;
    let mut out = turn.header(turn.revision());
    match turn.call.method {
        Method::LeaseTimeToLive => {
            let now_ms = turn.coordinator.clock().now_ms(turn.now);
            lease::describe(machine, caller, &Fields::of(request), now_ms, &mut out)?;
        }
        Method::LeaseLeases => lease::list(machine, &mut out)?,
        Method::HashKv => return Ok(Task::Hash(Box::new(Hashing::new(machine, request)?))),
        Method::Leader => return Ok(election::tell_leader(turn, request).map(|()| Task::Done)?),
        Method::Observe => return Ok(Task::Observe(Box::new(Observer::new(turn, request)?))),
        method => match Operation::decode(method, request)? {
            Operation::Range(range) if range.order == Target::Key => {
                let revision = range.check_revision(machine)?;
                let work = range.work(machine);
                let is_one = matches!(range.keys, Keys::One(_));
                let found = (is_one || work <= STEP_WORK).then(|| range.select(machine));
                let bytes = found.as_ref().map_or(0, |it| range.bytes(machine, it));
                let Some(found) = found.filter(|_| is_one || bytes <= WHOLE_MAX_BYTES) else {
                    let long = LongRange::new(turn, request, &range, revision);
                    return Ok(Task::LongRange(Box::new(long)));
                };
                range.check_values(machine, &found)?;
                turn.work += work;
                turn.await_memory(bytes)?;
                range.write(turn.machine(), &found, &mut out);
            }
            operation => {
                turn.await_memory(txn::guess_bytes(machine, &operation))?;
                let work = turn
                    .kv
                    .machine_mut()
                    .beside_entries(|it| txn::run(it, &turn.call.caller, &operation, &mut out));
                turn.work += work.unwrap_or(WORK_MAX);
                work?;
            }
        },
    }
    turn.send(out);
    Ok(Task::Done)
}
