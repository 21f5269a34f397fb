//! The watches of one stream.
//!
//! A watch either is *behind* and reads the history, or has an [interest](super::interests). Only a watch
//! with an interest reports progress, so a report never overtakes an event. A watch is cancelled if the
//! history no longer has the changes that it needs.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use etcdapi::watch_response::{CANCEL_REASON, CANCELED, COMPACT_REVISION, CREATED, WATCH_ID};
use etcdapi::{watch_cancel_request, watch_create_request, watch_request};
use keyspace::Keys;
use kv::Mutant;
use protobuf::{Encoder, Message};

use super::interests::{Interest, Interests, place_of};
use super::turn::{Stop, Turn};
use super::watch::{Batch, Watch};
use crate::encode::numbers;
use crate::error::Error;
use crate::rights;

const WATCHES_MAX: usize = 10_000;
/// The ID -1, of responses that are about all watches or none.
const NO_ID: u64 = u64::MAX;
/// Go's client compares the reason with this.
const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

/// An estimate of the first node of the tree of watches.
const TREE_BYTES: usize = 1024;
/// The work of one round of [`Watches::advance`], apart from its events.
const ROUND_WORK: usize = 4;

/// A watch that has to read the history.
struct Behind {
    id: u64,
    /// The client has all events of the watch up to this revision.
    seen: u64,
}

/// A call of `Watch`.
#[derive(Default)]
pub(super) struct Watches {
    all: BTreeMap<u64, Watch>,
    /// Where the search for a free ID begins.
    next_id: u64,
    /// The watches that are behind, in the order of their turns. Invariant: each is in `all`.
    behind: VecDeque<Behind>,
    /// The response that the first watch in `behind` has begun. No other may be sent meanwhile.
    batch: Option<Batch>,
    /// A request that waits for the log.
    request: Option<Vec<u8>>,
    is_progress_requested: bool,
    /// The watches from this ID on are due to report progress.
    progress_from: Option<u64>,
    /// Invariant: the sum of [`Watch::memory_bytes`] over `all`.
    bytes: usize,
}

fn interest_of(watch: &Watch, call: u64, id: u64) -> Interest {
    Interest { place: place_of(watch.keys()), call, watch: id }
}

fn respond(turn: &mut Turn<'_>, revision: u64, fields: &[(u8, u64)]) {
    let mut out = turn.header(revision);
    numbers(&mut out, fields);
    turn.send(out);
}

fn report_compaction(turn: &mut Turn<'_>, id: u64) {
    let oldest = turn.machine().keyspace().revisions().dropped + 1;
    // As in etcd, the header has no revision at which a client could resume by mistake.
    respond(turn, 0, &[(WATCH_ID, id), (CANCELED, 1), (COMPACT_REVISION, oldest)]);
}

impl Watches {
    pub(super) fn handle_change(&mut self, id: u64, quiet: u64) {
        if let Some(watch) = self.all.get_mut(&id) {
            watch.seen = watch.seen.max(quiet);
            self.behind.push_back(Behind { id, seen: watch.seen });
        }
    }

    pub(super) fn handle_progress_due(&mut self) {
        self.progress_from.get_or_insert(0);
    }

    pub(super) fn lag(&self) -> Option<u64> {
        self.behind.iter().map(|watch| watch.seen).min()
    }

