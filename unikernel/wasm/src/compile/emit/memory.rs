//! Loads, stores, and bulk operations. They check nothing: what is out of bounds or not written yet faults.

use super::super::decode::Class;
use super::super::layout::{FUEL, ORIGIN};
use super::super::x86::{
    Alu, Cc, LEA, MOV, MOVD, MOVD_STORE, MOVSX_8, MOVSX_16, MOVSX_32, MOVZX_8, MOVZX_16, OR_BYTE,
    RAX, RCX, RDX, Reg, Relative, Rm, STORE, STORE_8, STORE_16, STORE_IMMEDIATE, Shift,
};
use super::Emitter;
use super::values::Place;
use crate::code::{Instr, SCRATCH_SLOTS, form, op};
use crate::fuel;
use crate::memory::CHUNK_BYTES;

const LOAD_32: u8 = 0x28;
const STORE_32: u8 = 0x36;

impl Emitter<'_> {
    /// The address of an access, which may use RCX.
    fn address(&mut self, opcode: u8, instr: Instr) -> Rm {
        let addend = match opcode {
            op::LOAD_WRAPPING | op::STORE_WRAPPING => Some(instr.imm() as i32),
            op::STORE_CONST => Some(instr.d().into()),
            op::PUSH => Some(-8),
            _ => None,
        };
        let base = self.first(instr);
        if let Some(addend) = addend {
            let base = self.in_register(base, RCX);
            self.asm().int(LEA, RCX, base.plus(addend));
            return ORIGIN.indexed(RCX, 0, 0);
        }
        if usize::from(instr.a()) == usize::from(self.source.function.params) + SCRATCH_SLOTS {
            return ORIGIN.plus(instr.imm() as i32);
        }
        self.low_half(RCX, base);
        ORIGIN.indexed(RCX, 0, instr.imm() as i32)
    }

    /// Loads the low 32 bits of a value. Go's addresses have more.
    fn low_half(&mut self, to: Reg, value: Place) {
        let value = self.integer_operand(value, to);
        self.asm().int(MOV, to, value);
    }

    pub(super) fn load(&mut self, opcode: u8, instr: Instr) {
        let load = match opcode {
            LOAD_32 => MOV,
            op::LOAD_64 | op::LOAD_WRAPPING => MOV.wide(),
            0x2c | 0x30 => MOVSX_8.sized(opcode == 0x30),
            0x2e | 0x32 => MOVSX_16.sized(opcode == 0x32),
            0x2d => MOVZX_8,
            0x2f => MOVZX_16,
            _ => MOVSX_32,
        };
        let may_be_float = load == MOV || load == MOV.wide();
        let class = if may_be_float { self.class_for(instr.d()) } else { Class::Integer };
        let result = self.result(instr.d(), class);
        let address = self.address(opcode, instr);
        self.may_fault();
        match result {
            Place::Float(result) => self.asm().sse(MOVD.sized(opcode != LOAD_32), result, address),
            Place::Integer(result) => self.asm().int(load, result, address),
            Place::Memory(_) => unreachable!("results are in registers"),
        }
        self.produced(instr.d(), class);
    }

    pub(super) fn store(&mut self, opcode: u8, instr: Instr) {
        if matches!(opcode, op::STORE_CONST | op::PUSH) {
            return self.store_constant(opcode, instr);
        }
        let address = self.address(opcode, instr);
        let store = match opcode {
            STORE_32 => STORE,
            0x3a => STORE_8,
            0x3b => STORE_16,
            _ => STORE.wide(),
        };
        let value = if instr.has_form(form::ACC_VALUE) {
            self.accumulator()
        } else {
            self.place(instr.d())
        };
        if let (Place::Float(value), STORE_32 | op::STORE_64 | op::STORE_WRAPPING) = (value, opcode)
        {
            self.may_fault();
            return self.asm().sse(MOVD_STORE.sized(opcode != STORE_32), value, address);
        }
        let value = self.in_register(value, RDX);
        self.may_fault();
        self.asm().int(store, value, address);
    }

    fn store_constant(&mut self, opcode: u8, instr: Instr) {
        let pointer = (opcode == op::PUSH).then(|| self.integer_result(instr.a()));
        let address = self.address(opcode, instr);
        if i32::try_from(instr.imm()).is_ok() {
            self.may_fault();
            self.asm().unary(STORE_IMMEDIATE.wide(), address);
            self.asm().word(instr.imm());
        } else {
            self.asm().constant(RDX, instr.imm().into());
            self.may_fault();
            self.asm().int(STORE.wide(), RDX, address);
        }
        if let Some(pointer) = pointer {
            self.asm().int(MOV, pointer, RCX);
            self.copy(Place::of_global(0), Place::Integer(RCX));
            self.produced(instr.a(), Class::Integer);
        }
    }

    /// `memory.copy` and `memory.fill`, if they take one step: each range is within a chunk.
    pub(super) fn bulk(&mut self, opcode: u8, instr: Instr) {
        const FIXED_FUEL: i32 = 1 + fuel::BULK_STEP as i32;
        const BYTES_PER_FUEL: usize = CHUNK_BYTES / fuel::bytes(CHUNK_BYTES);
        // The stubs need RAX.
        self.gather(Class::Float);
        self.settle(0);
        self.low_half(RCX, self.place(instr.b()));
        self.asm().int(MOV, RAX, RCX);
        self.asm().shift(Shift::Shr, false, RAX, Some(BYTES_PER_FUEL.ilog2() as u8));
        self.asm().int(Alu::Cmp.op().wide(), FUEL, RAX);
        self.exit_if(Cc::Less);
        if opcode == op::MEMORY_COPY {
            self.within_chunk(RDX, instr.a());
            self.may_fault();
            self.asm().int(MOVZX_8, RAX, RDX.plus(0));
        } else {
            self.low_half(RDX, self.place(instr.a()));
            self.asm().int(MOVZX_8, RDX, RDX);
        }
        self.within_chunk(RAX, instr.d());
        self.may_fault();
        self.asm().unary(OR_BYTE, RAX.plus(0));
        self.asm().byte(0);
        let stubs = self.target.stubs;
        self.may_fault();
        self.refer(Relative::Call, if opcode == op::MEMORY_COPY { stubs.copy } else { stubs.fill });
        self.low_half(RCX, self.place(instr.b()));
        self.asm().shift(Shift::Shr, false, RCX, Some(BYTES_PER_FUEL.ilog2() as u8));
        self.asm().int(Alu::Sub.op().wide(), FUEL, RCX);
        self.draft.debt = FIXED_FUEL as u8;
        self.draft.unchecked = FIXED_FUEL as u8;
        self.gather(Class::Integer);
        self.draft.wants_entry = true;
    }

    /// Loads the native address of a range of RCX bytes, and leaves unless that is within a chunk.
    fn within_chunk(&mut self, to: Reg, slot: u8) {
        self.low_half(to, self.place(slot));
        let asm = self.asm();
        asm.immediate(Alu::And, false, to.into(), CHUNK_BYTES as i32 - 1);
        asm.int(Alu::Add.op().wide(), to, RCX);
        asm.immediate(Alu::Cmp, true, to.into(), CHUNK_BYTES as i32);
        self.exit_if(Cc::Above);
        self.low_half(to, self.place(slot));
        self.asm().int(Alu::Add.op().wide(), to, ORIGIN);
    }
}
