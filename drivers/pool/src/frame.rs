//! A packet in a buffer, with headroom and tailroom.

use core::ops::{Deref, DerefMut};
use core::slice::{from_raw_parts, from_raw_parts_mut};

use crate::{HEADROOM_BYTES, PacketBuffer};

/// An owned packet, which dereferences to its bytes. Headers are prepended, payload is appended, and headers
/// are removed by moving the boundaries: the bytes themselves never move.
#[derive(Debug)]
pub struct Frame {
    buffer: PacketBuffer,
    /// Invariant: `start <= end <= buffer.len()`, which unsafe code relies on, because comparing with the
    /// length would read it from the pool for every access. Only 32 bits wide, because frames are moved
    /// often.
    start: u32,
    end: u32,
}

impl Frame {
    /// Creates an empty frame with the default headroom.
    #[inline]
    pub fn new(buffer: PacketBuffer) -> Frame {
        let start = HEADROOM_BYTES as u32;
        Frame { buffer, start, end: start }
    }

    /// Creates a frame from received bytes at `start..start + length`; `None` if they exceed the buffer.
    #[inline]
    pub fn from_received(buffer: PacketBuffer, start: usize, length: usize) -> Option<Frame> {
        let end = start.checked_add(length).filter(|end| *end <= buffer.len())?;
        // Buffers are smaller than 4 GiB, as their pool has checked.
        Some(Frame { buffer, start: start as u32, end: end as u32 })
    }

    /// Prepares the frame for a move to another processor, where dropping it will not take the lock of its
    /// pool. The pool's owner gets the buffer back with [`Pool::collect_loans`](crate::Pool::collect_loans).
    pub fn lend(&self) {
        self.buffer.pool().lend(crate::buffer::Base(self.buffer.base()));
    }

    #[inline]
    fn length(&self) -> usize {
        (self.end - self.start) as usize
    }

    /// Number of bytes that can be prepended.
    #[inline]
    pub fn headroom(&self) -> usize {
        self.start as usize
    }

    /// Number of bytes that can be appended.
    #[inline]
    pub fn tailroom(&self) -> usize {
        self.buffer.len() - self.end as usize
    }

    /// Extends the frame by `count` bytes at the front, and returns these bytes, whose content is undefined.
    ///
    /// # Panics
    /// If there is not enough headroom.
    #[inline]
    pub fn prepend(&mut self, count: usize) -> &mut [u8] {
        let start = self.headroom().checked_sub(count).expect("not enough headroom");
        self.start = start as u32;
        // SAFETY: these bytes end where the frame started, which lies in the buffer.
        unsafe { self.bytes_mut(start, count) }
    }

    /// Extends the frame by `count` bytes at the end, and returns these bytes, whose content is undefined.
    ///
    /// # Panics
    /// If there is not enough tailroom.
    #[inline]
    pub fn append(&mut self, count: usize) -> &mut [u8] {
        assert!(count <= self.tailroom(), "not enough tailroom");
        let old_end = self.end as usize;
        self.end += count as u32;
        // SAFETY: these bytes end where the frame ends now, which lies in the buffer, as just asserted.
        unsafe { self.bytes_mut(old_end, count) }
    }

    /// A part of the buffer.
    ///
    /// # Safety
    /// It is within the buffer.
    #[inline]
    unsafe fn bytes_mut(&mut self, start: usize, count: usize) -> &mut [u8] {
        // SAFETY: the buffer's holder alone has its bytes, and is borrowed mutably; the caller's promise.
        unsafe { from_raw_parts_mut(self.buffer.base().as_ptr().add(start), count) }
    }

    /// Appends a copy of `bytes`, and counts the copy.
    ///
    /// # Panics
    /// If there is not enough tailroom.
    pub fn append_copy(&mut self, bytes: &[u8]) {
        self.append(bytes.len()).copy_from_slice(bytes);
        self.buffer.pool().count_copied(bytes.len());
    }

    /// Removes `count` bytes from the front, for instance a header that was parsed.
    ///
    /// # Panics
    /// If the frame is shorter.
    #[inline]
    pub fn trim_front(&mut self, count: usize) {
        assert!(count <= self.len(), "the frame is too short");
        self.start += count as u32;
    }

    /// Shortens the frame to `length` bytes; does nothing if it is not longer.
    #[inline]
    pub fn truncate(&mut self, length: usize) {
        if length < self.len() {
            self.end = self.start + length as u32;
        }
    }

    /// The address of the frame's first byte as seen by a device.
    #[inline]
    pub fn device_address(&self) -> u64 {
        self.buffer.device_address() + u64::from(self.start)
    }

    /// Consumes the frame, and returns its buffer.
    #[inline]
    pub fn into_buffer(self) -> PacketBuffer {
        self.buffer
    }

    /// The underlying buffer.
    pub fn buffer(&self) -> &PacketBuffer {
        &self.buffer
    }
}

impl Deref for Frame {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the window lies in the buffer, whose holder alone has its bytes.
        unsafe {
            from_raw_parts(self.buffer.base().as_ptr().add(self.start as usize), self.length())
        }
    }
}

impl DerefMut for Frame {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: the window lies in the buffer.
        unsafe { self.bytes_mut(self.start as usize, self.length()) }
    }
}
