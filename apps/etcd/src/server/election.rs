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
use crate::store::queue::{self, Queue, Survey};
use crate::store::{LATEST, WriteReply};

/// A call of `Lock` or `Campaign` whose key is in the queue.
pub(super) struct Candidate {
    /// The reply of the log to the command that has added the key.
    reply: Bytes,
    /// The places of the call's interests: its own key, and the key before it in the queue. A release
    /// therefore wakes only one call.
    places: [u64; 2],
}

impl Candidate {
    pub(super) fn new(reply: Bytes) -> Candidate {
        Candidate { reply, places: [0; 2] }
    }

    fn leader_key(&self) -> &[u8] {
        Message(WriteReply::decode(&self.reply).response).get(campaign_response::LEADER).bytes
    }

    /// The request that takes the candidate out of the queue. There is none if the client has asked again for
    /// a lock or an office that it already holds: the client keeps that.
    pub(super) fn resignation(&self) -> Option<Vec<u8>> {
        let joined =
            Fields::of(WriteReply::decode(&self.reply).response).positive(queue::JOINED)?;
        let mut request = Vec::new();
        Encoder(&mut request)
            .bytes(resign_request::LEADER, self.leader_key())
            .integer(queue::JOINED, joined);
        Some(request)
    }

    pub(super) fn forget_interests(&self, call: u64, interests: &mut Interests) {
        for place in self.places {
            interests.remove(Interest::of_call(place, call));
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.reply.len() + 4 * size_of::<Interest>()
    }

    /// Responds once the candidate is the first in its queue.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        self.forget_interests(turn.call.number, turn.interests);
        let machine = turn.kv.machine();
        let own = Fields::of(self.leader_key());
        if machine.is_restoring() || machine.is_deleting() {
            return Err(Stop::Later);
        }
        queue::place_of(machine, &own).ok_or(Error::SessionExpired)?;
        let queue = Queue::named(own.bytes(leader_key::NAME))?;
        turn.work += machine.keyspace().count_present(queue.keys());
        let survey = queue.survey(machine, LATEST, own.bits(leader_key::REV))?;
        if let Some(previous) = survey.previous {
            let mut key = Vec::new();
            machine.keyspace().cells().copy_key(previous, &mut key);
            self.places = [own.bytes(leader_key::KEY), &key].map(|key| place_of(Keys::One(key)));
            for place in self.places {
                turn.interests.add(Interest::of_call(place, turn.call.number));
            }
            return Err(Stop::Later);
        }
        // A node that lags may not know yet that the lease has expired.
        turn.await_confirmation()?;
        let mut out = turn.header(turn.revision());
        match turn.call.method {
            Method::Lock => Encoder(&mut out).bytes(lock_response::KEY, own.bytes(leader_key::KEY)),
            _ => Encoder(&mut out).bytes(campaign_response::LEADER, self.leader_key()),
        };
        turn.send(out);
        Ok(())
    }
}

/// Answers a call of `Leader`.
pub(super) fn tell_leader(turn: &mut Turn<'_>, request: &[u8]) -> Result<(), Error> {
    Error::NobodyElected.unless(Observer::new(turn, request)?.told.is_some())
}

/// Identifies a leader's key together with the value that it has proclaimed.
#[derive(Clone, Copy, PartialEq)]
struct Proclamation {
    created: u64,
    modified: u64,
}

/// A call of `Observe`. It gets every leader, and every value that a leader proclaims.
pub(super) struct Observer {
    queue: Queue,
    /// The observer has looked at all revisions up to this one.
    seen: u64,
    /// Whether the history may have changes to the queue after `seen`.
    is_behind: bool,
    /// What the client has got last.
    told: Option<Proclamation>,
}

impl Observer {
    pub(super) fn new(turn: &mut Turn<'_>, request: &[u8]) -> Result<Observer, Error> {
        let queue = Queue::named(Fields::of(request).bytes(leader_request::NAME))?;
        let mut observer = Observer { queue, seen: turn.revision(), is_behind: true, told: None };
        observer.tell(turn)?;
        Ok(observer)
    }

    pub(super) fn interest(&self, call: u64) -> Interest {
        Interest::of_call(place_of(self.queue.keys()), call)
    }

    pub(super) fn handle_change(&mut self, quiet: u64) {
        self.seen = self.seen.max(quiet);
        self.is_behind = true;
    }

    pub(super) fn lag(&self) -> Option<u64> {
        self.is_behind.then_some(self.seen)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        2 * (size_of::<Observer>() + self.queue.keys().prefix().len())
    }

    /// Sends the leader at the revision `seen`, unless the client already has it.
    fn tell(&mut self, turn: &mut Turn<'_>) -> Result<(), Error> {
        turn.work += STEP_WORK / 4 + turn.machine().keyspace().count_present(self.queue.keys());
        let machine = turn.machine();
        let Survey { winner: Some(leader), .. } = self.queue.survey(machine, self.seen, 0)? else {
            return Ok(());
        };
        let pair = Pair::of(machine, leader);
        let current =
            Some(Proclamation { created: pair.metadata.created, modified: pair.modified });
        if self.told != current {
            self.told = current;
            let mut out = Vec::new();
            pair.write(machine, leader_response::KV, &mut out);
            turn.send_after(&turn.header(self.seen), out);
            turn.connection.keep_together(turn.call.id, &|| pair.json_bytes());
        }
        Ok(())
    }

    /// Reads the history, and sends what has changed. The call only ends with an error.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        while self.is_behind {
            turn.await_room()?;
            let keyspace = turn.machine().keyspace();
            let cells = keyspace.cells();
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
