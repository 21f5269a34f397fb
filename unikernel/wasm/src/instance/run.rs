//! The outer loop: runs the interpreter and compiled code, and does what those cannot.

use core::cell::Cell;

use super::{Instance, Stop};
use crate::code::WINDOW;
use crate::heap;
use crate::interpreter::{Exit, Machine};
use crate::native::Native;
use crate::trap::Trap;

impl Instance {
    /// Runs until the call ends, an import is called, or the fuel is used up.
    ///
    /// A unit of fuel is about one instruction. Any amount above 0 makes progress, and may be exceeded by up
    /// to [`FUEL_OVERDRAFT_MAX`](crate::FUEL_OVERDRAFT_MAX): account with [`Instance::fuel_used`].
    pub fn run(&mut self, fuel: u64) -> Stop {
        let mut used = 0;
        while self.status == Stop::OutOfFuel && used < fuel {
            let wait = self.native.as_ref().map_or(u64::MAX, Native::wait);
            if wait > 0 {
                used += self.take_interpreted_turn(wait.min(fuel - used));
                continue;
            }
            match self.run_natively(fuel - used) {
                Ok(compiled) => used += compiled,
                Err(trap) => self.fail(trap),
            }
        }
        self.fuel_used = self.fuel_used.saturating_add(used);
        self.status
    }

    /// Interprets until the inner loop ends, does what that has left, and returns the fuel used.
    fn take_interpreted_turn(&mut self, fuel: u64) -> u64 {
        let (exit, mut used, wanted_slots) = self.interpret(fuel);
        let outcome = match exit {
            Exit::OutOfFuel => Ok(0),
            Exit::Slow => self.execute_slowly(),
            Exit::NoRoom => self.make_room_for_call(wanted_slots).map(|()| 0),
            Exit::Trap(trap) => Err(trap),
        };
        match outcome {
            Ok(cost) => used += cost as u64,
            Err(trap) => self.fail(trap),
        }
        if let Some(native) = &mut self.native {
            native.note_interpreted(used);
        }
        used
    }

    fn interpret(&mut self, fuel: u64) -> (Exit, u64, usize) {
        let member = &self.members[self.current];
        let memory = &mut self.memories[member.memory];
        let mut machine = Machine {
            registers: self.registers,
            memory: core::mem::take(memory),
            banks: &member.module.banks,
            code: &[],
            origin: 0,
            constants: &member.module.constants,
            functions: &member.module.functions,
            first_function: member.first_function,
            stack: Cell::from_mut(&mut self.stack[..]).as_slice_of_cells(),
            frames: &mut self.frames,
            globals: &mut self.globals,
            global_addresses: &member.globals,
            tables: &self.tables,
            table_addresses: &member.tables,
            wanted_slots: 0,
            fuel_left: 0,
        };
        let (exit, used) = machine.run(fuel);
        self.registers = machine.registers;
        *memory = machine.memory;
        (exit, used, machine.wanted_slots)
    }

    /// How much is allocated is not part of the state, so this costs no fuel.
    fn make_room_for_call(&mut self, slots: usize) -> Result<(), Trap> {
        // If the stack is what is too short, the call may be a tail call, which needs no frame.
        self.make_room(slots, usize::from(slots + WINDOW <= self.stack.len()))
    }

    /// Makes the stack hold frames that end at `slots`, and makes room for `calls` further calls.
    pub(crate) fn make_room(&mut self, slots: usize, calls: usize) -> Result<(), Trap> {
        let slots_max = self.limits.stack_bytes as usize / size_of::<u64>();
        let depth = self.registers.depth as usize + calls;
        let depth_max = self.limits.call_depth;
        if slots > slots_max || depth > depth_max as usize {
            return Err(Trap::StackExhausted);
        }
        if slots + WINDOW > self.stack.len() {
            self.stack.extend_to((slots + slots / 2 + 64).min(slots_max) + WINDOW)?;
        }
        if depth > self.frames.len() {
            heap::extend_to(&mut self.frames, (2 * depth + 16).min(depth_max as usize))?;
        }
        Ok(())
    }
}
