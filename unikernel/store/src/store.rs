//! The public interface of the store, and its states.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Instant, LogIndex, Term};
use block::BlockCompletion;
use histogram::Durations;
use pool::Pool;

use crate::error::{
    CompactError, Failure, PersistError, ReadError, RepairError, ResetError, SnapshotError,
};
use crate::hard_state::HardState;
use crate::layout::{Config, ConfigError};
use crate::moving::{End, Moving};
use crate::output::{Output, Record, Status};
use crate::ready::Ready;
use crate::recovery::{Outcome, Recovery};
use crate::snapshot::{SnapshotMeta, SnapshotWriter, StoredSnapshot};
use crate::transfer::Io;
use crate::volume::Volume;

/// See the crate.
#[derive(Debug)]
pub struct Store {
    pub(crate) config: Config,
    pub(crate) io: Io,
    state: State,
    /// Whether the store has moved since it was created.
    has_moved: bool,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
enum State {
    Recovering(Box<Recovery>),
    /// Moving to the new space of a disk that has grown.
    Moving(Box<Moving>),
    Ready(Box<Ready>),
    Failed,
}

impl Store {
    /// Creates a store, which starts by reading the disk. `pool` is used for its requests only; the larger
    /// its buffers, the fewer requests.
    ///
    /// # Errors
    /// If the disk is too small.
    pub fn new(config: Config, pool: Pool) -> Result<Store, ConfigError> {
        let empty = Volume::of_empty_disk(&config)?;
        let mut io = Io::new(pool);
        io.extensions = crate::extensions::Extensions::of(&config, empty.layout());
        let recovery = Recovery::start(empty, &config, &mut io);
        Ok(Store {
            config,
            io,
            state: State::Recovering(Box::new(recovery)),
            has_moved: false,
            outputs: VecDeque::new(),
        })
    }

    /// For a reader whose disk is in use by a node: whatever that has written after the hard state was read
    /// is no sign of damage. It must be called first, and the writes of this store must not reach the disk.
    pub fn expect_later_writes(&mut self) {
        if let State::Recovering(recovery) = &mut self.state {
            recovery.is_in_use = true;
        }
    }

