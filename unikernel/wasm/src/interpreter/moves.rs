//! Instructions that only move values: between slots, constants and globals.

use core::cell::Cell;

use super::table::{Handlers, register};
use super::{Machine, first, get, handler, produce, trap};
use crate::code::form::{ACC, SLOTS};
use crate::code::op;
use crate::fuel;
use crate::trap::Trap;

handler! {
    CopySlot[F] = (op::COPY, F), |m, code, s, acc, i| {
        produce::<N>(m, code, s, first::<F>(i, s, acc))
    }
}

handler! {
    Const = (op::CONST, SLOTS), |m, code, s, acc, i| { produce::<N>(m, code, s, i.imm().into()) }
}

handler! {
    ConstWide = (op::CONST_WIDE, SLOTS), |m, code, s, acc, i| {
        match m.constants.get(i.imm() as usize) {
            Some(value) => produce::<N>(m, code, s, *value),
            None => trap(m, code, s, Trap::Internal),
        }
    }
}

handler! {
    Select[F] = (op::SELECT, F), |m, code, s, acc, i| {
        let condition = first::<F>(i, s, acc) as u32 != 0;
        let value = core::hint::select_unpredictable(condition, get(s, i.b()), get(s, i.c()));
        produce::<N>(m, code, s, value)
    }
}

handler! {
    Move = (op::MOVE, SLOTS), |m, code, s, acc, i| {
        if m.move_slots(i.x(), i.y(), i.z()).is_none() {
            return trap(m, code, s, Trap::Internal);
        }
        let code = m.charge(code, fuel::words(i.z().into()));
        N::run(m, &code[1..], s, acc)
    }
}

handler! {
    Clear = (op::CLEAR, SLOTS), |m, code, s, acc, i| {
        let Some(slots) = m.far_slots(i.x(), i.z()) else {
            return trap(m, code, s, Trap::Internal);
        };
        slots.iter().for_each(|slot| slot.set(0));
        let code = m.charge(code, fuel::words(slots.len()));
        N::run(m, &code[1..], s, acc)
    }
}

handler! {
    GlobalGet = (op::GLOBAL_GET, SLOTS), |m, code, s, acc, i| {
        match m.global(i.imm()) {
            Some(&mut value) => produce::<N>(m, code, s, value),
            None => trap(m, code, s, Trap::Internal),
        }
    }
}

handler! {
    GlobalSet[F] = (op::GLOBAL_SET, F), |m, code, s, acc, i| {
        let Some(global) = m.global(i.imm()) else { return trap(m, code, s, Trap::Internal) };
        *global = first::<F>(i, s, acc);
        N::run(m, &code[1..], s, acc)
    }
}

impl<'a> Machine<'a> {
    /// Slots of the current frame, which may lie beyond its window.
    #[inline(always)]
    fn far_slots(&self, first: u16, count: u16) -> Option<&'a [Cell<u64>]> {
        let start = self.registers.base as usize + usize::from(first);
        self.stack.get(start..start + usize::from(count))
    }

    #[inline(always)]
    pub(super) fn move_slots(&self, to: u16, from: u16, count: u16) -> Option<()> {
        let (to, from) = (self.far_slots(to, count)?, self.far_slots(from, count)?);
        to.iter().zip(from).for_each(|(to, from)| to.set(from.get()));
        Some(())
    }

    #[inline(always)]
    pub(super) fn global(&mut self, index: u32) -> Option<&mut u64> {
        self.globals.get_mut(*self.global_addresses.get(index as usize)? as usize)
    }
}

pub(super) const fn register_all(handlers: &mut Handlers) {
    register::<CopySlot<SLOTS>>(handlers);
    register::<CopySlot<ACC>>(handlers);
    register::<Const>(handlers);
    register::<ConstWide>(handlers);
    register::<Select<SLOTS>>(handlers);
    register::<Select<ACC>>(handlers);
    register::<Move>(handlers);
    register::<Clear>(handlers);
    register::<GlobalGet>(handlers);
    register::<GlobalSet<SLOTS>>(handlers);
    register::<GlobalSet<ACC>>(handlers);
}
