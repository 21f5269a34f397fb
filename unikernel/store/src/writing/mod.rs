//! Writes records: pending jobs are combined to a batch, and after a batch is durable the space of removed
//! records becomes free.

mod compaction;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant, LogIndex};
use block::BlockCompletion;

use self::compaction::{Front, GivenUp};
use histogram::Durations;

use crate::batch::{Anchor, Gathered, Job, Tail};
use crate::error::{Failure, PersistError};
use crate::finding::{Finding, Name, Span};
use crate::hard_state::{HardState, Mark};
use crate::header::Header;
use crate::layout::Layout;
use crate::notes::Notes;
use crate::output::{Record, Status};
use crate::reading::header_damage;
use crate::scan::Ends;
use crate::transfer::{Io, Transfer};
use crate::usage::Usage;

/// The marker is updated when nothing was written for this long.
const MARKER_DELAY: Duration = Duration::from_millis(200);

/// The current activity.
#[derive(Debug)]
enum Activity {
    Idle,
    /// Reading the headers before and after a new front, for compaction.
    ReadingFront {
        first: LogIndex,
        finding: Finding,
    },
    /// Reading the headers before index `first`, because the log is truncated there or was just recovered.
    ReadingTail {
        first: LogIndex,
        finding: Finding,
    },
    /// Writing bodies, headers and marker.
    Writing {
        batch: Batch,
        transfers: Vec<Transfer>,
    },
    /// Making them durable.
    Flushing {
        batch: Batch,
        tag: u64,
    },
}

/// The end of the log.
#[derive(Clone, Copy, Debug)]
struct End {
    last: LogIndex,
    anchor: Anchor,
}

/// The state after a batch is durable.
#[derive(Clone, Copy, Debug)]
struct Batch {
    ticket: Option<u64>,
    /// The first index that it writes, or would write.
    from: LogIndex,
    end: End,
    given_up: GivenUp,
    /// Whether the marker that it writes already covers all of it.
    is_marked: bool,
}

/// The writing half of a running store.
#[derive(Debug)]
pub(crate) struct Writer {
    layout: Layout,
    /// The last written marker: hard state, number of starts, and what was durable before.
    mark: Mark,
    notes: Notes,
    /// The end of the log on the disk.
    durable: End,
    /// Used space, including the batch that is being written.
    usage: Usage,
    /// Upper bound of the used space after all pending writes.
    planned: Usage,
    /// The first record that may still be written: earlier ones are removed, or about to be.
    floor: LogIndex,
    /// The last batch number that was used.
    batch: u64,
    tail: Option<Tail>,
    jobs: VecDeque<Job>,
    /// Requested start of the log, for compaction.
    compaction: Option<LogIndex>,
    /// The new front, if it is known; the next marker contains it.
    front: Option<Front>,
    activity: Activity,
    persisted: VecDeque<u64>,
    marker_due: Option<Instant>,
    counts: Counts,
}

/// Counters since the start.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    batches: u64,
    records: u64,
    flushes: u64,
    /// When the latest flush became due.
    flush_began: Instant,
    flush_durations: Durations,
}

impl Writer {
    /// Creates the writer of a log with these ends.
    pub(crate) fn new(layout: Layout, mark: Mark, notes: Notes, ends: Ends) -> Writer {
        let usage = Usage::new(layout, &mark, ends.first);
        let anchor = Anchor {
            checksum: mark.last_checksum,
            position: mark.last_position,
            term: ends.last.map_or(mark.front_term, |header| header.term),
        };
        Writer {
            layout,
            mark,
            notes,
            durable: End { last: mark.durable_last, anchor },
            usage,
            planned: usage,
            floor: mark.first,
            batch: mark.durable_batch,
            tail: None,
            jobs: VecDeque::new(),
            compaction: None,
            front: None,
            activity: Activity::Idle,
            persisted: VecDeque::new(),
            marker_due: None,
            counts: Counts::default(),
        }
    }

