//! Completes the entry log in the background.
//!
//! A block that is missing, because it is damaged or the node was away, is fetched from one peer at a time.
//! Its certificate proves it, so one intact copy is enough. Intact blocks behind it are then read from this
//! disk and executed. When nothing is missing any more, the damaged records are declared void.
//!
//! Blocks that a peer claims to be ahead by are fetched in the same way, and executed.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use base::{Duration, Instant, LiteMap, NodeId, limits};
use bytes::Bytes;
use ledger::{Archived, Decision, Exchange};
use log::Level;
use service::Effect;
use store::Record;

use crate::disk_log::VERIFIED;
use crate::storage::Purpose;
use crate::{LedgerService, Participant};

/// After this time, the next peer is asked. Over a distance, both times grow by `ANSWER_ROUND_TRIPS`.
const TIMEOUT: Duration = Duration::from_millis(500);
/// A peer that takes longer loses its turn, so that a Byzantine one cannot set the pace.
const PROMPT: Duration = Duration::from_millis(100);
/// An answer may fill several windows of the link.
const ANSWER_ROUND_TRIPS: u64 = 4;
/// The pause after nobody had a block.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause after each block, and for each signature unless a client waits.
const TICK: Duration = Duration::from_micros(500);
/// The pause after each block at a node that catches up, which has to be faster than the writers.
const HURRIED_TICK: Duration = Duration::from_micros(20);
/// The number of blocks that may wait for the disk.
const UNWRITTEN_MAX: usize = 16;

pub(crate) const NO_ROOM: &str =
    "the ledger has no room for missing blocks; at least double the size of this disk";

/// The state of the repair.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// When to take the next step; `None` while the disk is read, and when all is done.
    due: Option<Instant>,
    is_reading: bool,
    asked: Option<Asked>,
    /// The last blocks of peers, by their own word. These need not be replicas of this node's epoch.
    progress: LiteMap<NodeId, u64>,
    /// Whether the last request was for blocks beyond this node's last one, and not for missing ones. Both
    /// kinds take turns.
    is_catching_up: bool,
    /// Whether later blocks have arrived since the peers were last asked how far they are.
    has_advanced: bool,
    /// Counts the turns of peers.
    turn: usize,
    /// The number of turns in a row that have failed.
    failures: usize,
    /// Missing blocks up to here wait for the next pass, because nobody had them.
    passed: u64,
    queue: VecDeque<Queued>,
    /// The number of blocks that were fetched since the start.
    pub(crate) fetched: u64,
}

/// A request for blocks that has no answer yet.
#[derive(Clone, Copy, Debug)]
struct Asked {
    peer: NodeId,
    /// The first block that the peer was asked for.
    first: u64,
    since: Instant,
}

/// A block that waits to be verified or executed.
#[derive(Debug)]
struct Queued {
    decision: Decision,
    source: Source,
}

/// Where a block comes from.
#[derive(Clone, Copy, Debug)]
enum Source {
    Disk { is_clean: bool },
    Peer(NodeId),
}

impl Repair {
    /// Something may be missing.
    pub(crate) fn wake(&mut self, now: Instant) {
        if !self.is_reading {
            self.due.get_or_insert(now);
        }
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Records of this disk were read, to be executed.
    pub(crate) fn take_records(&mut self, records: Vec<Record>, now: Instant) {
        self.is_reading = false;
        self.due = Some(now + TICK);
        for record in records {
            if let Ok(Archived::Decision { decision, is_clean }) =
                Archived::decode(record.kind, &record.payload)
            {
                let source = Source::Disk { is_clean: is_clean || record.term == VERIFIED };
                self.queue.push_back(Queued { decision, source });
            }
        }
    }

    /// A peer says that it has executed up to `block`, while this node is at `applied`.
    pub(crate) fn note_progress(&mut self, peer: NodeId, block: u64, applied: u64, now: Instant) {
        self.progress.insert(peer, block.max(self.progress.get(&peer).copied().unwrap_or(0)));
        if block > applied {
            self.wake(now);
        }
    }

    pub(crate) fn is_waiting_for(&self, peer: NodeId) -> bool {
        self.asked.is_some_and(|it| it.peer == peer)
    }

    /// The peer that was asked has sent what replaces the blocks.
    pub(crate) fn end_request(&mut self, is_good: bool, now: Instant) {
        let Some(Asked { peer, .. }) = self.asked.take() else { return };
        if is_good {
            self.failures = 0;
            self.passed = 0;
            self.has_advanced = true;
        } else {
            self.fail(peer);
        }
        self.due = Some(now + if is_good { TICK } else { PROMPT });
    }

    fn fail(&mut self, peer: NodeId) {
        self.queue.clear();
        self.progress.remove(&peer);
        self.turn += usize::from(!self.is_catching_up);
        self.failures += usize::from(!self.is_catching_up);
    }
}

impl Participant {
    /// The last block that is known to be of the current epoch or an earlier one.
    fn decided(&self) -> u64 {
        self.ledger.applied().0.max(self.bft.as_ref().map_or(0, |bft| bft.log().low().0))
    }

