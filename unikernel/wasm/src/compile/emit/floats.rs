//! Arithmetic, comparisons and conversions of floats.
//!
//! The low 64 bits of a vector register are those of its slot, so the upper half of a single is kept zero.

use super::super::decode::Class;
use super::super::layout::{XMM1, XMM2};
use super::super::x86::{
    ADDSS, ANDNPS, ANDPS, Alu, CVTSI2SS, CVTSS2SD, CVTTSS2SI, Cc, DIVSS, LEA, MAXSS, MINSS, MOV,
    MOVSX_32, MOVZX_8, MULSS, ORPS, Op, RAX, RCX, RDX, ROUNDSS, Relative, SQRTSS, SUBSS, TEST,
    UCOMISS, XORPS, Xmm,
};
use super::values::Place;
use super::{Cold, Emitter};
use crate::code::{Instr, form, op};

const F32_EQ: u8 = 0x5b;
const F64_EQ: u8 = 0x61;
/// The first of the arithmetic operations on doubles. They follow those on singles, in the same order.
const F64_ABS: u8 = 0x99;
const F32_ABS: u8 = 0x8b;
/// The operations that yield a NaN for any NaN: add, sub, mul and div of singles, and of doubles.
const BASIC: [core::ops::RangeInclusive<u8>; 2] = [0x92..=0x95, 0xa0..=0xa3];

pub(super) fn canonical_nan(is_double: bool) -> u64 {
    if is_double { 0x7ff8 << 48 } else { 0x7fc0 << 16 }
}

fn sign_bit(is_double: bool) -> u64 {
    1 << if is_double { 63 } else { 31 }
}

/// An operation, and the register for its result.
#[derive(Clone, Copy)]
struct Operation {
    instr: Instr,
    is_double: bool,
    result: Xmm,
}