    pub(crate) fn layout(&self) -> Layout {
        self.layout
    }

    /// The first readable record.
    pub(crate) fn first(&self) -> LogIndex {
        self.usage.first
    }

    pub(crate) fn durable_last(&self) -> LogIndex {
        self.durable.last
    }

    /// The durable range of the log.
    pub(crate) fn span(&self) -> Span {
        let Anchor { checksum, position, .. } = self.durable.anchor;
        let last_name = Name { checksum, position };
        Span { first: self.usage.first, last: self.durable.last, last_name }
    }

    /// Whether records that others may be reading are being removed or replaced, or are about to be.
    pub(crate) fn excludes_readers(&self) -> bool {
        let is_cutting = match &self.activity {
            Activity::ReadingFront { .. } => true,
            Activity::ReadingTail { first, .. } => *first <= self.durable.last,
            Activity::Writing { batch, .. } | Activity::Flushing { batch, .. } => {
                batch.from <= self.durable.last || !matches!(batch.given_up, GivenUp::Nothing)
            }
            Activity::Idle => false,
        };
        is_cutting || self.compaction.is_some() || self.front.is_some()
    }

    /// Whether a batch is being written, or prepared with a read: others must not start requests now.
    pub(crate) fn is_writing(&self) -> bool {
        match &self.activity {
            Activity::Idle | Activity::Flushing { .. } => false,
            Activity::ReadingFront { .. }
            | Activity::ReadingTail { .. }
            | Activity::Writing { .. } => true,
        }
    }

    pub(crate) fn room(&self) -> (u64, u64) {
        self.planned.room(self.layout, self.layout.reserve_records()).unwrap_or((0, 0))
    }

    pub(crate) fn flush_durations(&self) -> Durations {
        self.counts.flush_durations
    }

    pub(crate) fn status(&self) -> Status {
        Status {
            first_index: self.usage.first,
            durable_last: self.durable.last,
            slots: self.layout.slots(),
            slots_used: self.planned.slots(),
            body_bytes: self.layout.bodies().bytes(),
            body_bytes_used: self.planned.body_bytes,
            batches: self.counts.batches,
            records: self.counts.records,
            flushes: self.counts.flushes,
            epoch: self.mark.epoch,
            ..Status::default()
        }
    }

    /// Queues a job, if there is space for it.
    pub(crate) fn enqueue(
        &mut self,
        ticket: u64,
        hard_state: Option<HardState>,
        records: Vec<Record>,
    ) -> Result<(), PersistError> {
        if let Some(first) = records.first() {
            assert!(first.index >= self.floor, "compacted records cannot be replaced");
            assert!(
                first.index <= self.planned.last.next(),
                "the records leave a gap after the log"
            );
            let is_next = |pair: &[Record]| pair[0].index.next() == pair[1].index;
            assert!(records.windows(2).all(is_next), "records are consecutive");
            self.planned = self.planned.with(self.layout, &records)?;
        }
        self.jobs.push_back(Job::Write { ticket, hard_state, records });
        Ok(())
    }

    /// Replaces the notes. If nothing else is written until `due`, a marker is written for them.
    pub(crate) fn keep_notes(&mut self, content: Vec<u8>, due: Instant) {
        self.notes.replace(content);
        self.marker_due = Instant::earliest([self.marker_due, Some(due)]);
    }

    pub(crate) fn skip_to_start(&mut self, epoch: u64) {
        self.mark.epoch = self.mark.epoch.max(epoch);
    }

    pub(crate) fn are_notes_durable(&self) -> bool {
        self.notes.are_durable()
    }

