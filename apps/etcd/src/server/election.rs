//! Calls that wait in the [queue](crate::store::queue) of a lock or an election, or observe it.

use alloc::vec::Vec;

use bytes::Bytes;
use etcdapi::{
    Method, campaign_response, leader_key, leader_request, leader_response, lock_response,
    resign_request,
};
use keyspace::Keys;
use protobuf::{Encoder, Message};

use super::interests::{Interest, Interests, place_of};
use super::turn::{STEP_WORK, Stop, Turn};
use crate::encode::Pair;
use crate::error::Error;
use crate::request::Fields;
use crate::store::queue::{self, Queue};
use crate::store::split_reply;

/// A call of `Lock` or `Campaign` whose key is in the queue.
pub(super) struct Candidate {
    reply: Bytes,
    /// Those of its interests: its own key, and the one before it. So a release wakes only one call.
    places: [u64; 2],
}

impl Candidate {
    pub(super) fn new(reply: Bytes) -> Candidate {
        Candidate { reply, places: [0; 2] }
    }

    fn leader_key(&self) -> &[u8] {
        Message(split_reply(&self.reply).1).get(campaign_response::LEADER).bytes
    }

    /// The request that takes it out of the queue. A client that asks again for what it holds keeps that.
    pub(super) fn resignation(&self) -> Option<Vec<u8>> {
        let joined = Fields::of(split_reply(&self.reply).1).positive(queue::JOINED)?;
        let mut request = Vec::new();
        Encoder(&mut request)
            .bytes(resign_request::LEADER, self.leader_key())
            .integer(queue::JOINED, joined);
        Some(request)
    }

    pub(super) fn forget_interests(&self, call: u64, interests: &mut Interests) {
        self.places.into_iter().for_each(|place| interests.remove((place, call, 0)));
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.reply.len() + 4 * size_of::<Interest>()
    }

    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        self.forget_interests(turn.call.number, turn.interests);
        let (machine, own) = (turn.kv.machine(), Fields::of(self.leader_key()));
        if machine.is_restoring() {
            return Err(Stop::Later);
        }
        queue::place_of(machine, &own).ok_or(Error::SessionExpired)?;
        let queue = Queue::named(own.bytes(leader_key::NAME))?;
        turn.work += machine.keyspace().count_present(queue.keys());
        if let [_, Some(previous)] = queue.survey(machine, u64::MAX, own.bits(leader_key::REV))? {
            let mut key = Vec::new();
            machine.keyspace().cells().copy_key(previous, &mut key);
            self.places = [own.bytes(leader_key::KEY), &key].map(|key| place_of(Keys::One(key)));
            self.places.into_iter().for_each(|it| turn.interests.add((it, turn.call.number, 0)));
            return Err(Stop::Later);
        }
        // A node that lags may not know yet that the lease has expired.
        turn.await_confirmation()?;
        let mut out = turn.header(turn.revision());
        let (field, content) = match turn.call.method {
            Method::Lock => (lock_response::KEY, own.bytes(leader_key::KEY)),
            _ => (campaign_response::LEADER, self.leader_key()),
        };
        Encoder(&mut out).bytes(field, content);
        turn.send(out);
        Ok(())
    }
}

/// Answers a call of `Leader`.
pub(super) fn tell_leader(turn: &mut Turn<'_>, request: &[u8]) -> Result<(), Error> {
    Error::NobodyElected.unless(Observer::new(turn, request)?.told.is_some())
}

/// A call of `Observe`. It gets every leader and every value that one proclaims.
pub(super) struct Observer {
    queue: Queue,
    /// It has looked at all revisions up to this one.
    seen: u64,
    is_behind: bool,
    /// When the key that it has got last was created and modified.
    told: Option<(u64, u64)>,
}

impl Observer {
    pub(super) fn new(turn: &mut Turn<'_>, request: &[u8]) -> Result<Observer, Error> {
        let queue = Queue::named(Fields::of(request).bytes(leader_request::NAME))?;
        let mut observer = Observer { queue, seen: turn.revision(), is_behind: true, told: None };
        observer.tell(turn).map(|()| observer)
    }

    pub(super) fn interest(&self, call: u64) -> Interest {
        (place_of(self.queue.keys()), call, 0)
    }

    pub(super) fn handle_change(&mut self, quiet: u64) {
        (self.seen, self.is_behind) = (self.seen.max(quiet), true);
    }

    pub(super) fn lag(&self) -> Option<u64> {
        self.is_behind.then_some(self.seen)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        2 * (size_of::<Observer>() + self.queue.keys().prefix().len())
    }

    fn tell(&mut self, turn: &mut Turn<'_>) -> Result<(), Error> {
        turn.work += STEP_WORK / 4 + turn.machine().keyspace().count_present(self.queue.keys());
        let machine = turn.machine();
        let [Some(leader), _] = self.queue.survey(machine, self.seen, 0)? else { return Ok(()) };
        let pair = Pair::of(machine, leader);
        if self.told.replace((pair.metadata.created, pair.modified)) != self.told {
            let mut out = Vec::new();
            pair.write(machine, leader_response::KV, &mut out);
            turn.send_after(&turn.header(self.seen), out);
            turn.connection.keep_together(turn.call.id, &|| pair.json_bytes());
        }
        Ok(())
    }

    /// Never succeeds.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        while self.is_behind {
            turn.await_room()?;
            let (keyspace, cells) = (turn.machine().keyspace(), turn.machine().keyspace().cells());
            Error::Compacted.unless(self.seen >= keyspace.oldest_in_memory())?;
            let next = keyspace.changes_after(self.seen).enumerate().find(|(count, change)| {
                *count >= STEP_WORK
                    || self.queue.keys().include(&|it| cells.key(change.item()).compare(it))
            });
            self.is_behind = next.is_some();
            if let Some((_, change)) = next {
                self.seen = change.revision(cells);
                self.tell(turn)?;
            }
        }
        turn.interests.add(self.interest(turn.call.number));
        Err(Stop::Later)
    }
}
