//! The interface of *sandboxes*: address spaces in which untrusted x86-64 code runs, and sees only the pages
//! that it was given. `platform` implements it with ring 3.
//!
//! Places in a sandbox are named by their offset from its [base](Sandbox::base).
#![cfg_attr(not(test), no_std)]

extern crate alloc;

use alloc::boxed::Box;
use core::fmt::Debug;
use core::ptr::NonNull;

/// The unit in which memory is mapped.
pub const PAGE_BYTES: usize = 4_096;

/// The size of a sandbox in bytes. An access to an offset below this that is not mapped is a fault.
pub const SANDBOX_BYTES: u64 = 9 << 30;

/// A value that has a page to itself.
#[derive(Clone, Copy, Debug)]
#[repr(C, align(4096))]
pub struct Page<T = [u8; PAGE_BYTES]>(pub T);

/// What the code may do with a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Only read it.
    Read,
    /// Read and write it.
    Write,
    /// Read and execute it.
    Execute,
}

/// How a run has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The code has executed the [exit code](Sandboxes::exit_code).
    Left,
    /// An access has failed. The code has then continued at its handler for faults, and left.
    Faulted {
        /// The offset of the instruction.
        instruction: u64,
        /// The offset that it has tried to access.
        address: u64,
    },
    /// The code has raised any other exception or a second fault, or has run for too long.
    Killed,
}

/// What a compiler has to know about the processor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Processor {
    /// Whether it is QEMU's translator, for which other instructions are fast, and new code is slow at first.
    pub is_emulated: bool,
    /// Whether it has SSE4.1 and `popcnt`.
    pub has_sse4: bool,
    /// Whether code in a sandbox may be able to read all memory by speculation (CVE-2017-5754).
    pub may_have_meltdown: bool,
}

/// There is no memory for a page table.
#[derive(Clone, Copy, Debug)]
pub struct OutOfMemory;

/// The source of sandboxes. Any processor may use it.
pub trait Sandboxes: Debug + Sync {
    /// Describes all processors.
    fn processor(&self) -> Processor;

    /// The instructions that end a run. They work at any address, and with any values in the registers.
    fn exit_code(&self) -> &[u8];

    /// A sandbox without pages; `None` if there is no memory.
    fn create(&self) -> Option<Box<dyn Sandbox>>;
}

/// An address space. It may move between processors from one run to the next.
pub trait Sandbox: Send {
    /// The address at which the code sees offset 0.
    fn base(&self) -> u64;

    /// Puts a page of the heap, or else read-only zeros, at an offset that is a multiple of [`PAGE_BYTES`].
    /// Returns whether it replaces another.
    ///
    /// # Errors
    /// If there is no memory. Nothing has changed then.
    ///
    /// # Panics
    /// If the offset is not below [`SANDBOX_BYTES`].
    fn map(
        &mut self,
        offset: u64,
        page: Option<(NonNull<u8>, Access)>,
    ) -> Result<bool, OutOfMemory>;

    /// The heap memory of its page tables, in bytes.
    fn heap_bytes(&self) -> usize;

    /// Whether this processor still has its translations. Otherwise the next run takes longer.
    fn is_current(&self) -> bool {
        true
    }

    /// Runs the code at the offset `entry`, with nothing of the caller in the registers. After a fault, the
    /// code continues at `on_fault`, with its registers unchanged. Code that takes long must keep
    /// counting R14 down towards 0, or it is killed much sooner.
    ///
    /// # Errors
    /// If there is no memory to prepare the processor. Nothing has run then.
    ///
    /// # Safety
    /// All mapped pages are still allocated. Nobody refers to a writable one during the run, and any bytes
    /// are a valid value for it.
    unsafe fn run(&mut self, entry: u64, on_fault: u64) -> Result<Outcome, OutOfMemory>;
}
