//! Snapshots: the chunks of the memory, the blocks of the files, and a record of all other state.
//!
//! ```text
//! record   magic, version, the instance's record, phase, arguments, environment, clocks, random generator,
//!          pending call, meter, log, descriptors, streams, request to the store, inodes, the checksum of the
//!          blocks, and the digest of everything before it
//! ```
//!
//! Equal states have equal records, however they were sliced and wherever they ran.

use alloc::rc::Rc;
use alloc::vec::Vec;
use core::fmt;

use base::Instant;
use crypto::Digest;
use wasm::SnapshotError::{Damaged, OtherVersion};
use wasm::{CHUNK_BYTES, Chunks, Stop};

use crate::config::{Limits, StartError};
use crate::files::{Blocks, Files};
use crate::process::{Phase, Process};
use crate::program::Program;
use crate::record::{COUNTER_MAX, Loader, Result, Saver, check};
use crate::system::System;

const MAGIC: &[u8; 4] = b"PSNP";
const FORMAT_VERSION: u64 = 3;

/// The index of the first block of the files. The chunks of the largest memory end here.
const FIRST_BLOCK: u32 = 1 << 20;

impl Process {
    /// The first selected chunk from index `from` on, and its index. It no longer counts as changed.
    ///
    /// Use it as [`wasm::Instance::take_chunk`]. The blocks of the files follow the memory.
    pub fn take_chunk(&mut self, which: Chunks, from: u32) -> Option<(u32, &[u8; CHUNK_BYTES])> {
        self.instance.take_chunk(which, from).or_else(|| {
            let from = from.saturating_sub(FIRST_BLOCK) as usize;
            let (slot, bytes) = self.system.files.blocks.take(which, from)?;
            Some((FIRST_BLOCK + slot as u32, bytes))
        })
    }

    /// The total size in bytes of the chunks that [`Chunks::Changed`] selects.
    pub fn changed_bytes(&self) -> u64 {
        let blocks = self.system.files.blocks.changed() * CHUNK_BYTES;
        self.instance.memory().changed_bytes() + blocks as u64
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
        let s = saver.raw(MAGIC).number(FORMAT_VERSION).bytes(&self.instance.save_state()?);
        match self.phase {
            Phase::Initializing => s.tag(0),
            Phase::Running => s.tag(1),
            Phase::Exiting(code) => s.tag(2).number(code.into()),
        };
        self.system.save(s);
        let digest = Digest::of(s.written());
        s.raw(&digest.0);
        saver.finish()
    }

    pub(crate) fn check(&self) -> Result<()> {
        let has_call = matches!(self.phase, Phase::Exiting(_))
            || matches!(self.instance.status(), Stop::HostCall { .. });
        let is_blocked = self.system.call.is_blocked || self.system.store.is_waiting();
        check(has_call || !is_blocked, "pending call")?;
        let has_trapped = matches!(self.instance.status(), Stop::Trap(_));
        check(!has_trapped || self.system.descriptors.end() == 0, "descriptor")?;
        check(self.instance.fuel_used() < COUNTER_MAX, "counter")?;
        self.system.check()
    }
}

/// Receives the chunks of a snapshot, and then its record. It trusts neither.
pub struct Restorer {
    program: Rc<Program>,
    limits: Limits,
    instance: wasm::Restorer,
    blocks: Blocks,
}

impl Restorer {
    /// A restorer for a snapshot of a process of `program`. The limits may differ from the original's.
    ///
    /// # Errors
    /// If the limits are invalid, or the program does not fit them.
    pub fn new(program: Rc<Program>, limits: Limits) -> core::result::Result<Restorer, StartError> {
        limits.check()?;
        let instance = wasm::Restorer::new(program.module().clone(), limits.runtime);
        let instance = instance.map_err(StartError::Instance)?;
        Ok(Restorer { program, limits, instance, blocks: Blocks::new(limits.file_bytes) })
    }

    /// Stores and hashes a chunk. Chunks may come in any order; a later copy replaces an earlier one.
    ///
    /// # Errors
    /// If it exceeds a limit, or the allocator has no room.
    pub fn put_chunk(&mut self, index: u32, bytes: &[u8; CHUNK_BYTES]) -> Result<()> {
        match index.checked_sub(FIRST_BLOCK) {
            Some(slot) => self.blocks.restore(slot as usize, bytes),
            None => self.instance.put_chunk(index, bytes),
        }
    }

    /// Checks the record and the chunks, and returns the process. Its clocks go on where they stopped.
    ///
    /// # Errors
    /// If the snapshot is damaged, foreign, impossible or too large.
    pub fn finish(self, record: &[u8], now: Instant) -> Result<Process> {
        let Restorer { program, limits, instance, blocks } = self;
        let (contents, digest) = record.split_last_chunk().ok_or(Damaged)?;
        let mut loader = Loader::new(contents.strip_prefix(MAGIC).ok_or(Damaged)?);
        let l = &mut loader;
        let version = l.number();
        l.is_version_2 = version == 2;
        if version != FORMAT_VERSION && !l.is_version_2 {
            return l.outcome().and(Err(OtherVersion));
        }
        let instance = instance.finish(l.slice(usize::MAX, "the record"))?;
        let phase = match l.tag() {
            0 => Phase::Initializing,
            1 => Phase::Running,
            2 => Phase::Exiting(l.number().try_into().map_err(|_| Damaged)?),
            _ => return Err(Damaged),
        };
        let files = Files::new(program.image.clone(), limits.inodes, blocks);
        let system = System::load(l, files, &limits, now);
        l.outcome()?;
        let system = system?;
        // Hashing comes last: until it is parsed, only the sender bounds the length of the record.
        if !l.is_at_end() || Digest::of(contents) != Digest(*digest) {
            return Err(Damaged);
        }
        let process = Process { program, instance, phase, system };
        process.check().map(|()| process)
    }
}

impl fmt::Debug for Restorer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Restorer({:?})", self.program)
    }
}
