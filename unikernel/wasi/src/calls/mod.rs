//! The functions that a program calls, and what they share: its memory, fuel and blocking.
//!
//! A call that cannot finish at once is entered again with the same arguments. The program does not run in
//! between, so only [`Call`] has to say how far it has come.

mod descriptors;
mod directories;
mod environment;
mod keys;
mod keyvalue;
mod metadata;
mod names;
mod paths;
mod poll;
mod pool;
mod table;
mod transfer;

use alloc::vec::Vec;

pub(crate) use table::{FUNCTIONS, Function};
use wasm::{CHUNK_BYTES, Memory, Trap};

use crate::errno::{Errno, require};
use crate::heap::{self, OutOfMemory};
use crate::rights::Rights;
use crate::system::System;
use crate::worker::{Call, Task};

/// Fuel for entering a call.
const ENTRY_FUEL: u64 = 128;

/// Fuel for allocating a chunk or block, as in the runtime, and for freeing a block.
const ALLOCATION_FUEL: u64 = 256;
const RELEASE_FUEL: u64 = 32;

/// Fuel for a search in a sorted table.
const SEARCH_FUEL: usize = 64;

/// Bytes to or from the memory for one unit of fuel. Most are copied twice.
const BYTES_PER_FUEL: usize = 16;

/// The bits of the arguments, extended with zeros, so that sums of addresses and lengths cannot overflow.
pub(crate) type Arguments = [u64; 9];

/// Why a call has no result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Halt {
    Error(Errno),
    /// It has done a step, and can do the next one right away.
    Continue,
    /// It waits for the owner, for bandwidth or for its deadline.
    Block,
    Trap(Trap),
    Exit(u32),
}

type Outcome<T> = Result<T, Halt>;

/// One step of a call.
pub(crate) struct Context<'a> {
    memory: &'a mut Memory,
    task: &'a mut Task,
    system: &'a mut System,
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        memory: &'a mut Memory,
        task: &'a mut Task,
        system: &'a mut System,
    ) -> Context<'a> {
        Context { memory, task, system }
    }

    /// Enters a function, or else closes the highest descriptor of a program that has ended.
    pub(crate) fn enter(
        mut self,
        function: Option<&Function>,
        arguments: Arguments,
    ) -> Outcome<()> {
        let call = self.task.call;
        let now = self.system.clock.monotonic;
        let began = if call.has_begun { call.began } else { now };
        self.task.call = Call {
            has_begun: true,
            began,
            progress: call.progress,
            cursor: call.cursor,
            deadline: u64::MAX,
            ..Call::default()
        };
        self.system.streams.has_changed = false;
        let touched = self.memory.touched_bytes();
        let blocks = self.system.files.blocks.used();
        let outcome = match function {
            Some(function) => self.call(function, arguments),
            None => self.close(self.system.descriptors.end() as u64 - 1),
        };
        let chunks = (self.memory.touched_bytes() - touched) / CHUNK_BYTES as u64;
        let System { meter, files, .. } = self.system;
        let call = &mut self.task.call;
        let used = files.blocks.used();
        let allocated = used.saturating_sub(blocks) as u64;
        let freed = blocks.saturating_sub(used) as u64;
        meter.call_fuel +=
            ENTRY_FUEL + ALLOCATION_FUEL * (chunks + allocated) + RELEASE_FUEL * freed;
        if outcome == Err(Halt::Block) {
            let delay = meter.bandwidth.delay().unwrap_or(u64::MAX);
            call.is_blocked = true;
            call.deadline = call.deadline.min(now.saturating_add(delay));
        }
        outcome
    }

    fn call(&mut self, function: &Function, arguments: Arguments) -> Outcome<()> {
        let mut first = None;
        // Checked first, so that a call that fails with `EFAULT` has had no effect.
        for (letter, address) in function.parameters.iter().zip(arguments) {
            if letter.is_ascii_digit() {
                self.check(address, u64::from(letter - b'0'))?;
                first.get_or_insert((address, usize::from(letter - b'0')));
            }
        }
        if function.rights != 0 {
            self.permit(arguments[0], function.rights)?;
        }
        let result = (function.body)(self, arguments)?.to_le_bytes();
        first.map_or(Ok(()), |(address, length)| self.write(address, &result[..length]))
    }

    fn permit(&self, fd: u64, rights: Rights) -> Result<(), Errno> {
        require(self.system.descriptors.get(fd)?.may(rights), Errno::NotCapable)
    }

    fn charge(&mut self, fuel: usize) {
        self.system.meter.call_fuel += fuel as u64;
    }

    /// For a call that may visit or move every descriptor, stream and node once.
    fn charge_tables(&mut self) {
        let System { descriptors, streams, files, .. } = &*self.system;
        self.charge(descriptors.end() + 2 * streams.len() + 4 * files.len());
    }

    fn check(&self, address: u64, length: u64) -> Result<(), Errno> {
        require(address + length <= self.memory.size(), Errno::Fault)
    }

    /// Appends bytes of the memory to a buffer that has room for them.
    fn read_into(&mut self, buffer: &mut Vec<u8>, address: u64, length: usize) -> Outcome<()> {
        self.check(address, length as u64)?;
        self.charge(length.div_ceil(BYTES_PER_FUEL));
        let slices = self.memory.slices(address as u32, length as u32).map_err(Halt::Trap)?;
        slices.for_each(|slice| buffer.extend_from_slice(slice));
        Ok(())
    }

    /// The caller has bounded the length.
    fn read(&mut self, address: u64, length: u64) -> Outcome<Vec<u8>> {
        let mut bytes = heap::buffer(length as usize)?;
        self.read_into(&mut bytes, address, length as usize)?;
        Ok(bytes)
    }

    /// Beyond the limit on memory, it traps as the program's own write would.
    fn write(&mut self, address: u64, bytes: &[u8]) -> Outcome<()> {
        self.check(address, bytes.len() as u64)?;
        self.charge(bytes.len().div_ceil(BYTES_PER_FUEL));
        self.memory.write(address as u32, bytes).map_err(Halt::Trap)
    }

    /// Writes a structure whose fields are each padded to 8 bytes.
    fn write_words(&mut self, address: u64, words: &[u64]) -> Outcome<()> {
        let mut bytes = [[0; 8]; 8];
        bytes.iter_mut().zip(words).for_each(|(bytes, word)| *bytes = word.to_le_bytes());
        self.write(address, bytes[..words.len()].as_flattened())
    }
}

impl From<Errno> for Halt {
    fn from(errno: Errno) -> Halt {
        Halt::Error(errno)
    }
}

impl From<OutOfMemory> for Halt {
    fn from(_: OutOfMemory) -> Halt {
        Halt::Error(Errno::NoMem)
    }
}
