//! Builds an instance from a snapshot, which it does not trust.

use alloc::sync::Arc;

use base::codec::Reader;
use crypto::Digest;

use super::SnapshotError::{self, Damaged, Inconsistent, TooLarge};
use super::{FORMAT_VERSION, MAGIC, calls};
use crate::code;
use crate::exceptions::{Exception, Exceptions};
use crate::heap;
use crate::instance::{Instance, InstantiateError, Stop};
use crate::interpreter::{Frame, Registers};
use crate::limits::Limits;
use crate::memory::CHUNK_BYTES;
use crate::module::{Mode, Module};
use crate::trap::Trap;
use crate::types::Value;

type Result<T> = core::result::Result<T, SnapshotError>;

/// Receives the chunks of a snapshot, and then its record.
#[derive(Debug)]
pub struct Restorer(Instance);

impl Restorer {
    /// A restorer for a snapshot of an instance of `module`. The limits may differ from the original's.
    ///
    /// # Errors
    /// As for [`Instance::new`].
    pub fn new(
        module: Arc<Module>,
        limits: Limits,
    ) -> core::result::Result<Restorer, InstantiateError> {
        Instance::new(module, limits).map(Restorer)
    }

    /// Stores and hashes a chunk. Chunks may come in any order; a later copy replaces an earlier one.
    ///
    /// # Errors
    /// If it exceeds a limit on the memory, or the allocator has no room.
    pub fn put_chunk(&mut self, index: u32, bytes: &[u8; CHUNK_BYTES]) -> Result<()> {
        self.0.memories[0].restore(index as usize, bytes).map_err(|trap| match trap {
            Trap::OutOfMemory => SnapshotError::OutOfMemory,
            Trap::MemoryLimit => TooLarge("touched memory"),
            _ => TooLarge("memory"),
        })
    }

    /// The total size in bytes of the chunks that it has.
    pub fn touched_bytes(&self) -> u64 {
        self.0.memory().touched_bytes()
    }

    /// Checks the record and the chunks, and returns the instance, stopped as the original was.
    ///
    /// # Errors
    /// If the snapshot is damaged, foreign, impossible or too large.
    pub fn finish(self, record: &[u8]) -> Result<Instance> {
        let Restorer(mut instance) = self;
        let (contents, digest) = record.split_last_chunk().ok_or(Damaged)?;
        let mut reader = Reader::new(contents);
        let r = &mut reader;
        if r.bytes(MAGIC.len())? != MAGIC {
            return Err(Damaged);
        }
        if (r.u32()?, r.u32()?) != (FORMAT_VERSION, code::VERSION) {
            return Err(SnapshotError::OtherVersion);
        }
        if Digest::decode(r)? != instance.module().digest {
            return Err(SnapshotError::OtherModule);
        }
        if r.u64()? != instance.module().fingerprint {
            return Err(SnapshotError::OtherVersion);
        }
        // Hashing comes last: until it is parsed, only the sender bounds the length of the record.
        read_calls(&mut instance, r)?;
        read_globals(&mut instance, r)?;
        read_tables(&mut instance, r)?;
        read_segments(&mut instance, r)?;
        if !instance.module().tags.is_empty() {
            instance.exceptions = read_exceptions(instance.module(), &instance.limits, r)?;
        }
        let pages = r.u32()?;
        let chunks = r.u64()?;
        reader.finish()?;
        if Digest::of(contents) != Digest(*digest) {
            return Err(Damaged);
        }
        let memory = &mut instance.memories[0];
        let growth = pages.checked_sub(memory.pages()).ok_or(Inconsistent("memory size"))?;
        memory.grow(growth).ok_or(TooLarge("memory"))?;
        if !memory.is_within_bounds() || memory.checksum() != chunks {
            return Err(SnapshotError::WrongChunks);
        }
        let slots = calls::check(&instance)?;
        make_room(&mut instance, slots, 0)?;
        Ok(instance)
    }
}

fn make_room(instance: &mut Instance, slots: usize, calls: usize) -> Result<()> {
    instance.make_room(slots, calls).map_err(|trap| match trap {
        Trap::OutOfMemory => SnapshotError::OutOfMemory,
        _ => TooLarge("the stack"),
    })
}

/// Reads the length of a list, which must not be more than the record can hold.
fn length(r: &mut Reader<'_>, item_bytes: usize) -> Result<usize> {
    let length = r.u32()? as usize;
    if length <= r.remaining() / item_bytes { Ok(length) } else { Err(Damaged) }
}

