//! Where values are: in slots, in the registers of pinned slots, or in the accumulator.

use super::super::analysis::Pin;
use super::super::decode::Class;
use super::super::layout::{self, XMM0};
use super::super::x86::{MOV, MOVAPS, MOVD, MOVD_STORE, RAX, RCX, Reg, Rm, STORE, Xmm};
use super::{Acc, Emitter};
use crate::code::{Instr, form};

/// Where all 64 bits of a value are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Place {
    Integer(Reg),
    Float(Xmm),
    Memory(Rm),
}

impl Place {
    fn of_class(class: Class, register: u8) -> Place {
        match class {
            Class::Integer => Place::Integer(Reg(register)),
            Class::Float => Place::Float(Xmm(register)),
        }
    }

    fn of_pin(pin: Pin) -> Place {
        Place::of_class(pin.class, pin.register)
    }

    fn of_slot(slot: u8) -> Place {
        Place::Memory(layout::slot(slot.into()))
    }
}

impl Emitter<'_> {
    fn pin(&self, slot: u8) -> Option<Pin> {
        self.draft.map.pins.all().get(usize::from(self.draft.pin_of[usize::from(slot)])).copied()
    }

    /// Where a slot is kept.
    pub(super) fn home(&self, slot: u8) -> Place {
        self.pin(slot).map_or(Place::of_slot(slot), Place::of_pin)
    }

    /// The best place from which to read a slot.
    pub(super) fn place(&self, slot: u8) -> Place {
        match self.draft.acc {
            Acc::Held(class, held) | Acc::Pending(class, held) if held == slot => {
                Place::of_class(class, 0)
            }
            _ => self.home(slot),
        }
    }

    pub(super) fn accumulator(&self) -> Place {
        match self.draft.acc {
            Acc::Slot(slot) => self.home(slot),
            Acc::Bare(class) | Acc::Held(class, _) | Acc::Pending(class, _) => {
                Place::of_class(class, 0)
            }
        }
    }

    /// The operand `a`.
    pub(super) fn first(&self, instr: Instr) -> Place {
        if instr.has_form(form::ACC) { self.accumulator() } else { self.place(instr.a()) }
    }

    /// Copies 64 bits, from memory to memory through RCX. It leaves the flags alone.
    pub(super) fn copy(&mut self, to: Place, from: Place) {
        let asm = self.asm();
        match (to, from) {
            _ if to == from => {}
            (Place::Integer(to), Place::Integer(from)) => asm.int(MOV.wide(), to, from),
            (Place::Integer(to), Place::Memory(from)) => asm.int(MOV.wide(), to, from),
            (Place::Integer(to), Place::Float(from)) => asm.sse(MOVD_STORE.wide(), from, to),
            (Place::Float(to), Place::Integer(from)) => asm.sse(MOVD.wide(), to, from),
            (Place::Float(to), Place::Memory(from)) => asm.sse(MOVD.wide(), to, from),
            (Place::Float(to), Place::Float(from)) => asm.sse(MOVAPS, to, from),
            (Place::Memory(to), Place::Integer(from)) => asm.int(STORE.wide(), from, to),
            (Place::Memory(to), Place::Float(from)) => asm.sse(MOVD_STORE.wide(), from, to),
            (Place::Memory(to), Place::Memory(from)) => {
                asm.int(MOV.wide(), RCX, from);
                asm.int(STORE.wide(), RCX, to);
            }
        }
    }

    /// A general register with a value: the one in which it is, or else `scratch`.
    pub(super) fn in_register(&mut self, value: Place, scratch: Reg) -> Reg {
        let Place::Integer(register) = value else {
            self.copy(Place::Integer(scratch), value);
            return scratch;
        };
        register
    }

    /// As [`Emitter::in_register`], but it may stay in memory.
    pub(super) fn integer_operand(&mut self, value: Place, scratch: Reg) -> Rm {
        match value {
            Place::Memory(address) => address,
            _ => self.in_register(value, scratch).into(),
        }
    }

    /// A vector register with a value: the one in which it is, or else `scratch`.
    pub(super) fn in_vector(&mut self, value: Place, scratch: Xmm) -> Xmm {
        let Place::Float(register) = value else {
            self.copy(Place::Float(scratch), value);
            return scratch;
        };
        register
    }

    /// As [`Emitter::in_vector`], but it may stay in memory.
    pub(super) fn float_operand(&mut self, value: Place, scratch: Xmm) -> Rm {
        match value {
            Place::Memory(address) => address,
            _ => self.in_vector(value, scratch).into(),
        }
    }

    /// Loads a constant through RCX.
    pub(super) fn float_constant(&mut self, to: Xmm, bits: u64) {
        self.asm().constant(RCX, bits);
        self.copy(Place::Float(to), Place::Integer(RCX));
    }

    /// Prepares for a result in a slot, and returns the register in which to compute it. Operands must be
    /// looked up after this, and [`Emitter::produced`] must follow.
    pub(super) fn integer_result(&mut self, slot: u8) -> Reg {
        self.store_pending_unless(Some(slot));
        if let Place::Integer(register) = self.home(slot) { register } else { RAX }
    }

    /// As [`Emitter::integer_result`].
    pub(super) fn float_result(&mut self, slot: u8) -> Xmm {
        self.store_pending_unless(Some(slot));
        if let Place::Float(register) = self.home(slot) { register } else { XMM0 }
    }

    /// Notes that the result for a slot has been computed.
    pub(super) fn produced(&mut self, slot: u8, class: Class) {
        if self.pin(slot).is_some_and(|pin| pin.class == class) {
            self.mark_dirty(slot);
            self.draft.acc = Acc::Slot(slot);
        } else {
            self.draft.acc = Acc::Pending(class, slot);
        }
    }

    /// Notes that the home of a slot has been written.
    pub(super) fn mark_dirty(&mut self, slot: u8) {
        if self.pin(slot).is_some() {
            self.draft.dirty |= 1 << self.draft.pin_of[usize::from(slot)];
        }
    }

    /// Brings a pending result home, unless it is for a slot that is about to be overwritten.
    pub(super) fn store_pending_unless(&mut self, overwritten: Option<u8>) {
        if let Acc::Pending(class, slot) = self.draft.acc
            && overwritten != Some(slot)
        {
            self.copy(self.home(slot), self.accumulator());
            self.mark_dirty(slot);
            self.draft.acc = Acc::Held(class, slot);
        }
    }

    /// Puts the accumulator into the register of a class, with nothing pending.
    pub(super) fn gather(&mut self, class: Class) {
        self.store_pending_unless(None);
        self.copy(Place::of_class(class, 0), self.accumulator());
        self.draft.acc = match self.draft.acc {
            Acc::Bare(_) => Acc::Bare(class),
            Acc::Slot(slot) | Acc::Held(_, slot) | Acc::Pending(_, slot) => Acc::Held(class, slot),
        };
    }

    /// Stores the changed pins, except for those with these bits.
    pub(super) fn store_pins_except(&mut self, kept: u32) {
        let mut due = self.draft.dirty & !kept;
        self.draft.dirty &= kept;
        while due != 0 {
            let pin = self.draft.map.pins.all()[due.trailing_zeros() as usize];
            self.copy(Place::of_slot(pin.slot), Place::of_pin(pin));
            due &= due - 1;
        }
    }

    pub(super) fn load_pins(&mut self) {
        let pins = self.draft.map.pins;
        pins.all().iter().for_each(|pin| self.copy(Place::of_pin(*pin), Place::of_slot(pin.slot)));
    }

    /// Puts all values where code expects them at a label or an entry.
    pub(super) fn prepare_for_label(&mut self) {
        self.gather(Class::Integer);
        self.store_pins_except(self.draft.map.pins.lazy);
    }
}
