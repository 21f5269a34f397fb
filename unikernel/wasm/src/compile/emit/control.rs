//! Labels, branches and tables.
//!
//! Fuel is only subtracted where paths with different debts meet. It is checked before each branch that leads
//! backwards, and wherever too much might have been used since the last check.

use super::super::analysis::{PinState, USUAL_DEBT};
use super::super::decode::Class;
use super::super::x86::{Alu, Cc, JMP, LEA, MOV, MOVSX_32, RCX, RDX, Relative, TEST};
use super::integers::condition;
use super::values::Place;
use super::{Acc, Emitter};
use crate::code::{Instr, form, op};

impl Emitter<'_> {
    /// Joins the paths that lead to the current instruction, and adds its entry.
    pub(super) fn arrive(&mut self) {
        let is_reached = core::mem::replace(&mut self.draft.falls_through, true);
        let is_joined = self.labels[self.at].is_target || !is_reached;
        if is_joined {
            if is_reached {
                self.gather(Class::Integer);
                self.agree_on_pins(self.at, false);
                self.agree_on_fuel(self.at, 0);
            }
            self.bind();
        }
        if core::mem::take(&mut self.draft.wants_entry) || is_joined {
            // An entry loads RAX with the accumulator, which only a forged snapshot has in no slot.
            let site = self.site();
            self.draft.map.entries.push(site);
        }
    }

    /// Points all earlier branches to the current instruction, and takes over what they have agreed on.
    fn bind(&mut self) {
        let here = self.draft.code.here();
        let pins = self.pins_at(self.at, PinState::default());
        let label = &mut self.labels[self.at];
        let mut field = core::mem::replace(&mut label.position, here);
        while field != 0 {
            field = self.draft.code.replace(field, here - field);
        }
        self.draft.debt = label.debt.unwrap_or(0);
        self.draft.unchecked = label.unchecked;
        self.draft.acc = Acc::Bare(Class::Integer);
        self.draft.pins = *label.pins.insert(pins);
    }

    /// The state of the pins at a label, if the first branch to it has this one.
    fn pins_at(&self, target: usize, first: PinState) -> PinState {
        let (label, in_loops) = (self.labels[target], self.draft.map.pins.in_loops);
        label.pins.unwrap_or(match (label.loop_end, label.is_in_loop) {
            (1.., _) => in_loops,
            (0, true) => PinState { loaded: first.loaded | in_loops.loaded, ..first },
            (0, false) => first,
        })
    }

    /// Makes the pins what a label expects. Until it is bound, that can still be changed in the ways that
    /// ask nothing of earlier branches.
    fn agree_on_pins(&mut self, target: usize, is_bound: bool) {
        let (own, label) = (self.draft.pins, self.labels[target]);
        let mut expected = self.pins_at(target, own);
        if !is_bound && label.loop_end == 0 {
            let kept = if label.is_in_loop { self.draft.map.pins.in_loops.loaded } else { 0 };
            expected.loaded &= own.loaded | expected.dirty | kept;
            expected.dirty |= own.dirty & expected.loaded;
        }
        self.labels[target].pins = Some(expected);
        self.store_pins_except(expected.dirty);
        self.load_pins(expected.loaded);
    }

    /// Makes the debt what a label expects, once `cost` has been added for getting there.
    fn agree_on_fuel(&mut self, target: usize, cost: u8) {
        let label = &mut self.labels[target];
        label.unchecked = label.unchecked.max(self.draft.unchecked + cost);
        // No later branch costs more than the usual debt.
        let debt = *label.debt.get_or_insert((self.draft.debt + cost).max(USUAL_DEBT));
        self.settle(debt - cost);
    }

    /// Prepares values and fuel for a branch that costs so much.
    fn prepare_for(&mut self, target: usize, cost: u8) {
        self.gather(Class::Integer);
        self.agree_on_pins(target, target <= self.at);
        if target <= self.at {
            return self.check_fuel(USUAL_DEBT - cost);
        }
        if !self.may_use(cost) {
            self.check_fuel(0);
        }
        self.agree_on_fuel(target, cost);
    }

    /// An instruction whose target is a label.
    fn go_to(&mut self, instruction: Relative, target: usize) {
        let position = self.labels[target].position;
        if target <= self.at {
            self.asm().relative_to(instruction, position);
        } else {
            let field = self.asm().relative(instruction);
            self.asm().replace(field, position);
            self.labels[target].position = field;
        }
    }

    pub(super) fn jump(&mut self, opcode: u8, instr: Instr) {
        if opcode == op::SET_AND_BR {
            // If the code leaves after this, the interpreter repeats it without harm.
            self.constant(instr.a(), instr.short() as u64);
        }
        let (target, cost) = self.source.destination(instr);
        self.prepare_for(target, cost);
        self.go_to(Relative::Jump, target);
        self.draft.falls_through = false;
    }

    pub(super) fn branch(&mut self, opcode: u8, mut instr: Instr) {
        let target = self.source.target(instr);
        if opcode == op::RESUME {
            // As above.
            self.produce_copy(instr.d(), |_| Place::of_global(0));
            instr = Instr::new(op::I32_NE + op::BRANCH_IF).with_a(instr.a()).with_form(form::IMM);
        }
        self.prepare_for(target, 1);
        let (condition, is_wide) = condition(instr.op().unwrap_or(opcode) - op::BRANCH_IF);
        self.compare(instr, is_wide, instr.short().into());
        self.go_to(Relative::JumpIf(condition), target);
        self.draft.wants_entry = true;
    }

    pub(super) fn table(&mut self, instr: Instr) {
        let (source, at) = (self.source, self.at);
        self.gather(Class::Integer);
        source.table_entries(at).for_each(|target| self.agree_on_pins(target, target <= at));
        if source.table_entries(at).any(|target| target <= at) {
            self.check_fuel(USUAL_DEBT - 1);
        }
        source.table_entries(at).for_each(|target| self.agree_on_fuel(target, 1));
        let index = self.first(instr);
        let index = self.integer_operand(index, RCX);
        self.asm().int(MOV, RCX, index);
        if source.is_dispatch(at) {
            self.asm().int(TEST, RCX, RCX);
            self.go_to(Relative::JumpIf(Cc::Equal), source.table_entry(at, 0));
        }
        self.jump_through_table(instr.imm());
        source.table_entries(at).for_each(|target| self.go_to(Relative::Data, target));
        self.draft.falls_through = false;
        if instr.d() == 1 {
            self.draft.table_end = at + 2 + instr.imm() as usize;
        }
    }

    /// Jumps by the entry with the index in RCX, among those that follow. Without a branch, not even a
    /// misprediction can read beyond the last.
    fn jump_through_table(&mut self, last: u32) {
        let asm = self.asm();
        asm.constant(RDX, last.into());
        asm.int(Alu::Cmp.op(), RCX, RDX);
        asm.int(Cc::Above.cmov(), RCX, RDX);
        let table = asm.relative(Relative::Lea(RDX));
        asm.int(LEA.wide(), RDX, RDX.indexed(RCX, 2, 4));
        asm.int(MOVSX_32, RCX, RDX.plus(-4));
        asm.int(Alu::Add.op().wide(), RDX, RCX);
        asm.unary(JMP, RDX);
        asm.point_here(table);
    }
}
