//! Encodes the few x86-64 instructions that the compiler uses (Intel SDM volume 2, chapter 2).

use alloc::vec::Vec;

/// A general register, by its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reg(pub(crate) u8);

/// A vector register, by its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Xmm(pub(crate) u8);

pub(crate) const RAX: Reg = Reg(0);
pub(crate) const RCX: Reg = Reg(1);
pub(crate) const RDX: Reg = Reg(2);
pub(crate) const RSP: Reg = Reg(4);
pub(crate) const RBP: Reg = Reg(5);
pub(crate) const RSI: Reg = Reg(6);

/// The operand that may be in memory. The instruction determines the kind of a register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rm {
    Register(u8),
    /// The index has the binary logarithm of its factor, and is not [`RSP`].
    Memory {
        base: Reg,
        index: Option<(Reg, u8)>,
        offset: i32,
    },
}

impl From<Reg> for Rm {
    fn from(register: Reg) -> Rm {
        Rm::Register(register.0)
    }
}

impl From<Xmm> for Rm {
    fn from(register: Xmm) -> Rm {
        Rm::Register(register.0)
    }
}

impl Reg {
    pub(super) fn plus(self, offset: i32) -> Rm {
        Rm::Memory { base: self, index: None, offset }
    }

    /// The address of this register, plus `index` shifted left, plus an offset.
    pub(super) fn indexed(self, index: Reg, shift: u8, offset: i32) -> Rm {
        Rm::Memory { base: self, index: Some((index, shift)), offset }
    }
}

/// An instruction with a ModRM byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Op {
    /// 0 for none.
    prefix: u8,
    /// Up to three bytes, without leading zeros.
    opcode: u32,
    is_wide: bool,
    /// Whether it names the low byte of a register, which takes a REX prefix for all but the first four.
    has_byte: bool,
    /// What is in the place of the register, if the instruction has only one operand.
    extension: u8,
}

impl Op {
    const fn new(opcode: u32) -> Op {
        Op { prefix: 0, opcode, is_wide: false, has_byte: false, extension: 0 }
    }

    const fn prefixed(prefix: u8, opcode: u32) -> Op {
        Op { prefix, ..Op::new(opcode) }
    }

    const fn on_byte(opcode: u32) -> Op {
        Op { has_byte: true, ..Op::new(opcode) }
    }

    const fn extended(opcode: u32, extension: u8) -> Op {
        Op { extension, ..Op::new(opcode) }
    }

    /// With 64 bits instead of 32, if `is_wide`.
    pub(super) const fn sized(self, is_wide: bool) -> Op {
        Op { is_wide, ..self }
    }

    pub(super) const fn wide(self) -> Op {
        self.sized(true)
    }

    /// The form of an instruction on single precision for double precision, if `is_double`.
    pub(super) const fn precision(self, is_double: bool) -> Op {
        match (is_double, self.prefix) {
            (false, _) => self,
            (true, 0) => Op { prefix: 0x66, ..self },
            (true, 0x66) => Op { opcode: self.opcode + 1, ..self },
            (true, _) => Op { prefix: 0xf2, ..self },
        }
    }
}

