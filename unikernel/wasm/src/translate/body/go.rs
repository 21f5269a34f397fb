//! Shorter code for what Go emits: its pointers have 64 bits, and it keeps its own stack in the memory.
//!
//! Each rewrite is right for any module. They apply only to those with Go's build ID, because other code for
//! a module would keep its replicas from migrating between versions.

use super::numeric::negated;
use super::operands::Location;
use super::{Body, Result};
use crate::code::{Instr, SCRATCH_SLOTS, form, op};
use crate::types::ValType::I32;

impl Body<'_> {
    /// `i32.wrap_i64`, which an access to the memory can do itself, together with an addition before it.
    pub(super) fn wrap(&mut self, location: Location) -> Result<()> {
        let wrapped = match (location, self.producer_of(location)) {
            (Location::Constant(bits), _) => Location::Constant((bits as u32).into()),
            (Location::Sum { .. }, _) => location,
            (_, Some(instr)) if negated(instr).is_some() => location,
            (_, Some(instr))
                if instr.op() == Some(op::I64_ADD)
                    && instr.has_form(form::IMM)
                    && self.lasts(instr.a()) =>
            {
                self.retract();
                Location::Sum { slot: instr.a(), addend: instr.imm() }
            }
            (Location::Stack(slot @ 0..=255) | Location::Local(slot @ 0..=255), _) => {
                Location::Sum { slot: slot as u8, addend: 0 }
            }
            _ => return self.unary(op::I32_WRAP, location, I32),
        };
        self.push(Some(I32), wrapped)
    }

    /// Whether the next operand may refer to a slot: its own or that of a local.
    fn lasts(&self, slot: u8) -> bool {
        let is_scratch =
            (self.scratch_slot(0)..self.scratch_slot(SCRATCH_SLOTS as u8)).contains(&slot);
        u16::from(slot) == self.top_slot() || u16::from(slot) < self.operand_slot(0) && !is_scratch
    }

    /// Pops the address of a load or store, and returns the operation, the slot and the offset for it.
    pub(super) fn access_at(&mut self, op: u8, offset: u32) -> Result<(u8, (u8, u32))> {
        self.check(0, Some(I32))?;
        let access = match (self.stacks.operands.last().map(|it| it.location), op, offset) {
            (Some(Location::Sum { slot, addend: 0 }), ..) => (op, (slot, offset)),
            (Some(Location::Sum { slot, addend }), op::LOAD_64, 0) => {
                (op::LOAD_WRAPPING, (slot, addend))
            }
            (Some(Location::Sum { slot, addend }), op::STORE_64, 0) => {
                (op::STORE_WRAPPING, (slot, addend))
            }
            _ => return Ok((op, self.address(offset)?)),
        };
        self.stacks.operands.pop();
        Ok(access)
    }

    /// One instruction for a store of a constant, if there is one.
    pub(super) fn constant_store(
        &self,
        op: u8,
        (a, offset): (u8, u32),
        value: Location,
    ) -> Option<Instr> {
        let wraps = op == op::STORE_WRAPPING || (op, offset) == (op::STORE_64, 0);
        let (Location::Constant(bits), true) = (value, wraps && self.stacks.is_go) else {
            return None;
        };
        Some(
            Instr::new(op::STORE_CONST)
                .with_a(a)
                .with_d(offset.try_into().ok()?)
                .with_imm(bits.try_into().ok()?),
        )
    }

    /// What to emit for `next`. If one instruction can also do the work of the last, that is taken back.
    pub(super) fn merged(&mut self, next: Instr) -> Instr {
        let may_merge = self.stacks.is_go && self.emitter.offset() > self.stacks.last_join;
        let merged =
            self.emitter.code.last().filter(|_| may_merge).and_then(|last| merge(*last, next));
        merged.inspect(|_| _ = self.emitter.code.pop()).unwrap_or(next)
    }
}

/// An instruction with all effects of two, also those on the accumulator.
fn merge(last: Instr, next: Instr) -> Option<Instr> {
    const BRANCH_IF_NE: u8 = op::I32_NE + op::BRANCH_IF;
    let is_in_place = last.a() == last.d() && last.d() == next.a();
    let on_result = |op| Instr::new(op).with_a(last.d()).with_d(last.d());
    match (last.op()?, next.op()?) {
        (op @ (op::I32_ADD | op::I32_SUB), op::GLOBAL_SET)
            if is_in_place && last.has_form(form::IMM) && next.imm() == 0 =>
        {
            let addend = if op == op::I32_ADD { last.imm() } else { last.imm().wrapping_neg() };
            Some(on_result(op::MOVE_STACK).with_imm(addend))
        }
        (op::MOVE_STACK, op::STORE_CONST)
            if is_in_place && last.imm() as i32 == -8 && next.d() == 0 =>
        {
            Some(Instr::new(op::PUSH).with_a(next.a()).with_imm(next.imm()))
        }
        (op::CONST, op::CALL) if last.imm() == 0 && next.x() == last.d().into() => {
            Some(next.with_form(form::IMM))
        }
        (op::CONST, op::BR) => {
            Some(on_result(op::SET_AND_BR).with_short(last.imm().try_into().ok()?))
        }
        (op::GLOBAL_GET, BRANCH_IF_NE)
            if last.imm() == 0 && next.has_form(form::IMM) && next.short() == 0 =>
        {
            Some(on_result(op::RESUME).with_a(next.a()))
        }
        _ => None,
    }
}
