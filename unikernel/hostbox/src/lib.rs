//! Sandboxes in a Linux process, so that tests and benchmarks can run compiled code on the host.
//!
//! They map pages and report faults as those of a node do, but they isolate nothing and end no loop. A
//! program that uses them must have an [`Allocator`] as its global allocator.

mod allocator;
mod switch;
mod twins;

use std::collections::BTreeMap;
use std::ptr::{NonNull, null_mut, with_exposed_provenance_mut};

pub use allocator::Allocator;
use libc::{MAP_ANONYMOUS, MAP_FIXED, MAP_NORESERVE, MAP_PRIVATE, MAP_SHARED};
use libc::{PROT_EXEC, PROT_NONE, PROT_READ, PROT_WRITE};
use sandbox::{
    Access, OutOfMemory, Outcome, PAGE_BYTES, Processor, SANDBOX_BYTES, Sandbox, Sandboxes,
};
pub use twins::{empty_cache, full_cache, run_twins};

const ANONYMOUS: i32 = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

/// The source of sandboxes. It can describe another processor than the real one, whose code runs here too.
#[derive(Clone, Copy, Debug)]
pub struct Host(Processor);

/// The processor of the host, which must have SSE4.
pub static HOST: Host =
    Host(Processor { is_emulated: false, has_sse4: true, may_have_meltdown: false });

/// The opposite in each respect, so that tests cover the compiler's other choices.
pub static OTHER_HOST: Host =
    Host(Processor { is_emulated: true, has_sse4: false, may_have_meltdown: true });

impl Sandboxes for Host {
    fn processor(&self) -> Processor {
        self.0
    }

    fn exit_code(&self) -> &[u8] {
        switch::exit_code()
    }

    fn create(&self) -> Option<Box<dyn Sandbox>> {
        // SAFETY: a new mapping affects no other.
        let base =
            unsafe { libc::mmap(null_mut(), SANDBOX_BYTES as usize, PROT_NONE, ANONYMOUS, -1, 0) };
        assert_ne!(base, libc::MAP_FAILED, "the host has room for a sandbox");
        Some(Box::new(Region { base: base.expose_provenance() as u64, pages: BTreeMap::new() }))
    }
}

/// A range of the process's addresses.
struct Region {
    base: u64,
    /// By offset: the position in the allocator's file, or `None` for zeros.
    pages: BTreeMap<u64, Option<(i64, Access)>>,
}

impl Region {
    fn replace(
        &self,
        offset: u64,
        protection: i32,
        position: Option<i64>,
    ) -> Result<(), OutOfMemory> {
        assert!(offset < SANDBOX_BYTES);
        let address = with_exposed_provenance_mut((self.base + offset) as usize);
        let (flags, file) = position.map_or((ANONYMOUS, -1), |_| (MAP_SHARED, allocator::file()));
        let position = position.unwrap_or(0);
        // SAFETY: the address is in the region, to which no reference points.
        let result = unsafe {
            libc::mmap(address, PAGE_BYTES, protection, flags | MAP_FIXED, file, position)
        };
        if result == libc::MAP_FAILED { Err(OutOfMemory) } else { Ok(()) }
    }
}

impl Sandbox for Region {
    fn base(&self) -> u64 {
        self.base
    }

    fn map(
        &mut self,
        offset: u64,
        page: Option<(NonNull<u8>, Access)>,
    ) -> Result<bool, OutOfMemory> {
        let page = page.map(|(page, access)| (allocator::position_of(page), access));
        if self.pages.get(&offset) != Some(&page) {
            let protection = match page.map_or(Access::Read, |(_, access)| access) {
                Access::Read => PROT_READ,
                Access::Write => PROT_READ | PROT_WRITE,
                Access::Execute => PROT_READ | PROT_EXEC,
            };
            self.replace(offset, protection, page.map(|(position, _)| position))?;
        }
        Ok(self.pages.insert(offset, page).is_some())
    }

    /// The page tables are the host's.
    fn heap_bytes(&self) -> usize {
        0
    }

    unsafe fn run(&mut self, entry: u64, on_fault: u64) -> Result<Outcome, OutOfMemory> {
        // SAFETY: as the caller says. Beyond that, tests trust the code.
        Ok(unsafe { switch::run(self.base, entry, on_fault) })
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: the region is ours, and no reference points to it.
        unsafe {
            libc::munmap(with_exposed_provenance_mut(self.base as usize), SANDBOX_BYTES as usize)
        };
    }
}
