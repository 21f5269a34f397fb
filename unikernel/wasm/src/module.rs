//! A translated module: everything that its instances share.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use crypto::Digest;
use sandbox::Page;

use crate::code::{BANK_BITS, BANK_HEADER, BURST, Instr, split};
use crate::types::{Bounds, ExternKind, ExternType, FuncType, GlobalType, TableType, ValType};

/// The name of the one custom section whose contents a module [keeps](Module::files).
pub const FILES_SECTION: &str = "coterie.files";

/// A validated and translated module. It is immutable: share it among instances in an `Arc`.
#[derive(Default)]
pub struct Module {
    pub(crate) digest: Digest,
    /// A checksum of the code, which differs between translators that disagree.
    pub(crate) fingerprint: u64,
    pub(crate) heap_bytes: usize,
    pub(crate) banks: Vec<Vec<Instr>>,
    pub(crate) constants: Vec<u64>,
    pub(crate) types: Vec<TypeEntry>,
    pub(crate) val_types: Vec<ValType>,
    /// Imports, defined functions, and the one that initialises an instance, in the order of their code.
    pub(crate) functions: Vec<Function>,
    pub(crate) imported_functions: usize,
    pub(crate) tables: Vec<TableType>,
    pub(crate) memory: Option<Bounds>,
    pub(crate) globals: Vec<Global>,
    /// The type of each.
    pub(crate) tags: Vec<u16>,
    pub(crate) pads: Vec<LandingPad>,
    /// Sorted by address.
    pub(crate) regions: Vec<Region>,
    /// Of each [`Constant::Operation`].
    pub(crate) operands: Vec<[Constant; 2]>,
    pub(crate) imports: Vec<ImportEntry>,
    /// Sorted by name.
    pub(crate) exports: Vec<ExportEntry>,
    /// Element segments, then data segments.
    pub(crate) segments: Vec<Segment>,
    pub(crate) element_segments: usize,
    pub(crate) elements: Vec<Constant>,
    pub(crate) data: Vec<u8>,
    /// The initial contents of the memory by chunk, which instances read until they write.
    pub(crate) image: Vec<Option<Box<[Page; 1]>>>,
    /// Sorted by function.
    pub(crate) function_names: Vec<(u32, Span)>,
    pub(crate) strings: String,
    pub(crate) files: Option<Vec<u8>>,
}

/// A part of one of the module's arrays.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) length: u32,
}

impl Span {
    pub(crate) fn new(start: usize, length: usize) -> Span {
        Span { start: start as u32, length: length as u32 }
    }

    pub(crate) fn range(self) -> Range<usize> {
        self.start as usize..self.start as usize + self.length as usize
    }
}

/// Where in `val_types` the parameters of a type begin; the results follow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lists {
    pub(crate) start: u32,
    pub(crate) params: u8,
    pub(crate) results: u8,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TypeEntry {
    pub(crate) values: Lists,
    /// The parameters and results as slots, in which each vector counts twice.
    pub(crate) slots: Lists,
    /// The first type that is equal to this one.
    pub(crate) canonical: u16,
}

/// Where a function continues with an exception, and the slot in which it expects that.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct LandingPad {
    pub(crate) pc: u32,
    pub(crate) slot: u16,
}

/// The code up to the next region, and the index of its landing pad.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Region {
    pub(crate) start: u32,
    pub(crate) pad: u32,
}

impl Region {
    pub(crate) const NO_PAD: u32 = u32::MAX;
}

#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Function {
    pub(crate) entry: u32,
    pub(crate) frame_slots: u16,
    /// A canonical type index.
    pub(crate) ty: u16,
    /// In slots.
    pub(crate) params: u8,
    /// Whether it is named outside function bodies, so that `ref.func` may name it.
    pub(crate) is_declared: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Global {
    pub(crate) ty: GlobalType,
    /// The first of its slots among those of the module's globals.
    pub(crate) slot: u32,
    /// For each of them; `None` for an import.
    pub(crate) initial: Option<[Constant; 2]>,
}

impl Global {
    pub(crate) fn slots(&self) -> Range<usize> {
        self.slot as usize..self.slot as usize + self.ty.value.slots()
    }
}

