//! Lends memory of the store to others.

use base::limits;
use keyspace::{CELL_BYTES, CellId, Keyspace, LARGE_ENTRY_CELLS};

use super::{APPLICATIONS_VERSION, KvMachine};

impl KvMachine {
    /// Limits the data to this many bytes, if that is less than the settings allow. It decides which writes
    /// are rejected, so all nodes must call it between the same entries, and after every restore.
    pub fn set_ceiling(&mut self, bytes: u64) {
        self.ceiling = usize::try_from(bytes / CELL_BYTES as u64).unwrap_or(usize::MAX);
        self.follow_capacity();
    }

    /// Tells the keyspace of a new capacity or version.
    pub(super) fn follow_capacity(&mut self) {
        self.keyspace.set_room(self.room());
        self.seal();
    }

    /// The argument for [`Keyspace::set_room`].
    pub(super) fn room(&self) -> usize {
        let has_room = self.settings.version >= APPLICATIONS_VERSION && self.restore.is_none();
        if has_room { self.capacity() } else { 0 }
    }

    /// Maximum number of cells that the entry that is being applied may allocate, whatever it frees. It is
    /// the same on all nodes, and [`can_apply`](Self::can_apply) has made sure that they are available.
    pub fn entry_cells_max(&self) -> usize {
        self.keyspace.entry_cells_max()
    }

    /// Whether the current entry may write an item again, under any key that a command can name. That is only
    /// in doubt for the long values of etcd's clients.
    pub(super) fn can_copy(&self, item: CellId) -> bool {
        self.keyspace.item_cells(limits::KEY_MAX_BYTES, self.length(item)) <= self.entry_cells_max()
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

    /// Whether the next entry, or the next part of a snapshot, has to wait for memory that is lent.
    pub fn is_short_by_lending(&self) -> bool {
        let cells = self.keyspace.cells();
        let needed =
            if self.restore.is_some() { LARGE_ENTRY_CELLS } else { self.keyspace.cells_needed() };
        cells.is_reduced() && cells.available() < needed
    }

    /// Whether lent memory is not returned because replies need values that are stored there.
    pub fn owes_memory_of_replies(&self) -> bool {
        self.keyspace.owes_memory_of_replies()
    }
}
