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

    /// Global 0 is the stack pointer of most programs, so it has a register.
    pub(super) fn of_global(index: u32) -> Place {
        if index == 0 {
            Place::Float(layout::FIRST_GLOBAL)
        } else {
            Place::Memory(layout::global(index))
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

    /// The bit of a slot in a [`PinState`](super::PinState), or 0.
    fn bit(&self, slot: u8) -> u32 {
        1_u32.unbounded_shl(self.draft.pin_of[usize::from(slot)].into())
    }

    /// Where a slot is written.
    pub(super) fn home(&self, slot: u8) -> Place {
        self.pin(slot).map_or(Place::of_slot(slot), Place::of_pin)
    }

    /// The best place from which to read a slot.
    pub(super) fn place(&self, slot: u8) -> Place {
        match self.draft.acc {
            Acc::Held(class, held) | Acc::Pending(class, held) if held == slot => {
                Place::of_class(class, 0)
            }
            _ if self.draft.pins.loaded & self.bit(slot) == 0 => Place::of_slot(slot),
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
        self.draft.pins.loaded |= self.bit(slot);
        self.draft.pins.dirty |= self.bit(slot);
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

    /// Stores the dirty pins, except for those with these bits.
    pub(super) fn store_pins_except(&mut self, kept: u32) {
        self.for_each_pin(self.draft.pins.dirty & !kept, |it, register, slot| {
            it.copy(slot, register)
        });
        self.draft.pins.dirty &= kept;
    }

    /// Loads the pins with these bits, unless they are loaded.
    pub(super) fn load_pins(&mut self, bits: u32) {
        self.for_each_pin(bits & !self.draft.pins.loaded, Self::copy);
        self.draft.pins.loaded |= bits;
    }

    /// Calls a function with the register and the slot of each pin with these bits.
    fn for_each_pin(&mut self, mut bits: u32, function: fn(&mut Self, Place, Place)) {
        while bits != 0 {
            let pin = self.draft.map.pins.all()[bits.trailing_zeros() as usize];
            function(self, Place::of_pin(pin), Place::of_slot(pin.slot));
            bits &= bits - 1;
        }
    }

    /// Loads the pins that an instruction reads, so that later ones find them in their registers.
    pub(super) fn fetch_operands(&mut self, instr: Instr) {
        let reads = self.source.uses(instr).reads.into_iter().flatten();
        let in_memory = reads.filter(|(slot, _)| matches!(self.place(*slot), Place::Memory(_)));
        self.load_pins(in_memory.fold(0, |bits, (slot, _)| bits | self.bit(slot)));
    }
}
