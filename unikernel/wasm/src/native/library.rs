//! The compiled functions of a module. One processor at a time adds to it, while others run what is there.
//!
//! Nothing is changed once it is published. A sandbox maps the pages that are published when a run begins.
//! It may then find a later function in the directory, but has either all of its pages or none.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize};

use once_cell::race::OnceBox;
use sandbox::{PAGE_BYTES, Page};

use super::budget::Share;
use crate::compile::layout::{self, CODE_MAX_BYTES};
use crate::compile::{Job, Map, Site, Stubs};
use crate::heap::{self, OutOfMemory};
use crate::module::Module;

const PAGE_WORDS: usize = PAGE_BYTES / size_of::<u64>();
/// Functions begin at a multiple of this.
const ALIGNMENT: usize = 16;
/// There is room for so much code for each byte of register code, and for so many pages more.
const EXPANSION: usize = 8;
const SPARE_PAGES: usize = 64;

pub(super) type SharedPage = [Page<[AtomicU64; PAGE_WORDS]>; 1];

/// A compiled function.
pub(super) struct Compiled {
    pub(super) index: u32,
    /// Where its code is.
    pub(super) offset: u32,
    pub(super) map: Map,
}

impl Compiled {
    /// The site in one of its lists that is at an offset of the module's code.
    pub(super) fn site_at(&self, sites: &[Site], offset: u32) -> Option<Site> {
        let found = sites.binary_search_by_key(&offset, |site| self.offset + site.offset);
        Some(sites[found.ok()?])
    }
}

#[derive(Default)]
struct Shelf {
    compiled: OnceBox<[Compiled; 1]>,
    /// The fuel that the function has used in the interpreter, by the samples.
    heat: AtomicU32,
}

pub(super) struct Library {
    pub(super) stubs: Stubs,
    /// One for each function.
    shelves: Vec<Shelf>,
    /// The offset and the index of each published function, in the order of the code.
    starts: Vec<[AtomicU32; 2]>,
    function_count: AtomicUsize,
    pub(super) directory: Vec<Box<SharedPage>>,
    pages: Vec<OnceBox<SharedPage>>,
    page_count: AtomicUsize,
    /// The end of the code. Only the holder of the library's [`Share`] uses it.
    end: AtomicUsize,
}

fn new_page() -> Result<Box<SharedPage>, OutOfMemory> {
    heap::boxed(Page([const { AtomicU64::new(0) }; PAGE_WORDS]))
}

impl Library {
    /// A library with only the stubs. Its memory is added to `share`.
    pub(super) fn new(
        module: &Module,
        exit_code: &[u8],
        share: &mut Share,
    ) -> Result<Library, OutOfMemory> {
        let functions = module.functions.len();
        let directory_pages = (functions + 1).div_ceil(PAGE_WORDS);
        let code_bytes: usize = module.banks.iter().map(|bank| size_of_val(&bank[..])).sum();
        let pages_max =
            ((EXPANSION * code_bytes).min(CODE_MAX_BYTES / 2)) / PAGE_BYTES + SPARE_PAGES;
        let lists_bytes =
            functions * size_of::<(Shelf, [u32; 2])>() + pages_max * size_of::<usize>();
        share.grow(lists_bytes + directory_pages * PAGE_BYTES)?;
        let (stubs, code) = Stubs::assemble(exit_code)?;
        let mut library = Library {
            stubs,
            shelves: Vec::new(),
            starts: Vec::new(),
            function_count: AtomicUsize::new(0),
            directory: heap::with_capacity(directory_pages)?,
            pages: Vec::new(),
            page_count: AtomicUsize::new(0),
            end: AtomicUsize::new(0),
        };
        heap::extend_to(&mut library.shelves, functions)?;
        heap::extend_to(&mut library.starts, functions)?;
        heap::extend_to(&mut library.pages, pages_max)?;
        for _ in 0..directory_pages {
            library.directory.push(new_page()?);
        }
        library.append(0, &code, share)?;
        Ok(library)
    }

    #[inline]
    pub(super) fn compiled(&self, function: u32) -> Option<&Compiled> {
        Some(&self.shelves.get(function as usize)?.compiled.get()?[0])
    }

    /// The function whose code may include an offset.
    pub(super) fn function_at(&self, offset: u32) -> Option<&Compiled> {
        let published = &self.starts[..self.function_count.load(Acquire)];
        let following = published.partition_point(|[start, _]| start.load(Relaxed) <= offset);
        self.compiled(published[following.checked_sub(1)?][1].load(Relaxed))
    }

    pub(super) fn heat(&self, function: u32) -> &AtomicU32 {
        &self.shelves[function as usize].heat
    }

    /// The published pages of code, from this one on.
    #[inline]
    pub(super) fn pages_from(&self, first: usize) -> impl Iterator<Item = &SharedPage> {
        self.pages[first..self.page_count.load(Acquire)].iter().map_while(OnceBox::get)
    }

    /// Adds the function of a finished job. Its memory is added to `share`.
    pub(super) fn publish(
        &self,
        module: &Module,
        job: Job,
        share: &mut Share,
    ) -> Result<(), OutOfMemory> {
        let (index, end) = (job.function, self.end.load(Relaxed));
        // Besides what the sandboxes need, this keeps QEMU from looking up the targets of most jumps.
        let fits = end % PAGE_BYTES + job.code_bytes() <= PAGE_BYTES;
        let offset = if fits { end } else { end.next_multiple_of(PAGE_BYTES) } as u32;
        let (code, map) = job.finish(offset);
        let map_bytes = size_of::<Compiled>() + map.heap_bytes();
        let compiled = heap::boxed(Compiled { index, offset, map })?;
        self.append(offset as usize, &code, share)?;
        share.grow(map_bytes)?;
        _ = self.shelves[index as usize].compiled.set(compiled);
        let count = self.function_count.load(Relaxed);
        self.starts[count][0].store(offset, Relaxed);
        self.starts[count][1].store(index, Relaxed);
        self.function_count.store(count + 1, Release);
        let (entry, reference) = (
            layout::directory_entry(offset, module.functions[index as usize].ty),
            index as usize + 1,
        );
        self.directory[reference / PAGE_WORDS][0].0[reference % PAGE_WORDS].store(entry, Release);
        Ok(())
    }

    fn append(&self, offset: usize, code: &[u8], share: &mut Share) -> Result<(), OutOfMemory> {
        let end = (offset + code.len()).next_multiple_of(ALIGNMENT);
        let pages =
            self.pages.get(offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES)).ok_or(OutOfMemory)?;
        share.grow(pages.iter().filter(|page| page.get().is_none()).count() * PAGE_BYTES)?;
        for page in pages {
            page.get_or_try_init(new_page)?;
        }
        let words = pages.iter().filter_map(OnceBox::get).flat_map(|page| &page[0].0);
        let (whole, rest) = code.as_chunks();
        let last = core::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
        let values = whole.iter().copied().chain([last]).map(u64::from_le_bytes);
        for (word, value) in words.skip(offset % PAGE_BYTES / size_of::<u64>()).zip(values) {
            word.store(value, Relaxed);
        }
        self.end.store(end, Relaxed);
        self.page_count.store(end.div_ceil(PAGE_BYTES), Release);
        Ok(())
    }
}
