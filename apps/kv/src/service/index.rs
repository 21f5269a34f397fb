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

    /// Visits the entries from `next` on, up to and including the position `last`.
    pub fn between(next: Entry, last: u64) -> Cursor {
        Cursor { next, last }
    }

    /// Skips the other entries at the position of the last one.
    pub fn skip_position(&mut self) {
        self.next = (self.next.0, ClientId(u64::MAX), u64::MAX);
    }

    /// The next entry.
    #[inline(never)]
    pub fn next(&mut self, index: &Index) -> Option<Entry> {
        let entry = *index.range(self.next..).next().filter(|entry| entry.0 <= self.last)?;
        self.next = (entry.0, entry.1, entry.2 + 1);
        Some(entry)
    }
}
