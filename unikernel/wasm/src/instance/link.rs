//! Instantiates modules, and connects their imports to the exports of earlier ones.
//!
//! A container has one module. The specification's tests link several, which then share an [`Instance`].

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{CallError, Instance};
use crate::array::Array;
use crate::code::LEAVE_PC;
use crate::heap::{self, OutOfMemory};
use crate::interpreter::{Frame, Table};
use crate::memory::{Memory, PAGE_BYTES};
use crate::module::{Constant, Import, Module};
use crate::trap::Trap;
use crate::types::{Bounds, ExternType, TableType, Value};

/// One of the modules in an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkedModule(usize);

impl LinkedModule {
    /// The one with which the instance was made.
    pub const FIRST: LinkedModule = LinkedModule(0);
}

/// An export of a module in an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extern<'a> {
    /// The module.
    pub module: LinkedModule,
    /// The name of its export.
    pub name: &'a str,
}

/// A module cannot be instantiated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InstantiateError {
    /// Nothing is provided for the import with this index.
    #[error("unknown import (number {0})")]
    UnknownImport(usize),
    /// What is provided for the import with this index has another type.
    #[error("incompatible import type (number {0})")]
    IncompatibleImport(usize),
    /// The initial size of the memory exceeds [`Limits::memory_bytes`](crate::Limits).
    #[error("the module reserves {need} bytes of memory, and the limit is {limit}")]
    MemoryTooLarge {
        /// The initial size in bytes.
        need: u64,
        /// How many are allowed.
        limit: u64,
    },
    /// The initial sizes of the tables exceed [`Limits::table_elements`](crate::Limits).
    #[error("the module's tables have {need} elements, and the limit is {limit}")]
    TablesTooLarge {
        /// The initial size in elements.
        need: u64,
        /// How many are allowed.
        limit: u64,
    },
    /// The allocator has no room.
    #[error("not enough free memory for the instance")]
    OutOfMemory,
    /// A call is in progress.
    #[error("{}", CallError::Busy)]
    Busy,
}

/// A module in an instance, and the positions of its things in the instance's arrays.
pub(crate) struct Member {
    pub(crate) module: Arc<Module>,
    /// The reference to its first function. The others follow.
    pub(super) first_function: u32,
    /// For each imported function, a reference, or `None` if it is the embedder's.
    pub(super) functions: Vec<Option<u32>>,
    pub(super) memory: usize,
    pub(super) tables: Vec<u32>,
    /// For each slot of the globals.
    pub(super) globals: Vec<u32>,
    /// Tags are only compared, so these numbers are no positions.
    pub(super) tags: Vec<u32>,
    /// For each segment.
    pub(crate) dropped: Vec<bool>,
}

impl Member {
    pub(super) fn reference(&self, function: u32) -> u32 {
        let imported = self.functions.get(function as usize).copied().flatten();
        imported.unwrap_or(self.first_function + function)
    }
}

impl Instance {
    /// Adds a module and prepares its initialisation, as [`Instance::new`] does. An imported function that
    /// `resolve` does not find goes to the embedder. An instance with several modules has no snapshots.
    ///
    /// # Errors
    /// If an import is missing or does not match, a limit is exceeded, or a call is in progress.
    pub fn link<'a>(
        &mut self,
        module: Arc<Module>,
        mut resolve: impl FnMut(Import<'_>) -> Option<Extern<'a>>,
    ) -> Result<LinkedModule, InstantiateError> {
        if self.is_busy() {
            return Err(InstantiateError::Busy);
        }
        let mut member = Member {
            first_function: self.references_end(),
            functions: heap::with_capacity(module.imported_functions)?,
            memory: self.memories.len(),
            tables: heap::with_capacity(module.tables.len())?,
            globals: heap::with_capacity(module.global_slots())?,
            tags: heap::with_capacity(module.tags.len())?,
            dropped: Vec::new(),
            module: module.clone(),
        };
        heap::extend_to(&mut member.dropped, module.segments.len())?;
        for (dropped, segment) in member.dropped.iter_mut().zip(&module.segments) {
            *dropped = matches!(segment.mode, crate::module::Mode::Dropped);
        }
        for (index, import) in module.imports().enumerate() {
            match (resolve(import), import.ty) {
                (Some(export), wanted) => self.import(&mut member, index, wanted, export)?,
                (None, ExternType::Function(_)) => member.functions.push(None),
                (None, _) => return Err(InstantiateError::UnknownImport(index)),
            }
        }
        self.use_code(None);
        self.define(&mut member)?;
        self.members.push(member);
        // The argument is the segment with which to begin.
        self.start(self.members.len() - 1, module.function_count(), &[Value::I32(0)]);
        Ok(LinkedModule(self.members.len() - 1))
    }

