//! Arithmetic and comparisons of integers.

use super::super::decode::Class;
use super::super::x86::{
    Alu, BSF, BSR, Cc, DIV, IDIV, IMUL, IMUL_IMMEDIATE, LEA, MOV, MOVSX_8, MOVSX_16, MOVSX_32,
    MOVZX_8, Op, POPCNT, RAX, RCX, RDX, Reg, Shift, TEST,
};
use super::Emitter;
use super::values::Place;
use crate::code::{Instr, form, op};

/// The first of the arithmetic operations on 64 bits. They follow those on 32 bits, in the same order.
const I64_CLZ: u8 = 0x79;
const I32_CLZ: u8 = 0x67;

/// The condition that an integer comparison tests, and whether it has 64 bits.
pub(super) fn condition(opcode: u8) -> (Cc, bool) {
    use Cc::{
        Above, AboveOrEqual, Below, BelowOrEqual, Greater, GreaterOrEqual, Less, LessOrEqual,
    };
    const ORDERED: [Cc; 8] =
        [Less, Below, Greater, Above, LessOrEqual, BelowOrEqual, GreaterOrEqual, AboveOrEqual];
    let is_wide = opcode >= op::I64_EQ;
    let condition = match opcode - if is_wide { op::I64_EQ } else { op::I32_EQ } {
        0 => Cc::Equal,
        1 => Cc::NotEqual,
        other => ORDERED[usize::from(other - 2)],
    };
    (condition, is_wide)
}

/// An operation, and the register for its result.
#[derive(Clone, Copy)]
struct Operation {
    instr: Instr,
    is_wide: bool,
    result: Reg,
}

impl Operation {
    fn immediate(self) -> Option<i32> {
        self.instr.has_form(form::IMM).then_some(self.instr.imm() as i32)
    }
}

