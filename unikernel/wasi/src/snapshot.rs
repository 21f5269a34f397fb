//! Snapshots: the chunks of the memory, the blocks of the files, and a record of all other state.
//!
//! ```text
//! record   magic, version, the instance's record, phase, arguments, environment, clocks, random generator,
//!          pending call, meter, log, descriptors, streams, request to the store, inodes, the checksum of the
//!          blocks, and the digest of everything before it
//! ```
//!
//! The record of a pool has a later version. It has a list of workers in place of the instance and its phase,
//! and the state of the pool in front of the digest.
//!
//! Equal states have equal records, however they were sliced and wherever they ran.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use base::Instant;
use crypto::Digest;
use wasm::SnapshotError::{Damaged, OtherVersion};
use wasm::{CHUNK_BYTES, Chunks};

use crate::config::{Limits, StartError};
use crate::files::{Blocks, Files};
use crate::heap;
use crate::pool::{self, PoolChunks};
use crate::process::Process;
use crate::program::Program;
use crate::record::{Loader, Result, Saver, check};
use crate::system::System;
use crate::worker::{Task, Worker};

const MAGIC: &[u8; 4] = b"PSNP";
const FORMAT_VERSION: u64 = 3;
const POOL_FORMAT_VERSION: u64 = 4;

/// The index of the first block of the files. The chunks of the largest memory end here.
const FIRST_BLOCK: u32 = 1 << 20;

impl Process {
    /// The first selected chunk from index `from` on, and its index. It no longer counts as changed.
    ///
    /// Use it as [`wasm::Instance::take_chunk`]. The blocks of the files follow the memory, and the further
    /// instances of a pool follow those.
    pub fn take_chunk(&mut self, which: Chunks, from: u32) -> Option<(u32, &[u8; CHUNK_BYTES])> {
        let System { files, pool, .. } = &mut self.system;
        let has_first = usize::from(self.workers[0].task.slot == 0);
        let (first, others) = self.workers.split_at_mut(has_first);
        if let Some(chunk) = first.first_mut().and_then(|it| it.instance.take_chunk(which, from)) {
            return Some(chunk);
        }
        if let Some((slot, bytes)) =
            files.blocks.take(which, from.saturating_sub(FIRST_BLOCK) as usize)
        {
            return Some((FIRST_BLOCK + slot as u32, bytes));
        }
        pool.take_chunk(has_first == 1, others, which, from)
    }

    /// The total size in bytes of the chunks that [`Chunks::Changed`] selects.
    pub fn changed_bytes(&self) -> u64 {
        let blocks = self.system.files.blocks.changed() * CHUNK_BYTES;
        let memories = self.workers.iter().map(|worker| worker.instance.memory().changed_bytes());
        memories.sum::<u64>() + blocks as u64 + self.system.pool.changed_bytes()
    }

    /// The digest of the complete state, which is also the end of its record.
    ///
    /// # Errors
    /// If the allocator has no room.
    pub fn digest(&mut self, now: Instant) -> Result<Digest> {
        self.save_state(now)?.last_chunk().copied().map(Digest).ok_or(Damaged)
    }

    /// The record of everything but the chunks. It is valid between any two calls, and contains the seed.
    ///
    /// Its size is bounded by the limits. Chunks that have changed since they were taken are hashed now.
    ///
    /// # Errors
    /// If the allocator has no room.
    pub fn save_state(&mut self, now: Instant) -> Result<Vec<u8>> {
        self.system.advance(now);
        let mut saver = Saver::default();
        let s = saver.raw(MAGIC);
        if self.has_pool() {
            self.save_workers(s.number(POOL_FORMAT_VERSION))?;
            self.system.save(s, &Task::default());
            self.save_pool(s);
        } else {
            self.workers[0].save_execution(s.number(FORMAT_VERSION))?;
            self.system.save(s, &self.workers[0].task);
        }
        let digest = Digest::of(s.written());
        s.raw(&digest.0);
        saver.finish()
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.check_workers()?;
        self.system.check()
    }
}

/// Receives the chunks of a snapshot, and then its record. It trusts neither.
pub struct Restorer {
    program: Arc<Program>,
    limits: Limits,
    workers: PoolChunks,
    blocks: Blocks,
}

impl Restorer {
    /// A restorer for a snapshot of a process of `program`. The limits may differ from the original's.
    ///
    /// # Errors
    /// If the limits are invalid, or the program does not fit them.
    pub fn new(
        program: Arc<Program>,
        limits: Limits,
    ) -> core::result::Result<Restorer, StartError> {
        limits.check()?;
        let first = wasm::Restorer::new(program.module().clone(), limits.runtime);
        let workers = PoolChunks::new(first.map_err(StartError::Instance)?, limits.runtime)?;
        Ok(Restorer { program, limits, workers, blocks: Blocks::new(limits.file_bytes) })
    }

    /// Stores and hashes a chunk. A later copy replaces an earlier one. Chunks may come in any order, except
    /// that those of a pool come in the order in which they were taken, or in that of their indices.
    ///
    /// # Errors
    /// If it exceeds a limit, or the allocator has no room.
    pub fn put_chunk(&mut self, index: u32, bytes: &[u8; CHUNK_BYTES]) -> Result<()> {
        if index >= FIRST_BLOCK && !pool::INDICES.contains(&index) {
            self.blocks.restore((index - FIRST_BLOCK) as usize, bytes)
        } else {
            self.workers.put(&self.program, index, bytes)
        }
    }

    /// Checks the record and the chunks, and returns the process. Its clocks go on where they stopped.
    ///
    /// # Errors
    /// If the snapshot is damaged, foreign, impossible or too large.
    pub fn finish(self, record: &[u8], now: Instant) -> Result<Process> {
        let Restorer { program, limits, workers: mut chunks, blocks } = self;
        let (contents, digest) = record.split_last_chunk().ok_or(Damaged)?;
        let mut loader = Loader::new(contents.strip_prefix(MAGIC).ok_or(Damaged)?);
        let l = &mut loader;
        let version = l.number();
        l.is_version_2 = version == 2;
        let has_pool = version == POOL_FORMAT_VERSION;
        if version != FORMAT_VERSION && !l.is_version_2 && !has_pool {
            return l.outcome().and(Err(OtherVersion));
        }
        let mut workers = Vec::new();
        if has_pool {
            workers = Process::load_workers(l, &program, &mut chunks, &limits)?;
        } else {
            let worker = Worker::load_execution(l, chunks.take(&program, 0, 0)?)?;
            heap::push_exactly(&mut workers, worker)?;
        }
        l.outcome().and(check(!workers.is_empty(), "instance"))?;
        let files = Files::new(program.image.clone(), limits.inodes, blocks);
        let mut task = Task::default();
        let system = System::load(l, &mut task, files, &limits, now);
        l.outcome()?;
        let mut process = Process { program, workers, current: 0, system: system?, code: None };
        if has_pool {
            process.load_pool(l)?;
            l.outcome()?;
        } else {
            process.workers[0].task = task;
            process.system.meter.instruction_fuel = process.worker().instance.fuel_used();
        }
        // Hashing comes last: until it is parsed, only the sender bounds the length of the record.
        if !l.is_at_end() || Digest::of(contents) != Digest(*digest) {
            return Err(Damaged);
        }
        process.check().map(|()| process)
    }
}

impl fmt::Debug for Restorer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Restorer({:?})", self.program)
    }
}
