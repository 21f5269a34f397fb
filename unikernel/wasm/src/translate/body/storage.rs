//! Instructions on locals, globals, the memory and tables.

use super::operands::Location;
use super::{Body, Reader, Result};
use crate::code::{Instr, form, op};
use crate::error::Problem::{Invalid, Malformed, TypeMismatch, Unsupported};
use crate::error::Proposal;
use crate::types::ValType::{self, F32, F64, FuncRef, I32, I64, V128};

/// For each load and store from 0x28 on: the type, the binary logarithm of the size, and the operation. Slots
/// are untyped and extended with zeros, so several share one.
const ACCESSES: [(ValType, u32, u8); 23] = [
    (I32, 2, 0x28),
    (I64, 3, 0x29),
    (F32, 2, 0x28),
    (F64, 3, 0x29),
    (I32, 0, 0x2c),
    (I32, 0, 0x2d),
    (I32, 1, 0x2e),
    (I32, 1, 0x2f),
    (I64, 0, 0x30),
    (I64, 0, 0x2d),
    (I64, 1, 0x32),
    (I64, 1, 0x2f),
    (I64, 2, 0x34),
    (I64, 2, 0x28),
    (I32, 2, 0x36),
    (I64, 3, 0x37),
    (F32, 2, 0x36),
    (F64, 3, 0x37),
    (I32, 0, 0x3a),
    (I32, 1, 0x3b),
    (I64, 0, 0x3a),
    (I64, 1, 0x3b),
    (I64, 2, 0x36),
];

