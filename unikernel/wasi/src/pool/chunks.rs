//! The chunks of a pool's workers in a snapshot.
//!
//! Each slot has a range of indices. Workers come and go while a process is copied, so one further chunk, the
//! *directory*, has the serial of the worker in each slot. The receiver drops the chunks of a worker that is
//! no longer listed, and the sender offers only those of workers that it has listed.

use alloc::vec::Vec;
use core::ops::Range;

use base::limits::WASI_INSTANCES_MAX;
use wasm::SnapshotError::{Inconsistent, OutOfMemory, TooLarge};
use wasm::{CHUNK_BYTES, Chunks};

use super::Pool;
use crate::heap;
use crate::program::Program;
use crate::record::Result;
use crate::worker::{Slot, Worker};

/// The number of chunks of the largest memory.
const SLOT_CHUNKS: u32 = 1 << 20;
/// The index of the directory. The first worker and the files come before it, and the other workers after it.
pub(crate) const DIRECTORY: u32 = 2 * SLOT_CHUNKS - 1;
/// The indices that only a pool uses.
pub(crate) const INDICES: Range<u32> = DIRECTORY..first_index(WASI_INSTANCES_MAX as Slot + 1);

/// The entry of the directory for a slot is 0 if the slot is empty.
const fn entry(serial: u64) -> u64 {
    serial + 1
}

/// The index of the first chunk of a slot other than 0.
const fn first_index(slot: Slot) -> u32 {
    (slot as u32 + 1) * SLOT_CHUNKS
}

fn entry_of(directory: &[u8; CHUNK_BYTES], slot: Slot) -> u64 {
    u64::from_le_bytes(directory.as_chunks().0[usize::from(slot)])
}

/// Whether a chunk that came under an earlier directory, or before any, still counts under a later one.
pub(crate) fn outlasts(
    index: u32,
    earlier: Option<&[u8; CHUNK_BYTES]>,
    later: &[u8; CHUNK_BYTES],
) -> bool {
    match (index / SLOT_CHUNKS, Slot::try_from((index / SLOT_CHUNKS).saturating_sub(1))) {
        (0, _) => entry_of(later, 0) == entry(0),
        (2.., Ok(slot)) => earlier.is_some_and(|it| entry_of(it, slot) == entry_of(later, slot)),
        _ => true,
    }
}

impl Pool {
    /// The size in bytes of the directory, if it has changed.
    pub(crate) fn changed_bytes(&self) -> u64 {
        u64::from(self.has_directory_changed) * CHUNK_BYTES as u64
    }

    /// As [`Process::take_chunk`](crate::Process::take_chunk), for the directory and the workers after it.
    pub(crate) fn take_chunk<'a>(
        &'a mut self,
        has_first: bool,
        others: &'a mut [Worker],
        which: Chunks,
        from: u32,
    ) -> Option<(u32, &'a [u8; CHUNK_BYTES])> {
        let is_selected = which == Chunks::All || self.has_directory_changed;
        if from <= DIRECTORY && is_selected && !self.directory.is_empty() {
            self.list(has_first, others);
            return Some((DIRECTORY, self.directory.first_chunk()?));
        }
        others.iter_mut().filter(|worker| worker.is_listed).find_map(|worker| {
            let first = first_index(worker.task.slot);
            let (index, bytes) = worker.instance.take_chunk(which, from.saturating_sub(first))?;
            Some((first + index, bytes))
        })
    }

    fn list(&mut self, has_first: bool, others: &mut [Worker]) {
        self.directory.fill(0);
        let entries = self.directory.as_chunks_mut().0;
        if has_first {
            entries[0] = entry(0).to_le_bytes();
        }
        for worker in others {
            entries[usize::from(worker.task.slot)] = entry(worker.serial).to_le_bytes();
            worker.is_listed = true;
        }
        self.has_directory_changed = false;
    }
}

/// The chunks that a [`Restorer`](crate::Restorer) has received for one worker.
struct Received {
    slot: Slot,
    /// The worker's entry in the directory.
    entry: u64,
    chunks: wasm::Restorer,
}

/// The chunks that a [`Restorer`](crate::Restorer) has received for all workers.
pub(crate) struct PoolChunks {
    workers: Vec<Received>,
    /// The limits of each worker. That on the written chunks also applies to all workers together.
    limits: wasm::Limits,
}

impl PoolChunks {
    pub(crate) fn new(
        first: wasm::Restorer,
        limits: wasm::Limits,
    ) -> core::result::Result<PoolChunks, heap::OutOfMemory> {
        let mut workers = Vec::new();
        heap::push_exactly(&mut workers, Received { slot: 0, entry: entry(0), chunks: first })?;
        Ok(PoolChunks { workers, limits })
    }

    /// Stores the directory, or a chunk of a worker.
    pub(crate) fn put(
        &mut self,
        program: &Program,
        index: u32,
        bytes: &[u8; CHUNK_BYTES],
    ) -> Result<()> {
        if index == DIRECTORY {
            return self.follow_directory(program, bytes);
        }
        let slot = (index / SLOT_CHUNKS).saturating_sub(1);
        let worker = self.workers.iter_mut().find(|it| u32::from(it.slot) == slot);
        worker.ok_or(TooLarge("memory"))?.chunks.put_chunk(index % SLOT_CHUNKS, bytes)?;
        let total: u64 = self.workers.iter().map(|it| it.chunks.touched_bytes()).sum();
        if total <= self.limits.touched_bytes { Ok(()) } else { Err(TooLarge("touched memory")) }
    }

    fn follow_directory(&mut self, program: &Program, directory: &[u8; CHUNK_BYTES]) -> Result<()> {
        let listed = |slot: Slot| entry_of(directory, slot);
        self.workers.retain(|it| it.entry == listed(it.slot));
        for slot in (1..=WASI_INSTANCES_MAX as Slot).filter(|slot| listed(*slot) > 0) {
            if self.workers.iter().all(|it| it.slot != slot) {
                let chunks = self.no_chunks(program)?;
                heap::push(&mut self.workers, Received { slot, entry: listed(slot), chunks })?;
            }
        }
        Ok(())
    }

    fn no_chunks(&self, program: &Program) -> Result<wasm::Restorer> {
        wasm::Restorer::new(program.module().clone(), self.limits).map_err(|_| OutOfMemory)
    }

    /// The chunks of a worker. One that was added after the last directory has not run yet, and has none.
    pub(crate) fn take(
        &mut self,
        program: &Program,
        slot: Slot,
        serial: u64,
    ) -> Result<wasm::Restorer> {
        match self.workers.iter().position(|it| (it.slot, it.entry) == (slot, entry(serial))) {
            Some(index) => Ok(self.workers.swap_remove(index).chunks),
            None if slot > 0 => self.no_chunks(program),
            None => Err(Inconsistent("instance")),
        }
    }
}
