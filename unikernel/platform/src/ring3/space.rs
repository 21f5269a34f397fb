//! The page tables of a sandbox, below one entry of a processor's top table.
//!
//! That entry is only set during a run. The processor keeps its translations afterwards, and uses them again
//! if the next run is that of the same space, which has not run elsewhere in between.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ptr::{NonNull, with_exposed_provenance};
use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

use sandbox::{Access, OutOfMemory, Outcome, PAGE_BYTES, Page, SANDBOX_BYTES, Sandbox};
use x86_64::VirtAddr;
use x86_64::instructions::tlb;
use x86_64::structures::paging::PageTableFlags as Flags;

use super::processor::{self, BASE};
use super::switch;
use crate::paging::Table;

const ADDRESS_BITS: u64 = 0x000f_ffff_ffff_f000;
const PRESENT: Flags = Flags::PRESENT.union(Flags::USER_ACCESSIBLE).union(Flags::ACCESSED);
const WRITABLE: Flags = PRESENT.union(Flags::WRITABLE).union(Flags::DIRTY);
/// If more pages have changed, all translations are dropped.
const STALE_MAX: usize = 32;

static ZEROS: Page = Page([0; PAGE_BYTES]);
static LAST_ID: AtomicU64 = AtomicU64::new(0);

/// The number of a space, and how often it has run.
pub(super) type Stamp = (u64, u64);

pub(super) struct Space {
    /// Invariant: the first is the root, and the entries of tables point to no other tables than these.
    tables: Vec<Box<[Page<Table>; 1]>>,
    stamp: Stamp,
    /// The offsets whose mappings have changed since the last run; `None` for too many.
    stale: Option<heapless::Vec<u64, STALE_MAX>>,
}

/// An empty table.
pub(super) fn new_table() -> Result<Box<[Page<Table>; 1]>, OutOfMemory> {
    let mut table = Vec::new();
    table.try_reserve_exact(1).map_err(|_| OutOfMemory)?;
    table.push(Page([const { AtomicU64::new(0) }; 512]));
    table.into_boxed_slice().try_into().map_err(|_| OutOfMemory)
}

/// The heap is mapped to itself, so this is the physical address as well.
pub(super) fn address_of<T>(page: *const T) -> u64 {
    page.expose_provenance() as u64
}

impl Space {
    pub(super) fn new() -> Result<Space, OutOfMemory> {
        let mut space = Space {
            tables: Vec::new(),
            stamp: (LAST_ID.fetch_add(1, Relaxed) + 1, 0),
            stale: None,
        };
        space.add_table()?;
        Ok(space)
    }

    /// Returns the entry that points to it.
    fn add_table(&mut self) -> Result<u64, OutOfMemory> {
        self.tables.try_reserve(1).map_err(|_| OutOfMemory)?;
        self.tables.push(new_table()?);
        Ok(self.link_to(self.tables.len() - 1))
    }

    fn link_to(&self, table: usize) -> u64 {
        address_of(self.tables[table].as_ptr()) | (PRESENT | Flags::WRITABLE).bits()
    }

    /// Sets the entry for an offset, and returns whether it had one.
    fn set(&mut self, offset: u64, entry: u64) -> Result<bool, OutOfMemory> {
        assert!(offset < SANDBOX_BYTES);
        let place = |link: u64, shift: u32| {
            // SAFETY: by the invariant, it is a table of this space, which frees none before its end.
            let table =
                unsafe { &*with_exposed_provenance::<Table>((link & ADDRESS_BITS) as usize) };
            &table[(offset >> shift) as usize % table.len()]
        };
        let mut link = self.link_to(0);
        for shift in [30, 21] {
            let next = place(link, shift);
            if next.load(Relaxed) == 0 {
                next.store(self.add_table()?, Relaxed);
            }
            link = next.load(Relaxed);
        }
        let before = place(link, 12).load(Relaxed);
        place(link, 12).store(entry, Relaxed);
        if before != 0 && before != entry {
            self.stale.take_if(|stale| stale.push(offset).is_err());
        }
        Ok(before != 0)
    }
}

impl Sandbox for Space {
    fn base(&self) -> u64 {
        BASE
    }

    fn map(
        &mut self,
        offset: u64,
        page: Option<(NonNull<u8>, Access)>,
    ) -> Result<bool, OutOfMemory> {
        let (page, access) = page.unwrap_or((NonNull::from(&ZEROS).cast(), Access::Read));
        assert!(page.addr().get().is_multiple_of(PAGE_BYTES), "its neighbours would be visible");
        let flags = match access {
            Access::Read => PRESENT | Flags::NO_EXECUTE,
            Access::Write => WRITABLE | Flags::NO_EXECUTE,
            Access::Execute => PRESENT,
        };
        self.set(offset, address_of(page.as_ptr()) | flags.bits())
    }

    fn heap_bytes(&self) -> usize {
        self.tables.len() * PAGE_BYTES
    }

    fn is_current(&self) -> bool {
        processor::if_prepared().is_some_and(|own| own.latest.get() == self.stamp)
    }

    unsafe fn run(&mut self, entry: u64, on_fault: u64) -> Result<Outcome, OutOfMemory> {
        assert!(entry.max(on_fault) < SANDBOX_BYTES);
        let own = processor::prepared()?;
        let before = self.stamp;
        self.stamp.1 += 1;
        own.link.store(self.link_to(0), Relaxed);
        let is_cached = own.latest.replace(self.stamp) == before;
        match self.stale.as_mut().filter(|_| is_cached) {
            Some(stale) => {
                stale.drain(..).for_each(|offset| tlb::flush(VirtAddr::new(BASE + offset)))
            }
            None => {
                tlb::flush_all();
                self.stale = Some(heapless::Vec::new());
            }
        }
        // SAFETY: the processor is prepared, and ring 3 sees only the pages for which the caller vouches.
        let outcome = unsafe { switch::run(own, entry, on_fault) };
        own.link.store(0, Relaxed);
        Ok(outcome)
    }
}