// The register is the destination.
pub(super) const MOV: Op = Op::new(0x8b);
pub(super) const LEA: Op = Op::new(0x8d);
pub(super) const MOVZX_8: Op = Op::on_byte(0x0fb6);
pub(super) const MOVZX_16: Op = Op::new(0x0fb7);
pub(super) const MOVSX_8: Op = Op::on_byte(0x0fbe);
pub(super) const MOVSX_16: Op = Op::new(0x0fbf);
pub(super) const MOVSX_32: Op = Op::new(0x63).wide();
pub(super) const IMUL: Op = Op::new(0x0faf);
/// 32 bits follow.
pub(super) const IMUL_IMMEDIATE: Op = Op::new(0x69);
pub(super) const TEST: Op = Op::new(0x85);
pub(super) const BSF: Op = Op::new(0x0fbc);
pub(super) const BSR: Op = Op::new(0x0fbd);
pub(super) const POPCNT: Op = Op::prefixed(0xf3, 0x0fb8);
pub(super) const CVTTSS2SI: Op = Op::prefixed(0xf3, 0x0f2c);
// The register is the source.
pub(super) const STORE: Op = Op::new(0x89);
pub(super) const STORE_8: Op = Op::on_byte(0x88);
pub(super) const STORE_16: Op = Op::prefixed(0x66, 0x89);
// They have one operand.
pub(super) const DIV: Op = Op::extended(0xf7, 6);
pub(super) const IDIV: Op = Op::extended(0xf7, 7);
pub(super) const CALL: Op = Op::extended(0xff, 2);
pub(super) const JMP: Op = Op::extended(0xff, 4);
/// 32 bits follow, which are extended with their sign.
pub(super) const STORE_IMMEDIATE: Op = Op::new(0xc7);
/// A byte follows.
pub(super) const OR_BYTE: Op = Op::extended(0x80, 1);
// The vector register is the destination.
pub(super) const MOVAPS: Op = Op::new(0x0f28);
pub(super) const MOVUPS: Op = Op::new(0x0f10);
/// From a general register or memory. Its wide form is `movq`.
pub(super) const MOVD: Op = Op::prefixed(0x66, 0x0f6e);
pub(super) const PUNPCKLQDQ: Op = Op::prefixed(0x66, 0x0f6c);
pub(super) const ANDPS: Op = Op::new(0x0f54);
pub(super) const ANDNPS: Op = Op::new(0x0f55);
pub(super) const ORPS: Op = Op::new(0x0f56);
pub(super) const XORPS: Op = Op::new(0x0f57);
pub(super) const UCOMISS: Op = Op::new(0x0f2e);
pub(super) const SQRTSS: Op = Op::prefixed(0xf3, 0x0f51);
pub(super) const ADDSS: Op = Op::prefixed(0xf3, 0x0f58);
pub(super) const MULSS: Op = Op::prefixed(0xf3, 0x0f59);
pub(super) const SUBSS: Op = Op::prefixed(0xf3, 0x0f5c);
pub(super) const MINSS: Op = Op::prefixed(0xf3, 0x0f5d);
pub(super) const DIVSS: Op = Op::prefixed(0xf3, 0x0f5e);
pub(super) const MAXSS: Op = Op::prefixed(0xf3, 0x0f5f);
pub(super) const CVTSI2SS: Op = Op::prefixed(0xf3, 0x0f2a);
pub(super) const CVTSS2SD: Op = Op::prefixed(0xf3, 0x0f5a);
/// The mode follows as a byte.
pub(super) const ROUNDSS: Op = Op::prefixed(0x66, 0x0f_3a0a);
// The vector register is the source.
pub(super) const MOVUPS_STORE: Op = Op::new(0x0f11);
pub(super) const MOVD_STORE: Op = Op::prefixed(0x66, 0x0f7e);

pub(super) const RET: u8 = 0xc3;
pub(super) const INT3: u8 = 0xcc;

/// An operation on two integers that has all the usual forms.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Alu {
    Add = 0,
    Or = 1,
    And = 4,
    Sub = 5,
    Xor = 6,
    Cmp = 7,
}

impl Alu {
    /// The form whose register is the destination.
    pub(super) const fn op(self) -> Op {
        Op::new((self as u32) << 3 | 3)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shift {
    Rol = 0,
    Ror = 1,
    Shl = 4,
    Shr = 5,
    Sar = 7,
}

/// A condition on the flags. "Below" and "above" are without sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cc {
    Overflow = 0,
    Below = 2,
    AboveOrEqual = 3,
    Equal = 4,
    NotEqual = 5,
    BelowOrEqual = 6,
    Above = 7,
    Negative = 8,
    Parity = 10,
    NoParity = 11,
    Less = 12,
    GreaterOrEqual = 13,
    LessOrEqual = 14,
    Greater = 15,
}

impl Cc {
    pub(super) const fn cmov(self) -> Op {
        Op::new(0x0f40 | self as u32)
    }

    pub(super) const fn set(self) -> Op {
        Op::on_byte(0x0f90 | self as u32)
    }
}

/// An instruction that ends with a [`Field`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relative {
    Jump,
    JumpIf(Cc),
    Call,
    /// Loads the address of the target.
    Lea(Reg),
    /// The field alone, as an entry of a table.
    Data,
}

/// 32 bits with the distance from their own end to a target, named by the position of that end.
pub(super) type Field = u32;

/// Machine code that grows. Its owner reserves the room, so that no instruction allocates.
#[derive(Default)]
pub(super) struct Assembler {
    pub(super) bytes: Vec<u8>,
}

impl Assembler {
    pub(super) fn here(&self) -> u32 {
        self.bytes.len() as u32
    }

    #[inline(never)]
    pub(super) fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    #[inline(never)]
    pub(super) fn word(&mut self, word: u32) {
        self.bytes.extend_from_slice(&word.to_le_bytes());
    }

    /// An instruction with a general register.
    pub(super) fn int(&mut self, op: Op, register: Reg, rm: impl Into<Rm>) {
        self.encode(op, register.0, rm.into());
    }

    /// An instruction with a vector register.
    pub(super) fn sse(&mut self, op: Op, register: Xmm, rm: impl Into<Rm>) {
        self.encode(op, register.0, rm.into());
    }

    /// An instruction with one operand.
    pub(super) fn unary(&mut self, op: Op, rm: impl Into<Rm>) {
        self.encode(op, op.extension, rm.into());
    }

