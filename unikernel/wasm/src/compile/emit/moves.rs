//! Instructions that only move values: between slots, constants and globals.

use super::super::decode::{Class, Kind};
use super::super::layout::{self, XMM1, context, context_word};
use super::super::x86::{Alu, Cc, MOVUPS_STORE, RCX, RDX, STORE_IMMEDIATE, XORPS};
use super::values::Place;
use super::{Acc, Emitter};
use crate::code::{Instr, form, op};

impl Emitter<'_> {
    pub(super) fn move_value(&mut self, opcode: u8, instr: Instr) {
        let d = instr.d();
        match opcode {
            op::COPY => self.produce_copy(d, |it| it.first(instr)),
            op::CONST => self.constant(d, instr.imm().into()),
            op::CONST_WIDE => self.constant(d, self.source.module.constants[instr.imm() as usize]),
            op::GLOBAL_GET => self.produce_copy(d, |_| Place::of_global(instr.imm())),
            op::GLOBAL_SET => self.copy(Place::of_global(instr.imm()), self.first(instr)),
            op::MEMORY_SIZE => {
                self.produce_copy(d, |_| Place::Memory(context_word(context::PAGES)))
            }
            op::SELECT => self.select(instr),
            op::MOVE_STACK => {
                self.integer(op::I32_ADD, instr.with_form(form::IMM));
                self.copy(Place::of_global(0), self.accumulator());
            }
            _ => self.move_slots(opcode, instr),
        }
    }

    /// The class in which to produce a value that could have either.
    pub(super) fn class_for(&self, slot: u8) -> Class {
        let next = (self.at + 1 < self.source.code.len()).then(|| self.source.instr(self.at + 1));
        match (self.home(slot), next.map(|next| (self.source.kind(next), next.has_form(form::ACC))))
        {
            (Place::Float(_), _)
            | (Place::Memory(_), Some((Kind::Float(Class::Float, ..), true))) => Class::Float,
            _ => Class::Integer,
        }
    }

    /// As [`Emitter::integer_result`], for either class.
    pub(super) fn result(&mut self, slot: u8, class: Class) -> Place {
        match class {
            Class::Integer => Place::Integer(self.integer_result(slot)),
            Class::Float => Place::Float(self.float_result(slot)),
        }
    }

    pub(super) fn produce_copy(&mut self, slot: u8, value: impl FnOnce(&Self) -> Place) {
        let class = self.class_for(slot);
        let result = self.result(slot, class);
        self.copy(result, value(self));
        self.produced(slot, class);
    }

    pub(super) fn constant(&mut self, slot: u8, bits: u64) {
        let result = self.integer_result(slot);
        self.asm().constant(result, bits);
        self.produced(slot, Class::Integer);
    }

    fn select(&mut self, instr: Instr) {
        let result = self.integer_result(instr.d());
        let condition = self.integer_operand(self.first(instr), RCX);
        self.asm().immediate(Alu::Cmp, false, condition, 0);
        let chosen = self.place(instr.b());
        let through = if chosen == Place::Integer(result) { RCX } else { result };
        let chosen = self.integer_operand(chosen, RDX);
        self.copy(Place::Integer(through), self.place(instr.c()));
        self.asm().int(Cc::NotEqual.cmov().wide(), through, chosen);
        self.copy(Place::Integer(result), Place::Integer(through));
        self.produced(instr.d(), Class::Integer);
    }

    /// `MOVE` and `CLEAR`, whose slots may lie beyond the window.
    fn move_slots(&mut self, opcode: u8, instr: Instr) {
        self.gather(Class::Integer);
        self.draft.acc = Acc::Bare(Class::Integer);
        let [to, from, count] = [instr.x(), instr.y(), instr.z()].map(u32::from);
        if opcode == op::CLEAR {
            self.clear_memory(to, count);
        }
        for index in 0..count {
            match (opcode, self.far(to + index, Self::home)) {
                (op::CLEAR, Place::Memory(_)) => continue,
                (op::CLEAR, home) => self.copy(home, Place::Memory(layout::slot(to + index))),
                (_, home) => self.copy(home, self.far(from + index, Self::place)),
            }
            if let Ok(slot) = u8::try_from(to + index) {
                self.mark_dirty(slot);
            }
        }
    }

    fn far(&self, slot: u32, near: fn(&Self, u8) -> Place) -> Place {
        u8::try_from(slot).map_or(Place::Memory(layout::slot(slot)), |slot| near(self, slot))
    }

    /// Clears slots in memory, whether or not they are pinned.
    pub(super) fn clear_memory(&mut self, first: u32, count: u32) {
        let asm = self.asm();
        asm.sse(XORPS, XMM1, XMM1);
        for pair in 0..count / 2 {
            asm.sse(MOVUPS_STORE, XMM1, layout::slot(first + 2 * pair));
        }
        if count % 2 == 1 {
            asm.unary(STORE_IMMEDIATE.wide(), layout::slot(first + count - 1));
            asm.word(0);
        }
    }
}