impl Emitter<'_> {
    pub(super) fn float(&mut self, opcode: u8, instr: Instr) {
        match opcode {
            F32_EQ..F64_EQ => return self.compare_floats(instr, opcode - F32_EQ, false),
            F64_EQ..F32_ABS => return self.compare_floats(instr, opcode - F64_EQ, true),
            0xa8..=0xab => return self.truncate(instr, opcode - 0xa8),
            0xae..=0xb1 => return self.truncate(instr, opcode - 0xae + 4),
            op::TRUNC_SAT.. => return self.truncate(instr, opcode - op::TRUNC_SAT),
            _ => {}
        }
        let result = self.float_result(instr.d());
        let is_double = matches!(opcode, F64_ABS..op::I32_WRAP | 0xb7..);
        let it = Operation { instr, is_double, result };
        match opcode {
            0xb2..=0xb5 => self.convert_integer(it, opcode - 0xb2),
            0xb7..=0xba => self.convert_integer(it, opcode - 0xb7),
            0xb6 | 0xbb => self.change_precision(it),
            _ => self.float_arithmetic(
                it,
                if is_double { opcode - (F64_ABS - F32_ABS) } else { opcode },
            ),
        }
        self.produced(instr.d(), Class::Float);
    }

    /// The opcode is that for singles.
    fn float_arithmetic(&mut self, it: Operation, opcode: u8) {
        /// The modes of `roundss` for ceil, floor, trunc and nearest.
        const ROUNDING: [u8; 4] = [2, 1, 3, 0];
        match opcode {
            0x8b => return self.change_bits(it, ANDPS, sign_bit(it.is_double) - 1),
            0x8c => return self.change_bits(it, XORPS, sign_bit(it.is_double)),
            0x8d..=0x90 => {
                self.in_place(it, ROUNDSS);
                self.asm().byte(ROUNDING[usize::from(opcode - 0x8d)]);
            }
            0x91 => self.in_place(it, SQRTSS),
            0x92 => self.combine_floats(it, ADDSS),
            0x93 => self.combine_floats(it, SUBSS),
            0x94 => self.combine_floats(it, MULSS),
            0x95 => self.combine_floats(it, DIVSS),
            0x96 => return self.extremum(it, MINSS, ORPS),
            0x97 => return self.extremum(it, MAXSS, ANDPS),
            _ => return self.copy_sign(it),
        }
        self.make_canonical(it);
    }

    /// The operand `b`, or the immediate in XMM1.
    fn second(&mut self, instr: Instr, is_double: bool) -> Place {
        if !instr.has_form(form::IMM) {
            return self.place(instr.b());
        }
        self.float_constant(XMM1, u64::from(instr.imm()) << if is_double { 32 } else { 0 });
        Place::Float(XMM1)
    }

    fn change_bits(&mut self, it: Operation, op: Op, mask: u64) {
        self.float_constant(XMM1, mask);
        self.copy(Place::Float(it.result), self.first(it.instr));
        self.asm().sse(op, it.result, XMM1);
    }

    fn in_place(&mut self, it: Operation, op: Op) {
        self.copy(Place::Float(it.result), self.first(it.instr));
        self.asm().sse(op.precision(it.is_double), it.result, it.result);
    }

    fn combine_floats(&mut self, it: Operation, op: Op) {
        let result = Place::Float(it.result);
        let (mut a, mut b) = (self.first(it.instr), self.second(it.instr, it.is_double));
        if b == result && (op == ADDSS || op == MULSS) {
            (a, b) = (b, a);
        } else if b == result {
            b = Place::Float(XMM1);
            self.copy(b, result);
        }
        let b = self.float_operand(b, XMM1);
        self.copy(result, a);
        self.asm().sse(op.precision(it.is_double), it.result, b);
    }

    /// Puts `b` into XMM1, and `a` into XMM2.
    fn both_in_scratch(&mut self, it: Operation) {
        let b = self.second(it.instr, it.is_double);
        self.copy(Place::Float(XMM1), b);
        self.copy(Place::Float(XMM2), self.first(it.instr));
    }

    /// The processor yields its second operand for zeros of both signs, so both orders are merged.
    fn extremum(&mut self, it: Operation, op: Op, merge: Op) {
        self.both_in_scratch(it);
        self.asm().sse(UCOMISS.precision(it.is_double), XMM1, XMM2);
        self.exit_if(Cc::Parity);
        self.copy(Place::Float(it.result), Place::Float(XMM2));
        self.asm().sse(op.precision(it.is_double), it.result, XMM1);
        self.asm().sse(op.precision(it.is_double), XMM1, XMM2);
        self.asm().sse(merge, it.result, XMM1);
    }

    fn copy_sign(&mut self, it: Operation) {
        self.both_in_scratch(it);
        self.float_constant(it.result, sign_bit(it.is_double));
        self.asm().sse(ANDPS, XMM1, it.result);
        self.asm().sse(ANDNPS, it.result, XMM2);
        self.asm().sse(ORPS, it.result, XMM1);
    }

    fn change_precision(&mut self, it: Operation) {
        let a = self.float_operand(self.first(it.instr), XMM2);
        self.asm().sse(XORPS, XMM1, XMM1);
        self.asm().sse(CVTSS2SD.precision(!it.is_double), XMM1, a);
        self.copy(Place::Float(it.result), Place::Float(XMM1));
        self.make_canonical(it);
    }

    /// The variants are from 32 bits with and without a sign, and the same from 64 bits.
    fn convert_integer(&mut self, it: Operation, variant: u8) {
        let a = self.integer_operand(self.first(it.instr), RCX);
        self.asm().int([MOVSX_32, MOV, MOV.wide(), MOV.wide()][usize::from(variant)], RCX, a);
        if variant == 3 {
            self.asm().int(TEST.wide(), RCX, RCX);
            self.exit_if(Cc::Negative);
        }
        self.asm().sse(XORPS, it.result, it.result);
        self.asm().sse(CVTSI2SS.precision(it.is_double).wide(), it.result, RCX);
    }

    /// The bits of the variant stand for no sign, a double, and a result of 64 bits. What does not fit is
    /// left to the interpreter, which traps or saturates.
    fn truncate(&mut self, instr: Instr, variant: u8) {
        let [is_unsigned, is_double, is_wide] = [1, 2, 4].map(|bit| variant & bit != 0);
        let result = self.integer_result(instr.d());
        let a = self.float_operand(self.first(instr), XMM1);
        let asm = self.asm();
        // The processor yields the smallest integer for what does not fit.
        asm.int(CVTTSS2SI.precision(is_double).wide(), RCX, a);
        let misfit = if !is_wide {
            asm.int(if is_unsigned { MOV } else { MOVSX_32 }, RDX, RCX);
            asm.int(Alu::Cmp.op().wide(), RDX, RCX);
            Cc::NotEqual
        } else {
            asm.immediate(Alu::Cmp, true, RCX.into(), (!is_unsigned).into());
            if is_unsigned { Cc::Negative } else { Cc::Overflow }
        };
        self.exit_if(misfit);
        self.asm().int(MOV.sized(is_wide), result, RCX);
        self.produced(instr.d(), Class::Integer);
    }

    /// The variants are eq, ne, lt, gt, le and ge.
    fn compare_floats(&mut self, instr: Instr, variant: u8, is_double: bool) {
        let result = self.integer_result(instr.d());
        let b = self.second(instr, is_double);
        let (b, a) = (self.in_vector(b, XMM1), self.in_vector(self.first(instr), XMM2));
        // A NaN sets the flags for "below", "equal" and parity.
        let (larger, smaller) = if matches!(variant, 2 | 4) { (b, a) } else { (a, b) };
        let asm = self.asm();
        asm.sse(UCOMISS.precision(is_double), larger, smaller);
        let condition =
            [Cc::Equal, Cc::NotEqual, Cc::Above, Cc::Above, Cc::AboveOrEqual, Cc::AboveOrEqual];
        asm.unary(condition[usize::from(variant)].set(), RCX);
        if let Some((parity, merge)) =
            [(Cc::NoParity, Alu::And), (Cc::Parity, Alu::Or)].get(usize::from(variant))
        {
            asm.unary(parity.set(), RDX);
            asm.int(merge.op(), RCX, RDX);
        }
        asm.int(MOVZX_8, result, RCX);
        self.produced(instr.d(), Class::Integer);
    }

    /// Replaces a result that is a NaN by the canonical one.
    fn make_canonical(&mut self, it: Operation) {
        let Operation { is_double, result, .. } = it;
        if self.is_overwritten_at_once(it) {
            return;
        }
        if !self.source.processor.is_emulated {
            self.asm().sse(UCOMISS.precision(is_double), result, result);
            let field = self.asm().relative(Relative::JumpIf(Cc::Parity));
            return self.draft.cold.push((field, Cold::Nan { register: result, is_double }));
        }
        // QEMU calls a function to compare floats, and ends its translation at each branch. The previous
        // accumulator is dead, so RAX is free.
        let infinity =
            if is_double { f64::INFINITY.to_bits() } else { f32::INFINITY.to_bits().into() };
        self.copy(Place::Integer(RAX), Place::Float(result));
        let asm = self.asm();
        asm.int(LEA.sized(is_double), RCX, RAX.indexed(RAX, 0, 0));
        asm.constant(RDX, infinity << 1);
        asm.int(Alu::Cmp.op().wide(), RCX, RDX);
        asm.constant(RDX, canonical_nan(is_double));
        asm.int(Cc::Above.cmov().wide(), RAX, RDX);
        self.copy(Place::Float(result), Place::Integer(RAX));
    }

    /// Whether nobody can see the result before the next instruction turns a NaN into another.
    fn is_overwritten_at_once(&self, it: Operation) -> bool {
        if self.labels.get(self.at + 1).is_none_or(|next| next.is_target) || !self.may_use(2) {
            return false;
        }
        let next = self.source.instr(self.at + 1);
        let is_basic = next.op().is_some_and(|op| BASIC[usize::from(it.is_double)].contains(&op));
        is_basic && next.has_form(form::ACC) && next.d() == it.instr.d()
    }
}
