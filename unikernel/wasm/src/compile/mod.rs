//! A single-pass compiler from the register code to x86-64. It only produces bytes; `native` runs them.
//!
//! Compiled code leaves *before* any instruction that it cannot finish, whether for a trap, a first write, a
//! lack of fuel, or an operation that the compiler lacks. The [`Site`] at which it leaves says how to turn
//! its registers into the state that the interpreter would have there, bit for bit.

mod analysis;
mod decode;
mod emit;
pub(crate) mod layout;
mod stubs;
mod x86;

use alloc::vec::Vec;

pub(crate) use analysis::{Pin, Pins};
pub(crate) use decode::Class;
use sandbox::Processor;
pub(crate) use stubs::Stubs;
pub(crate) use x86::{RAX, RCX, RDX, RSP, Reg, Xmm};

use crate::heap::{self, OutOfMemory};
use crate::module::Module;
use analysis::{Label, Weights};
use decode::Source;
use emit::{Draft, Emitter};

/// Compiled code uses at most so much fuel between two checks.
const UNCHECKED_MAX: u8 = 128;

/// Compiled code gets this much less fuel than there is. So it leaves while some is left, and the interpreter
/// ends the slice at the same instruction as it would alone.
pub(crate) const FUEL_MARGIN: u64 = UNCHECKED_MAX as u64 + 4;

/// Larger functions stay interpreted. This bounds the few steps whose work grows with the function.
pub(crate) const INSTRUCTIONS_MAX: usize = 100_000;

/// Where the accumulator is. A class stands for its first register: RAX or XMM0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Acc {
    /// It is in the register.
    Bare(Class),
    /// It has the value of this slot.
    Slot(u8),
    /// It is in the register, and has the value of this slot.
    Held(Class, u8),
    /// It is in the register, and has yet to be stored in this slot. The store is omitted if the next result
    /// is for the same slot.
    Pending(Class, u8),
}

/// A place in the machine code that stands for the moment before an instruction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Site {
    /// From the start of the function's code.
    pub(crate) offset: u32,
    pub(crate) pc: u32,
    /// The fuel that has been used, but not yet subtracted from its register.
    pub(crate) debt: u8,
    pub(crate) acc: Acc,
    /// A bit for each pin whose slot is outdated. At an entry, all pins may be loaded.
    pub(crate) dirty: u32,
}

/// What the runtime has to know about the code of a function. All lists are in the order of the code.
#[derive(Debug)]
pub(crate) struct Map {
    pub(crate) pins: Pins,
    /// Where the code can be entered, with the accumulator in RAX.
    pub(crate) entries: Vec<Site>,
    /// Where it can leave, by a jump or a fault.
    pub(crate) exits: Vec<Site>,
    /// Where its calls return.
    pub(crate) returns: Vec<Site>,
}

impl Map {
    pub(crate) fn heap_bytes(&self) -> usize {
        size_of::<Site>()
            * (self.entries.capacity() + self.exits.capacity() + self.returns.capacity())
    }
}

/// What code is compiled for.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) module: &'a Module,
    pub(crate) processor: Processor,
    pub(crate) stubs: &'a Stubs,
    /// The offset of the code of a function, if it has some.
    pub(crate) offset_of: &'a dyn Fn(u32) -> Option<u32>,
}

enum Phase {
    Marking,
    Weighing(Weights),
    Emitting,
    /// The rarely taken paths follow the others.
    Finishing,
}

/// The compilation of a function, which proceeds in steps.
pub(crate) struct Job {
    pub(crate) function: u32,
    phase: Phase,
    /// The next item of the phase.
    cursor: usize,
    labels: Vec<Label>,
    draft: Draft,
}

impl Job {
    pub(crate) fn new(module: &Module, function: u32) -> Result<Job, OutOfMemory> {
        let mut labels = Vec::new();
        heap::extend_to(&mut labels, module.code_of(function).len())?;
        Ok(Job { function, phase: Phase::Marking, cursor: 0, labels, draft: Draft::new() })
    }

    /// About the most memory that the job for a function takes.
    pub(crate) fn likely_bytes(module: &Module, function: u32) -> usize {
        const FIXED_BYTES: usize = 16 << 10;
        const BYTES_PER_INSTRUCTION: usize = 64;
        FIXED_BYTES + BYTES_PER_INSTRUCTION * module.code_of(function).len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        size_of_val(&self.labels[..]) + self.draft.heap_bytes()
    }

    /// Works on about so many instructions. Returns whether the code is complete.
    pub(crate) fn advance(&mut self, target: Target<'_>, work: usize) -> Result<bool, OutOfMemory> {
        let source = Source::new(target.module, target.processor, self.function);
        let mut done = 0;
        while done < work {
            let (at, labels) = (self.cursor, &mut self.labels[..]);
            let mut emitter = Emitter { source, target, labels, draft: &mut self.draft, at };
            done += match &mut self.phase {
                Phase::Finishing if emitter.finish_next()? => return Ok(true),
                Phase::Finishing => 1,
                _ if at == source.code.len() => {
                    self.begin_next_phase(source, target)?;
                    continue;
                }
                Phase::Marking => analysis::mark_targets(&source, at, emitter.labels),
                Phase::Weighing(weights) => {
                    weights.add(&source, at, emitter.labels);
                    1
                }
                Phase::Emitting => emitter.emit_next()?,
            };
            self.cursor += 1;
        }
        Ok(false)
    }

    fn begin_next_phase(
        &mut self,
        source: Source<'_>,
        target: Target<'_>,
    ) -> Result<(), OutOfMemory> {
        self.cursor = 0;
        let mut emitter =
            Emitter { source, target, labels: &mut self.labels, draft: &mut self.draft, at: 0 };
        self.phase = match core::mem::replace(&mut self.phase, Phase::Finishing) {
            Phase::Marking => Phase::Weighing(Weights::new()?),
            Phase::Weighing(weights) => {
                emitter.begin(weights.choose(source.function.frame_slots))?;
                Phase::Emitting
            }
            Phase::Emitting | Phase::Finishing => {
                emitter.begin_exits()?;
                Phase::Finishing
            }
        };
        Ok(())
    }

    /// The length of the complete code in bytes.
    pub(crate) fn code_bytes(&self) -> usize {
        self.draft.code_bytes()
    }

    /// The complete code, for this offset in the module's code.
    pub(crate) fn finish(self, offset: u32) -> (Vec<u8>, Map) {
        self.draft.finish(offset)
    }
}