impl Emitter<'_> {
    pub(super) fn integer(&mut self, opcode: u8, instr: Instr) {
        let result = self.integer_result(instr.d());
        let is_wide = (I64_CLZ..op::I32_WRAP).contains(&opcode);
        let it = Operation { instr, is_wide, result };
        match if is_wide { opcode - (I64_CLZ - I32_CLZ) } else { opcode } {
            ..I32_CLZ => {
                let (condition, is_wide) = condition(opcode);
                self.compare(instr, is_wide, instr.imm() as i32);
                self.asm().unary(condition.set(), RCX);
                self.asm().int(MOVZX_8, result, RCX);
            }
            0x67 => self.count_zeros(it, BSR),
            0x68 => self.count_zeros(it, BSF),
            0x69 => self.convert(it, POPCNT.sized(is_wide)),
            0x6a => self.add(it),
            0x6b => self.arithmetic(it, Alu::Sub),
            0x6c => self.multiply(it),
            opcode @ 0x6d..=0x70 => {
                self.divide(it, opcode % 2 == 1, if opcode < 0x6f { RAX } else { RDX })
            }
            0x71 => self.arithmetic(it, Alu::And),
            0x72 => self.arithmetic(it, Alu::Or),
            0x73 => self.arithmetic(it, Alu::Xor),
            0x74 => self.shift(it, Shift::Shl),
            0x75 => self.shift(it, Shift::Sar),
            0x76 => self.shift(it, Shift::Shr),
            0x77 => self.shift(it, Shift::Rol),
            0x78 => self.shift(it, Shift::Ror),
            op::I32_WRAP => self.convert(it, MOV),
            0xc0 | 0xc2 => self.convert(it, MOVSX_8.sized(opcode == 0xc2)),
            0xc1 | 0xc3 => self.convert(it, MOVSX_16.sized(opcode == 0xc3)),
            _ => self.convert(it, MOVSX_32),
        }
        self.produced(instr.d(), Class::Integer);
    }

    /// Sets the flags for `a` and either `b` or the immediate.
    pub(super) fn compare(&mut self, instr: Instr, is_wide: bool, immediate: i32) {
        match self.first(instr) {
            Place::Integer(a) if instr.has_form(form::IMM) && immediate == 0 => {
                self.asm().int(TEST.sized(is_wide), a, a);
            }
            a if instr.has_form(form::IMM) => {
                let a = self.integer_operand(a, RCX);
                self.asm().immediate(Alu::Cmp, is_wide, a, immediate);
            }
            a => {
                let a = self.in_register(a, RCX);
                let b = self.integer_operand(self.place(instr.b()), RDX);
                self.asm().int(Alu::Cmp.op().sized(is_wide), a, b);
            }
        }
    }

    fn convert(&mut self, it: Operation, op: Op) {
        let a = self.integer_operand(self.first(it.instr), RCX);
        self.asm().int(op, it.result, a);
    }

    fn count_zeros(&mut self, it: Operation, scan: Op) {
        let bits: u8 = if it.is_wide { 64 } else { 32 };
        // The number of the highest bit is inverted to count from the other end.
        let flipped = if scan == BSR { bits - 1 } else { 0 };
        self.convert(Operation { result: RCX, ..it }, scan.sized(it.is_wide));
        self.asm().constant(it.result, (bits ^ flipped).into());
        self.asm().int(Cc::NotEqual.cmov(), it.result, RCX);
        if flipped != 0 {
            self.asm().immediate(Alu::Xor, false, it.result.into(), flipped.into());
        }
    }

    fn add(&mut self, it: Operation) {
        let sum = match (self.first(it.instr), it.immediate(), self.place(it.instr.b())) {
            (Place::Integer(a), Some(b), _) => a.plus(b),
            (Place::Integer(a), None, Place::Integer(b)) => a.indexed(b, 0, 0),
            _ => return self.arithmetic(it, Alu::Add),
        };
        self.asm().int(LEA.sized(it.is_wide), it.result, sum);
    }

    fn arithmetic(&mut self, it: Operation, alu: Alu) {
        let Some(b) = it.immediate() else { return self.combine(it, alu.op(), alu != Alu::Sub) };
        self.copy(Place::Integer(it.result), self.first(it.instr));
        self.asm().immediate(alu, it.is_wide, it.result.into(), b);
    }

    fn multiply(&mut self, it: Operation) {
        let Some(b) = it.immediate() else { return self.combine(it, IMUL, true) };
        self.convert(it, IMUL_IMMEDIATE.sized(it.is_wide));
        self.asm().word(b as u32);
    }

    /// An operation on two slots that overwrites its first operand.
    fn combine(&mut self, it: Operation, op: Op, is_commutative: bool) {
        let result = Place::Integer(it.result);
        let (mut a, mut b) = (self.first(it.instr), self.place(it.instr.b()));
        if b == result && is_commutative {
            (a, b) = (b, a);
        } else if b == result {
            b = Place::Integer(RCX);
            self.copy(b, result);
        }
        let b = self.integer_operand(b, RCX);
        self.copy(result, a);
        self.asm().int(op.sized(it.is_wide), it.result, b);
    }

    fn shift(&mut self, it: Operation, shift: Shift) {
        if it.immediate().is_none() {
            self.copy(Place::Integer(RCX), self.place(it.instr.b()));
        }
        self.copy(Place::Integer(it.result), self.first(it.instr));
        self.asm().shift(shift, it.is_wide, it.result, it.immediate().map(|count| count as u8));
    }

    /// `part` is RAX for the quotient, and RDX for the remainder.
    fn divide(&mut self, it: Operation, is_signed: bool, part: Reg) {
        match it.immediate() {
            Some(b) => {
                self.asm().constant(RCX, if it.is_wide { b as u64 } else { (b as u32).into() })
            }
            None => self.copy(Place::Integer(RCX), self.place(it.instr.b())),
        }
        // The processor traps on an overflow, which takes a divisor of -1.
        for unusual in [0, -1].into_iter().take(1 + usize::from(is_signed)) {
            if it.immediate().is_none_or(|b| b == unusual) {
                self.asm().immediate(Alu::Cmp, it.is_wide, RCX.into(), unusual);
                self.exit_if(Cc::Equal);
            }
        }
        self.copy(Place::Integer(RAX), self.first(it.instr));
        if is_signed {
            self.asm().extend_sign(it.is_wide);
        } else {
            self.asm().int(Alu::Xor.op(), RDX, RDX);
        }
        self.asm().unary(if is_signed { IDIV } else { DIV }.sized(it.is_wide), RCX);
        self.copy(Place::Integer(it.result), Place::Integer(part));
    }
}