    /// The number of blocks that this disk is known to lack.
    pub(crate) fn missing_blocks(&self) -> u64 {
        self.history.catalog.missing(1, self.decided()).map(|it| it.end - it.start).sum()
    }

    fn next_to_execute(&self) -> Option<u64> {
        let next = self
            .bft
            .as_ref()
            .map_or(Some(self.ledger.applied().next()), |bft| bft.next_to_execute());
        next.map(|it| it.0)
    }
}

impl LedgerService {
    /// Takes the next step if it is due.
    pub(crate) fn repair_on(&mut self, now: Instant) {
        let Some(replica) = self.replica.as_mut().filter(|it| it.full.is_none()) else { return };
        if replica.repair.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        if let Some(Asked { peer, .. }) = replica.repair.asked.take() {
            replica.repair.fail(peer);
        }
        let pause = self.repair_step(now);
        if let Some(replica) = &mut self.replica {
            replica.repair.due = pause.map(|pause| now + pause);
        }
    }

    /// Returns the time until the next step, if one is to follow by itself.
    #[cold]
    fn repair_step(&mut self, now: Instant) -> Option<Duration> {
        let replica = self.replica.as_mut()?;
        let next = replica.next_to_execute();
        let decided = replica.decided();
        let applied = replica.ledger.applied().0;
        // Consensus may have decided blocks that are not executed yet, and one of them may end the epoch.
        let is_unsettled =
            replica.handover.is_some() || next.is_some_and(|next| next != applied + 1);
        let Participant { repair, history, .. } = replica;
        if history.recent.len() >= UNWRITTEN_MAX || is_unsettled {
            return Some(TICK.times(2));
        }
        if let Some(Queued { decision, source }) = repair.queue.pop_front() {
            return self.take_block(decision, source, now);
        }
        if let Some(pruned) =
            history.pruned().filter(|_| history.catalog.has_lost_pruning()).cloned()
        {
            return Some(self.store_pruned(pruned).map_or(PAUSE.times(20), |()| TICK));
        }
        if let Some(records) = history.replayable(next) {
            let is_reading = self.read_entries(records, Purpose::Replay);
            self.replica.as_mut()?.repair.is_reading = is_reading;
            return (!is_reading).then_some(TICK.times(10));
        }
        let missing = history.catalog.missing(repair.passed + 1, decided).next();
        let ahead = Vec::from_iter(
            repair.progress.iter().filter(|(_, block)| **block > applied).map(|(peer, _)| *peer),
        );
        let was_catching_up = repair.is_catching_up;
        repair.is_catching_up = !(ahead.is_empty() || was_catching_up && missing.is_some());
        if repair.is_catching_up {
            return self.ask_for_blocks(&ahead, applied + 1..u64::MAX, now);
        } else if let Some(blocks) = missing {
            return self.ask_for_missing(blocks, now);
        } else if core::mem::take(&mut repair.has_advanced) {
            self.membership.wake(now + TICK.times(20));
        }
        if core::mem::take(&mut repair.passed) > 0 || history.catalog.last() > applied {
            return Some(PAUSE);
        }
        let record = *history.catalog.damaged().first().filter(|_| self.entries.room() > 0)?;
        self.log(
            Level::Info,
            format!("no block is missing: the damaged record {record} is now void"),
        );
        self.archive(&Archived::Void(record)).then_some(TICK)
    }

    fn ask_for_missing(&mut self, blocks: Range<u64>, now: Instant) -> Option<Duration> {
        let Participant { repair, history, ledger, .. } = self.replica.as_mut()?;
        let mut peers = self.keyring.nodes();
        peers.extend(repair.progress.keys().filter(|peer| self.keyring.slot(**peer).is_none()));
        if peers.iter().any(|peer| self.membership.is_retired(*peer)) {
            peers.clone_from(&self.membership.cluster.voters);
        }
        peers.retain(|peer| *peer != self.id);
        if repair.failures < peers.len() {
            return self.ask_for_blocks(&peers, blocks, now);
        }
        // Blocks whose positions are unknown have no use without the one before.
        repair.passed = match blocks.start > ledger.applied().0 {
            true => u64::MAX - 1,
            false if history.is_in_gap(blocks.start) => blocks.end - 1,
            false => blocks.start,
        };
        repair.failures = 0;
        Some(PAUSE)
    }