    fn import(
        &self,
        member: &mut Member,
        index: usize,
        wanted: ExternType<'_>,
        export: Extern<'_>,
    ) -> Result<(), InstantiateError> {
        let unknown = InstantiateError::UnknownImport(index);
        let owner = self.members.get(export.module.0).ok_or(unknown)?;
        let export = owner.module.exports().find(|it| it.name == export.name).ok_or(unknown)?;
        let position = export.index as usize;
        let matches = match (wanted, export.ty) {
            (ExternType::Function(wanted), ExternType::Function(found)) => {
                member.functions.push(Some(owner.reference(export.index)));
                wanted == found
            }
            (ExternType::Global(wanted), ExternType::Global(found)) => {
                member
                    .globals
                    .extend_from_slice(&owner.globals[owner.module.globals[position].slots()]);
                wanted == found
            }
            (ExternType::Tag(wanted), ExternType::Tag(found)) => {
                member.tags.push(owner.tags[position]);
                wanted == found
            }
            (ExternType::Table(TableType { element, bounds }), ExternType::Table(_)) => {
                member.tables.push(owner.tables[position]);
                let Table { ty, elements } = &self.tables[owner.tables[position] as usize];
                element == ty.element && satisfies(bounds, elements.len() as u32, ty.bounds.max)
            }
            (ExternType::Memory(bounds), ExternType::Memory(_)) => {
                member.memory = owner.memory;
                let memory = &self.memories[owner.memory];
                satisfies(bounds, memory.pages(), memory.declared_max)
            }
            _ => false,
        };
        if matches { Ok(()) } else { Err(InstantiateError::IncompatibleImport(index)) }
    }

    /// Adds what a module does not import, and makes room for the member.
    fn define(&mut self, member: &mut Member) -> Result<(), InstantiateError> {
        let module = member.module.clone();
        let need = module.memory.map_or(0, |pages| u64::from(pages.min) * PAGE_BYTES);
        let too_large = InstantiateError::MemoryTooLarge { need, limit: self.limits.memory_bytes };
        let memory = (member.memory == self.memories.len())
            .then(|| Memory::new(&module, &self.limits).ok_or(too_large))
            .transpose()?;
        let types = &module.tables[member.tables.len()..];
        let need = types.iter().map(|ty| u64::from(ty.bounds.min)).sum();
        let limit = self.spare_elements() as u64;
        if need > limit {
            return Err(InstantiateError::TablesTooLarge { need, limit });
        }
        let mut tables = heap::with_capacity(types.len())?;
        for ty in types {
            let mut elements = Array::default();
            elements.extend_to(ty.bounds.min as usize)?;
            tables.push(Table { ty: *ty, elements });
        }
        heap::reserve(&mut self.members, 1)?;
        heap::reserve(&mut self.memories, 1)?;
        heap::reserve(&mut self.tables, tables.len())?;
        self.globals.reserve(module.global_slots())?;
        self.memories.extend(memory);
        for table in tables {
            member.tables.push(self.tables.len() as u32);
            self.tables.push(table);
        }
        for global in &module.globals {
            for initial in global.initial.iter().flatten().take(global.ty.value.slots()) {
                member.globals.push(self.globals.len() as u32);
                self.globals.append(1, self.evaluate(member, *initial));
            }
        }
        let first_tag: u32 = self.members.iter().map(|it| it.tags.len() as u32).sum();
        member.tags.extend((first_tag..).take(module.tags.len() - member.tags.len()));
        Ok(())
    }

