//! Keeps an item for the replies that refer to it, and frees it when nothing needs it any more.

use super::cells::CellId;
use super::keyspace::Keyspace;

impl Keyspace {
    /// Frees an item that was removed from its table, unless the history or replies need it.
    pub(super) fn free(&mut self, item: CellId) {
        if self.cells.is_past(item) {
            self.cells.clear_stale_and_orphan(item);
            if self.cells.references(item) == 0 {
                self.cells.forget_oversized(item);
            }
        } else if self.cells.references(item) == 0 {
            self.cells.release_item(item);
        } else {
            self.cells.set_orphan(item);
            self.orphan_cells += self.cells.own_cells(item);
        }
    }

    /// Adds the reference of a reply. The item's value remains unchanged until [`Keyspace::unpin`].
    #[inline]
    pub fn pin(&mut self, item: CellId) {
        self.cells.add_reference(item);
        self.pinned_trees += usize::from(self.cells.is_tree(item));
    }

    /// Removes the reference of a reply.
    pub fn unpin(&mut self, item: CellId) {
        self.cells.drop_reference(item);
        self.pinned_trees -= usize::from(self.cells.is_tree(item));
        if self.cells.references(item) > 0 {
            return;
        }
        if self.cells.is_orphan(item) {
            self.orphan_cells -= self.cells.own_cells(item);
            self.cells.release_item(item);
        } else if self.cells.is_past(item) && !self.cells.is_stale(item) {
            self.cells.forget_oversized(item);
        }
    }

    /// Number of cells of orphaned items, without their trees.
    pub fn orphan_cells(&self) -> usize {
        self.orphan_cells
    }

    /// An upper bound for the cells of trees that only the replies with this item need. How much of an old
    /// version differs from the present one is unknown.
    pub fn outdated_cells(&self, item: CellId) -> usize {
        let cells = &self.cells;
        let is_outdated = cells.is_orphan(item) || cells.is_past(item) && cells.is_oversized(item);
        cells.collection(item).filter(|_| is_outdated).map_or(0, |it| it.cells(cells))
    }

    /// Whether entries may be waiting for replies that keep [old trees](Self::outdated_cells).
    #[inline]
    pub fn is_held_up_by_trees(&self) -> bool {
        self.pinned_trees > 0
            && !self.has_cells_for_entry()
            && self.walk.is_none()
            && !self.can_reclaim()
    }
}