    fn ask_for_blocks(
        &mut self,
        peers: &[NodeId],
        blocks: Range<u64>,
        now: Instant,
    ) -> Option<Duration> {
        let repair = &mut self.replica.as_mut()?.repair;
        let peer = peers[repair.turn % peers.len()];
        repair.asked = Some(Asked { peer, first: blocks.start, since: now });
        let count = (blocks.end - blocks.start).min(limits::LEDGER_FETCH_MAX_BLOCKS.into()) as u8;
        self.send(peer, &Exchange::AskBlocks { first: blocks.start, count });
        Some(TIMEOUT + self.round_trip.times(ANSWER_ROUND_TRIPS))
    }

    /// Queues the blocks of a peer, if they were asked for.
    pub(crate) fn take_blocks(&mut self, from: NodeId, first: u64, blocks: &[Bytes], now: Instant) {
        let Some(Participant { repair, .. }) = &mut self.replica else { return };
        let Some(Asked { since, .. }) =
            repair.asked.take_if(|it| it.peer == from && it.first == first)
        else {
            return;
        };
        for (block, number) in blocks.iter().zip(first..) {
            let Some(decision) = Decision::decode(block).ok().filter(|it| it.number() == number)
            else {
                break;
            };
            repair.queue.push_back(Queued { decision, source: Source::Peer(from) });
        }
        let prompt = PROMPT + self.round_trip.times(ANSWER_ROUND_TRIPS);
        match repair.queue.is_empty() {
            true => repair.fail(from),
            false => repair.turn += usize::from(now.since(since) > prompt),
        }
        // Slow enough to leave half of the peer's answers to consensus.
        let interval_ms = 2 * limits::BFT_ALLOWANCE_EVERY_MS / u64::from(limits::BFT_ANSWERS_MAX);
        repair.due = Some(now.max(since + Duration::from_millis(interval_ms)));
    }

    fn take_block(&mut self, decision: Decision, source: Source, now: Instant) -> Option<Duration> {
        let has_room = self.has_room_for(&decision.batch);
        let replica = self.replica.as_mut()?;
        if decision.number() <= replica.history.catalog.pruned() {
            return Some(HURRIED_TICK);
        }
        let is_next = replica.next_to_execute() == Some(decision.number());
        let pause = match source {
            _ if replica.repair.is_catching_up => HURRIED_TICK,
            Source::Peer(_) if !replica.reads.are_waiting() => {
                TICK.times(decision.certificate.signatures.len() as u64 + 1)
            }
            _ => TICK,
        };
        if let Source::Peer(from) = source {
            if replica.history.catalog.find(decision.number()).is_some()
                || !self.verify_block(from, &decision)?
            {
                return Some(pause);
            } else if !has_room {
                self.outputs.push_back(Effect::Exhausted("ledger", NO_ROOM.into()));
                return Some(PAUSE.times(20));
            }
        }
        let replica = self.replica.as_mut()?;
        replica.repair.fetched += u64::from(matches!(source, Source::Peer(_)));
        match &mut replica.bft {
            Some(bft) if is_next => {
                _ = bft.handle_proven(&decision.batch, &decision.certificate, now)
            }
            None if is_next => self.execute(decision, now),
            _ => {
                replica.history.fill(&decision, matches!(source, Source::Disk { is_clean: true }));
                self.keep_block(decision, now);
            }
        }
        Some(pause)
    }

    /// Whether a block is certified by the group that had to decide it.
    fn verify_block(&mut self, from: NodeId, decision: &Decision) -> Option<bool> {
        let replica = self.replica.as_mut()?;
        let block = decision.number();
        let is_placed = block <= replica.decided().max(replica.ledger.applied().0 + 1);
        let keyring = replica.history.keyring(block, &self.membership.founders, &self.keyring);
        let is_good = keyring.filter(|_| is_placed).map(|keyring| decision.verify(keyring).is_ok());
        if let Some(bft) = replica.bft.as_mut().filter(|_| is_good == Some(false)) {
            bft.note_verified(from, false);
        }
        match is_good {
            Some(true) if replica.repair.is_catching_up => replica.repair.has_advanced = true,
            Some(true) => replica.repair.failures = 0,
            _ => replica.repair.fail(from),
        }
        Some(is_good == Some(true))
    }
}