    /// [`Instance::call`] for any of its modules.
    ///
    /// # Errors
    /// As for [`Instance::call`].
    pub fn call_linked(
        &mut self,
        module: LinkedModule,
        function: u32,
        arguments: &[Value],
    ) -> Result<(), CallError> {
        if self.is_busy() {
            return Err(CallError::Busy);
        }
        let ty = self.members.get(module.0).and_then(|it| it.module.function_type(function));
        self.check_values(arguments, ty.ok_or(CallError::UnknownFunction)?.params)?;
        self.start(module.0, function, arguments);
        Ok(())
    }

    /// [`Instance::global`] for any of its modules.
    pub fn linked_global(&self, module: LinkedModule, index: u32) -> Option<Value> {
        let member = self.members.get(module.0)?;
        let global = member.module.globals.get(index as usize)?;
        Some(Value::read(
            global.ty.value,
            &self.globals[member.globals[global.slot as usize] as usize..],
        ))
    }

    pub(super) fn evaluate(&self, member: &Member, constant: Constant) -> u64 {
        match constant {
            Constant::Bits(bits) => bits,
            Constant::Function(function) => member.reference(function).into(),
            Constant::Global(global) => self.globals[member.globals[global as usize] as usize],
            // The length of an expression bounds this recursion.
            Constant::Operation { opcode, operands } => {
                let operands = member.module.operands[operands as usize];
                Constant::compute(opcode, operands.map(|it| self.evaluate(member, it)))
            }
        }
    }

    /// The first number that is neither null nor a reference to a function.
    pub(super) fn references_end(&self) -> u32 {
        self.members.last().map_or(1, |last| last.first_function + last.module.function_count())
    }

    /// The member and the index of the function that a reference stands for.
    pub(super) fn resolve(&self, reference: u32) -> Option<(usize, u32)> {
        let following = self.members.partition_point(|member| member.first_function <= reference);
        let member = following.checked_sub(1).filter(|_| reference < self.references_end())?;
        Some((member, reference - self.members[member].first_function))
    }

    /// Calls a function of another member. It returns to [`LEAVE_PC`], which switches back and returns again.
    pub(super) fn call_across(
        &mut self,
        reference: u32,
        return_pc: u32,
        arguments: u16,
    ) -> Result<(), Trap> {
        let (member, function) = self.resolve(reference).ok_or(Trap::Internal)?;
        let caller = Frame { pc: return_pc, base: self.registers.base };
        let base = caller.base + u32::from(arguments);
        let frame_slots = self.members[member].module.functions[function as usize].frame_slots;
        self.make_room(base as usize + usize::from(frame_slots), 2)?;
        heap::reserve(&mut self.callers, 1)?;
        self.frames[self.registers.depth as usize] = caller;
        self.registers.depth += 1;
        self.callers.push(core::mem::replace(&mut self.current, member));
        self.enter(member, function, LEAVE_PC, base)
    }
}

/// Whether a table or memory of the given size and declared maximum may be imported as `wanted`.
fn satisfies(wanted: Bounds, size: u32, max: Option<u32>) -> bool {
    size >= wanted.min && wanted.max.is_none_or(|wanted| max.is_some_and(|max| max <= wanted))
}

impl From<OutOfMemory> for InstantiateError {
    fn from(_: OutOfMemory) -> InstantiateError {
        InstantiateError::OutOfMemory
    }
}
