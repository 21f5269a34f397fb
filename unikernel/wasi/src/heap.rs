//! Allocation that reports failure instead of aborting.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use wasm::SnapshotError;

use crate::errno::Errno;

/// The allocator has no room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutOfMemory;

/// Makes room for `additional` items, with amortised growth.
pub(crate) fn reserve<T>(vec: &mut Vec<T>, additional: usize) -> Result<(), OutOfMemory> {
    vec.try_reserve(additional).map_err(|_| OutOfMemory)
}

pub(crate) fn push<T>(vec: &mut Vec<T>, item: T) -> Result<(), OutOfMemory> {
    reserve(vec, 1)?;
    vec.push(item);
    Ok(())
}

/// Without room for further items, for vectors of large items that rarely grow.
pub(crate) fn push_exactly<T>(vec: &mut Vec<T>, item: T) -> Result<(), OutOfMemory> {
    vec.try_reserve_exact(1).map_err(|_| OutOfMemory)?;
    vec.push(item);
    Ok(())
}

/// No bytes, with room for exactly `capacity`.
pub(crate) fn buffer(capacity: usize) -> Result<Vec<u8>, OutOfMemory> {
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(capacity).map_err(|_| OutOfMemory)?;
    Ok(bytes)
}

pub(crate) fn zeros(length: usize) -> Result<Vec<u8>, OutOfMemory> {
    let mut bytes = buffer(length)?;
    bytes.resize(length, 0);
    Ok(bytes)
}

pub(crate) fn copy(original: &[u8]) -> Result<Vec<u8>, OutOfMemory> {
    let mut bytes = buffer(original.len())?;
    bytes.extend_from_slice(original);
    Ok(bytes)
}

/// Appends to a ring, whose capacity doubles up to `limit`. The bytes must fit within that.
pub(crate) fn append(
    ring: &mut VecDeque<u8>,
    bytes: &[u8],
    limit: usize,
) -> Result<(), OutOfMemory> {
    let needed = ring.len() + bytes.len();
    if needed > ring.capacity() {
        let capacity = (2 * ring.capacity()).min(limit).max(needed);
        ring.try_reserve_exact(capacity - ring.len()).map_err(|_| OutOfMemory)?;
    }
    ring.extend(bytes);
    Ok(())
}

impl From<OutOfMemory> for Errno {
    fn from(_: OutOfMemory) -> Errno {
        Errno::NoMem
    }
}

impl From<OutOfMemory> for SnapshotError {
    fn from(_: OutOfMemory) -> SnapshotError {
        SnapshotError::OutOfMemory
    }
}
