//! How many cells a log entry may allocate, and how many must therefore be available before it.
//!
//! Every entry gets [`ENTRY_CELLS_MAX`], for which each node has a reserve. In a keyspace that has been given
//! [room](Keyspace::set_room), an entry may also use a part of what the data has left of its limit.

use base::limits;

use super::cells::{CELL_BYTES, cells_for};
use super::collection::TRANSIENT_CELLS;
use super::keyspace::{ENTRY_CELLS_MAX, Keyspace};

/// Enough cells for the longest request of an etcd client, and so for any item.
pub const LARGE_ENTRY_CELLS: usize = ENTRY_CELLS_MAX * 3 / 2;
const _: () = assert!(LARGE_ENTRY_CELLS > cells_for(limits::ETCD_REQUEST_MAX_BYTES) + 1_024);
/// An entry gets at most this many cells beyond [`ENTRY_CELLS_MAX`].
pub(crate) const EXTRA_CELLS_MAX: usize = (4 << 20) / CELL_BYTES;
/// An entry gets at most the capacity divided by this, so that a small store still has a history.
const EXTRA_SHARE: usize = 2;

impl Keyspace {
    /// Lets entries and the history use what the data leaves of `capacity` cells; 0 forbids it. All nodes
    /// must call this between the same entries, and after every restore.
    pub fn set_room(&mut self, capacity: usize) {
        self.room = capacity;
    }

    /// What an entry gets beyond [`ENTRY_CELLS_MAX`] if it starts with so much data.
    pub(crate) fn extra_cells(&self, data_cells: usize) -> usize {
        let limit = if self.has_order() { Keyspace::beside_history(self.room) } else { self.room };
        limit.saturating_sub(data_cells).min(self.room / EXTRA_SHARE).min(EXTRA_CELLS_MAX)
    }

    /// Maximum number of cells that the current entry may allocate, whatever it frees. It is the same on all
    /// nodes.
    pub fn entry_cells_max(&self) -> usize {
        ENTRY_CELLS_MAX + self.extra_cells(self.data_cells_before_entry)
    }

    /// The number of cells that must be available before the next entry.
    pub fn cells_needed(&self) -> usize {
        // A node with less memory than the cluster's capacity must reach the entry that lowers the capacity.
        let taken = ENTRY_CELLS_MAX + self.totals.cells + self.history_cells();
        let possible = self.cells.total().saturating_sub(taken);
        let transient = if self.room > 0 { TRANSIENT_CELLS } else { 0 };
        let extra = self.extra_cells(self.totals.cells) + transient;
        ENTRY_CELLS_MAX + self.totals.reserve + extra.min(possible)
    }

    /// The number of cells that must be available to move any item, without holding up an entry.
    pub(crate) fn cells_for_moving(&self) -> usize {
        self.cells_needed().max(if self.room > 0 { LARGE_ENTRY_CELLS } else { 0 })
    }

    /// Whether [`Keyspace::cells_needed`] are available.
    #[inline]
    pub(crate) fn has_cells_for_entry(&self) -> bool {
        let available = self.cells.available();
        available >= ENTRY_CELLS_MAX + EXTRA_CELLS_MAX + TRANSIENT_CELLS + self.totals.reserve
            || available >= self.cells_needed()
    }
}
