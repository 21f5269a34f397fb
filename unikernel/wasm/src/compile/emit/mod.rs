//! Emits the machine code of a function, one instruction at a time.

mod calls;
mod control;
mod floats;
mod integers;
mod memory;
mod moves;
mod values;
#[cfg(feature = "wrong-code")]
mod wrong;

use alloc::vec::Vec;

use super::analysis::{Label, PinState, Pins};
use super::decode::{Class, Kind, Source};
use super::layout::FUEL;
use super::x86::{Alu, Assembler, Cc, Field, INT3, RCX, RDX, Relative, Xmm};
use super::{Acc, Map, Site, Target, UNCHECKED_MAX};
use crate::code::{Instr, WINDOW, op};
use crate::fuel;
use crate::heap::{self, OutOfMemory};

/// No instruction has more code, or adds more items to a list, except that a table has 4 bytes for each case.
const INSTRUCTION_MAX_BYTES: usize = 2_048;
const INSTRUCTION_MAX_ITEMS: usize = 8;
/// Emitting an instruction takes about as long as looking at so many.
const WORK: usize = 3;
const NOT_PINNED: u8 = u8::MAX;

/// A path that is rarely taken, and so follows the others.
#[derive(Clone, Copy)]
enum Cold {
    /// Leaves at the exit with this index.
    Exit(u32),
    /// Replaces a NaN by the canonical one, and goes back.
    Nan { register: Xmm, is_double: bool },
}

/// The code so far, and what is known about the moment at its end.
pub(super) struct Draft {
    code: Assembler,
    map: Map,
    /// The fields whose targets are offsets in the module's code, not in the function's.
    relocations: Vec<Field>,
    cold: Vec<(Field, Cold)>,
    /// Where all exits end.
    exits_end: u32,
    /// For each slot, the index of its pin.
    pin_of: [u8; WINDOW],
    pins: PinState,
    acc: Acc,
    /// See [`Site::debt`].
    debt: u8,
    /// The most fuel that may have been used since the last check.
    unchecked: u8,
    /// Whether the previous instruction can continue with the next.
    falls_through: bool,
    /// Whether the next instruction gets an entry although it is no label.
    wants_entry: bool,
    /// The instructions before this one are the entries of a table.
    table_end: usize,
}

impl Draft {
    pub(super) fn new() -> Draft {
        Draft {
            code: Assembler::default(),
            map: Map {
                pins: Pins::NONE,
                entries: Vec::new(),
                exits: Vec::new(),
                returns: Vec::new(),
            },
            relocations: Vec::new(),
            cold: Vec::new(),
            exits_end: 0,
            pin_of: [NOT_PINNED; WINDOW],
            pins: PinState::default(),
            acc: Acc::Bare(Class::Integer),
            debt: 0,
            unchecked: 0,
            falls_through: true,
            wants_entry: true,
            table_end: 0,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let lists = self.relocations.capacity() * size_of::<Field>()
            + self.cold.capacity() * size_of::<(Field, Cold)>();
        self.code.bytes.capacity() + self.map.heap_bytes() + lists
    }

    pub(super) fn code_bytes(&self) -> usize {
        self.code.bytes.len()
    }

    pub(super) fn finish(mut self, offset: u32) -> (Vec<u8>, Map) {
        for field in self.relocations {
            let distance = self.code.replace(field, 0);
            self.code.replace(field, distance.wrapping_sub(offset));
        }
        for sites in [&mut self.map.entries, &mut self.map.exits, &mut self.map.returns] {
            sites.shrink_to_fit();
        }
        (self.code.bytes, self.map)
    }

    /// Makes room for one instruction, and for so many further bytes.
    fn reserve(&mut self, bytes: usize) -> Result<(), OutOfMemory> {
        heap::reserve_sparingly(&mut self.code.bytes, INSTRUCTION_MAX_BYTES + bytes)?;
        for sites in [&mut self.map.entries, &mut self.map.exits, &mut self.map.returns] {
            heap::reserve_sparingly(sites, INSTRUCTION_MAX_ITEMS)?;
        }
        heap::reserve_sparingly(&mut self.relocations, INSTRUCTION_MAX_ITEMS)?;
        heap::reserve_sparingly(&mut self.cold, INSTRUCTION_MAX_ITEMS)
    }
}

/// What one step of the emission works on.
pub(super) struct Emitter<'a> {
    pub(super) source: Source<'a>,
    pub(super) target: Target<'a>,
    pub(super) labels: &'a mut [Label],
    pub(super) draft: &'a mut Draft,
    /// The index of the current instruction, or of the current cold path.
    pub(super) at: usize,
}

