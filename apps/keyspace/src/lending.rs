//! Lends memory of the store to others: moves items out of the banks that are given up, and takes banks back
//! when the data needs them.
//!
//! An item is moved by writing it again, so replies and snapshots keep its old copy as after any other write.

use alloc::vec::Vec;

use super::cells::CellId;
use super::keyspace::{ENTRY_CELLS_MAX, Keyspace, Part};

/// About so many cells are looked at in one step.
const STEP_CELLS: usize = 4_096;
/// What finding a bucket costs, counted in cells.
const BUCKET_CELLS: usize = 8;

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
        self.cells.is_clearing() && self.moving.is_none()
    }

    /// Whether [`Keyspace::settle_loan`] would make progress.
    #[inline]
    pub fn has_loan_to_settle(&self) -> bool {
        !self.cells.is_whole() && self.next_loan_step().is_some()
    }

    fn next_loan_step(&self) -> Option<Step> {
        let cells = &self.cells;
        // A snapshot must not see an item twice, and one that is being restored is in no table yet.
        let can_move = self.moving.is_some() && self.walk.is_none() && self.incomplete.is_none();
        match cells.is_clearing() {
            false if cells.can_give_up_bank(ENTRY_CELLS_MAX) => Some(Step::Begin),
            false => self.wants_bank().then_some(Step::Regain),
            // Copies must not get cells that are in the way themselves.
            true if cells.is_sorting() => Some(Step::Sort),
            true if cells.is_clear() => Some(Step::Finish),
            true if cells.available() < ENTRY_CELLS_MAX => Some(Step::Cancel),
            true => can_move.then_some(Step::Move),
        }
    }

    fn wants_bank(&self) -> bool {
        self.cells.can_regain() && self.cells.available() < 2 * ENTRY_CELLS_MAX
    }

    /// Does a bounded amount of work to give up memory that is lent, or to regain it.
    pub fn settle_loan(&mut self) {
        match self.next_loan_step() {
            Some(Step::Begin) => {
                self.cells.begin_clearance(ENTRY_CELLS_MAX);
                self.moving = Some(0);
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
        while work < STEP_CELLS && !self.cells.is_clear() {
            self.moving = self.moving.and_then(|bucket| self.live.next_used(bucket));
            let Some(bucket) = self.moving else { return };
            work += self.items(bucket).map(|item| self.cells.cells_of(item)).sum::<usize>();
            work += BUCKET_CELLS;
            let next = self.items(bucket).find(|item| self.cells.is_in_the_way(*item));
            match next {
                None => self.moving = Some(bucket + 1),
                Some(_) if self.cells.available() < ENTRY_CELLS_MAX => return,
                Some(item) => self.move_item(item),
            }
        }
    }

    fn move_item(&mut self, item: CellId) {
        let key: Vec<u8> = self.cells.key(item).flatten().copied().collect();
        let (deadline_ms, modified) = (self.cells.deadline_ms(item), self.cells.modified(item));
        self.put(&key, &[Part::ValueOf(item)], deadline_ms, modified);
    }
}
