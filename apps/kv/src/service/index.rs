//! An ordered index of clients, so that no event has to look at all of them.

use alloc::collections::BTreeSet;

use super::ClientId;

/// A position (a time, or the hash of a name), a client, and one of its commands or subscriptions.
pub type Entry = (u64, ClientId, u64);

/// All indexes have this type, so that the image contains the code of the tree only once.
pub type Index = BTreeSet<Entry>;

/// Visits entries in order. It does not borrow the index, which may therefore change between two steps.
pub struct Cursor {
    next: Entry,
    last: u64,
}

impl Cursor {
    /// Visits all entries.
    pub fn all() -> Cursor {
        Cursor { last: u64::MAX, ..Cursor::at(0) }
    }

    /// Visits the entries at one position.
    pub fn at(position: u64) -> Cursor {
        Cursor { next: (position, ClientId(0), 0), last: position }
    }

    /// The next entry.
    #[inline(never)]
    pub fn next(&mut self, index: &Index) -> Option<Entry> {
        let entry = *index.range(self.next..).next().filter(|entry| entry.0 <= self.last)?;
        self.next = (entry.0, entry.1, entry.2 + 1);
        Some(entry)
    }
}