fn read_calls(instance: &mut Instance, r: &mut Reader<'_>) -> Result<()> {
    let module = instance.module().clone();
    let address = |position| module.address(position).ok_or(Inconsistent("program counter"));
    instance.status = match (r.u8()?, r.u32()?) {
        (0, 0) => Stop::Returned,
        (1, 0) => Stop::OutOfFuel,
        (2, import) => Stop::HostCall { import },
        (3, trap) => Stop::Trap(Trap::ALL.get(trap as usize).ok_or(Damaged)?.0),
        _ => return Err(Damaged),
    };
    instance.fuel_used = r.u64()?;
    instance.entry = r.u32()?;
    instance.registers = Registers {
        pc: address(r.u32()?)?,
        base: r.u32()?,
        progress: r.u32()?,
        acc: r.u64()?,
        depth: 0,
    };
    let depth = length(r, 8)?;
    make_room(instance, 0, depth)?;
    instance.registers.depth = depth as u32;
    for frame in &mut instance.frames[..depth] {
        *frame = Frame { pc: address(r.u32()?)?, base: r.u32()? };
    }
    let slots = length(r, 8)?;
    make_room(instance, slots.saturating_sub(code::WINDOW), 0)?;
    for slot in &mut instance.stack[..slots] {
        *slot = r.u64()?;
    }
    // Otherwise two records would describe one state.
    if instance.stack[..slots].last() == Some(&0) { Err(Damaged) } else { Ok(()) }
}

fn read_globals(instance: &mut Instance, r: &mut Reader<'_>) -> Result<()> {
    let module = instance.module().clone();
    for (index, ty) in module.globals.iter().flat_map(|it| it.slots().map(|slot| (slot, it.ty))) {
        let bits = r.u64()?;
        let value = Value::from_bits(ty.value, bits);
        let may_hold_it = ty.is_mutable || bits == instance.globals[index];
        if !may_hold_it || value.to_bits() != bits || !instance.is_valid(value) {
            return Err(Inconsistent("global"));
        }
        instance.globals[index] = bits;
    }
    Ok(())
}

fn read_tables(instance: &mut Instance, r: &mut Reader<'_>) -> Result<()> {
    for index in 0..instance.tables.len() {
        let ty = instance.tables[index].ty;
        let size = length(r, 4)?;
        if !(ty.bounds.min..=ty.bounds.max.unwrap_or(u32::MAX)).contains(&(size as u32)) {
            return Err(Inconsistent("table size"));
        }
        if size - ty.bounds.min as usize > instance.spare_elements() {
            return Err(TooLarge("table elements"));
        }
        instance.tables[index].elements.extend_to(size)?;
        for position in 0..size {
            let element = r.u32()?;
            if !instance.is_valid(Value::from_bits(ty.element, element.into())) {
                return Err(Inconsistent("table element"));
            }
            instance.tables[index].elements[position] = element;
        }
    }
    Ok(())
}

fn read_segments(instance: &mut Instance, r: &mut Reader<'_>) -> Result<()> {
    let member = &mut instance.members[0];
    for (dropped, segment) in member.dropped.iter_mut().zip(&member.module.segments) {
        *dropped = r.bool()?;
        if matches!(segment.mode, Mode::Dropped) && !*dropped {
            return Err(Inconsistent("segment"));
        }
    }
    Ok(())
}

fn read_exceptions(module: &Module, limits: &Limits, r: &mut Reader<'_>) -> Result<Exceptions> {
    let within = |bytes| {
        (bytes <= Exceptions::bytes_max(limits)).then_some(bytes).ok_or(TooLarge("the stack"))
    };
    let mut exceptions = Exceptions::default();
    exceptions.threshold = within(r.u32()? as usize)?;
    let count = length(r, 1)?;
    within(count * Exception::MIN_BYTES)?;
    for _ in 0..count {
        exceptions.push(r.bool()?.then(|| read_exception(module, r)).transpose()?)?;
        within(exceptions.bytes())?;
    }
    Ok(exceptions)
}

fn read_exception(module: &Module, r: &mut Reader<'_>) -> Result<Exception> {
    let tag = r.u32()?;
    if tag as usize >= module.tags.len() {
        return Err(Inconsistent("exception"));
    }
    let slots = module.payload_slots(tag as usize);
    let mut payload = heap::with_capacity(slots)?;
    for _ in 0..slots {
        payload.push(r.u64()?);
    }
    Ok(Exception { tag, payload })
}