    /// Does everything that is possible now. Nothing is removed or replaced during a read.
    pub(crate) fn pump(&mut self, io: &mut Io, is_read: bool) {
        if matches!(self.activity, Activity::Idle) {
            self.begin(is_read);
        }
        match &mut self.activity {
            Activity::Idle => {}
            Activity::ReadingFront { finding, .. } | Activity::ReadingTail { finding, .. } => {
                finding.pump(io);
            }
            Activity::Writing { transfers, .. } => {
                transfers.iter_mut().for_each(|transfer| transfer.pump(io));
            }
            Activity::Flushing { tag, .. } => {
                if *tag == 0 {
                    *tag = io.flush();
                }
            }
        }
    }

    /// Starts a batch if a write is pending, or the read that it depends on.
    fn begin(&mut self, is_read: bool) {
        if !is_read && let Some(first) = self.compaction.take() {
            self.begin_compaction(first);
            if matches!(self.activity, Activity::ReadingFront { .. }) {
                return;
            }
        }
        match self.jobs.front() {
            Some(Job::Write { .. }) => self.begin_batch(is_read),
            Some(Job::Reset { .. }) if is_read => {}
            Some(Job::Reset { index, term }) => {
                let index = *index;
                let term = *term;
                self.jobs.pop_front();
                self.write_reset(index, term);
            }
            None if self.front.is_some() => self.write_batch(),
            None => {}
        }
    }

    /// Starts a batch, or the read of the tail that it depends on.
    fn begin_batch(&mut self, is_read: bool) {
        let writes = self.jobs.iter().take_while(|job| matches!(job, Job::Write { .. }));
        let first = writes.flat_map(Job::records).map(|record| record.index).next();
        if let Some(first) = first {
            let is_cut = first <= self.durable.last;
            if is_cut && is_read {
                return;
            }
            if is_cut {
                self.tail = None;
            }
            if first == self.mark.first {
                let checksum = self.mark.front_checksum;
                let term = self.mark.front_term;
                self.tail = Some(Tail::of_empty(Anchor { checksum, position: 0, term }));
            }
            if self.tail.is_none() {
                let from = Tail::first_needed(self.mark.first, first);
                let last = LogIndex(first.0 - 1);
                let finding = Finding::new(self.layout, self.span(), from, last);
                self.activity = Activity::ReadingTail { first, finding };
                return;
            }
        }
        self.write_batch();
    }

    /// Combines the pending jobs to a batch, and writes it.
    fn write_batch(&mut self) {
        let Gathered { hard_state, ticket, records } = Gathered::take(&mut self.jobs);
        self.mark.hard_state = hard_state.unwrap_or(self.mark.hard_state);
        self.next_mark();
        let mut given_up = GivenUp::Nothing;
        if let Some(front) = self.front.take() {
            self.mark.first = front.first;
            self.mark.front_checksum = front.checksum;
            self.mark.front_term = front.term;
            given_up = GivenUp::Before(front);
        }
        let mut transfers = Vec::from(self.mark.write(self.layout, self.notes.take_due()));
        let from = records.first().map_or(self.durable.last.next(), |record| record.index);
        let mut end = self.durable;
        if let Some(last) = records.last() {
            self.batch += 1;
            let tail = self.tail.as_mut().expect("the tail was read before the batch");
            let body_start = self.usage.body_end(self.layout);
            transfers.extend(tail.write(self.layout, self.batch, body_start, &records));
            self.usage.append(&records);
            end = End { last: last.index, anchor: tail.anchor };
            self.counts.records += records.len() as u64;
        }
        self.counts.batches += 1;
        let batch = Batch { ticket, from, end, given_up, is_marked: records.is_empty() };
        self.activity = Activity::Writing { batch, transfers };
    }

    /// Updates the next marker with what is durable now.
    fn next_mark(&mut self) {
        self.mark.sequence += 1;
        self.mark.durable_batch = self.batch;
        self.mark.durable_last = self.durable.last;
        self.mark.last_position = self.durable.anchor.position;
        self.mark.last_checksum = self.durable.anchor.checksum;
        self.mark.body_end = self.usage.body_end(self.layout);
    }