impl Body<'_> {
    /// `local.get`, `local.set` or `local.tee`.
    pub(super) fn local(&mut self, r: &mut Reader<'_>, opcode: u8) -> Result<()> {
        let index = r.index(self.stacks.locals.len(), "unknown local")?;
        let (ty, slot) = self.stacks.locals[index];
        match (opcode, ty) {
            (0x20, _) => {}
            (_, V128) => self.assign_vector(slot)?,
            _ => self.pop_location(ty).and_then(|location| self.assign(slot, location))?,
        }
        match (opcode, ty) {
            (0x21, _) => Ok(()),
            (_, V128) => self.push_vector([slot, slot + 1].map(Location::Local)),
            _ => self.push(Some(ty), Location::Local(slot)),
        }
    }

    pub(super) fn global_get(&mut self, r: &mut Reader<'_>) -> Result<()> {
        let index = r.index(self.module.globals.len(), "unknown global")?;
        let global = self.module.globals[index];
        global.slots().try_for_each(|slot| {
            self.produce(Instr::new(op::GLOBAL_GET).with_imm(slot as u32), Some(global.ty.value))
        })
    }

    pub(super) fn global_set(&mut self, r: &mut Reader<'_>) -> Result<()> {
        let index = r.index(self.module.globals.len(), "unknown global")?;
        let ty = self.module.globals[index].ty;
        if !ty.is_mutable {
            return Err(Invalid("a global is immutable"));
        }
        self.module.globals[index].slots().rev().try_for_each(|slot| {
            let location = self.pop_location(ty.value)?;
            let a = self.source(location, 0)?;
            self.emit_merged(self.reading(op::GLOBAL_SET, a).with_imm(slot as u32))
        })
    }

    fn need_memory(&self) -> Result<()> {
        self.module.memory.map(drop).ok_or(Invalid("unknown memory"))
    }

    fn memory_index(&self, r: &mut Reader<'_>) -> Result<()> {
        match r.byte()? {
            0 => self.need_memory(),
            _ => Err(Unsupported(Proposal::MultiMemory)),
        }
    }

    /// Reads the operands of a load or store, and returns its type, operation and offset.
    fn access(&self, r: &mut Reader<'_>, opcode: u8) -> Result<(ValType, u8, u32)> {
        let (ty, size, op) = ACCESSES[usize::from(opcode - 0x28)];
        Ok((ty, op, self.memory_offset(r, size)?))
    }

    /// Reads the alignment and the offset of an access whose size has the given binary logarithm.
    pub(super) fn memory_offset(&self, r: &mut Reader<'_>, size: u32) -> Result<u32> {
        match r.u32()? {
            64..128 => Err(Unsupported(Proposal::MultiMemory)),
            alignment if alignment > size => Err(Invalid("an alignment is larger than natural")),
            _ => self.need_memory().and_then(|()| r.u32()),
        }
    }

    /// Pops an address, and returns its slot and the offset, which takes over a constant.
    pub(super) fn address(&mut self, offset: u32) -> Result<(u8, u32)> {
        let location = self.pop_location(I32)?;
        if let Location::Constant(address) = location
            && let Some(sum) = offset.checked_add(address as u32)
        {
            return Ok((self.source(Location::Constant(0), 0)?, sum));
        }
        Ok((self.source(location, 0)?, offset))
    }

    pub(super) fn load(&mut self, r: &mut Reader<'_>, opcode: u8) -> Result<()> {
        let (ty, op, offset) = self.access(r, opcode)?;
        let (op, (a, offset)) = self.access_at(op, offset)?;
        self.produce(self.reading(op, a).with_imm(offset), Some(ty))
    }

    pub(super) fn store(&mut self, r: &mut Reader<'_>, opcode: u8) -> Result<()> {
        let (ty, op, offset) = self.access(r, opcode)?;
        let value = self.pop_location(ty)?;
        let (op, address) = self.access_at(op, offset)?;
        match self.constant_store(op, address, value) {
            Some(instr) => self.emit_merged(instr),
            None => self.emit_store(op, address, value),
        }
    }

    pub(super) fn emit_store(
        &mut self,
        op: u8,
        (a, offset): (u8, u32),
        value: Location,
    ) -> Result<()> {
        let d = self.source(value, 1)?;
        let instr = match self.stacks.acc == Some(d) {
            true => Instr::new(op).with_a(a).with_form(form::ACC_VALUE),
            false => self.reading(op, a),
        };
        self.emit(instr.with_d(d).with_imm(offset))
    }

    pub(super) fn memory_size(&mut self, r: &mut Reader<'_>) -> Result<()> {
        self.memory_index(r)?;
        self.produce(Instr::new(op::MEMORY_SIZE), Some(I32))
    }

    pub(super) fn memory_grow(&mut self, r: &mut Reader<'_>) -> Result<()> {
        self.memory_index(r)?;
        self.slow(Instr::new(op::MEMORY_GROW), &[I32], Some(I32))
    }

    /// `memory.copy` or `memory.fill`.
    fn bulk(&mut self, op: u8) -> Result<()> {
        let (length, from, to) =
            (self.pop_location(I32)?, self.pop_location(I32)?, self.pop_location(I32)?);
        let (d, a, b) = (self.source(to, 0)?, self.source(from, 1)?, self.source(length, 2)?);
        self.emit(Instr::new(op).with_d(d).with_a(a).with_b(b))
    }

    /// Emits an instruction that takes its operands from consecutive slots, and leaves its result there.
    pub(super) fn slow(
        &mut self,
        instr: Instr,
        operands: &[ValType],
        result: Option<ValType>,
    ) -> Result<()> {
        let mut from_the_top = operands.iter().rev().enumerate();
        from_the_top.try_for_each(|(depth, ty)| self.check(depth, Some(*ty)))?;
        let first = self.pop_settled(operands.len())?;
        self.emit_clobbering(instr.with_x(first))?;
        result.map_or(Ok(()), |ty| self.push_settled(ty))
    }

    pub(super) fn ref_func(&mut self, r: &mut Reader<'_>) -> Result<()> {
        let index = r.index(self.module.functions.len(), "unknown function")?;
        if !self.module.functions[index].is_declared {
            return Err(Invalid("undeclared function reference"));
        }
        self.slow(Instr::new(op::REF_FUNC).with_imm(index as u32), &[], Some(FuncRef))
    }

    fn table(&self, r: &mut Reader<'_>) -> Result<(u16, ValType)> {
        let index = r.index(self.module.tables.len(), "unknown table")?;
        Ok((index as u16, self.module.tables[index].element))
    }

    fn element_segment(&self, r: &mut Reader<'_>) -> Result<u16> {
        Ok(r.index(self.module.element_segments, "unknown element segment")? as u16)
    }

    fn data_segment(&mut self, r: &mut Reader<'_>) -> Result<u32> {
        let count = self.data.declared.ok_or(Malformed("the data count section is missing"))?;
        let index = r.index(count, "unknown data segment")?;
        self.data.named = self.data.named.max(index + 1);
        Ok((self.module.element_segments + index) as u32)
    }

    /// An instruction whose only immediate is a table.
    pub(super) fn table_instruction(&mut self, r: &mut Reader<'_>, op: u8) -> Result<()> {
        let (table, ty) = self.table(r)?;
        let instr = Instr::new(op).with_z(table);
        match op {
            op::TABLE_GET => self.slow(instr, &[I32], Some(ty)),
            op::TABLE_SET => self.slow(instr, &[I32, ty], None),
            op::TABLE_GROW => self.slow(instr, &[ty, I32], Some(I32)),
            op::TABLE_FILL => self.slow(instr, &[I32, ty, I32], None),
            _ => self.slow(instr, &[], Some(I32)),
        }
    }

    /// `table.init` or `table.copy`, given the index and type of the destination and the source.
    fn table_transfer(&mut self, op: u8, to: (u16, ValType), from: (u16, ValType)) -> Result<()> {
        if to.1 != from.1 {
            return Err(TypeMismatch { expected: Some(to.1), found: Some(from.1) });
        }
        self.slow(Instr::new(op).with_z(to.0).with_y(from.0), &[I32; 3], None)
    }

    /// An instruction that begins with 0xfc.
    pub(super) fn prefixed(&mut self, r: &mut Reader<'_>) -> Result<()> {
        let drop = |segment| Instr::new(op::DROP_SEGMENT).with_imm(segment);
        match r.u32()? {
            number @ 0..=7 => self.numeric(op::TRUNC_SAT + number as u8),
            8 => {
                let segment = self.data_segment(r)?;
                self.memory_index(r)?;
                self.slow(Instr::new(op::MEMORY_INIT).with_imm(segment), &[I32; 3], None)
            }
            9 => self.data_segment(r).and_then(|segment| self.slow(drop(segment), &[], None)),
            10 => {
                self.memory_index(r)?;
                self.memory_index(r)?;
                self.bulk(op::MEMORY_COPY)
            }
            11 => self.memory_index(r).and_then(|()| self.bulk(op::MEMORY_FILL)),
            12 => {
                let segment = self.element_segment(r)?;
                let ty = self.module.segments[usize::from(segment)].element.unwrap_or(FuncRef);
                self.table_transfer(op::TABLE_INIT, self.table(r)?, (segment, ty))
            }
            13 => self.slow(drop(self.element_segment(r)?.into()), &[], None),
            14 => self.table_transfer(op::TABLE_COPY, self.table(r)?, self.table(r)?),
            15 => self.table_instruction(r, op::TABLE_GROW),
            16 => self.table_instruction(r, op::TABLE_SIZE),
            17 => self.table_instruction(r, op::TABLE_FILL),
            19..=22 => Err(Unsupported(Proposal::WideArithmetic)),
            _ => Err(Malformed("unknown opcode")),
        }
    }
}