impl Emitter<'_> {
    /// Emits the prologue.
    pub(super) fn begin(&mut self, pins: Pins) -> Result<(), OutOfMemory> {
        self.draft.reserve(0)?;
        self.draft.map.pins = pins;
        for (pin, index) in pins.all().iter().zip(0..) {
            self.draft.pin_of[usize::from(pin.slot)] = index;
        }
        self.prologue();
        Ok(())
    }

    /// Emits the current instruction, and returns how much work that was.
    pub(super) fn emit_next(&mut self) -> Result<usize, OutOfMemory> {
        if self.at < self.draft.table_end && !self.labels[self.at].is_target {
            return Ok(1);
        }
        let instr = self.source.instr(self.at);
        let kind = self.source.kind(instr);
        let cases = if kind == Kind::Table { instr.imm() as usize } else { 0 };
        self.draft.reserve(4 * cases)?;
        self.arrive();
        #[cfg(feature = "wrong-code")]
        self.insert_wrong_code();
        let cost = cost(instr);
        if !self.may_use(cost) {
            self.check_fuel(0);
        }
        self.fetch_operands(instr);
        self.dispatch(kind, instr);
        if !matches!(kind, Kind::Call | Kind::Interpreted | Kind::Bulk) {
            self.draft.debt += cost;
            self.draft.unchecked += cost;
        }
        Ok(WORK + cases)
    }

    fn dispatch(&mut self, kind: Kind, instr: Instr) {
        let opcode = instr.op().unwrap_or(op::LEAVE);
        match kind {
            Kind::Interpreted => {
                self.exit_by(Relative::Jump);
                self.draft.falls_through = false;
            }
            Kind::Jump => self.jump(opcode, instr),
            Kind::Branch => self.branch(opcode, instr),
            Kind::Table => self.table(instr),
            Kind::Return => self.leave_function(opcode, instr),
            Kind::Call => self.call(opcode, instr),
            Kind::Move => self.move_value(opcode, instr),
            Kind::Load => self.load(opcode, instr),
            Kind::Store => self.store(opcode, instr),
            Kind::Bulk => self.bulk(opcode, instr),
            Kind::Integer(_) => self.integer(opcode, instr),
            Kind::Float(..) => self.float(opcode, instr),
        }
    }

    fn asm(&mut self) -> &mut Assembler {
        &mut self.draft.code
    }

    /// Whether so much more fuel may be used without a check.
    fn may_use(&self, fuel: u8) -> bool {
        self.draft.debt.max(self.draft.unchecked) + fuel <= UNCHECKED_MAX
    }

    /// Subtracts fuel until the debt is this. It changes the flags.
    fn settle(&mut self, debt: u8) {
        let paid = i32::from(core::mem::replace(&mut self.draft.debt, debt)) - i32::from(debt);
        if paid != 0 {
            self.asm().immediate(Alu::Sub, true, FUEL.into(), paid);
        }
    }

    /// As [`Emitter::settle`], and leaves if the fuel is used up.
    fn check_fuel(&mut self, debt: u8) {
        let paid = i32::from(core::mem::replace(&mut self.draft.debt, debt)) - i32::from(debt);
        self.asm().immediate(Alu::Sub, true, FUEL.into(), paid);
        self.exit_if(Cc::Less);
        self.draft.unchecked = 0;
    }

    /// The moment before the current instruction, at the end of the code.
    fn site(&self) -> Site {
        let Draft { debt, acc, pins, ref code, .. } = *self.draft;
        Site { offset: code.here(), pc: self.source.pc(self.at), debt, acc, dirty: pins.dirty }
    }

    /// Lets the next machine instruction fault. The current instruction must have had no effect yet.
    fn may_fault(&mut self) {
        let site = self.site();
        self.draft.map.exits.push(site);
    }

    /// Leaves the current instruction to the interpreter if a condition holds. It must have had no effect.
    fn exit_if(&mut self, condition: Cc) {
        self.exit_by(Relative::JumpIf(condition));
    }

    fn exit_by(&mut self, jump: Relative) {
        let index = self.draft.map.exits.len() as u32;
        self.may_fault();
        let field = self.asm().relative(jump);
        self.draft.cold.push((field, Cold::Exit(index)));
    }

    /// An instruction whose target is an offset in the module's code.
    fn refer(&mut self, instruction: Relative, offset: u32) {
        let field = self.asm().relative_to(instruction, offset);
        self.draft.relocations.push(field);
    }

    /// Emits what all exits end with.
    pub(super) fn begin_exits(&mut self) -> Result<(), OutOfMemory> {
        self.draft.reserve(0)?;
        self.asm().byte(INT3);
        self.draft.exits_end = self.draft.code.here();
        self.draft.code.constant(RDX, self.source.index.into());
        let has_floats = self.draft.map.pins.has_floats();
        self.refer(Relative::Jump, self.target.stubs.leave[usize::from(has_floats)]);
        Ok(())
    }

    /// Emits the current cold path. Returns true if there are no more.
    pub(super) fn finish_next(&mut self) -> Result<bool, OutOfMemory> {
        let Some(&(field, cold)) = self.draft.cold.get(self.at) else { return Ok(true) };
        self.draft.reserve(0)?;
        self.asm().point_here(field);
        let next = match cold {
            Cold::Exit(index) => {
                self.asm().constant(RCX, index.into());
                self.draft.exits_end
            }
            Cold::Nan { register, is_double } => {
                self.float_constant(register, floats::canonical_nan(is_double));
                field
            }
        };
        self.asm().relative_to(Relative::Jump, next);
        Ok(false)
    }
}

/// The fuel of an instruction, as far as it is known before it runs.
fn cost(instr: Instr) -> u8 {
    match instr.op() {
        Some(op::MOVE | op::CLEAR) => 1 + fuel::words(usize::from(instr.z()).min(WINDOW)) as u8,
        _ => 1,
    }
}
