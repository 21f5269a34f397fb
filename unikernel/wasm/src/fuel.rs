//! What work costs. An instruction of the register code costs 1, and more if it does more than a few words.
//!
//! An instruction starts if there is any fuel left, and long ones proceed in steps, so even slices of 1 make
//! progress. No cost depends on where a slice ends.

/// By how much a call of [`Instance::run`](crate::Instance::run) may exceed its fuel.
pub const FUEL_OVERDRAFT_MAX: u64 = 2 * CHUNK as u64;

/// Allocating a chunk on its first write. One store may need two.
pub(crate) const CHUNK: usize = 256;

/// An instruction that leaves the interpreter's inner loop.
pub(crate) const SLOW: usize = 16;

/// Computing a vector, beyond the 1 of any instruction.
pub(crate) const VECTOR: usize = 2;

/// A step of `memory.copy` or `memory.fill`, beyond the 1 of any instruction and its bytes.
pub(crate) const BULK_STEP: usize = 4;

/// Allocating an exception, and its share of a garbage collection.
pub(crate) const EXCEPTION: usize = 64;

/// The most table elements that one step writes.
pub(crate) const STEP_ELEMENTS: u32 = 256;

/// Copying or filling bytes.
pub(crate) const fn bytes(count: usize) -> usize {
    count / 32
}

/// Copying or filling slots or table elements.
pub(crate) const fn words(count: usize) -> usize {
    count / 4
}