    /// Writes a hard state, records, or both, after all previous writes. The write is atomic, if there are no
    /// more than 1024 records. Records are consecutive; they replace everything in the log from the first of
    /// them on. Writes that arrive while the disk is busy are combined, with a single flush.
    ///
    /// # Errors
    /// If the disk is full, or the store has stopped; then nothing has changed.
    ///
    /// # Panics
    /// If the records are not consecutive, leave a gap after the log, or replace compacted ones.
    pub fn persist(
        &mut self,
        ticket: u64,
        hard_state: Option<HardState>,
        records: Vec<Record>,
    ) -> Result<(), PersistError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(PersistError::NotReady);
        };
        ready.writer.enqueue(ticket, hard_state, records)?;
        self.pump();
        Ok(())
    }

    /// Replaces the notes, which the next start finds in [`crate::Recovered::notes`]. They are written with
    /// the next batch, or at `due` if there is none until then. Does nothing unless the store is ready.
    ///
    /// # Panics
    /// If they are longer than [`crate::NOTES_MAX_BYTES`].
    pub fn keep_notes(&mut self, notes: Vec<u8>, due: Instant) {
        if let State::Ready(ready) = &mut self.state {
            ready.writer.keep_notes(notes, due);
        }
    }

    /// Raises the number of this start, from the next write on.
    pub fn skip_to_start(&mut self, epoch: u64) {
        if let State::Ready(ready) = &mut self.state {
            ready.writer.skip_to_start(epoch);
        }
    }

    /// Whether the latest notes are durable.
    pub fn are_notes_durable(&self) -> bool {
        matches!(&self.state, State::Ready(ready) if ready.writer.are_notes_durable())
    }

    /// Reads records from `from` on: about `max_bytes`, at least one record. The result is an output with
    /// this `id`.
    ///
    /// # Errors
    /// If there is no such durable record.
    pub fn read(
        &mut self,
        id: u64,
        from: LogIndex,
        to: LogIndex,
        max_bytes: usize,
    ) -> Result<(), ReadError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(ReadError::NotReady);
        };
        let to = to.min(ready.writer.durable_last());
        if from < ready.writer.first() || from > to {
            return Err(ReadError::Absent);
        }
        ready.reader.read(id, from, to, max_bytes);
        self.pump();
        Ok(())
    }

    /// Verifies all data of the records from `from` on: about `max_bytes`, at least one record.
    /// [`Output::Scrubbed`] reports the progress.
    ///
    /// # Errors
    /// If there is no such durable record.
    pub fn scrub(&mut self, from: LogIndex, max_bytes: usize) -> Result<(), ReadError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(ReadError::NotReady);
        };
        let to = ready.writer.durable_last();
        if from < ready.writer.first() || from > to {
            return Err(ReadError::Absent);
        }
        ready.reader.scrub(from, to, max_bytes);
        self.pump();
        Ok(())
    }

    /// Overwrites a damaged record with an intact copy. [`Output::Repaired`] follows when it is durable, or
    /// [`Output::NotRepaired`] if the copy does not match the damaged record.
    ///
    /// # Errors
    /// If there is no such durable record, or too many repairs are pending; then nothing has changed.
    pub fn repair(&mut self, record: Record) -> Result<(), RepairError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(RepairError::NotReady);
        };
        if record.index < ready.writer.first() || record.index > ready.writer.durable_last() {
            return Err(RepairError::Absent);
        }
        if !ready.reader.repair(record) {
            return Err(RepairError::Busy);
        }
        self.pump();
        Ok(())
    }

    /// Compacts the log: removes the records before `first`, now or soon. They can no longer be read, and
    /// their space is free as soon as that is durable. Removing records again has no effect.
    ///
    /// A log that reaches back to the index of the previous snapshot survives the loss of the newest one.
    ///
    /// # Errors
    /// If the records to be removed are not covered by the durable snapshot (for stores with snapshots), are
    /// not all durable, or are about to be replaced; then nothing has changed.
    pub fn compact(&mut self, first: LogIndex) -> Result<(), CompactError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(CompactError::NotReady);
        };
        let installed = ready.snapshot_writer.installed();
        let index = installed.map_or(LogIndex(0), |installed| installed.head.meta.index);
        if self.config.has_snapshots && first > index.next() {
            return Err(CompactError::BeyondSnapshot);
        }
        ready.writer.compact(first)?;
        self.pump();
        Ok(())
    }

    /// Empties the log after all previous writes: it ends at `index`, as if its last record had been there
    /// with this `term`, and continues with the next index. Use this for a snapshot from another node; a log
    /// that contains the snapshot's record is kept instead. The reset is durable when the next
    /// [`Store::persist`] is, which may be empty.
    ///
    /// # Errors
    /// If the durable snapshot does not end with that record; then nothing has changed.
    pub fn reset_log(&mut self, index: LogIndex, term: Term) -> Result<(), ResetError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(ResetError::NotReady);
        };
        let installed = ready.snapshot_writer.installed();
        let is_its = |meta: &SnapshotMeta| meta.index == index && meta.term == term;
        if !installed.is_some_and(|installed| is_its(&installed.head.meta)) {
            return Err(ResetError::NoSuchSnapshot);
        }
        ready.writer.reset(index, term);
        self.pump();
        Ok(())
    }

    /// Starts to write a snapshot. The current one stays valid meanwhile.
    ///
    /// # Errors
    /// If the current one is at least as recent, another is being written, or the configuration is too large.
    pub fn begin_snapshot(&mut self, meta: SnapshotMeta) -> Result<(), SnapshotError> {
        self.change_snapshot(|writer| writer.begin(meta))
    }

    /// Appends data of any size to the snapshot. [`Output::SnapshotStored`] reports the progress.
    ///
    /// # Errors
    /// If no snapshot is being written, the queue is full, or the snapshot does not fit on the disk.
    pub fn append_snapshot(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.change_snapshot(|writer| writer.append(bytes))
    }

    /// Completes the snapshot, after all of its data was appended. [`Output::SnapshotDurable`] follows when
    /// it is durable, and the current one.
    ///
    /// # Errors
    /// If no snapshot is being written.
    pub fn finish_snapshot(&mut self) -> Result<(), SnapshotError> {
        self.change_snapshot(SnapshotWriter::finish)
    }

    /// Discards the snapshot that is being written.
    ///
    /// # Errors
    /// If no snapshot is being written, or it is already being completed: then it becomes the current one.
    pub fn abandon_snapshot(&mut self) -> Result<(), SnapshotError> {
        self.change_snapshot(SnapshotWriter::abandon)
    }

    /// Replaces a damaged current snapshot with the previous one, or with none, if the log reaches back that
    /// far. Nothing is written; the next snapshot overwrites the damaged one.
    ///
    /// # Errors
    /// If the log does not reach back that far, or another snapshot is being written; then nothing has
    /// changed.
    pub fn fall_back(&mut self) -> Result<Option<StoredSnapshot>, SnapshotError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(SnapshotError::NotReady);
        };
        let first = ready.writer.first();
        ready.snapshot_writer.fall_back(first)
    }

    /// Allows the replacement of a damaged current snapshot by another one of the same record, from another
    /// node. Use this if [`Store::fall_back`] fails.
    pub fn doubt_snapshot(&mut self) {
        if let State::Ready(ready) = &mut self.state {
            ready.snapshot_writer.doubt();
        }
    }

    /// Converts a disk of format 3 to format 4, in place and during operation. After a crash the disk is in
    /// one of the two formats, with all data. [`Status::format`] shows when the conversion is complete; from
    /// then on versions that only support format 3 reject the disk. Does nothing on a disk of format 4, or
    /// before the store is ready.
    pub fn convert(&mut self) {
        if let State::Ready(ready) = &mut self.state {
            ready.convert(&self.config.others);
            self.pump();
        }
    }

    fn change_snapshot(
        &mut self,
        change: impl FnOnce(&mut SnapshotWriter) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(SnapshotError::NotReady);
        };
        change(&mut ready.snapshot_writer)?;
        self.pump();
        Ok(())
    }

    /// Reads the current snapshot from `offset` on: at least one byte, at most `max_bytes`, and not beyond
    /// the next multiple of [`crate::SNAPSHOT_BLOCK_BYTES`]. The result is an output with this `id`.
    ///
    /// # Errors
    /// If there is no snapshot, it ends before `offset`, or too many reads are pending.
    pub fn read_snapshot(
        &mut self,
        id: u64,
        offset: u64,
        max_bytes: usize,
    ) -> Result<(), ReadError> {
        self.ask_for_snapshot(id, None, (offset, max_bytes))
    }

    /// Like [`Store::read_snapshot`], for the snapshot that ends at `index`, as long as it exists: until the
    /// second next one is started. After that the newest one is read; [`Output::SnapshotRead`] contains its
    /// metadata.
    ///
    /// # Errors
    /// If there is no snapshot, it ends before `offset`, or too many reads are pending.
    pub fn read_snapshot_of(
        &mut self,
        id: u64,
        index: LogIndex,
        offset: u64,
        max_bytes: usize,
    ) -> Result<(), ReadError> {
        self.ask_for_snapshot(id, Some(index), (offset, max_bytes))
    }

    fn ask_for_snapshot(
        &mut self,
        id: u64,
        index: Option<LogIndex>,
        part: (u64, usize),
    ) -> Result<(), ReadError> {
        let State::Ready(ready) = &mut self.state else {
            return Err(ReadError::NotReady);
        };
        ready.snapshot_reader.enqueue(id, index, part, &ready.snapshot_writer)?;
        self.pump();
        Ok(())
    }

    /// Handles the completion of a request.
    pub fn handle_completion(&mut self, completion: BlockCompletion, now: Instant) {
        let result = match &mut self.state {
            State::Recovering(recovery) => {
                recovery.handle_completion(&completion, &self.config, &mut self.io)
            }
            // Even if nobody waits for it any more: a failed flush may have lost other writes.
            State::Moving(_) | State::Ready(_) if completion.result.is_err() => {
                completion.result.map_err(Failure::Io)
            }
            State::Moving(moving) => moving.handle_completion(&completion, now),
            State::Ready(ready) => ready.handle_completion(&completion, now),
            State::Failed => Ok(()),
        };
        // Returns the buffer before the next request needs one.
        drop(completion);
        match result {
            Ok(()) => self.pump(),
            Err(failure) => self.fail(failure),
        }
    }

    /// Call this when the deadline from [`Store::poll_timeout`] has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let State::Ready(ready) = &mut self.state {
            ready.writer.handle_timeout(now);
            self.pump();
        }
    }

    /// When [`Store::handle_timeout`] must be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            State::Ready(ready) => ready.writer.poll_timeout(),
            State::Recovering(_) | State::Moving(_) | State::Failed => None,
        }
    }

    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        let request = self.io.requests.pop_front().map(Output::Request);
        request.or_else(|| self.outputs.pop_front())
    }

    /// Free space for records with payload: number of records, and size of their bodies.
    pub fn room(&self) -> (u64, u64) {
        match &self.state {
            State::Ready(ready) => ready.writer.room(),
            State::Recovering(_) | State::Moving(_) | State::Failed => (0, 0),
        }
    }

    /// The current status.
    pub fn status(&self) -> Status {
        match &self.state {
            State::Ready(ready) => ready.status(),
            State::Recovering(_) | State::Moving(_) | State::Failed => Status::default(),
        }
    }

    /// How long the flushes of the log have taken.
    pub fn flush_durations(&self) -> Durations {
        match &self.state {
            State::Ready(ready) => ready.writer.flush_durations(),
            State::Recovering(_) | State::Moving(_) | State::Failed => Durations::default(),
        }
    }

    /// Does everything that is possible now.
    fn pump(&mut self) {
        match &mut self.state {
            State::Recovering(recovery) => {
                recovery.pump(&mut self.io);
                if let Some(outcome) = recovery.take_result() {
                    self.take_recovered(outcome);
                }
            }
            State::Moving(moving) => {
                moving.pump(&mut self.io);
                if moving.is_ended() {
                    self.end_move();
                }
            }
            State::Ready(ready) => ready.pump(&mut self.io, &mut self.outputs),
            State::Failed => {}
        }
    }

    /// Recovery is complete: the store is ready, unless it can move to a larger partition.
    fn take_recovered(&mut self, outcome: Outcome) {
        let Outcome { mut recovered, volume, writer, snapshots } = outcome;
        recovered.has_moved = self.has_moved;
        let target = volume.grown(&self.config);
        let ready = Ready::new(volume, writer, snapshots);
        match target {
            Some(target) => {
                self.state = State::Moving(Box::new(Moving::start(recovered, ready, target)));
                self.pump();
            }
            None => {
                self.outputs.push_back(Output::Recovered(recovered));
                self.state = State::Ready(Box::new(ready));
            }
        }
    }

    /// After a successful move the store is recovered from its new partition, as at any start; otherwise it
    /// continues in the old one.
    fn end_move(&mut self) {
        let State::Moving(moving) = core::mem::replace(&mut self.state, State::Failed) else {
            return;
        };
        self.state = match moving.end() {
            End::Moved => {
                self.has_moved = true;
                let empty =
                    Volume::of_empty_disk(&self.config).expect("the layout was valid before");
                State::Recovering(Box::new(Recovery::start(empty, &self.config, &mut self.io)))
            }
            End::Stayed(stayed) => {
                let (recovered, ready) = *stayed;
                self.outputs.push_back(Output::Recovered(recovered));
                State::Ready(Box::new(ready))
            }
        };
    }

    /// Stops the store, and drops all pending work (pitfall 18: a failed flush is not retried).
    fn fail(&mut self, failure: Failure) {
        self.state = State::Failed;
        self.io.requests.clear();
        self.outputs.push_back(Output::Failed(failure));
    }

    /// Checks the invariants that must hold between calls.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    pub fn check_invariants(&self) {
        if let State::Ready(ready) = &self.state {
            ready.writer.check_invariants();
            ready.snapshot_writer.check_invariants();
        }
    }
}
