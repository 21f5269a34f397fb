//! Makes a write to a key atomic, although libraries split it into pieces of 4 KiB.
//!
//! A whole piece is held back, because more may follow. All pieces go to the store in one write with the
//! first shorter piece, or else before the guest does anything that could depend on them.

use alloc::vec::Vec;

use crate::Global;
use crate::abi::Slice;
use crate::memory::address;
use crate::system;

/// The most that `blocking-write-and-flush` may take, and so the size of the pieces.
const PIECE_BYTES: u32 = 4_096;
/// One byte more than the largest value, so that a write which is too large fails as a whole.
pub const WRITE_MAX_BYTES: usize = (1 << 20) + 1;

static HELD: Global<Option<Write>> = Global::new(None);

struct Write {
    fd: u32,
    /// There is none for appending.
    offset: Option<u64>,
    pieces: Vec<Vec<u8>>,
    bytes: usize,
}

impl Write {
    fn is_continued_at(&self, fd: u32, offset: Option<u64>) -> bool {
        self.fd == fd && self.offset.map(|it| it + self.bytes as u64) == offset
    }

    /// The node takes all bytes of a write to a key, or none.
    fn commit(&self, last: Slice) -> system::Result<()> {
        let pieces = self.pieces.iter().map(|it| Slice::of(it)).chain([last]);
        let vectors: Vec<[u32; 2]> = pieces.map(|it| [it.at, it.length]).collect();
        let (at, count) = (address(vectors.as_ptr()), vectors.len() as u32);
        let written = match self.offset {
            Some(offset) => system::fd_pwrite(self.fd, at, count, offset),
            None => system::appending(self.fd, || system::fd_write(self.fd, at, count)),
        };
        written.map(drop)
    }
}

/// Writes to a key at an offset, or at its end.
pub fn write(fd: u32, offset: Option<u64>, data: Slice) -> system::Result<()> {
    let continued = HELD.get().take_if(|held| held.is_continued_at(fd, offset));
    settle();
    let mut write = continued.unwrap_or(Write { fd, offset, pieces: Vec::new(), bytes: 0 });
    write.bytes += data.length as usize;
    if data.length != PIECE_BYTES || write.bytes >= WRITE_MAX_BYTES {
        return write.commit(data);
    }
    write.pieces.push(data.bytes());
    *HELD.get() = Some(write);
    Ok(())
}

/// Commits what is held back for this descriptor.
pub fn sync(fd: u32) -> system::Result<()> {
    let held = HELD.get().take_if(|held| held.fd == fd);
    held.map_or(Ok(()), |held| held.commit(Slice::EMPTY))
}

/// Commits what is held back. The guest believes that this has happened, so a failure is a trap.
#[inline]
pub fn settle() {
    let held = HELD.get().take();
    if held.is_some_and(|held| held.commit(Slice::EMPTY).is_err()) {
        panic!("a write to /kv has failed after it had returned; call sync to get such errors");
    }
}
