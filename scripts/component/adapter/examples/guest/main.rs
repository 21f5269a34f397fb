//! The guest of the tests in `scripts/component/tests`, which wrap it in a component.
#![no_std]

extern crate alloc;

mod command;
mod drafts;
mod handler;
mod interfaces;

use alloc::vec::Vec;
use core::alloc::{GlobalAlloc, Layout};
use core::arch::wasm32;
use core::sync::atomic::AtomicUsize;
use core::sync::atomic::Ordering::Relaxed;

use wasip2::io::streams::{InputStream, OutputStream, StreamError};

/// Like the allocators of Go, it takes all memory for its own. It frees only by starting again.
struct Arena;

#[global_allocator]
static ARENA: Arena = Arena;
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// Above the stack and the data.
const ARENA_START: usize = 1 << 16;

// SAFETY: blocks are aligned, and do not overlap until the next request.
unsafe impl GlobalAlloc for Arena {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let start = ARENA_START + USED_BYTES.fetch_add(layout.size().next_multiple_of(8), Relaxed);
        let pages = (start + layout.size()).div_ceil(1 << 16);
        wasm32::memory_grow::<0>(pages.saturating_sub(wasm32::memory_size::<0>()));
        start as *mut u8
    }

    unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
}

#[unsafe(no_mangle)]
extern "C" fn allocate(_: u32, _: u32, _: u32, size: usize) -> *mut u64 {
    Vec::with_capacity(size.div_ceil(8)).leak().as_mut_ptr()
}

#[panic_handler]
fn panic(info: &core::panic::PanicInfo<'_>) -> ! {
    write(&wasip2::cli::stderr::get_stderr(), &alloc::format!("{}", info.message()));
    wasm32::unreachable()
}

fn write(output: &OutputStream, text: &str) {
    output.blocking_write_and_flush(text.as_bytes()).unwrap();
}

fn copy(input: &InputStream, output: &OutputStream) -> StreamError {
    loop {
        if let Err(end) = output.blocking_splice(input, u64::MAX) {
            return end;
        }
    }
}
