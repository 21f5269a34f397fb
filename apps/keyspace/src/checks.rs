//! Fingerprints and invariants, by which tests find nodes that differ or are broken.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use base::codec::Writer;

use super::cells::{CellId, Cells};
use super::databases::{Totals, WAITERS};
use super::extension::Metadata;
use super::hash::{position_of, siphash};
use super::item::item_cells;
use super::keyspace::Keyspace;

impl Keyspace {
    /// A fingerprint of all items, independent of their order. This reads all data.
    pub fn digest(&self) -> u64 {
        let items = self.live.used().flat_map(|bucket| self.keys_and_leases(bucket));
        items.fold(self.history_digest(), |digest, item| {
            digest.wrapping_add(item_digest(&self.cells, item))
        })
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        let mut stale = 0;
        let mut totals = [Totals::default(); WAITERS as usize + 1];
        let mut items = Vec::new();
        for bucket in self.live.used() {
            for item in self.live.items(&self.cells, bucket) {
                assert_eq!(
                    self.live.bucket_of(self.cells.tag(item)),
                    bucket,
                    "an item is at its hash"
                );
                assert!(!self.cells.is_orphan(item), "what is in the table is not only a reply's");
                if self.cells.is_stale(item) {
                    stale += 1;
                } else if !self.is_flushed(item) {
                    let own = &mut totals[usize::from(self.cells.database(item))];
                    own.change(Totals::of(&self.cells, item), |total, one| total + one);
                    items.push(item);
                }
            }
        }
        assert_eq!(self.stale, stale, "stale items are counted");
        assert_eq!(totals, core::array::from_fn(|it| self.totals_of(it as u8)), "so are keys");
        assert!(self.stale == 0 || self.walk.is_some(), "who needs what is stale is there");
        self.deadlines.check_invariants(&self.cells);
        self.others.check_invariants(&self.cells);
        self.check_order();
        self.history.check_invariants(&self.cells);
        items.extend(self.history.changes.iter().filter_map(|change| change.old));
        self.check_cells(&items);
    }

    /// Checks the trees of the present and the past items, and that these account for all cells.
    fn check_cells(&self, items: &[CellId]) {
        let cells = &self.cells;
        let mut trees = BTreeMap::new();
        for collection in items.iter().filter_map(|item| cells.collection(*item)) {
            collection.check_invariants(cells, &mut |first, count| _ = trees.insert(first, count));
        }
        let is_busy = self.arriving.is_some() || self.reindexing.is_some() || self.pinned_trees > 0;
        let has_garbage = cells.garbage.is_some() || self.others.sweep.is_some();
        if self.flushed.is_empty() && self.stale == 0 && !is_busy && !has_garbage {
            let incomplete = self.incomplete.as_ref().map_or(0, |incomplete| {
                let key = cells.key_bytes(incomplete.item);
                let value = cells.stored_bytes(incomplete.item);
                item_cells(key, value - incomplete.missing_bytes)
                    + usize::from(cells.extension(incomplete.item).is_some())
            });
            let own: usize = items.iter().map(|item| cells.own_cells(*item)).sum();
            let counted = own + trees.values().sum::<usize>() + self.orphan_cells + incomplete;
            assert_eq!(cells.used(), counted, "no cell is lost");
        }
    }

    /// 0 without order.
    fn history_digest(&self) -> u64 {
        if !self.has_order() {
            return 0;
        }
        let mut order = Vec::new();
        self.encode_order(&mut Writer::new(&mut order));
        let changes = self.changes_after(self.history.revisions.dropped);
        changes.fold(position_of(&order), |digest, change| {
            let item = item_digest(&self.cells, change.old.unwrap_or(change.item()));
            siphash(digest, item, &change.revision(&self.cells).to_le_bytes())
        })
    }

    fn check_order(&self) {
        self.order.check_invariants(&self.cells);
        self.leases.check_invariants(&self.cells);
        self.leased.check_invariants(&self.cells, super::leases::compare);
        assert!(!self.is_ordered() || self.unordered() == 0, "all keys are in the tree");
        for id in self.lease_ids() {
            let lease = self.lease(id).expect("leases are in the table");
            assert_eq!(lease.keys, self.keys_of_lease(lease.item).count(), "its keys are counted");
        }
    }
}

/// The fingerprint of one item. It contains 63 bits of the key's hash instead of the key, which is enough to
/// detect nodes that differ by accident.
fn item_digest(cells: &Cells, item: CellId) -> u64 {
    let mut key = Vec::new();
    let mut value = Vec::with_capacity(cells.value_bytes(item));
    cells.copy_key(item, &mut key);
    cells.whole_value(item).append_to(&mut value);
    let rest = cells.metadata(item).map_or(0, |Metadata { created, version, lease }| {
        siphash(created, version, &lease.to_le_bytes())
    });
    let place = u64::from(cells.database(item)) << 8 | cells.kind(item) as u64;
    siphash(position_of(&key) ^ rest ^ place, cells.deadline_ms(item), &value)
}
