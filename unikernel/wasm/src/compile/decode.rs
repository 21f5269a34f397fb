//! Sorts the instructions of the register code into the kinds that the compiler tells apart.

use sandbox::Processor;

use crate::code::{Instr, WINDOW, form, op, split};
use crate::interpreter::unpair;
use crate::module::{Function, Module};

/// Longer moves, and larger tables, are left to the interpreter.
const MOVE_SLOTS_MAX: u16 = 16;
const TABLE_ENTRIES_MAX: u32 = 8_192;

/// The kind of register in which a value is computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Class {
    Integer,
    Float,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// It is left to the interpreter.
    Interpreted,
    Jump,
    Branch,
    Table,
    Return,
    Call,
    /// It moves values between slots, constants and globals.
    Move,
    Load,
    Store,
    Bulk,
    /// It computes an integer from so many integers.
    Integer(u8),
    /// It computes with floats: the class and the number of its operands, and the class of its result.
    Float(Class, u8, Class),
}

/// The code of one function. Its instructions are named by their index.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) module: &'a Module,
    pub(super) processor: Processor,
    pub(super) index: u32,
    pub(super) function: Function,
    pub(super) code: &'a [Instr],
    /// Calls through other tables are left to the interpreter.
    main_table: usize,
}

impl<'a> Source<'a> {
    pub(super) fn new(module: &'a Module, processor: Processor, index: u32) -> Source<'a> {
        let function = module.functions[index as usize];
        Source {
            module,
            processor,
            index,
            function,
            code: module.code_of(index),
            main_table: module.main_table(),
        }
    }

    /// The instruction as it was before it was paired.
    pub(super) fn instr(&self, at: usize) -> Instr {
        let mut instr = self.code[at];
        instr.handler = unpair(instr.handler);
        instr
    }

    pub(super) fn pc(&self, at: usize) -> u32 {
        self.function.entry + at as u32
    }

    /// The index of the instruction that a branch or an entry of a table names.
    pub(super) fn target(&self, instr: Instr) -> usize {
        instr.target() as usize - split(self.function.entry).1
    }

    /// Where a jump or branch leads, and the fuel for getting there. Go's jumps lead to a table, whose entry
    /// they choose with a constant.
    pub(super) fn destination(&self, instr: Instr) -> (usize, u8) {
        let target = self.target(instr);
        let table = self.instr(target);
        let is_resolved = instr.op() == Some(op::SET_AND_BR)
            && table.op() == Some(op::BR_TABLE)
            && table.a() == instr.a();
        if !is_resolved {
            return (target, 1);
        }
        (self.table_entry(target, (instr.short() as u32).min(table.imm())), 2)
    }

    /// Where the table at this index leads for one of its cases.
    pub(super) fn table_entry(&self, at: usize, case: u32) -> usize {
        match self.code[at].d() {
            1 => self.target(self.code[at + 1 + case as usize]),
            length => at + 1 + case as usize * usize::from(length),
        }
    }

    /// Whether the table at this index may be that by which Go resumes a function. It mostly takes case 0.
    pub(super) fn is_dispatch(&self, at: usize) -> bool {
        const DISPATCH_END: usize = 3;
        at < DISPATCH_END
    }

    /// All places to which the table at this index leads.
    pub(super) fn table_entries(&self, at: usize) -> impl Iterator<Item = usize> {
        (0..=self.code[at].imm()).map(move |case| self.table_entry(at, case))
    }

    pub(super) fn kind(&self, instr: Instr) -> Kind {
        const FIRST_BRANCH: u8 = op::I32_EQ + op::BRANCH_IF;
        let has_short_offset = i32::try_from(instr.imm()).is_ok();
        match instr.op().unwrap_or(op::LEAVE) {
            op::BR | op::SET_AND_BR => Kind::Jump,
            FIRST_BRANCH..=op::RESUME => Kind::Branch,
            op::BR_TABLE if instr.imm() < TABLE_ENTRIES_MAX => Kind::Table,
            op::RETURN | op::RETURN_VALUE => Kind::Return,
            op::CALL => Kind::Call,
            op::CALL_INDIRECT if usize::from(instr.d()) == self.main_table => Kind::Call,
            op::MOVE if instr.z() > MOVE_SLOTS_MAX => Kind::Interpreted,
            op::COPY..=op::MEMORY_SIZE | op::MOVE_STACK => Kind::Move,
            op::MEMORY_COPY | op::MEMORY_FILL => Kind::Bulk,
            0x28..=0x35 if has_short_offset => Kind::Load,
            0x36..=0x3e if has_short_offset => Kind::Store,
            op::LOAD_WRAPPING => Kind::Load,
            op::STORE_WRAPPING | op::STORE_CONST | op::PUSH => Kind::Store,
            opcode => self.numeric_kind(opcode),
        }
    }

    fn numeric_kind(&self, opcode: u8) -> Kind {
        use Class::{Float, Integer};
        match opcode {
            // `popcnt` and rounding.
            0x69 | 0x7b | 0x8d..=0x90 | 0x9b..=0x9e if !self.processor.has_sse4 => {
                Kind::Interpreted
            }
            0x46..=0x5a | 0x6a..=0x78 | 0x7c..=0x8a => Kind::Integer(2),
            0x67..=0x69 | 0x79..=0x7b | 0xa7 | 0xac | 0xc0..=0xc4 => Kind::Integer(1),
            0x5b..=0x66 => Kind::Float(Float, 2, Integer),
            0x8b..=0x91 | 0x99..=0x9f | 0xb6 | 0xbb => Kind::Float(Float, 1, Float),
            0x92..=0x98 | 0xa0..=0xa6 => Kind::Float(Float, 2, Float),
            0xa8..=0xab | 0xae..=0xb1 | 0xc5..=0xcc => Kind::Float(Float, 1, Integer),
            0xb2..=0xb5 | 0xb7..=0xba => Kind::Float(Integer, 1, Float),
            _ => Kind::Interpreted,
        }
    }

    /// The slots that an instruction reads, and the one that it writes, with the class that it prefers for
    /// each. It omits what has no effect on the choice of registers.
    pub(super) fn uses(&self, instr: Instr) -> Uses {
        const INTEGER: Option<Class> = Some(Class::Integer);
        let a = |class| (!instr.has_form(form::ACC)).then_some((instr.a(), class));
        let b = |class| (!instr.has_form(form::IMM)).then_some((instr.b(), class));
        let d = |class| Some((instr.d(), class));
        let (reads, write) = match (self.kind(instr), instr.op().unwrap_or(op::LEAVE)) {
            (Kind::Integer(count), _) => {
                ([a(INTEGER), b(INTEGER).filter(|_| count > 1)], d(INTEGER))
            }
            (Kind::Float(from, count, to), _) => {
                ([a(Some(from)), b(Some(from)).filter(|_| count > 1)], d(Some(to)))
            }
            (_, op::RESUME | op::MOVE_STACK) => ([a(INTEGER), None], d(INTEGER)),
            (_, op::PUSH) => ([a(INTEGER), None], Some((instr.a(), INTEGER))),
            (_, op::STORE_CONST | op::GLOBAL_SET | op::BR_TABLE | op::CALL_INDIRECT) => {
                ([a(INTEGER), None], None)
            }
            (Kind::Branch, _) => ([a(INTEGER), b(INTEGER)], None),
            (Kind::Load, _) => ([a(INTEGER), None], d(None)),
            (Kind::Store, _) => {
                ([a(INTEGER), d(None).filter(|_| !instr.has_form(form::ACC_VALUE))], None)
            }
            (_, op::COPY) => ([a(None), None], d(None)),
            (_, op::SELECT) => ([Some((instr.b(), None)), Some((instr.c(), None))], d(None)),
            (_, op::CONST | op::CONST_WIDE | op::GLOBAL_GET) => ([None, None], d(None)),
            _ => ([None, None], None),
        };
        Uses { reads, write }
    }
}

/// A slot in the [`WINDOW`], and the class of its value if that is known.
pub(super) type Use = Option<(u8, Option<Class>)>;

pub(super) struct Uses {
    pub(super) reads: [Use; 2],
    pub(super) write: Use,
}

const _: () = assert!(WINDOW == 1 << u8::BITS);
