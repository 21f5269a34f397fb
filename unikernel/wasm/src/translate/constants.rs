//! Constant expressions. They are computed at once, unless they read an imported global.

use base::limits::WASM_CONSTANT_INSTRUCTIONS_MAX;

use super::reader::{Reader, unknown_opcode};
use super::{Parser, Result, at_most};
use crate::code::vector;
use crate::error::Problem::{Invalid, TypeMismatch};
use crate::module::Constant::{self, Bits};
use crate::types::ValType::{self, F32, F64, FuncRef, I32, I64, V128};

/// A type, and a value for each of its slots.
pub(super) type Typed = (ValType, [Constant; 2]);

impl Parser {
    /// Reads an expression whose type has one slot.
    pub(super) fn constant(&mut self, r: &mut Reader<'_>, expected: ValType) -> Result<Constant> {
        Ok(self.constant_slots(r, expected)?[0])
    }

    pub(super) fn constant_slots(
        &mut self,
        r: &mut Reader<'_>,
        expected: ValType,
    ) -> Result<[Constant; 2]> {
        self.constants.clear();
        let mut count = 0;
        while let Some(value) = self.constant_instruction(r)? {
            count += 1;
            at_most(count, WASM_CONSTANT_INSTRUCTIONS_MAX, "instructions in a constant")?;
            self.budget.push(&mut self.constants, value)?;
        }
        self.budget.work += count;
        if self.constants.len() > 1 {
            return Err(Invalid("type mismatch: a constant has several values"));
        }
        self.pop_constant(expected)
    }

    fn pop_constant(&mut self, expected: ValType) -> Result<[Constant; 2]> {
        match self.constants.pop() {
            Some((ty, slots)) if ty == expected => Ok(slots),
            other => Err(TypeMismatch { expected: Some(expected), found: other.map(|it| it.0) }),
        }
    }

    /// The result of the next instruction, unless that is the end.
    fn constant_instruction(&mut self, r: &mut Reader<'_>) -> Result<Option<Typed>> {
        let (ty, value) = match r.byte()? {
            0x0b => return Ok(None),
            0x23 => return self.imported_global(r).map(Some),
            0x41 => (I32, Bits((r.signed(32)? as u32).into())),
            0x42 => (I64, Bits(r.signed(64)? as u64)),
            0x43 => (F32, Bits(u32::from_le_bytes(r.array()?).into())),
            0x44 => (F64, Bits(u64::from_le_bytes(r.array()?))),
            opcode @ 0x6a..=0x6c => (I32, self.operation(opcode, I32)?),
            opcode @ 0x7c..=0x7e => (I64, self.operation(opcode, I64)?),
            0xd0 => (r.heap_type()?, Bits(0)),
            0xd2 => (FuncRef, Constant::Function(self.declared_function(r)?)),
            0xfb => return Err(unknown_opcode(0xfb)),
            0xfd if r.u32()? == vector::CONST.into() => {
                return Ok(Some((V128, r.vector()?.map(Bits))));
            }
            _ => return Err(Invalid("constant expression required")),
        };
        Ok(Some((ty, [value, Bits(0)])))
    }

    fn imported_global(&self, r: &mut Reader<'_>) -> Result<Typed> {
        let global = self.module.globals[r.index(self.module.globals.len(), "unknown global")?];
        if global.initial.is_some() || global.ty.is_mutable {
            return Err(Invalid("a constant reads a global that is no immutable import"));
        }
        Ok((global.ty.value, [global.slot, global.slot + 1].map(Constant::Global)))
    }

    fn operation(&mut self, opcode: u8, ty: ValType) -> Result<Constant> {
        let ([second, _], [first, _]) = (self.pop_constant(ty)?, self.pop_constant(ty)?);
        if let (Bits(first), Bits(second)) = (first, second) {
            return Ok(Bits(Constant::compute(opcode, [first, second])));
        }
        let operands = self.module.operands.len() as u32;
        self.budget.push(&mut self.module.operands, [first, second])?;
        Ok(Constant::Operation { opcode, operands })
    }
}
