//! Enters compiled code with the state of an instance, and turns what that leaves into such a state again.
//!
//! The code may be wrong in any way. Whatever it reports is checked before the interpreter relies on it, and
//! a report that makes no sense ends the instance.

use sandbox::Outcome;

use super::frames::{self, NativeStack};
use super::library::{Compiled, Library};
use super::space::{Context, Space};
use crate::code::WINDOW;
use crate::compile::layout::{
    CALL_REFUSED, CODE, FIRST_GLOBAL, FRAME, FUEL, RETURNED, STACK, STACK_LIMIT, XMM0, context,
};
use crate::compile::{Acc, Class, FUEL_MARGIN, Pin, RAX, RCX, RDX, RSP, Reg, Site, Xmm};
use crate::instance::Instance;
use crate::interpreter::Frame;
use crate::module::Module;
use crate::trap::Trap;

/// Why compiled code has made no progress that counts.
pub(super) enum Failure {
    /// It has not run, because there is no memory for its sandbox.
    NoRoom,
    /// The instance cannot go on.
    Trap(Trap),
}

impl From<Trap> for Failure {
    fn from(trap: Trap) -> Failure {
        Failure::Trap(trap)
    }
}

/// What a run has achieved.
pub(super) struct Run {
    /// Less than it was given. The interpreter must use some of the rest before anybody looks at the state.
    pub(super) fuel: u64,
    /// Whether the sandbox can be used again.
    pub(super) is_intact: bool,
}

/// Where the code has left.
enum Exit<'a> {
    Site(&'a Compiled, Site),
    CallRefused,
    Returned,
}

fn register(register: Reg) -> usize {
    context::REGISTERS + usize::from(register.0)
}

fn vector(register: Xmm) -> usize {
    context::VECTORS + usize::from(register.0)
}

fn word_of(pin: &Pin) -> usize {
    let first = if pin.class == Class::Integer { context::REGISTERS } else { context::VECTORS };
    first + usize::from(pin.register)
}

/// One passage through the sandbox of an instance.
pub(super) struct Switch<'a> {
    pub(super) instance: &'a mut Instance,
    pub(super) space: &'a mut Space,
    pub(super) module: &'a Module,
    pub(super) library: &'a Library,
}

impl<'a> Switch<'a> {
    /// Runs from an entry, which must be at the current instruction, with more than [`FUEL_MARGIN`].
    pub(super) fn run(
        mut self,
        function: &Compiled,
        entry: Site,
        fuel: u64,
    ) -> Result<Run, Failure> {
        let stack = self.write_context(function, entry, fuel - FUEL_MARGIN);
        let enter = self.library.stubs.enter[usize::from(function.map.pins.has_floats())];
        let outcome = self.space.run(self.instance, CODE + enter).map_err(|_| Failure::NoRoom)?;
        let exit = self.exit_of(outcome).ok_or(Trap::Internal)?;
        let debt = self.restore(stack, exit)?;
        let left = self.space.context().0[register(FUEL)]
            .wrapping_sub(debt.into())
            .wrapping_add(FUEL_MARGIN);
        let used = fuel.checked_sub(left).filter(|_| left > 0).ok_or(Trap::Internal)?;
        let is_intact = match outcome {
            Outcome::Faulted { address, .. } => {
                self.space.handle_fault(&mut self.instance.memories[0], address).is_ok()
            }
            Outcome::Left | Outcome::Killed => true,
        };
        Ok(Run { fuel: used, is_intact })
    }

