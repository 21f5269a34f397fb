//! Keeps all blocks that can contain a whole page in a file, because only a file can be mapped twice.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr::{NonNull, null_mut, with_exposed_provenance_mut};
use std::sync::{Mutex, OnceLock};

use sandbox::PAGE_BYTES;

/// Only what is touched takes memory.
const FILE_BYTES: usize = 256 << 30;

/// A global allocator whose pages a sandbox can map.
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

struct File {
    descriptor: i32,
    address: usize,
}

/// The sizes of blocks are powers of two.
struct Blocks {
    used_bytes: usize,
    /// For each size, the address of a free block, which begins with that of the next one, or 0.
    free: [usize; usize::BITS as usize],
}

static BLOCKS: Mutex<Blocks> =
    Mutex::new(Blocks { used_bytes: 0, free: [0; usize::BITS as usize] });

fn opened() -> &'static File {
    static FILE: OnceLock<File> = OnceLock::new();
    // SAFETY: the calls create a file and a mapping, and change nothing else.
    FILE.get_or_init(|| unsafe {
        let descriptor = libc::memfd_create(c"heap".as_ptr(), libc::MFD_CLOEXEC);
        let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED);
        let address = libc::mmap(null_mut(), FILE_BYTES, protection, flags, descriptor, 0);
        if address == libc::MAP_FAILED || libc::ftruncate(descriptor, FILE_BYTES as i64) != 0 {
            std::process::abort();
        }
        File { descriptor, address: address.expose_provenance() }
    })
}

pub(crate) fn file() -> i32 {
    opened().descriptor
}

fn position(block: *mut u8) -> usize {
    block.addr().wrapping_sub(opened().address)
}

/// Where a page is in the [`file`].
pub(crate) fn position_of(page: NonNull<u8>) -> i64 {
    let position = position(page.as_ptr());
    assert!(position < FILE_BYTES, "the global allocator is hostbox::Allocator");
    position as i64
}

/// The binary logarithm of the size of the block for a layout; `None` if that is left to the system.
fn class(layout: Layout) -> Option<usize> {
    let is_ours = layout.size() >= PAGE_BYTES && layout.align() <= PAGE_BYTES;
    is_ours.then(|| layout.size().next_power_of_two().ilog2() as usize)
}

// SAFETY: a block is either new or from a list of free ones, is large enough, and begins at a page.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller says.
        let Some(class) = class(layout) else { return unsafe { System.alloc(layout) } };
        let Ok(mut blocks) = BLOCKS.lock() else { return null_mut() };
        if let Some(block) = NonNull::new(with_exposed_provenance_mut::<usize>(blocks.free[class]))
        {
            // SAFETY: `dealloc` has written the link.
            blocks.free[class] = unsafe { block.read() };
            return block.as_ptr().cast();
        }
        if 1 << class > FILE_BYTES - blocks.used_bytes {
            return null_mut();
        }
        blocks.used_bytes += 1 << class;
        with_exposed_provenance_mut(opened().address + blocks.used_bytes - (1 << class))
    }

    /// Large blocks of zeros stay untouched this way. The runtime maps none.
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as the caller says.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let Some(class) = class(layout).filter(|_| position(block) < FILE_BYTES) else {
            // SAFETY: as the caller says.
            return unsafe { System.dealloc(block, layout) };
        };
        let Ok(mut blocks) = BLOCKS.lock() else { return };
        // SAFETY: the block is free now, and aligned.
        unsafe { block.cast::<usize>().write(blocks.free[class]) };
        blocks.free[class] = block.expose_provenance();
    }
}
