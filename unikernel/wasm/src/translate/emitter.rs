//! Collects the register code of a module.

use alloc::vec::Vec;

use super::budget::Budget;
use super::{Result, at_most};
use crate::code::{BURST, INSTRUCTIONS_MAX, Instr, op};
use crate::interpreter;
use crate::module::{Function, Module};

/// The last few instructions may still be rewritten, so they are not yet paired.
const OPEN: usize = 3;

/// Compilers' output has about this many bytes for each instruction of the register code.
const BYTES_PER_INSTRUCTION: usize = 5;

#[derive(Default)]
pub(super) struct Emitter {
    pub(super) code: Vec<Instr>,
    /// How many instructions are final, except for their targets.
    sealed: usize,
    fingerprint: u64,
}

impl Emitter {
    /// Emits what every module has at [`LEAVE_PC`](crate::code::LEAVE_PC) and after it.
    pub(super) fn begin(&mut self, budget: &mut Budget) -> Result<()> {
        self.push(budget, Instr::new(op::LEAVE))?;
        self.push(budget, Instr::new(op::RETURN_VALUE))
    }

    /// Reserves room for a code section, because growing a large array would copy it.
    pub(super) fn expect(&mut self, budget: &mut Budget, section_bytes: usize) -> Result<()> {
        let affordable = budget.spare_bytes() / size_of::<Instr>() / 2;
        budget
            .reserve(&mut self.code, affordable.min(section_bytes / BYTES_PER_INSTRUCTION + BURST))
    }

    pub(super) fn pc(&self) -> u32 {
        self.code.len() as u32
    }

    pub(super) fn push(&mut self, budget: &mut Budget, instr: Instr) -> Result<()> {
        at_most(self.code.len() + 1, INSTRUCTIONS_MAX, "instructions")?;
        budget.push(&mut self.code, instr)?;
        budget.work += 1;
        if self.sealed + OPEN < self.code.len() {
            self.seal_next();
        }
        Ok(())
    }

    fn seal_next(&mut self) {
        let (first, second) = (self.code[self.sealed], self.code[self.sealed + 1]);
        // The constant is the prime of the FNV hash.
        self.fingerprint =
            (self.fingerprint.rotate_left(23) ^ first.to_bits()).wrapping_mul(0x100_0000_01b3);
        if let Some(handler) = interpreter::pair(first.handler, second.handler) {
            self.code[self.sealed].handler = handler;
        }
        self.sealed += 1;
    }

    /// Gives an imported function a body, so that calls, tables and stack traces treat it like any other.
    pub(super) fn import(
        &mut self,
        module: &mut Module,
        budget: &mut Budget,
        index: u32,
    ) -> Result<()> {
        let ty = module.signature(index);
        let frame_slots = ty.params.len().max(ty.results.len()) as u16;
        let function = &mut module.functions[index as usize];
        (function.entry, function.frame_slots) = (self.pc(), frame_slots);
        self.push(budget, Instr::new(op::HOST_CALL).with_imm(index))?;
        self.push(budget, Instr::new(op::RETURN_VALUE))
    }

    /// Adds the function that applies the segments and calls the start function.
    pub(super) fn initializer(
        &mut self,
        module: &mut Module,
        budget: &mut Budget,
        start: Option<u32>,
    ) -> Result<()> {
        let function = Function { entry: self.pc(), frame_slots: 1, ..Function::default() };
        budget.push(&mut module.functions, function)?;
        self.push(budget, Instr::new(op::INITIALIZE))?;
        if let Some(start) = start {
            self.push(budget, Instr::new(op::CALL).with_imm(start))?;
        }
        self.push(budget, Instr::new(op::RETURN))
    }

    pub(super) fn finish(&mut self, module: &mut Module, budget: &mut Budget) -> Result<()> {
        let end = self.code.len();
        budget.reserve(&mut self.code, BURST)?;
        self.code.resize(end + BURST, Instr::new(op::UNREACHABLE));
        while self.sealed < end {
            self.seal_next();
        }
        (module.code, module.fingerprint) = (core::mem::take(&mut self.code), self.fingerprint);
        Ok(())
    }
}
