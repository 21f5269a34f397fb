//! Lends memory of the store to others: moves items out of the banks that are given up, and takes banks back
//! when the data needs them.
//!
//! An item is moved by writing it again, so replies and snapshots keep its old copy as after any other write.

use alloc::vec::Vec;

use base::LogIndex;

use super::cells::CellId;
use super::history::Change;
use super::item::NewItem;
use super::keyspace::{ENTRY_CELLS_MAX, Keyspace, Part};
use super::table::Bucket;

/// About so many cells are looked at in one step.
const STEP_CELLS: usize = 4_096;
/// What finding a bucket costs, counted in cells.
const BUCKET_CELLS: usize = 8;

/// Where moving items continues: in the table, and then in the history. The second number counts the
/// elements of collections there that have been looked at.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moving {
    Bucket(Bucket, usize),
    Change(u64, usize),
}

/// A write can shift elements past the place where moving continues, so one pass may not be enough.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Passes {
    /// Whether a tree has been written during this pass.
    pub(crate) has_new_trees: bool,
    /// Whether a pass has ended since the clearance began.
    has_ended: bool,
}

enum Step {
    Begin,
    Sort,
    Move,
    Finish,
    /// Entries must not wait for a clearance, which a snapshot or a client may hold up.
    Cancel,
    Regain,
}

impl Keyspace {
    /// Leaves so many cells to others, in place of the previous number.
    pub fn lend(&mut self, cells: usize) {
        self.cells.lend(cells);
    }

    /// Whether lent memory is not returned because replies need values that are stored there.
    #[inline]
    pub fn owes_memory_of_replies(&self) -> bool {
        self.cells.is_clearing() && self.passes.has_ended
    }

    /// Whether [`Keyspace::settle_loan`] would make progress.
    #[inline]
    pub fn has_loan_to_settle(&self) -> bool {
        !self.cells.is_whole() && self.next_loan_step().is_some()
    }

    fn next_loan_step(&self) -> Option<Step> {
        let cells = &self.cells;
        // A snapshot must not see an item twice, and one that is being restored is in no table yet.
        let can_move = self.moving.is_some()
            && self.walk.is_none()
            && self.incomplete.is_none()
            && self.arriving.is_none()
            && self.reindexing.is_none();
        match cells.is_clearing() {
            false if cells.can_give_up_bank(self.cells_for_moving()) => Some(Step::Begin),
            false => self.wants_bank().then_some(Step::Regain),
            // Copies must not get cells that are in the way themselves.
            true if cells.is_sorting() => Some(Step::Sort),
            true if cells.is_clear() => Some(Step::Finish),
            true if cells.available() < self.cells_for_moving() => Some(Step::Cancel),
            true => can_move.then_some(Step::Move),
        }
    }

    fn wants_bank(&self) -> bool {
        self.cells.can_regain() && self.cells.available() < self.cells_needed() + ENTRY_CELLS_MAX
    }

    /// Does a bounded amount of work to give up memory that is lent, or to regain it.
    pub fn settle_loan(&mut self) {
        match self.next_loan_step() {
            Some(Step::Begin) => {
                self.cells.begin_clearance(self.cells_for_moving());
                self.moving = Some(Moving::Bucket(0, 0));
                self.passes = Passes::default();
            }
            Some(Step::Sort) => self.cells.sort(STEP_CELLS),
            Some(Step::Move) => self.move_items(),
            Some(Step::Finish) => self.cells.finish_clearance(),
            Some(Step::Cancel) => self.cells.cancel_clearance(),
            Some(Step::Regain) => self.cells.regain(),
            None => {}
        }
    }

