//! Allocation that reports failure instead of aborting.

use alloc::boxed::Box;
use alloc::vec::Vec;

/// The allocator has no room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutOfMemory;

impl From<sandbox::OutOfMemory> for OutOfMemory {
    fn from(_: sandbox::OutOfMemory) -> OutOfMemory {
        OutOfMemory
    }
}

/// Makes room for `additional` items, with amortised growth.
pub(crate) fn reserve<T>(vec: &mut Vec<T>, additional: usize) -> Result<(), OutOfMemory> {
    vec.try_reserve(additional).map_err(|_| OutOfMemory)
}

/// As [`reserve`], but leaves at most a quarter unused, for memory that counts against a budget.
pub(crate) fn reserve_sparingly<T>(vec: &mut Vec<T>, additional: usize) -> Result<(), OutOfMemory> {
    if vec.capacity() - vec.len() < additional {
        vec.try_reserve_exact(2 * additional + vec.len() / 4).map_err(|_| OutOfMemory)?;
    }
    Ok(())
}

/// An empty vector with room for exactly `capacity` items.
pub(crate) fn with_capacity<T>(capacity: usize) -> Result<Vec<T>, OutOfMemory> {
    let mut vec = Vec::new();
    vec.try_reserve_exact(capacity).map_err(|_| OutOfMemory)?;
    Ok(vec)
}

/// Appends default values until there are at least `length` items, without spare capacity.
pub(crate) fn extend_to<T: Default>(vec: &mut Vec<T>, length: usize) -> Result<(), OutOfMemory> {
    if let Some(additional) = length.checked_sub(vec.len()) {
        vec.try_reserve_exact(additional).map_err(|_| OutOfMemory)?;
        vec.resize_with(length, T::default);
    }
    Ok(())
}

/// Stable Rust can allocate a box fallibly only as a vector, hence the array.
pub(crate) fn boxed<T>(value: T) -> Result<Box<[T; 1]>, OutOfMemory> {
    let mut vec = with_capacity(1)?;
    vec.push(value);
    vec.into_boxed_slice().try_into().map_err(|_| OutOfMemory)
}
