//! Executes a `Range` at once.

use alloc::vec::Vec;

use etcdapi::range_response::{COUNT, KVS, MORE};
use keyspace::{CellId, Keys, Revisions};
use kv::{KvMachine, Mutant, first_in_order};

use super::LATEST;
use crate::encode::{Pair, numbers};
use crate::error::Error;
use crate::request::{Range, Target};

/// Sorting costs about so many visits for each key.
const SORT_WORK: usize = 10;

/// The result of a range.
#[derive(Default)]
pub(crate) struct Selection {
    items: Vec<CellId>,
    /// The number of keys in the range, whatever the limit and the filters.
    count: usize,
    has_more: bool,
}

impl Target {
    /// The value of this target for an item. It is 0 for the key and the value, which are not numbers.
    pub(crate) fn number(self, machine: &KvMachine, item: CellId) -> u64 {
        let metadata = || machine.keyspace().cells().metadata(item).unwrap_or_default();
        match self {
            Target::Version => metadata().version,
            Target::Created => metadata().created,
            Target::Modified => machine.revision_of(item),
            Target::Lease => metadata().lease,
            Target::Key | Target::Value => 0,
        }
    }
}

impl Range<'_> {
    /// The revision that is read, if the history has it.
    pub(crate) fn check_revision(&self, machine: &KvMachine) -> Result<u64, Error> {
        let Revisions { current, dropped, compacted } = machine.keyspace().revisions();
        let revision = self.revision.unwrap_or(current);
        Error::FutureRevision.unless(revision <= current)?;
        let is_local = machine.has_bug(Mutant::RangesReadLocalHistory)
            && revision >= machine.keyspace().oldest_in_memory();
        Error::Compacted.unless(is_local || revision >= dropped.max(compacted)).map(|()| revision)
    }

    fn is_filtered(&self) -> bool {
        self.modified != (0..=i64::MAX) || self.created != (0..=i64::MAX)
    }

    /// Whether the response has a key of the range, unless the limit is reached.
    pub(crate) fn admits(&self, machine: &KvMachine, item: CellId) -> bool {
        let number = |target: Target| target.number(machine, item).cast_signed();
        let passes = || {
            self.modified.contains(&number(Target::Modified))
                && self.created.contains(&number(Target::Created))
        };
        !self.is_count_only && (!self.is_filtered() || passes())
    }

    /// Fails if the response would need the value of a collection that is too large to have one.
    pub(crate) fn check_value(&self, machine: &KvMachine, item: CellId) -> Result<(), Error> {
        Error::Oversized.unless(self.is_keys_only || !machine.keyspace().cells().is_oversized(item))
    }

    /// [Checks](Self::check_value) all selected keys.
    pub(crate) fn check_values(&self, machine: &KvMachine, found: &Selection) -> Result<(), Error> {
        found.items.iter().try_for_each(|item| self.check_value(machine, *item))
    }

    pub(crate) fn pair(&self, machine: &KvMachine, item: CellId) -> Pair {
        let pair = Pair::of(machine, item);
        if self.is_keys_only { pair.without_value() } else { pair }
    }

    /// Estimates the work of [`Range::select`], with the same result on all nodes. The estimate visits keys
    /// only if there are at most [`super::WORK_MAX`].
    pub(crate) fn work(&self, machine: &KvMachine) -> usize {
        let keyspace = machine.keyspace();
        let later = self.revision.map_or(0, |it| keyspace.changes_after(it).len());
        let Keys::Range(..) = self.keys else { return 1 + later / 4 };
        let present = keyspace.count_present(self.keys);
        let scanned = match self.revision {
            // Deleted keys are in the way.
            Some(_) => present + later / 2 + keyspace.history_len() / 8,
            None if self.is_count_only => return 1,
            None if self.is_filtered() || self.order != Target::Key => present,
            None => present.min(self.limit + 1),
        };
        if self.order == Target::Key || scanned > super::WORK_MAX {
            return scanned;
        }
        let weight =
            |item| if self.order == Target::Value { keyspace.cells().cells_of(item) } else { 1 };
        let visits = keyspace.scan(self.keys, self.revision.unwrap_or(LATEST), false);
        scanned - present + SORT_WORK * visits.filter_map(|it| it.item).map(weight).sum::<usize>()
    }

    /// Finds the keys of the response, in their order.
    pub(crate) fn select(&self, machine: &KvMachine) -> Selection {
        let keyspace = machine.keyspace();
        let is_by_key = self.order == Target::Key;
        let revision = self.revision.unwrap_or(LATEST);
        let mut found = Selection::default();
        let visits = keyspace.scan(self.keys, revision, is_by_key && self.is_descending);
        for item in visits.filter_map(|visit| visit.item) {
            let is_enough = self.is_count_only || is_by_key && found.items.len() > self.limit;
            if is_enough && self.revision.is_none() {
                found.count = keyspace.count_present(self.keys);
                break;
            }
            found.count += 1;
            if !is_enough && self.admits(machine, item) {
                found.items.push(item);
            }
        }
        found.has_more = found.items.len() > self.limit;
        if is_by_key {
            found.items.truncate(self.limit);
        } else {
            found.items = self.first_sorted(machine, &found.items);
        }
        found
    }

    /// Sorts by something other than the key, up to the limit. Equal items stay in the order of their keys.
    fn first_sorted(&self, machine: &KvMachine, items: &[CellId]) -> Vec<CellId> {
        // Reading an item costs far more than comparing two numbers.
        let numbers: Vec<u64> = items.iter().map(|it| self.order.number(machine, *it)).collect();
        let value = |at: usize| machine.keyspace().cells().value(items[at]).flatten();
        let places = first_in_order(items.len(), self.limit, &|one, other| {
            let ordering = match self.order {
                Target::Value => value(one).cmp(value(other)),
                _ => numbers[one].cmp(&numbers[other]),
            };
            if self.is_descending { ordering.reverse() } else { ordering }
        });
        places.iter().map(|at| items[*at]).collect()
    }

    /// The length of the selected keys in a response.
    pub(crate) fn bytes(&self, machine: &KvMachine, found: &Selection) -> usize {
        found.items.iter().map(|item| self.pair(machine, *item).bytes()).sum()
    }

    pub(crate) fn write(&self, machine: &KvMachine, found: &Selection, out: &mut Vec<u8>) {
        for item in &found.items {
            self.pair(machine, *item).write(machine, KVS, out);
        }
        numbers(out, &[(MORE, found.has_more.into()), (COUNT, found.count as u64)]);
    }
}