    #[inline(never)]
    fn encode(&mut self, op: Op, register: u8, rm: Rm) {
        let (base, index, names_byte) = match rm {
            Rm::Register(number) => (number, 0, register.max(number) >= 4),
            Rm::Memory { base, index, .. } => (base.0, index.map_or(0, |it| it.0.0), register >= 4),
        };
        if op.prefix != 0 {
            self.bytes.push(op.prefix);
        }
        let rex = u8::from(op.is_wide) << 3 | (register >> 3) << 2 | (index >> 3) << 1 | base >> 3;
        if rex != 0 || op.has_byte && names_byte {
            self.bytes.push(0x40 | rex);
        }
        for shift in [16, 8].into_iter().filter(|shift| op.opcode >> shift != 0) {
            self.bytes.push((op.opcode >> shift) as u8);
        }
        self.bytes.push(op.opcode as u8);
        self.operands((register & 7) << 3, rm);
    }

    fn operands(&mut self, register: u8, rm: Rm) {
        let (base, index, offset) = match rm {
            Rm::Register(number) => return self.bytes.push(0xc0 | register | number & 7),
            Rm::Memory { base, index, offset } => (base.0 & 7, index, offset),
        };
        // The short form with the number of RBP stands for another kind of address.
        let mode = match i8::try_from(offset) {
            Ok(0) if base != RBP.0 => 0x00,
            Ok(_) => 0x40,
            Err(_) => 0x80,
        };
        if index.is_some() || base == RSP.0 {
            let (index, shift) = index.unwrap_or((RSP, 0));
            self.bytes.push(mode | register | RSP.0);
            self.bytes.push(shift << 6 | (index.0 & 7) << 3 | base);
        } else {
            self.bytes.push(mode | register | base);
        }
        match mode {
            0x40 => self.bytes.push(offset as u8),
            0x80 => self.word(offset as u32),
            _ => {}
        }
    }

    /// Loads a constant, and leaves the flags alone.
    #[inline(never)]
    pub(super) fn constant(&mut self, to: Reg, value: u64) {
        let is_wide = value > u32::MAX.into();
        let rex = u8::from(is_wide) << 3 | to.0 >> 3;
        if rex != 0 {
            self.byte(0x40 | rex);
        }
        self.byte(0xb8 | to.0 & 7);
        self.word(value as u32);
        if is_wide {
            self.word((value >> 32) as u32);
        }
    }

    #[inline(never)]
    pub(super) fn immediate(&mut self, alu: Alu, is_wide: bool, rm: Rm, value: i32) {
        let short = i8::try_from(value);
        self.unary(
            Op::extended(if short.is_ok() { 0x83 } else { 0x81 }, alu as u8).sized(is_wide),
            rm,
        );
        match short {
            Ok(value) => self.byte(value as u8),
            Err(_) => self.word(value as u32),
        }
    }

    /// Shifts by a constant, or else by the low byte of [`RCX`].
    pub(super) fn shift(&mut self, shift: Shift, is_wide: bool, register: Reg, count: Option<u8>) {
        let opcode = if count.is_some() { 0xc1 } else { 0xd3 };
        self.unary(Op::extended(opcode, shift as u8).sized(is_wide), register);
        self.bytes.extend(count);
    }

    /// Fills [`RDX`] with the sign of [`RAX`].
    pub(super) fn extend_sign(&mut self, is_wide: bool) {
        self.bytes.extend_from_slice(if is_wide { &[0x48, 0x99] } else { &[0x99] });
    }

    /// An instruction whose target is [set](Assembler::point) later.
    #[inline(never)]
    pub(super) fn relative(&mut self, instruction: Relative) -> Field {
        match instruction {
            Relative::Jump => self.byte(0xe9),
            Relative::JumpIf(cc) => self.bytes.extend_from_slice(&[0x0f, 0x80 | cc as u8]),
            Relative::Call => self.byte(0xe8),
            Relative::Lea(to) => {
                self.bytes.extend_from_slice(&[0x48 | (to.0 >> 3) << 2, 0x8d, (to.0 & 7) << 3 | 5]);
            }
            Relative::Data => {}
        }
        self.word(0);
        self.here()
    }

    /// An instruction whose target is known.
    pub(super) fn relative_to(&mut self, instruction: Relative, target: u32) -> Field {
        let field = self.relative(instruction);
        self.point(field, target);
        field
    }

    pub(super) fn point(&mut self, field: Field, target: u32) {
        self.replace(field, target.wrapping_sub(field));
    }

    pub(super) fn point_here(&mut self, field: Field) {
        self.point(field, self.here());
    }

    /// Writes any bits to a field, and returns its previous ones.
    #[inline(never)]
    pub(super) fn replace(&mut self, field: Field, bits: u32) -> u32 {
        let bytes = self.bytes[..field as usize].last_chunk_mut().expect("a field has four bytes");
        u32::from_le_bytes(core::mem::replace(bytes, bits.to_le_bytes()))
    }
}

#[cfg(test)]
mod tests;