    fn move_items(&mut self) {
        let mut work = 0;
        while work < STEP_CELLS
            && !self.cells.is_clear()
            && self.cells.available() >= self.cells_for_moving()
        {
            work += BUCKET_CELLS;
            self.moving = match self.moving {
                Some(Moving::Bucket(bucket, place)) => {
                    Some(self.move_in_table(bucket, place, &mut work))
                }
                Some(Moving::Change(position, place)) => {
                    self.move_in_history(position, place, &mut work).or_else(|| self.end_pass())
                }
                None => return,
            };
        }
    }

    /// Returns where the next pass begins, if another one is needed.
    fn end_pass(&mut self) -> Option<Moving> {
        let ended =
            core::mem::replace(&mut self.passes, Passes { has_new_trees: false, has_ended: true });
        ended.has_new_trees.then_some(Moving::Bucket(0, 0))
    }

    /// The item that has an element, if all elements of these items are counted, and its place in that item.
    fn nth_element(
        &self,
        items: &mut dyn Iterator<Item = CellId>,
        mut place: usize,
    ) -> Option<(CellId, usize)> {
        for item in items {
            let len = self.cells.collection(item).map_or(0, |it| it.len(&self.cells));
            if place < len {
                return Some((item, place));
            }
            place -= len;
        }
        None
    }

    fn move_in_table(&mut self, from: Bucket, place: usize, work: &mut usize) -> Moving {
        let Some(bucket) = self.live.next_used(from) else { return Moving::Change(0, 0) };
        let place = if bucket == from { place } else { 0 };
        let element = self.nth_element(&mut self.keys_and_leases(bucket), place);
        if let Some((item, within)) = element {
            *work += self.cells.relocate_element(item, within);
            return Moving::Bucket(bucket, place + 1);
        }
        let Some(item) = self.keys_and_leases(bucket).find(|it| self.is_in_the_way(*it, work))
        else {
            return Moving::Bucket(bucket + 1, 0);
        };
        let copy = self.copy(item);
        self.take_out(item);
        self.discard(item);
        self.take_in(copy);
        Moving::Bucket(bucket, place)
    }

    fn move_in_history(&mut self, from: u64, place: usize, work: &mut usize) -> Option<Moving> {
        let position =
            Some(from.max(self.history.start())).filter(|it| *it < self.history.end())?;
        let change = self.history.at(position);
        let place = if position == from { place } else { 0 };
        let kept = change.old.filter(|old| !self.cells.is_oversized(*old));
        if let Some((item, within)) = self.nth_element(&mut kept.into_iter(), place) {
            *work += self.cells.relocate_element(item, within);
            return Some(Moving::Change(position, place + 1));
        }
        if let Some(item) = change.old.filter(|it| self.is_in_the_way(*it, work)) {
            let copy = self.copy(item);
            self.cells.set_past(copy, LogIndex(self.cells.ended(item)));
            self.cells.forget_oversized(copy);
            self.history.set(&mut self.cells, position, Change { old: Some(copy), ..change });
            self.cells.clear_past(item);
            self.free(item);
        }
        Some(Moving::Change(position + 1, 0))
    }

    fn is_in_the_way(&self, item: CellId, work: &mut usize) -> bool {
        let cells = &self.cells;
        *work += cells.own_cells(item);
        cells.is_in_the_way(item) || cells.extension(item).is_some_and(|it| cells.is_in_the_way(it))
    }

    /// Writes an item again. The copy takes its place in the order.
    fn copy(&mut self, item: CellId) -> CellId {
        let cells = &self.cells;
        let mut key = Vec::new();
        cells.copy_key(item, &mut key);
        let new = NewItem {
            tag: cells.tag(item),
            database: cells.database(item),
            is_tree: false,
            kind: cells.kind(item),
            key: &key,
            value_bytes: 0,
            deadline_ms: cells.deadline_ms(item),
            modified: cells.modified(item),
        };
        let copy = self.write_item(new, &[Part::ValueOf(item)]);
        if let Some(metadata) = self.cells.metadata(item) {
            self.cells.extend(copy, metadata);
            self.substitute(item, copy);
        }
        copy
    }
}
