//! The sandbox of an instance, and what is mapped in it.
//!
//! The page table is a cache of the table of chunks. Only chunks that are marked as changed are writable, so
//! each write that has to allocate or mark a chunk faults, and is left to the interpreter.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ptr::NonNull;

use sandbox::{Access, Outcome, PAGE_BYTES, Page, Sandbox};

use super::budget::Share;
use super::cache::CodeCache;
use super::frames::CallCache;
use super::library::{Library, SharedPage};
use crate::array::{Array, Pages};
use crate::compile::layout::{
    CODE, CONTEXT, DIRECTORY, GLOBALS, MEMORY, STACK, STACK_MAX_BYTES, TABLE, TABLE_ELEMENTS_MAX,
    context,
};
use crate::heap::{self, OutOfMemory};
use crate::instance::Instance;
use crate::memory::{CHUNK_BYTES, Memory};

/// The first fault among so many chunks maps them all.
const CHUNKS_PER_FAULT: usize = 16;
/// A new sandbox soon needs about this much.
const LIKELY_BYTES: usize = 64 << 10;

pub(super) type Context = [u64; context::WORDS];

pub(super) struct Space {
    sandbox: Box<dyn Sandbox>,
    pub(super) base: u64,
    context: Box<[Page<Context>; 1]>,
    pub(super) calls: CallCache,
    /// It owns the code, and the module with the initial data.
    cache: Arc<CodeCache>,
    /// How many pages of code are mapped.
    code_pages: usize,
    /// What is mapped of the stack, the globals and the main table.
    arrays: [Pages; 3],
    main_table: usize,
    share: Share,
}

impl Space {
    pub(super) fn new(
        cache: &Arc<CodeCache>,
        library: &Library,
    ) -> Result<Box<[Space; 1]>, OutOfMemory> {
        let share = Share::new(&cache.budget, LIKELY_BYTES)?;
        let mut sandbox = cache.sandboxes.create().ok_or(OutOfMemory)?;
        let context = heap::boxed(Page([0; context::WORDS]))?;
        for (page, offset) in library.directory.iter().zip((DIRECTORY.into()..).step_by(PAGE_BYTES))
        {
            sandbox.map(offset, shared(page, Access::Read))?;
        }
        let mut space = heap::boxed(Space {
            base: sandbox.base(),
            sandbox,
            context,
            calls: CallCache::new(),
            cache: cache.clone(),
            code_pages: 0,
            arrays: [Pages::default(); 3],
            main_table: cache.module.main_table(),
            share,
        })?;
        let [Space { sandbox, context, .. }] = &mut *space;
        sandbox.map(CONTEXT.into(), Some((NonNull::from(&mut **context).cast(), Access::Write)))?;
        Ok(space)
    }

    /// Differs among all spaces that exist at one time.
    pub(super) fn identity(&self) -> usize {
        self.context.as_ptr().addr()
    }

    pub(super) fn context(&mut self) -> (&mut Context, &mut CallCache) {
        (&mut self.context[0].0, &mut self.calls)
    }

    /// See [`Sandbox::is_current`].
    pub(super) fn is_current(&self) -> bool {
        self.sandbox.is_current()
    }

    /// Whether the code at an offset is mapped.
    pub(super) fn has_code(&self, offset: u64) -> bool {
        offset < u64::from(CODE) + (self.code_pages * PAGE_BYTES) as u64
    }

    /// Brings the mappings up to date, and runs the code at an offset. Only this instance may use the space.
    pub(super) fn run(
        &mut self,
        instance: &mut Instance,
        entry: u32,
    ) -> Result<Outcome, OutOfMemory> {
        let library = self.cache.library().ok_or(OutOfMemory)?;
        let on_fault = library.stubs.leave[1];
        for page in library.pages_from(self.code_pages) {
            let offset = u64::from(CODE) + (self.code_pages * PAGE_BYTES) as u64;
            self.sandbox.map(offset, shared(page, Access::Execute))?;
            self.code_pages += 1;
        }
        self.follow_arrays(instance)?;
        let memory = &mut instance.memories[0];
        while let Some(index) = memory.poll_revoked(self.identity())? {
            self.map_chunk(memory, index)?;
        }
        // SAFETY: the code, the directory, the initial data and the context live as long as the space. The
        // instance frees no chunk before it drops the space, and the arrays were mapped where they are now.
        // Of those pages, only the context, the chunks and the arrays are writable. They hold plain numbers,
        // and this function has the only references to their owners.
        #[expect(unsafe_code)]
        Ok(unsafe { self.sandbox.run(entry.into(), on_fault.into()) }?)
    }

    fn follow_arrays(&mut self, instance: &mut Instance) -> Result<(), OutOfMemory> {
        let Instance { stack, globals, tables, .. } = instance;
        let mut no_table = Array::default();
        let table =
            tables.get_mut(self.main_table).map_or(&mut no_table, |table| &mut table.elements);
        if size_of_val(&stack[..]) > STACK_MAX_BYTES || table.len() > TABLE_ELEMENTS_MAX as usize {
            return Err(OutOfMemory);
        }
        let arrays = [stack.isolate()?, globals.isolate()?, table.isolate()?];
        if arrays != self.arrays {
            let places = [(STACK, Access::Write), (GLOBALS, Access::Write), (TABLE, Access::Read)];
            for ((pages, mapped), (start, access)) in
                arrays.into_iter().zip(self.arrays).zip(places)
            {
                // Arrays only grow, so this replaces all that was mapped.
                for index in (0..pages.count).filter(|_| pages != mapped) {
                    let offset = u64::from(start) + (index * PAGE_BYTES) as u64;
                    self.sandbox.map(offset, pages.nth(index).map(|page| (page, access)))?;
                }
            }
            self.arrays = arrays;
        }
        let padding = stack.padding_bytes() + globals.padding_bytes() + table.padding_bytes();
        let own = size_of::<Space>() + size_of::<Context>() + self.sandbox.heap_bytes();
        self.share.resize((own + padding).max(LIKELY_BYTES))
    }

    /// Maps what a fault at this offset has missed, if that is a part of the memory.
    pub(super) fn handle_fault(
        &mut self,
        memory: &mut Memory,
        offset: u64,
    ) -> Result<(), OutOfMemory> {
        let Some(address) = offset.checked_sub(MEMORY.into()).filter(|it| *it < memory.size())
        else {
            return Ok(());
        };
        let index = address as usize / CHUNK_BYTES;
        if !self.map_chunk(memory, index)? {
            // The size of a memory is a multiple of this.
            let first = index - index % CHUNKS_PER_FAULT;
            (first..first + CHUNKS_PER_FAULT)
                .try_for_each(|it| self.map_chunk(memory, it).map(drop))?;
        }
        Ok(())
    }

    /// Returns whether something was mapped there before.
    fn map_chunk(&mut self, memory: &mut Memory, index: usize) -> Result<bool, OutOfMemory> {
        let offset = u64::from(MEMORY) + (index * CHUNK_BYTES) as u64;
        Ok(self.sandbox.map(offset, memory.page(index))?)
    }
}

const _: () = assert!(CHUNKS_PER_FAULT * CHUNK_BYTES == crate::memory::PAGE_BYTES as usize);

fn shared(page: &SharedPage, access: Access) -> Option<(NonNull<u8>, Access)> {
    Some((NonNull::from(page).cast(), access))
}