    /// Handles a completion, if it belongs here.
    pub(crate) fn handle_completion(
        &mut self,
        completion: &BlockCompletion,
        now: Instant,
    ) -> Option<Result<(), Failure>> {
        match &mut self.activity {
            Activity::Idle => return None,
            Activity::ReadingFront { finding, .. } | Activity::ReadingTail { finding, .. } => {
                finding.take(completion)?;
            }
            Activity::Writing { transfers, .. } => {
                transfers.iter_mut().find_map(|transfer| transfer.take(completion))?;
            }
            Activity::Flushing { tag, .. } if *tag == completion.tag => {}
            Activity::Flushing { .. } => return None,
        }
        Some(self.proceed(now))
    }

    /// Starts the next activity if the current one is complete.
    fn proceed(&mut self, now: Instant) -> Result<(), Failure> {
        match core::mem::replace(&mut self.activity, Activity::Idle) {
            Activity::Idle => {}
            Activity::ReadingFront { first, mut finding } => match self.found(&mut finding)? {
                Some(headers) if headers.len() < 2 => {
                    return Err(Failure::Damaged(header_damage(self.layout, first)));
                }
                Some(headers) => self.take_front(first, &headers),
                None => self.activity = Activity::ReadingFront { first, finding },
            },
            Activity::ReadingTail { first, mut finding } => match self.found(&mut finding)? {
                Some(headers) => {
                    self.tail = Some(Tail::of_headers(&headers, first, self.durable.anchor));
                    self.write_batch();
                }
                None => self.activity = Activity::ReadingTail { first, finding },
            },
            Activity::Writing { batch, transfers } if transfers.iter().all(Transfer::is_done) => {
                self.counts.flush_began = now;
                // Tag 0 means that the flush is not issued yet.
                self.activity = Activity::Flushing { batch, tag: 0 };
            }
            Activity::Flushing { batch, .. } => self.settle(batch, now),
            activity @ Activity::Writing { .. } => self.activity = activity,
        }
        Ok(())
    }

    /// The requested headers, if all are available. Damaged slots are left to the reader.
    fn found(&self, finding: &mut Finding) -> Result<Option<Vec<Header>>, Failure> {
        let found = finding.proceed().transpose();
        let damage = |index| Failure::Damaged(header_damage(self.layout, index));
        found.map(|found| found.map(|found| found.headers)).map_err(damage)
    }

    /// A batch is durable. Only now may the space that it frees be overwritten.
    fn settle(&mut self, batch: Batch, now: Instant) {
        self.counts.flushes += 1;
        self.counts.flush_durations.record(now.since(self.counts.flush_began).as_nanos());
        self.durable = batch.end;
        match batch.given_up {
            GivenUp::Nothing => {}
            GivenUp::Before(front) => self.usage.release(self.layout, front.first, front.freed),
            GivenUp::Everything => self.usage.reset(self.layout, batch.end.last),
        }
        self.planned = self.usage;
        for job in &self.jobs {
            match job {
                Job::Write { records, .. } => self.planned.append(records),
                Job::Reset { index, .. } => self.planned.reset(self.layout, *index),
            }
        }
        self.persisted.extend(batch.ticket);
        self.notes.note_durable();
        self.marker_due = match self.notes.are_unwritten() {
            // Without a deadline, theirs has passed during this batch.
            true => self.marker_due.or(Some(now)),
            false => (!batch.is_marked).then(|| now + MARKER_DELAY),
        };
    }

    pub(crate) fn take_persisted(&mut self) -> Option<u64> {
        self.persisted.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.marker_due
    }

    /// Updates the marker if nothing else is being written.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if self.marker_due.is_none_or(|due| now < due) {
            return;
        }
        self.marker_due = None;
        if matches!(self.activity, Activity::Idle) && self.jobs.is_empty() {
            self.write_batch();
        }
    }

    pub(crate) fn check_invariants(&self) {
        self.usage.check_invariants(self.layout);
        self.planned.check_invariants(self.layout);
        assert!(self.floor >= self.usage.first);
    }
}
