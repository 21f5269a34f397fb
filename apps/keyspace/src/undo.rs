//! Takes back writes of the current entry, for a script that exceeds a limit.

use alloc::vec::Vec;

use super::cells::CellId;
use super::keyspace::Keyspace;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Added(CellId),
    /// The item is pinned.
    Removed(CellId),
}

#[derive(Debug, Default)]
pub(crate) struct Undo {
    steps: Vec<Step>,
    cells: usize,
}

impl Keyspace {
    /// Records all writes to keys until [`Keyspace::end_undo`] or [`Keyspace::roll_back`], one of which must
    /// follow within the same entry. No older item is freed meanwhile, and the keyspace must not be cleared.
    pub fn begin_undo(&mut self) {
        self.undo = Some(Undo::default());
    }

    /// The cells of the items that are kept since [`Keyspace::begin_undo`]; the same number on all nodes.
    pub fn undo_cells(&self) -> usize {
        self.undo.as_ref().map_or(0, |undo| undo.cells)
    }

    #[cold]
    pub(crate) fn record(&mut self, step: Step) {
        let Some(undo) = &mut self.undo else { return };
        let cells = &self.cells;
        match step {
            Step::Added(item) => undo.cells += cells.own_cells(item),
            // With room, nothing keeps what was both written and removed since the recording began.
            Step::Removed(item)
                if self.room > 0
                    && cells.modified(item) == self.index
                    && let Some(at) =
                        undo.steps.iter().rposition(|it| *it == Step::Added(item)) =>
            {
                undo.steps.remove(at);
                undo.cells -= cells.own_cells(item);
                return;
            }
            Step::Removed(_) => {}
        }
        undo.steps.push(step);
        if let Step::Removed(item) = step {
            self.pin(item);
        }
    }

    /// The items that were written since [`Keyspace::begin_undo`], and still exist. This needs room.
    pub(crate) fn added_items(&self) -> Vec<CellId> {
        let steps = self.undo.iter().flat_map(|undo| &undo.steps);
        steps
            .filter_map(|step| if let Step::Added(item) = step { Some(*item) } else { None })
            .collect()
    }

    /// Ends the recording, and keeps the recorded writes.
    pub fn end_undo(&mut self) {
        for step in self.undo.take().unwrap_or_default().steps {
            if let Step::Removed(item) = step {
                self.unpin(item);
            }
        }
    }

    /// Ends the recording, and takes the recorded writes back. They leave no trace in versions or in the
    /// history.
    pub fn roll_back(&mut self) {
        for step in self.undo.take().unwrap_or_default().steps.into_iter().rev() {
            match step {
                Step::Added(item) => self.remove(item),
                Step::Removed(item) => self.revive(item),
            }
        }
    }

    fn revive(&mut self, item: CellId) {
        if self.cells.is_stale(item) {
            self.live.unlink(&mut self.cells, item);
            self.stale -= 1;
        } else if self.cells.is_orphan(item) {
            self.orphan_cells -= self.cells.own_cells(item);
        }
        self.cells.clear_stale_and_orphan(item);
        if self.cells.extension(item).is_some() {
            self.reenter(item);
        }
        self.take_in(item);
        self.unpin(item);
    }
}
