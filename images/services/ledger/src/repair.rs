//! Completes the entry log in the background.
//!
//! A block that is missing, because it is damaged or the node was away, is fetched from one peer at a time.
//! Its certificate proves it, so one intact copy is enough. Intact blocks behind it are then read from this
//! disk and executed. When nothing is missing any more, the damaged records are declared void.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use base::{Duration, Instant, NodeId, limits};
use bytes::Bytes;
use ledger::{Archived, Decision, Exchange};
use log::Level;
use store::Record;

use crate::storage::Purpose;
use crate::{LedgerService, Participant};

/// After this time, the next peer is asked.
const TIMEOUT: Duration = Duration::from_millis(500);
/// A peer that takes longer loses its turn, so that a Byzantine one cannot set the pace.
const PROMPT: Duration = Duration::from_millis(100);
/// The pause after nobody had a block.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause after each block, and for each signature unless a client waits.
const TICK: Duration = Duration::from_micros(500);
/// The number of blocks that may wait for the disk.
const UNWRITTEN_MAX: usize = 16;

/// The state of the repair.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// When to take the next step; `None` while the disk is read, and when all is done.
    due: Option<Instant>,
    is_reading: bool,
    /// The block that a peer was asked for, and when.
    asked: Option<(u64, Instant)>,
    /// The slot of the peer whose turn it is, and how many in a row have failed.
    peer: usize,
    failures: usize,
    /// Missing blocks up to here wait for the next pass, because nobody had them.
    passed: u64,
    queue: VecDeque<(Decision, Source)>,
    /// The number of blocks that were fetched since the start.
    pub(crate) fetched: u64,
}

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
        (self.is_reading, self.due) = (false, Some(now + TICK));
        for record in records {
            if let Ok(Archived::Decision { decision, is_clean }) =
                Archived::decode(record.kind, &record.payload)
            {
                self.queue.push_back((decision, Source::Disk { is_clean }));
            }
        }
    }

    fn fail(&mut self) {
        self.queue.clear();
        self.peer += 1;
        self.failures += 1;
    }
}

impl Participant {
    /// The number of blocks that this disk is known to lack.
    pub(crate) fn missing_blocks(&self) -> u64 {
        let decided = self.ledger.applied().max(self.bft.log().low());
        self.history.catalog.missing(1, decided.0).map(|it| it.end - it.start).sum()
    }
}

impl LedgerService {
    /// Takes the next step if it is due.
    pub(crate) fn repair_on(&mut self, now: Instant) {
        let Some(replica) = self.replica.as_mut().filter(|it| it.full.is_none()) else { return };
        if replica.repair.due.take_if(|due| *due <= now).is_none() {
            return;
        }
        if replica.repair.asked.take().is_some() {
            replica.repair.fail();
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
        let Participant { repair, history, bft, .. } = replica;
        if history.recent.len() >= UNWRITTEN_MAX {
            return Some(TICK.times(10));
        }
        if let Some((decision, source)) = repair.queue.pop_front() {
            return self.take_block(decision, source, now);
        }
        if let Some(records) = history.replayable(bft.next_to_execute().map(|it| it.0)) {
            let is_reading = self.read_entries(records, Purpose::Replay);
            self.replica.as_mut()?.repair.is_reading = is_reading;
            return (!is_reading).then_some(TICK.times(10));
        }
        let decided = replica.ledger.applied().max(bft.log().low()).0;
        let missing = history.catalog.missing(repair.passed + 1, decided).next();
        if let Some(blocks) = missing {
            return self.ask_for_blocks(blocks, now);
        }
        if core::mem::take(&mut repair.passed) > 0 || history.catalog.last() > bft.executed().0 {
            return Some(PAUSE);
        }
        let record = *history.catalog.damaged().first().filter(|_| self.entries.room() > 0)?;
        self.log(
            Level::Info,
            format!("no block is missing: the damaged record {record} is now void"),
        );
        self.archive(&Archived::Void(record)).then_some(TICK)
    }

    fn ask_for_blocks(&mut self, blocks: Range<u64>, now: Instant) -> Option<Duration> {
        let (repair, replicas) = (&mut self.replica.as_mut()?.repair, self.keyring.size());
        if repair.failures >= replicas - 1 {
            // The rest of the run has no use without its first block.
            (repair.failures, repair.passed) = (0, blocks.end - 1);
            return Some(PAUSE);
        }
        repair.peer += usize::from(self.keyring.slot(self.id) == Some(repair.peer % replicas));
        repair.peer %= replicas;
        repair.asked = Some((blocks.start, now));
        let peer = self.keyring.member(repair.peer)?;
        let count = (blocks.end - blocks.start).min(limits::LEDGER_FETCH_MAX_BLOCKS.into()) as u8;
        self.send(peer, &Exchange::AskBlocks { first: blocks.start, count });
        Some(TIMEOUT)
    }

    /// Queues the blocks of a peer, if they were asked for.
    pub(crate) fn take_blocks(&mut self, from: NodeId, first: u64, blocks: &[Bytes], now: Instant) {
        let Some(Participant { repair, .. }) = &mut self.replica else { return };
        let is_asked = self.keyring.member(repair.peer) == Some(from);
        let Some((_, since)) = repair.asked.take_if(|it| is_asked && it.0 == first) else { return };
        for (block, number) in blocks.iter().zip(first..) {
            let Some(decision) = Decision::decode(block).ok().filter(|it| it.number() == number)
            else {
                break;
            };
            repair.queue.push_back((decision, Source::Peer(from)));
        }
        match repair.queue.is_empty() {
            true => repair.fail(),
            false => repair.peer += usize::from(now.since(since) > PROMPT),
        }
        // Slow enough to leave half of the peer's answers to consensus.
        let interval_ms = 2 * limits::BFT_ALLOWANCE_EVERY_MS / u64::from(limits::BFT_ANSWERS_MAX);
        repair.due = Some(now.max(since + Duration::from_millis(interval_ms)));
    }

    fn take_block(&mut self, decision: Decision, source: Source, now: Instant) -> Option<Duration> {
        let has_room = self.has_room_for(&decision.batch);
        let replica = self.replica.as_mut()?;
        let mut pause = TICK;
        if let Source::Peer(from) = source {
            if !replica.reads.are_waiting() {
                pause = TICK.times(decision.certificate.signatures.len() as u64 + 1);
            }
            if decision.verify(&self.keyring, self.quorums).is_err() {
                replica.bft.note_verified(from, false);
                replica.repair.peer = self.keyring.slot(from)?;
                replica.repair.fail();
                return Some(pause);
            }
            if !has_room {
                self.log(
                    Level::Error,
                    "the ledger partition has no room for missing blocks".into(),
                );
                return None;
            }
            replica.repair.failures = 0;
            replica.repair.fetched += 1;
        }
        if !replica.bft.handle_proven(&decision.batch, &decision.certificate, now) {
            replica.history.fill(&decision, matches!(source, Source::Disk { is_clean: true }));
            self.keep_block(decision);
        }
        Some(pause)
    }
}
