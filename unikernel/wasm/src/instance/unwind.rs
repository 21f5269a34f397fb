//! Creates, throws and catches exceptions. Each instruction returns what it cost beyond [`fuel::SLOW`].

use super::Instance;
use crate::code::{Instr, LEAVE_PC};
use crate::exceptions::Exception;
use crate::interpreter::{Frame, Registers};
use crate::trap::Trap;
use crate::types::ValType;
use crate::{fuel, heap};

impl Instance {
    /// Where in the stack the first operand of an instruction is.
    pub(super) fn first_operand(&self, instr: Instr) -> usize {
        self.registers.base as usize + usize::from(instr.x())
    }

    pub(super) fn new_exception(&mut self, instr: Instr) -> Result<usize, Trap> {
        let first = self.first_operand(instr);
        let index = usize::from(instr.z());
        let tag = self.member().tags[index];
        let slots = self.member().module.payload_slots(index);
        let live = &self.stack[..first + slots];
        let mut payload = heap::with_capacity(slots)?;
        payload.extend_from_slice(&live[first..]);
        let tables = self.tables.iter().filter(|table| table.ty.element == ValType::ExnRef);
        let elements =
            tables.flat_map(|table| table.elements.iter()).map(|element| u64::from(*element));
        let mut roots = live.iter().chain(self.globals.iter()).copied().chain(elements);
        self.stack[first] =
            self.exceptions.add(Exception { tag, payload }, &mut roots, &self.limits)?;
        self.registers.pc += 1;
        Ok(fuel::EXCEPTION + slots)
    }

    /// Searches before it unwinds, so that an exception that is not caught has a stack trace.
    pub(super) fn throw(&mut self, instr: Instr) -> Result<usize, Trap> {
        let reference = self.stack[self.first_operand(instr)];
        self.exceptions.get(reference).ok_or(Trap::NullException)?;
        let Registers { mut pc, mut base, depth, .. } = self.registers;
        let mut frames = &self.frames[..depth as usize];
        let mut callers = &self.callers[..];
        let mut member = self.current;
        let pad = loop {
            if let Some(pad) = self.members[member].module.landing_pad(pc) {
                break pad;
            }
            Frame { pc, base } = *frames.split_off_last().ok_or(Trap::Internal)?;
            match pc {
                LEAVE_PC => member = *callers.split_off_last().ok_or(Trap::UncaughtException)?,
                _ => pc -= 1,
            }
        };
        self.registers =
            Registers { pc: pad.pc, base, depth: frames.len() as u32, progress: 0, acc: 0 };
        self.current = member;
        self.callers.truncate(callers.len());
        self.stack[base as usize + usize::from(pad.slot)] = reference;
        // Beyond that, the calls have paid for their frames.
        Ok(((depth - self.registers.depth) as usize).min(fuel::CHUNK))
    }

    pub(super) fn catch(&mut self, instr: Instr) -> usize {
        let first = self.first_operand(instr);
        let tag = self.member().tags[usize::from(instr.z())];
        let caught =
            self.exceptions.get(self.stack[first]).filter(|exception| exception.tag == tag);
        let payload = caught.map_or(&[][..], |exception| &exception.payload);
        self.stack[first + 1..][..payload.len()].copy_from_slice(payload);
        self.registers.pc += 1 + u32::from(caught.is_some());
        fuel::words(payload.len())
    }
}