/// A constant expression.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Constant {
    Bits(u64),
    Function(u32),
    /// The slot of an imported global.
    Global(u32),
    Operation {
        opcode: u8,
        operands: u32,
    },
}

impl Constant {
    /// Adds, subtracts or multiplies integers.
    pub(crate) fn compute(opcode: u8, [a, b]: [u64; 2]) -> u64 {
        let result = match opcode {
            0x6a | 0x7c => a.wrapping_add(b),
            0x6b | 0x7d => a.wrapping_sub(b),
            _ => a.wrapping_mul(b),
        };
        if opcode < 0x7c { (result as u32).into() } else { result }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    /// The type of its elements, or `None` for data.
    pub(crate) element: Option<ValType>,
    pub(crate) mode: Mode,
    /// A part of `elements` or `data`.
    pub(crate) items: Span,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Passive,
    Active {
        table: u32,
        offset: Constant,
    },
    /// Declarative elements, and data that is in the image.
    Dropped,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ImportEntry {
    pub(crate) module: Span,
    pub(crate) name: Span,
    pub(crate) kind: ExternKind,
    pub(crate) index: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ExportEntry {
    pub(crate) name: Span,
    pub(crate) kind: ExternKind,
    pub(crate) index: u32,
}

/// Something that a module needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Import<'a> {
    /// The first part of its name, such as `wasi_snapshot_preview1`.
    pub module: &'a str,
    /// The second part of its name.
    pub name: &'a str,
    /// Its type.
    pub ty: ExternType<'a>,
}

/// Something that a module offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Export<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its index among the things of its kind.
    pub index: u32,
    /// Its type.
    pub ty: ExternType<'a>,
}

impl Module {
    /// The SHA-256 digest of the binary.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The heap memory that it occupies, in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Its imports, in their order in the binary.
    pub fn imports(&self) -> impl ExactSizeIterator<Item = Import<'_>> {
        self.imports.iter().map(|entry| Import {
            module: self.string(entry.module),
            name: self.string(entry.name),
            ty: self.extern_type(entry.kind, entry.index),
        })
    }

