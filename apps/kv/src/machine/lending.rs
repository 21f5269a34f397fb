//! Lends memory of the store to others.

use keyspace::{CELL_BYTES, ENTRY_CELLS_MAX, Keyspace};

use super::KvMachine;

impl KvMachine {
    /// Limits the data to this many bytes, if that is less than the settings allow. It decides which writes
    /// are rejected, so all nodes must call it between the same entries, and after every restore.
    pub fn set_ceiling(&mut self, bytes: u64) {
        self.ceiling = usize::try_from(bytes / CELL_BYTES as u64).unwrap_or(usize::MAX);
        self.seal();
    }

    /// Maximum number of cells for the data.
    pub(super) fn data_cells_max(&self) -> usize {
        match self.keyspace.has_order() {
            true => Keyspace::beside_history(self.capacity()),
            false => self.capacity(),
        }
    }

    /// Maximum number of cells for the data and its history.
    pub(super) fn capacity(&self) -> usize {
        (self.settings.store_bytes / CELL_BYTES as u64).min(self.ceiling as u64) as usize
    }

    /// Leaves this much memory to others, in place of the previous amount. [`reclaim`](Self::reclaim) returns
    /// it to the heap. Entries wait if the data needs it.
    pub fn lend_memory(&mut self, bytes: usize) {
        self.keyspace.lend(bytes.div_ceil(CELL_BYTES));
    }

    /// The memory that is lent, in bytes.
    pub fn lent_bytes(&self) -> usize {
        self.keyspace.cells().lent() * CELL_BYTES
    }

    /// Whether some of the lent memory has not been returned to the heap yet.
    pub fn owes_memory(&self) -> bool {
        self.keyspace.cells().owes()
    }

    /// Whether the next part of a snapshot has to wait for memory that is lent.
    pub fn is_short_by_lending(&self) -> bool {
        let cells = self.keyspace.cells();
        cells.is_reduced() && cells.available() < ENTRY_CELLS_MAX
    }

    /// Whether lent memory is not returned because replies need values that are stored there.
    pub fn owes_memory_of_replies(&self) -> bool {
        self.keyspace.owes_memory_of_replies()
    }
}
