//! A queue of bytes that holds no memory while it is empty.

use alloc::vec::Vec;

/// The smallest allocation. It has room for a few small frames.
const CAPACITY_MIN_BYTES: usize = 128;

/// An allocation up to this size is not worth shrinking.
const SHRINK_MIN_BYTES: usize = 512;

/// Contiguous bytes that are added at the back and removed at the front.
#[derive(Default)]
pub struct Buffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Buffer {
    /// The waiting bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// The number of waiting bytes.
    pub fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// Adds bytes at the back.
    pub fn push(&mut self, bytes: &[u8]) {
        if bytes.len() > self.bytes.capacity() - self.bytes.len() {
            self.bytes.drain(..self.start);
            self.start = 0;
            // Growing by a quarter is still amortized, and wastes less than doubling.
            let additional = bytes.len().max(self.bytes.len() / 4).max(CAPACITY_MIN_BYTES);
            self.bytes.reserve_exact(additional);
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes up to this many bytes at the front, and returns how many it has removed.
    pub fn advance(&mut self, bytes: usize) -> usize {
        let bytes = bytes.min(self.len());
        self.start += bytes;
        if self.start == self.bytes.len() {
            *self = Buffer::default();
        } else if self.len() < self.bytes.capacity() / 4 && self.bytes.capacity() > SHRINK_MIN_BYTES
        {
            // Windows limit only the waiting bytes, so a few of them must not hold a large allocation.
            *self = Buffer { bytes: self.as_slice().to_vec(), start: 0 };
        }
        bytes
    }

    /// The size of the allocation.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}