    /// Its exports, sorted by name.
    pub fn exports(&self) -> impl ExactSizeIterator<Item = Export<'_>> {
        self.exports.iter().map(|entry| Export {
            name: self.string(entry.name),
            index: entry.index,
            ty: self.extern_type(entry.kind, entry.index),
        })
    }

    /// The index of the function that is exported under this name.
    pub fn exported_function(&self, name: &str) -> Option<u32> {
        let entry = self.exports[self.find_export(name).ok()?];
        (entry.kind == ExternKind::Function).then_some(entry.index)
    }

    /// The type of a function, or `None` if there is none with this index.
    pub fn function_type(&self, function: u32) -> Option<FuncType<'_>> {
        (function < self.function_count()).then(|| self.signature(function))
    }

    /// The name of a function: from the name section, else its name as an import or export.
    pub fn function_name(&self, function: u32) -> Option<&str> {
        let is_it = |kind, index| kind == ExternKind::Function && index == function;
        let found = self.function_names.binary_search_by_key(&function, |(index, _)| *index);
        let name = (found.ok().map(|position| self.function_names[position].1))
            .or_else(|| Some(self.imports.iter().find(|it| is_it(it.kind, it.index))?.name))
            .or_else(|| Some(self.exports.iter().find(|it| is_it(it.kind, it.index))?.name))?;
        Some(self.string(name))
    }

    /// The declared size of its memory, if it has one.
    pub fn memory(&self) -> Option<Bounds> {
        self.memory
    }

    /// The contents of the custom section [`FILES_SECTION`], which the runtime does not interpret.
    pub fn files(&self) -> Option<&[u8]> {
        self.files.as_deref()
    }

    /// The number of functions in the binary, and so the index of the one that initialises an instance.
    pub(crate) fn function_count(&self) -> u32 {
        self.functions.len() as u32 - 1
    }

    /// The function whose code includes `pc`.
    pub(crate) fn function_at(&self, pc: u32) -> Option<u32> {
        let following = self.functions.partition_point(|function| function.entry <= pc);
        (following as u32).checked_sub(1).filter(|_| self.instruction(pc).is_some())
    }

    /// The index of the table that starts with the most elements. A component has small ones for its imports,
    /// which may come before that of its program.
    pub(crate) fn main_table(&self) -> usize {
        (0..self.tables.len()).rev().max_by_key(|index| self.tables[*index].bounds.min).unwrap_or(0)
    }

    /// The address after the code of a function.
    pub(crate) fn end_of(&self, function: u32) -> u32 {
        let (bank, _) = split(self.functions[function as usize].entry);
        let bank_end = (bank << BANK_BITS | self.banks[bank].len().saturating_sub(BURST)) as u32;
        self.functions.get(function as usize + 1).map_or(bank_end, |next| next.entry.min(bank_end))
    }

    /// The code of a function.
    pub(crate) fn code_of(&self, function: u32) -> &[Instr] {
        let (bank, start) = split(self.functions[function as usize].entry);
        &self.banks[bank][start..split(self.end_of(function)).1]
    }

    /// The instruction at an address, unless that is in the padding or beyond.
    pub(crate) fn instruction(&self, pc: u32) -> Option<Instr> {
        let (bank, offset) = split(pc);
        self.banks.get(bank).filter(|code| offset + BURST < code.len()).map(|code| code[offset])
    }

    /// The lengths of the banks, without headers and padding.
    fn bank_lengths(&self) -> impl Iterator<Item = usize> {
        self.banks.iter().map(|code| code.len().saturating_sub(BANK_HEADER + BURST))
    }

    /// What an address would be if all code were in one bank. Snapshots have these.
    pub(crate) fn position(&self, pc: u32) -> u32 {
        let (bank, offset) = split(pc);
        (self.bank_lengths().take(bank).sum::<usize>() + offset) as u32
    }

    /// The inverse of [`Module::position`].
    pub(crate) fn address(&self, position: u32) -> Option<u32> {
        let mut offset = position as usize;
        for (bank, length) in self.bank_lengths().enumerate() {
            if offset < BANK_HEADER + length {
                return Some((bank << BANK_BITS | offset) as u32);
            }
            offset -= length;
        }
        None
    }

    /// Where an exception at this address is handled, unless it leaves the function.
    pub(crate) fn landing_pad(&self, pc: u32) -> Option<LandingPad> {
        let region = self.regions.partition_point(|region| region.start <= pc).checked_sub(1)?;
        self.pads.get(self.regions[region].pad as usize).copied()
    }

    pub(crate) fn payload_slots(&self, tag: usize) -> usize {
        self.types[usize::from(self.tags[tag])].slots.params.into()
    }

    pub(crate) fn global_slots(&self) -> usize {
        self.globals.last().map_or(0, |global| global.slots().end)
    }

    pub(crate) fn signature(&self, function: u32) -> FuncType<'_> {
        self.func_type(self.functions[function as usize].ty)
    }

    pub(crate) fn func_type(&self, index: u16) -> FuncType<'_> {
        let entry = self.types[usize::from(index)].values;
        let (params, rest) = self.val_types[entry.start as usize..].split_at(entry.params.into());
        FuncType { params, results: &rest[..entry.results.into()] }
    }

    pub(crate) fn string(&self, span: Span) -> &str {
        &self.strings[span.range()]
    }

    /// Where an export is in `exports`, or where it would have to be inserted.
    pub(crate) fn find_export(&self, name: &str) -> Result<usize, usize> {
        self.exports.binary_search_by(|entry| self.string(entry.name).cmp(name))
    }

    fn extern_type(&self, kind: ExternKind, index: u32) -> ExternType<'_> {
        match kind {
            ExternKind::Function => ExternType::Function(self.signature(index)),
            ExternKind::Table => ExternType::Table(self.tables[index as usize]),
            ExternKind::Memory => ExternType::Memory(self.memory.expect("validation found it")),
            ExternKind::Global => ExternType::Global(self.globals[index as usize].ty),
            ExternKind::Tag => ExternType::Tag(self.func_type(self.tags[index as usize])),
        }
    }
}

impl fmt::Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Module({:?})", self.digest)
    }
}