    pub(super) fn forget_interests(&self, call: u64, interests: &mut Interests) {
        for (id, watch) in &self.all {
            interests.remove(interest_of(watch, call, *id));
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        TREE_BYTES + self.bytes + self.request.as_ref().map_or(0, Vec::capacity)
    }

    /// Answers requests and sends events. The call only ends with an error, because a client that has closed
    /// its side still wants events.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        loop {
            turn.await_room()?;
            turn.work += ROUND_WORK;
            let has_answered = self.batch.is_none() && self.answer_request(turn)?;
            if turn.machine().has_bug(Mutant::ProgressOvertakesEvents) && has_answered {
                self.report_progress(turn);
            }
            if !self.catch_up(turn)? && !self.report_progress(turn) && !has_answered {
                return Err(Stop::Later);
            }
        }
    }

    /// Answers the next request. Returns false if there is none, or if it has to wait.
    fn answer_request(&mut self, turn: &mut Turn<'_>) -> Result<bool, Stop> {
        let Some(message) =
            self.request.take().or_else(|| turn.connection.take_message(turn.call.id))
        else {
            return Ok(false);
        };
        let request = Message(&message).last().unwrap_or_default();
        match u8::try_from(request.number) {
            // On a node that lags, a watch from "now" would go back in time.
            Ok(watch_request::CREATE_REQUEST) => match turn.await_data(false) {
                Ok(()) => self.create(turn, request.bytes),
                Err(stop) => {
                    self.request = Some(message);
                    return if let Stop::Later = stop { Ok(false) } else { Err(stop) };
                }
            },
            Ok(watch_request::CANCEL_REQUEST) => {
                let id = request.message().get(watch_cancel_request::WATCH_ID).bits;
                if self.remove(turn, id) {
                    turn.work += self.behind.len() / 32;
                    self.behind.retain(|watch| watch.id != id);
                    respond(turn, turn.revision(), &[(WATCH_ID, id), (CANCELED, 1)]);
                }
            }
            _ if turn.machine().has_bug(Mutant::ProgressIsIgnored) => {}
            Ok(watch_request::PROGRESS_REQUEST) => self.is_progress_requested = true,
            _ => {}
        }
        Ok(true)
    }

    fn create(&mut self, turn: &mut Turn<'_>, request: &[u8]) {
        turn.take_wait();
        let revision = turn.revision();
        let mut watch = Watch::new(request, revision);
        // Patroni watches from the revision that it has just read, not from the next one.
        if turn.machine().is_blank_start(watch.seen + 1) {
            watch.seen += 1;
        }
        if turn.machine().has_bug(Mutant::CompactedWatchesGoOn) {
            watch.seen = watch.seen.max(turn.machine().keyspace().revisions().dropped);
        }
        let wanted = Message(request).get(watch_create_request::WATCH_ID).bits;
        let id = match self.admit(turn, &watch, wanted) {
            Ok(id) => id,
            Err(reason) => {
                let mut out = turn.header(revision);
                numbers(&mut out, &[(WATCH_ID, NO_ID), (CREATED, 1), (CANCELED, 1)]);
                Encoder(&mut out).text(CANCEL_REASON, reason);
                return turn.send(out);
            }
        };
        respond(turn, revision, &[(WATCH_ID, id), (CREATED, 1)]);
        if watch.seen < turn.machine().keyspace().revisions().dropped {
            return report_compaction(turn, id);
        }
        self.bytes += watch.memory_bytes();
        self.behind.push_back(Behind { id, seen: watch.seen });
        self.all.insert(id, watch);
    }

    /// Checks a new watch. Returns its ID, which is chosen here if `wanted` is 0, or the reason to cancel it.
    fn admit(
        &mut self,
        turn: &mut Turn<'_>,
        watch: &Watch,
        wanted: u64,
    ) -> Result<u64, &'static str> {
        turn.allow(rights::to_read(&turn.call.caller, watch.keys())).or(Err(DENIED))?;
        if matches!(watch.keys(), Keys::Range(start, Some(end)) if start >= end) {
            return Err("mvcc: watcher range is empty");
        } else if self.all.len() >= WATCHES_MAX {
            return Err("coterie: a stream has at most 10000 watches; watch a prefix");
        } else if wanted != 0 {
            let is_free = wanted != NO_ID && !self.all.contains_key(&wanted);
            return is_free
                .then_some(wanted)
                .ok_or("mvcc: duplicate watch ID provided on the WatchStream");
        }
        while self.all.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    fn remove(&mut self, turn: &mut Turn<'_>, id: u64) -> bool {
        let Some(watch) = self.all.remove(&id) else { return false };
        turn.interests.remove(interest_of(&watch, turn.call.number, id));
        self.bytes -= watch.memory_bytes();
        true
    }

    /// Serves the first watch that is behind. Returns whether there was one.
    fn catch_up(&mut self, turn: &mut Turn<'_>) -> Result<bool, Stop> {
        let Some(Behind { id, seen }) = self.behind.pop_front() else { return Ok(false) };
        if seen < turn.machine().keyspace().oldest_in_memory() {
            Error::TooSlow.unless(self.batch.take().is_none_or(|it| !it.is_begun))?;
            report_compaction(turn, id);
            return Ok(self.remove(turn, id));
        }
        let watch = self.all.get_mut(&id).expect("a watch that is behind exists");
        let mut batch = self.batch.take().unwrap_or_default();
        let memory = match watch.measure(&mut batch, turn) {
            true => turn.await_memory(batch.step_bytes()),
            false => Err(Stop::Again),
        };
        if memory.is_err() || !watch.send(id, &mut batch, turn) {
            self.batch = Some(batch);
            self.behind.push_front(Behind { id, seen });
        } else if watch.seen < turn.revision() && !turn.machine().has_bug(Mutant::SlowWatchesSkip) {
            self.behind.push_back(Behind { id, seen: watch.seen });
        } else {
            if turn.machine().has_bug(Mutant::SnapshotsRewindWatches)
                && watch.seen == turn.revision()
            {
                watch.seen = 0;
            }
            turn.interests.add(interest_of(watch, turn.call.number, id));
        }
        memory.map(|()| true)
    }

    /// Sends a report of progress, if one is due. No watch may be behind. Returns whether more may be due.
    fn report_progress(&mut self, turn: &mut Turn<'_>) -> bool {
        let revision = turn.revision();
        // The client of a watch that starts later would resume too early.
        let has_started = |watch: &Watch| watch.seen <= revision;
        if core::mem::take(&mut self.is_progress_requested) {
            turn.work += self.all.len() / 8;
            if self.all.values().all(has_started) {
                respond(turn, revision, &[(WATCH_ID, NO_ID)]);
            }
        }
        let Some(from) = self.progress_from.take() else { return false };
        let Some((&id, watch)) = self.all.range_mut(from..).find(|(_, it)| it.wants_progress)
        else {
            return false;
        };
        if core::mem::replace(&mut watch.is_quiet, true) && has_started(watch) {
            respond(turn, revision, &[(WATCH_ID, id)]);
        }
        self.progress_from = Some(id + 1);
        true
    }
}
