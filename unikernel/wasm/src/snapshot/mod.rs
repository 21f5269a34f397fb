//! Snapshots: the written chunks of the memory, and a record of all other state.
//!
//! ```text
//! record   magic, versions of the format and the code, the module's digest, the code's fingerprint,
//!          status, fuel used, entry function, registers, frames, stack, globals, tables, dropped segments,
//!          exceptions if the module has tags, pages, the checksum of the chunks, and the digest of it all
//! ```
//!
//! Equal states have equal records, however they were sliced and wherever they ran.

mod calls;
mod restore;

use alloc::vec::Vec;

use base::codec::{DecodeError, Writer};
use crypto::{DIGEST_BYTES, Digest};

pub use restore::Restorer;

use crate::code;
use crate::exceptions::{Exception, Exceptions};
use crate::heap::{self, OutOfMemory};
use crate::instance::{Instance, Stop};
use crate::interpreter::Registers;
use crate::memory::{CHUNK_BYTES, Chunks};

const MAGIC: &[u8; 4] = b"WSNP";
const FORMAT_VERSION: u32 = 2;

/// More than the fields of a record that have a fixed size.
const FIXED_BYTES: usize = 256;

/// A snapshot cannot be made or restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The instance has several modules.
    #[error("an instance with several modules has no snapshots")]
    Linked,
    /// The record is no snapshot, or is damaged.
    #[error("the snapshot is damaged")]
    Damaged,
    /// It has another format, or its module was translated into other code.
    #[error("the snapshot is from another version of the runtime")]
    OtherVersion,
    /// It belongs to another module.
    #[error("the snapshot belongs to another module")]
    OtherModule,
    /// The chunks are not those that the record describes: one is missing, outdated or damaged.
    #[error("the memory does not match the snapshot's digest")]
    WrongChunks,
    /// It describes a state that the module cannot be in.
    #[error("the snapshot has an invalid {0}")]
    Inconsistent(&'static str),
    /// It needs more of this than the limits allow.
    #[error("the snapshot exceeds the limit on {0}")]
    TooLarge(&'static str),
    /// The allocator has no room.
    #[error("not enough free memory for the snapshot")]
    OutOfMemory,
}

impl Instance {
    /// The first selected chunk from index `from` on, and its index. It no longer counts as changed.
    ///
    /// To copy a running instance, take [all](Chunks::All) chunks, then the [changed](Chunks::Changed) ones
    /// in as many rounds as are worthwhile; it may run between any two calls. Then stop running it, take the
    /// changed ones a last time, and [save the state](Instance::save_state). A call hashes at most one chunk.
    pub fn take_chunk(&mut self, which: Chunks, from: u32) -> Option<(u32, &[u8; CHUNK_BYTES])> {
        let (index, bytes) = self.memories[0].take(which, from as usize)?;
        Some((index as u32, bytes))
    }

    /// Hashes up to `count` chunks that have changed since they were last hashed, and tells whether that was
    /// all of them. This spreads the work of [`Instance::digest`] when no chunks are taken.
    pub fn hash_chunks(&mut self, count: usize) -> bool {
        self.memories[0].hash_chunks(count)
    }

    /// The digest of the complete state, which is also the end of its record.
    ///
    /// # Errors
    /// As for [`Instance::save_state`].
    pub fn digest(&mut self) -> Result<Digest, SnapshotError> {
        let record = self.save_state()?;
        record.last_chunk().copied().map(Digest).ok_or(SnapshotError::Damaged)
    }

    /// The record of everything but the chunks. It is valid at every [`Stop`].
    ///
    /// Its size is bounded by the limits on the stack, the call depth and the tables. Chunks that have
    /// changed since they were taken or hashed are hashed now.
    ///
    /// # Errors
    /// If the instance has several modules, or the allocator has no room.
    pub fn save_state(&mut self) -> Result<Vec<u8>, SnapshotError> {
        let [member] = &self.members[..] else { return Err(SnapshotError::Linked) };
        let frames = &self.frames[..self.registers.depth as usize];
        // Dead slots are included: a later frame may cover them, and its record must not differ.
        let stack =
            &self.stack[..self.stack.iter().rposition(|slot| *slot != 0).map_or(0, |i| i + 1)];
        let elements: usize = self.tables.iter().map(|table| 1 + table.elements.len()).sum();
        let words = frames.len() + stack.len() + self.globals.len();
        let others =
            member.dropped.len() + self.exceptions.entries().len() + self.exceptions.bytes();
        let mut record = heap::with_capacity(FIXED_BYTES + 8 * words + 4 * elements + others)?;
        let w = &mut Writer::new(&mut record);
        w.bytes(MAGIC).u32(FORMAT_VERSION).u32(code::VERSION);
        w.bytes(&member.module.digest.0).u64(member.module.fingerprint);
        match self.status {
            Stop::Returned => w.u8(0).u32(0),
            Stop::OutOfFuel => w.u8(1).u32(0),
            Stop::HostCall { import } => w.u8(2).u32(import),
            Stop::Trap(trap) => w.u8(3).u32(trap as u32),
        };
        let Registers { pc, base, depth, progress, acc } = self.registers;
        w.u64(self.fuel_used)
            .u32(self.entry)
            .u32(member.module.position(pc))
            .u32(base)
            .u32(progress)
            .u64(acc)
            .u32(depth);
        for frame in frames {
            w.u32(member.module.position(frame.pc)).u32(frame.base);
        }
        w.u32(stack.len() as u32);
        for word in stack.iter().chain(self.globals.iter()) {
            w.u64(*word);
        }
        for table in &self.tables {
            table.elements.iter().fold(w.u32(table.elements.len() as u32), |w, it| w.u32(*it));
        }
        for dropped in &member.dropped {
            w.bool(*dropped);
        }
        if !member.module.tags.is_empty() {
            write_exceptions(&self.exceptions, w);
        }
        self.memories[0].hash_chunks(usize::MAX);
        w.u32(self.memories[0].pages()).u64(self.memories[0].checksum());
        let digest: [u8; DIGEST_BYTES] = Digest::of(&record).0;
        record.extend_from_slice(&digest);
        Ok(record)
    }
}

fn write_exceptions(exceptions: &Exceptions, w: &mut Writer<'_>) {
    w.u32(exceptions.threshold as u32).u32(exceptions.entries().len() as u32);
    for entry in exceptions.entries() {
        w.bool(entry.is_some());
        if let Some(Exception { tag, payload }) = entry {
            payload.iter().fold(w.u32(*tag), |w, slot| w.u64(*slot));
        }
    }
}

impl From<OutOfMemory> for SnapshotError {
    fn from(_: OutOfMemory) -> SnapshotError {
        SnapshotError::OutOfMemory
    }
}

impl From<DecodeError> for SnapshotError {
    fn from(_: DecodeError) -> SnapshotError {
        SnapshotError::Damaged
    }
}
