//! Two quick passes before any code is emitted: one finds the labels and loops, and one weighs the slots, of
//! which the heaviest are *pinned* to registers for the whole function.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::decode::{Class, Kind, Source};
use super::layout::{FLOAT_PINS, INTEGER_PINS};
use crate::code::WINDOW;
use crate::heap::{self, OutOfMemory};

/// The debt at labels that cannot adopt that of their first branch. No jump costs more.
pub(super) const USUAL_DEBT: u8 = 2;
/// Loops within so many others count no more than those.
const DEPTH_MAX: usize = 6;
const PINS_MAX: usize = INTEGER_PINS.len() + (FLOAT_PINS.end - FLOAT_PINS.start) as usize;

/// What is known about an instruction as the target of branches.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Label {
    pub(super) is_target: bool,
    /// The [debt](super::Site::debt) with which code arrives, once that is decided.
    pub(super) debt: Option<u8>,
    /// The most fuel that code has used since it has last checked the fuel.
    pub(super) unchecked: u8,
    /// The index of the last branch that leads back here, or 0.
    loop_end: u32,
    /// Before the instruction is emitted: the last field that waits for it, each of which holds the one
    /// before, or 0. Afterwards: its position.
    pub(super) position: u32,
}

/// A slot that is kept in a register.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pin {
    pub(crate) slot: u8,
    pub(crate) class: Class,
    /// The number of the register.
    pub(crate) register: u8,
}

/// The registers of a function.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pins {
    pins: [Pin; PINS_MAX],
    count: u8,
    /// A bit for each pin that is stored only before calls and returns. The others are also stored before
    /// branches, which is cheaper if they change less often than the function calls.
    pub(super) lazy: u32,
}

impl Pins {
    pub(super) const NONE: Pins = Pins {
        pins: [Pin { slot: 0, class: Class::Integer, register: 0 }; PINS_MAX],
        count: 0,
        lazy: 0,
    };

    pub(crate) fn all(&self) -> &[Pin] {
        &self.pins[..self.count.into()]
    }

    pub(crate) fn has_floats(&self) -> bool {
        self.all().last().is_some_and(|pin| pin.class == Class::Float)
    }
}

/// Notes where an instruction leads. Returns how many places those are.
pub(super) fn mark_targets(source: &Source<'_>, at: usize, labels: &mut [Label]) -> usize {
    let mut mark = |target: usize, is_in_table: bool| {
        let label = &mut labels[target];
        label.is_target = true;
        if is_in_table || target <= at {
            label.debt = Some(USUAL_DEBT);
            label.unchecked = USUAL_DEBT;
        }
        if target <= at {
            label.loop_end = at as u32;
        }
    };
    let instr = source.instr(at);
    match source.kind(instr) {
        Kind::Jump | Kind::Branch => mark(source.destination(instr).0, false),
        Kind::Table => return source.table_entries(at).map(|target| mark(target, true)).count(),
        _ => {}
    }
    1
}

/// How often the code probably does something with a slot.
#[derive(Clone, Copy, Default)]
struct Weight {
    integer: u32,
    float: u32,
    /// Uses that work with either class.
    either: u32,
    writes: u32,
}

pub(super) struct Weights {
    slots: Box<[[Weight; WINDOW]; 1]>,
    calls: u32,
    /// The ends of the loops around the current instruction.
    loop_ends: Vec<u32>,
}

impl Weights {
    pub(super) fn new() -> Result<Weights, OutOfMemory> {
        let slots = heap::boxed([Weight::default(); WINDOW])?;
        // Entering the function loads and stores the registers, as a call does.
        Ok(Weights { slots, calls: 1, loop_ends: heap::with_capacity(DEPTH_MAX)? })
    }

    /// Takes the next instruction.
    pub(super) fn add(&mut self, source: &Source<'_>, at: usize, label: &Label) {
        self.loop_ends.retain(|end| *end as usize >= at);
        if label.loop_end != 0 && self.loop_ends.len() < DEPTH_MAX {
            self.loop_ends.push(label.loop_end);
        }
        let often = 1 << (2 * self.loop_ends.len());
        let instr = source.instr(at);
        if source.kind(instr) == Kind::Call {
            self.calls += often;
        }
        let uses = source.uses(instr);
        for (slot, class) in uses.reads.into_iter().chain([uses.write]).flatten() {
            let weight = &mut self.slots[0][usize::from(slot)];
            *match class {
                Some(Class::Integer) => &mut weight.integer,
                Some(Class::Float) => &mut weight.float,
                None => &mut weight.either,
            } += often;
        }
        if let Some((slot, _)) = uses.write {
            self.slots[0][usize::from(slot)].writes += often;
        }
    }

    /// The accesses to memory that a register of this class saves, if it saves any.
    fn gain(&self, slot: u8, class: Class) -> Option<u32> {
        let Weight { integer, float, either, writes } = self.slots[0][usize::from(slot)];
        let preferred = if float > integer { Class::Float } else { Class::Integer };
        let cost = self.calls + self.calls.min(writes);
        (integer.max(float) + either).checked_sub(cost + 1).filter(|_| class == preferred)
    }

    /// The integers come first.
    pub(super) fn choose(mut self, frame_slots: u16) -> Pins {
        let integers = INTEGER_PINS.into_iter().map(|register| (Class::Integer, register.0));
        let mut pins = Pins::NONE;
        let mut exhausted = None;
        for (class, register) in integers.chain(FLOAT_PINS.map(|number| (Class::Float, number))) {
            let slots =
                (0..=u8::MAX).take(if exhausted == Some(class) { 0 } else { frame_slots.into() });
            let Some((_, slot)) =
                slots.filter_map(|slot| Some((self.gain(slot, class)?, slot))).max()
            else {
                exhausted = Some(class);
                continue;
            };
            let weight = core::mem::take(&mut self.slots[0][usize::from(slot)]);
            pins.lazy |= u32::from(weight.writes > self.calls) << pins.count;
            pins.pins[usize::from(pins.count)] = Pin { slot, class, register };
            pins.count += 1;
        }
        pins
    }
}