    fn write_context(&mut self, function: &Compiled, entry: Site, fuel: u64) -> NativeStack<'a> {
        let (instance, base) = (&*self.instance, self.space.base);
        let code = (self.module, self.library);
        let (stack, pointer) = NativeStack::build(instance, code, base, self.space.context());
        let (words, _) = self.space.context();
        let slot_address = |slot: usize| base + u64::from(STACK) + 8 * slot as u64;
        let slots = &instance.stack[instance.registers.base as usize..];
        for pin in function.map.pins.all() {
            words[word_of(pin)] = slots[usize::from(pin.slot)];
        }
        words[register(RAX)] = instance.registers.acc;
        words[register(RSP)] = pointer;
        words[register(FRAME)] = slot_address(instance.registers.base as usize);
        words[register(FUEL)] = fuel + u64::from(entry.debt);
        words[context::ENTRY] = base + u64::from(CODE + function.offset + entry.offset);
        words[vector(FIRST_GLOBAL)] = instance.globals.first().copied().unwrap_or(0);
        words[vector(STACK_LIMIT)] = slot_address(instance.stack.len() - WINDOW);
        words[context::PAGES] = instance.memories[0].pages().into();
        stack
    }

    fn exit_of(&mut self, outcome: Outcome) -> Option<Exit<'a>> {
        let library = self.library;
        match outcome {
            Outcome::Left => {
                let (words, _) = self.space.context();
                match words[register(RDX)].try_into().ok()? {
                    CALL_REFUSED => Some(Exit::CallRefused),
                    RETURNED => Some(Exit::Returned),
                    function => {
                        let function = library.compiled(function)?;
                        Some(Exit::Site(
                            function,
                            *function.map.exits.get(words[register(RCX)] as usize)?,
                        ))
                    }
                }
            }
            Outcome::Faulted { instruction, address } => {
                let offset = instruction.checked_sub(CODE.into())?.try_into().ok()?;
                let function = library.function_at(offset)?;
                // Another processor has published it during the run.
                if !self.space.has_code(instruction)
                    && (offset, address) == (function.offset, instruction)
                {
                    return Some(Exit::CallRefused);
                }
                Some(Exit::Site(function, function.site_at(&function.map.exits, offset)?))
            }
            Outcome::Killed => None,
        }
    }

    /// Sets the registers, frames and slots of the instance. Returns the debt.
    fn restore(&mut self, stack: NativeStack<'_>, exit: Exit<'_>) -> Result<u8, Trap> {
        let (instance, pointer) = (&mut *self.instance, self.space.context().0[register(RSP)]);
        match exit {
            Exit::Returned => stack.unwind(instance),
            _ => stack.read(instance, pointer, self.space.context())?,
        }
        let (words, _) = self.space.context();
        if let Some(global) = instance.globals.first_mut() {
            *global = words[vector(FIRST_GLOBAL)];
        }
        let Exit::Site(function, site) = exit else {
            let has_returned = matches!(exit, Exit::Returned);
            let Frame { pc, base } = pop_frame(instance).ok_or(Trap::Internal)?;
            instance.registers.pc = pc.checked_sub((!has_returned).into()).ok_or(Trap::Internal)?;
            instance.registers.base = base;
            // The interpreter repeats a refused call, which neither reads nor keeps the accumulator.
            instance.registers.acc = words[register(RAX)];
            return Ok(has_returned.into());
        };
        if !frames::fits(instance, self.module.functions[function.index as usize].frame_slots) {
            return Err(Trap::Internal);
        }
        instance.registers.pc = site.pc;
        let slots = &mut instance.stack[instance.registers.base as usize..];
        instance.registers.acc = restore_slots(slots, function, site, words);
        Ok(site.debt)
    }
}

fn pop_frame(instance: &mut Instance) -> Option<Frame> {
    instance.registers.depth = instance.registers.depth.checked_sub(1)?;
    Some(instance.frames[instance.registers.depth as usize])
}

/// Stores what was only in registers, and returns the accumulator.
fn restore_slots(slots: &mut [u64], function: &Compiled, site: Site, words: &Context) -> u64 {
    for (pin, _) in
        function.map.pins.all().iter().zip(0..).filter(|(_, bit)| site.dirty >> bit & 1 == 1)
    {
        slots[usize::from(pin.slot)] = words[word_of(pin)];
    }
    let in_register = |class| match class {
        Class::Integer => words[register(RAX)],
        Class::Float => words[vector(XMM0)],
    };
    match site.acc {
        Acc::Bare(class) | Acc::Held(class, _) => in_register(class),
        Acc::Slot(slot) => slots[usize::from(slot)],
        Acc::Pending(class, slot) => {
            slots[usize::from(slot)] = in_register(class);
            in_register(class)
        }
    }
}
