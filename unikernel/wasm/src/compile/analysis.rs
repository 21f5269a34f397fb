//! Two quick passes before any code is emitted: one finds the labels and loops, and one weighs the slots, of
//! which the heaviest are *pinned* to registers for the whole function.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::decode::{Class, Kind, Source};
use super::layout::{FLOAT_PINS, INTEGER_PINS};
use crate::code::{WINDOW, op};
use crate::heap::{self, OutOfMemory};

/// The debt at labels that cannot adopt that of their first branch. No jump costs more.
pub(super) const USUAL_DEBT: u8 = 2;
/// Loops within so many others count no more than those.
const DEPTH_MAX: usize = 6;
/// The frequency of a function's first instruction, and the factor for a loop.
const ENTRY_FREQUENCY: u32 = 1 << 10;
const LOOP_ROUNDS: u32 = 8;
const PINS_MAX: usize = INTEGER_PINS.len() + (FLOAT_PINS.end - FLOAT_PINS.start) as usize;

/// What is known about an instruction as the target of branches.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Label {
    pub(super) is_target: bool,
    /// The [debt](super::Site::debt) with which code arrives, once that is decided.
    pub(super) debt: Option<u8>,
    /// The most fuel that code has used since it has last checked the fuel.
    pub(super) unchecked: u8,
    /// How code arrives, once a first branch has proposed that.
    pub(super) pins: Option<PinState>,
    pub(super) is_in_loop: bool,
    /// The index of the last branch that leads back here, or 0.
    pub(super) loop_end: u32,
    /// How often earlier branches probably lead here.
    frequency: u32,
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

/// What the registers of the pins hold at some moment, as a bit for each pin. A pin is loaded when it is
/// first used, and stored before the next call or return.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct PinState {
    /// The register has the value.
    pub(super) loaded: u32,
    /// Only the register has it. Invariant: such a pin is loaded.
    pub(super) dirty: u32,
}

/// The registers of a function.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pins {
    pins: [Pin; PINS_MAX],
    count: u8,
    /// The state at the start of each loop. If loops turn more often than the function calls, all pins stay
    /// loaded in them, and those that change more often than that stay dirty.
    pub(super) in_loops: PinState,
}

impl Pins {
    pub(super) const NONE: Pins = Pins {
        pins: [Pin { slot: 0, class: Class::Integer, register: 0 }; PINS_MAX],
        count: 0,
        in_loops: PinState { loaded: 0, dirty: 0 },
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
    integer: u64,
    float: u64,
    /// Uses that work with either class.
    either: u64,
    writes: u64,
}

/// A loop around the current instruction.
struct Loop {
    end: u32,
    /// How often it is entered, and so how often it is left.
    frequency: u32,
}

/// Guesses how often each instruction runs: a branch is taken half of the time, and a loop has a few rounds.
pub(super) struct Weights {
    slots: Box<[[Weight; WINDOW]; 1]>,
    calls: u64,
    /// The rounds of all loops.
    rounds: u64,
    /// How often the previous instruction continues with the current one.
    frequency: u32,
    loops: Vec<Loop>,
}

impl Weights {
    pub(super) fn new() -> Result<Weights, OutOfMemory> {
        let (slots, loops) =
            (heap::boxed([Weight::default(); WINDOW])?, heap::with_capacity(DEPTH_MAX)?);
        Ok(Weights { slots, calls: 0, rounds: 0, frequency: ENTRY_FREQUENCY, loops })
    }

    /// Takes the next instruction.
    pub(super) fn add(&mut self, source: &Source<'_>, at: usize, labels: &mut [Label]) {
        self.arrive(at, labels[at]);
        labels[at].is_in_loop = !self.loops.is_empty();
        let (instr, often) = (source.instr(at), u64::from(self.frequency));
        let (kind, uses) = (source.kind(instr), source.uses(instr));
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
        let mut lead_to = |target: usize, frequency: u32| {
            labels[target].frequency = labels[target].frequency.saturating_add(frequency);
        };
        match kind {
            Kind::Call => self.calls += often,
            Kind::Return => self.frequency = 0,
            Kind::Jump => {
                lead_to(source.destination(instr).0, core::mem::take(&mut self.frequency))
            }
            // Go only takes this one to switch stacks.
            Kind::Branch if instr.op() == Some(op::RESUME) => {}
            Kind::Branch => {
                self.frequency /= 2;
                lead_to(source.target(instr), self.frequency);
            }
            Kind::Table if source.is_dispatch(at) => {
                lead_to(source.table_entry(at, 0), core::mem::take(&mut self.frequency));
            }
            Kind::Table => {
                let share = core::mem::take(&mut self.frequency) / (instr.imm() + 1);
                source.table_entries(at).for_each(|target| lead_to(target, share));
            }
            Kind::Interpreted if instr.op() == Some(op::UNREACHABLE) => self.frequency = 0,
            _ => {}
        }
    }

    fn arrive(&mut self, at: usize, label: Label) {
        self.frequency = self.frequency.saturating_add(label.frequency);
        while let Some(left) = self.loops.pop_if(|it| (it.end as usize) < at) {
            self.frequency = self.frequency.min(left.frequency);
        }
        // Branches out of a loop have its frequency, but are taken only once.
        let most = self.loops.last().map_or(ENTRY_FREQUENCY, |it| LOOP_ROUNDS * it.frequency);
        self.frequency = self.frequency.min(most);
        if label.loop_end != 0 && self.loops.len() < DEPTH_MAX {
            self.frequency = self.frequency.max(most / LOOP_ROUNDS / 2).max(1);
            self.loops.push(Loop { end: label.loop_end, frequency: self.frequency });
            self.frequency *= LOOP_ROUNDS;
            self.rounds += u64::from(self.frequency);
        }
    }

    /// The accesses to memory that a register of this class saves, if it saves any.
    fn gain(&self, slot: u8, class: Class) -> Option<u64> {
        let Weight { integer, float, either, writes } = self.slots[0][usize::from(slot)];
        let preferred = if float > integer { Class::Float } else { Class::Integer };
        // It is loaded and stored once in the function, and in loops once more for each call.
        let in_loops =
            if self.rounds > self.calls { self.calls + self.calls.min(writes) } else { 0 };
        let cost = u64::from(ENTRY_FREQUENCY) / 2 + in_loops;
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
            if self.rounds > self.calls {
                pins.in_loops.loaded |= 1 << pins.count;
                pins.in_loops.dirty |= u32::from(weight.writes > self.calls) << pins.count;
            }
            pins.pins[usize::from(pins.count)] = Pin { slot, class, register };
            pins.count += 1;
        }
        pins
    }
}
