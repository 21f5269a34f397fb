//! Calls and returns.
//!
//! A call pushes only its native return address. The runtime makes frames of those when the code leaves. No
//! register outlasts a call. The callee begins with the debt of 1 for the call, and the caller goes on with
//! that for the return.

use super::super::Stubs;
use super::super::decode::Class;
use super::super::layout::{
    self, CODE, DIRECTORY, FRAME, FUEL, ORIGIN, STACK_LIMIT, TABLE, TABLE_ELEMENTS_MAX, from_origin,
};
use super::super::x86::{
    Alu, CALL, Cc, LEA, MOV, MOVD_STORE, RAX, RCX, RDX, RET, Relative, Rm, STORE,
};
use super::values::Place;
use super::{Acc, Emitter, UNCHECKED_MAX};
use crate::code::{CLEARED_BY_CALL, Instr, SCRATCH_SLOTS, form, op};

/// A function returns without checking the fuel if it has used less than this since its last check.
const UNCHECKED_AT_RETURN: u8 = UNCHECKED_MAX / 2;

impl Emitter<'_> {
    /// Refuses the call if there is no fuel or no room for the frame, and otherwise completes it.
    pub(super) fn prologue(&mut self) {
        let function = self.source.function;
        let asm = self.asm();
        asm.sse(MOVD_STORE.wide(), STACK_LIMIT, RCX);
        asm.int(Alu::Sub.op().wide(), RCX, FRAME);
        asm.immediate(Alu::Sub, true, RCX.into(), 8 * i32::from(function.frame_slots));
        asm.int(Alu::Or.op().wide(), RCX, FUEL);
        self.refer(Relative::JumpIf(Cc::Negative), Stubs::REFUSE_CALL);
        self.clear_memory(
            u32::from(function.params) + SCRATCH_SLOTS as u32,
            CLEARED_BY_CALL as u32,
        );
        self.asm().int(Alu::Xor.op(), RAX, RAX);
        self.draft.debt = 1;
        self.draft.unchecked = 1;
    }

    pub(super) fn call(&mut self, opcode: u8, instr: Instr) {
        if opcode == op::CALL && instr.has_form(form::IMM) {
            // The interpreter also does this first, so it may repeat it.
            self.constant(instr.a(), 0);
        }
        self.store_pending_unless(None);
        self.store_pins_except(0);
        self.settle(0);
        let arguments = 8 * i32::from(if opcode == op::CALL { instr.x() } else { instr.y() });
        let is_recursive = opcode == op::CALL && instr.imm() == self.source.index;
        let known = (opcode == op::CALL).then(|| (self.target.offset_of)(instr.imm())).flatten();
        if !is_recursive && known.is_none() {
            self.look_up(opcode, instr);
        }
        self.asm().immediate(Alu::Add, true, FRAME.into(), arguments);
        self.may_fault();
        match known {
            Some(offset) => self.refer(Relative::Call, offset),
            None if is_recursive => _ = self.asm().relative_to(Relative::Call, 0),
            None => self.asm().unary(CALL, RCX),
        }
        self.resume_after_call(arguments);
    }

    fn resume_after_call(&mut self, arguments: i32) {
        self.draft.acc = Acc::Bare(Class::Integer);
        self.draft.pins.loaded = 0;
        self.draft.debt = 1;
        self.draft.unchecked = UNCHECKED_AT_RETURN;
        let site = self.site();
        self.draft.map.returns.push(site);
        self.asm().immediate(Alu::Sub, true, FRAME.into(), arguments);
        self.draft.wants_entry = true;
    }

    /// Puts the address of the callee into RCX.
    fn look_up(&mut self, opcode: u8, instr: Instr) {
        let entry = match opcode {
            op::CALL => ORIGIN.plus(from_origin(DIRECTORY + 8 * (instr.imm() + 1))),
            _ => self.look_up_element(instr),
        };
        self.asm().int(MOV, RCX, entry);
        self.asm().int(LEA.wide(), RCX, ORIGIN.indexed(RCX, 0, from_origin(CODE)));
    }

    /// The entry of the directory for an indirect call. Beyond the table are null references, and then no
    /// pages.
    fn look_up_element(&mut self, instr: Instr) -> Rm {
        let index = self.integer_operand(self.place(instr.a()), RCX);
        let asm = self.asm();
        asm.int(MOV, RCX, index);
        asm.constant(RDX, TABLE_ELEMENTS_MAX.into());
        asm.int(Alu::Cmp.op(), RCX, RDX);
        asm.int(Cc::Above.cmov(), RCX, RDX);
        self.may_fault();
        let entry = |offset| ORIGIN.indexed(RCX, 3, from_origin(DIRECTORY + offset));
        let asm = self.asm();
        asm.int(MOV, RCX, ORIGIN.indexed(RCX, 2, from_origin(TABLE)));
        asm.immediate(Alu::Cmp, false, entry(4), layout::type_mark(instr.z()) as i32);
        self.exit_if(Cc::NotEqual);
        entry(0)
    }

    pub(super) fn leave_function(&mut self, opcode: u8, instr: Instr) {
        self.store_pending_unless(None);
        if self.draft.unchecked >= UNCHECKED_AT_RETURN {
            self.check_fuel(0);
        }
        self.settle(0);
        self.store_pins_except(0);
        if opcode == op::RETURN {
            self.gather(Class::Integer);
        } else {
            self.copy(Place::Integer(RAX), self.first(instr));
            self.asm().int(STORE.wide(), RAX, layout::slot(0));
        }
        self.asm().byte(RET);
        self.draft.falls_through = false;
    }
}
