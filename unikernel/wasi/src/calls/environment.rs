//! Arguments, environment, clocks, randomness and the initial memory.

use alloc::vec::Vec;

use wasm::{CHUNK_BYTES, PAGE_BYTES};

use super::{ALLOCATION_FUEL, Arguments, Context, Halt, Outcome};
use crate::errno::Errno;
use crate::heap;

pub(super) const REALTIME: u64 = 0;
pub(super) const MONOTONIC: u64 = 1;
const PROCESS_TIME: u64 = 2;
const THREAD_TIME: u64 = 3;

/// What the monotonic clock shows at first. Go takes 0 for a broken clock, and gives up.
pub(super) const MONOTONIC_START: u64 = 1;

/// Fuel for one block of SHA-256.
const HASH_FUEL: usize = 256;

pub(super) fn args_sizes_get(context: &mut Context<'_>, [_, size, ..]: Arguments) -> Outcome<u64> {
    let strings = heap::copy(&context.system.arguments)?;
    context.write_sizes(&strings, size)
}

pub(super) fn environ_sizes_get(
    context: &mut Context<'_>,
    [_, size, ..]: Arguments,
) -> Outcome<u64> {
    let strings = heap::copy(&context.system.environment)?;
    context.write_sizes(&strings, size)
}

pub(super) fn args_get(context: &mut Context<'_>, [list, buffer, ..]: Arguments) -> Outcome<u64> {
    let strings = heap::copy(&context.system.arguments)?;
    context.write_strings(&strings, list, buffer)
}

pub(super) fn environ_get(
    context: &mut Context<'_>,
    [list, buffer, ..]: Arguments,
) -> Outcome<u64> {
    let strings = heap::copy(&context.system.environment)?;
    context.write_strings(&strings, list, buffer)
}

impl Context<'_> {
    /// Up to `count` bytes: as many as one step may draw.
    pub(super) fn random_bytes(&mut self, count: usize) -> Outcome<Vec<u8>> {
        self.charge(HASH_FUEL);
        let bytes = self.system.random.next();
        Ok(heap::copy(&bytes[..bytes.len().min(count)])?)
    }

    /// Writes the size of the strings, and returns their number.
    fn write_sizes(&mut self, strings: &[u8], size: u64) -> Outcome<u64> {
        self.charge(strings.len());
        self.write(size, &(strings.len() as u32).to_le_bytes())?;
        Ok(strings.iter().filter(|byte| **byte == 0).count() as u64)
    }

    fn write_strings(&mut self, strings: &[u8], list: u64, buffer: u64) -> Outcome<u64> {
        self.charge(strings.len());
        let mut addresses = Vec::new();
        let mut address = buffer;
        for string in strings.split_inclusive(|byte| *byte == 0) {
            heap::push(&mut addresses, (address as u32).to_le_bytes())?;
            address += string.len() as u64;
        }
        self.check(buffer, strings.len() as u64)?;
        self.write(list, addresses.as_flattened())?;
        self.write(buffer, strings)?;
        Ok(0)
    }
}

pub(super) fn clock_res_get(context: &mut Context<'_>, arguments: Arguments) -> Outcome<u64> {
    clock_time_get(context, arguments).map(|_| 1)
}

/// Processor time is fuel, at one nanosecond each, so that it is the same on every machine.
pub(super) fn clock_time_get(context: &mut Context<'_>, [clock, ..]: Arguments) -> Outcome<u64> {
    match clock {
        REALTIME => Ok(context.system.clock.calendar()),
        MONOTONIC => Ok(context.system.clock.monotonic.saturating_add(MONOTONIC_START)),
        PROCESS_TIME | THREAD_TIME => Ok(context.system.meter.fuel_used()),
        _ => Err(Errno::Inval.into()),
    }
}

pub(super) fn random_get(
    context: &mut Context<'_>,
    [buffer, length, ..]: Arguments,
) -> Outcome<u64> {
    context.check(buffer, length)?;
    let done = context.task.call.progress.min(length);
    let bytes = context.random_bytes((length - done) as usize)?;
    context.write(buffer + done, &bytes)?;
    context.task.call.progress = done + bytes.len() as u64;
    if context.task.call.progress < length { Err(Halt::Continue) } else { Ok(0) }
}

/// Restores the first pages of the memory. A step looks at up to 256 chunks, and resets at most one.
pub(super) fn memory_reset(context: &mut Context<'_>, [pages, ..]: Arguments) -> Outcome<u64> {
    context.check(0, pages * PAGE_BYTES)?;
    let count = (pages * PAGE_BYTES) as usize / CHUNK_BYTES;
    let start = count.min(context.task.call.progress as usize);
    let end = count.min(start + 256);
    let done = context.memory.reset_chunk(start..end).map_or(end, |index| index + 1);
    context.charge(ALLOCATION_FUEL as usize);
    context.task.call.progress = done as u64;
    if done < count { Err(Halt::Continue) } else { Ok(0) }
}
