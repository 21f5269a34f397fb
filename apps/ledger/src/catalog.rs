//! Which record of an entry log has which block. A block is a decision with its certificate.
//!
//! Blocks are appended as they are decided. Those that were missed or damaged are appended when they have
//! been fetched, so they can be anywhere.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use base::limits::BFT_CHECKPOINT_EVERY;

use crate::archive::Archived;

/// Consecutive blocks in consecutive records. It ends at the next checkpoint at the latest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Extent {
    /// The numbers of the blocks.
    pub blocks: Range<u64>,
    /// The record of the first.
    pub record: u64,
}

impl Extent {
    /// The records of all.
    pub fn records(&self) -> Range<u64> {
        self.record..self.record + (self.blocks.end - self.blocks.start)
    }

    fn tail(&self, first: u64) -> Extent {
        Extent { blocks: first..self.blocks.end, record: self.record + (first - self.blocks.start) }
    }
}

/// A record with the certificate of a checkpoint.
#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    block: u64,
    record: u64,
    has_state: bool,
}

/// The index of an entry log.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Both are sorted by block.
    extents: Vec<Extent>,
    checkpoints: Vec<Checkpoint>,
    /// Unreadable records that may still matter, and those that no longer do.
    damaged: BTreeSet<u64>,
    void: BTreeSet<u64>,
    /// The last block that is pruned, and the record that says so, unless that is damaged.
    pruned: u64,
    pruned_record: Option<u64>,
    records: Option<Range<u64>>,
}

impl Catalog {
    /// Adds a record. Of two copies of a block, the first counts.
    pub fn add(&mut self, record: u64, archived: &Archived) {
        self.note_record(record);
        match archived {
            Archived::Decision { decision, .. } => self.add_block(decision.number(), record),
            Archived::Checkpoint(certificate) | Archived::State { certificate, .. } => {
                let block = certificate.sequence.0;
                let has_state = matches!(archived, Archived::State { .. });
                let at = self.checkpoints.partition_point(|it| it.block <= block);
                self.checkpoints.insert(at, Checkpoint { block, record, has_state });
            }
            Archived::Void(other) => {
                self.damaged.remove(other);
                self.void.insert(*other);
            }
            Archived::Pruned(it) if it.prefix.block >= self.pruned => {
                self.pruned = it.prefix.block;
                self.pruned_record = Some(record);
            }
            Archived::Pruned(_) => {}
        }
        self.drop_pruned();
    }

    fn note_record(&mut self, record: u64) {
        let known = self.records.get_or_insert(record..record + 1);
        *known = known.start.min(record)..known.end.max(record + 1);
    }

    fn drop_pruned(&mut self) {
        self.checkpoints
            .drain(..self.checkpoints.iter().take_while(|it| it.block <= self.pruned).count());
        self.extents
            .drain(..self.extents.iter().take_while(|it| it.blocks.end <= self.pruned + 1).count());
        if let Some(first) = self.extents.first_mut().filter(|it| it.blocks.start <= self.pruned) {
            *first = first.tail(self.pruned + 1);
        }
    }

    /// The last block that is pruned, or 0.
    pub fn pruned(&self) -> u64 {
        self.pruned
    }

    /// The first record that a pruned log needs. `None` unless it has an intact record of its pruning.
    pub fn first_needed(&self) -> Option<u64> {
        let others = self
            .extents
            .iter()
            .map(|it| it.record)
            .chain(self.checkpoints.iter().map(|it| it.record));
        Some(others.fold(self.pruned_record?, u64::min))
    }

    /// Whether the record of the pruning is damaged.
    pub fn has_lost_pruning(&self) -> bool {
        self.pruned > 0 && self.pruned_record.is_none()
    }

    /// The records before this one were removed from the log.
    pub fn forget_before(&mut self, record: u64) {
        self.damaged = self.damaged.split_off(&record);
        self.void = self.void.split_off(&record);
    }

    fn add_block(&mut self, block: u64, record: u64) {
        let at = self.extents.partition_point(|it| it.blocks.start <= block);
        let may_join = block % BFT_CHECKPOINT_EVERY != 1;
        match self.extents[..at].last_mut() {
            Some(it) if it.blocks.contains(&block) => {}
            Some(it) if may_join && (it.blocks.end, it.records().end) == (block, record) => {
                it.blocks.end += 1;
            }
            _ => self.extents.insert(at, Extent { blocks: block..block + 1, record }),
        }
    }

    /// A record cannot be read. Returns whether that is news.
    pub fn lose(&mut self, record: u64) -> bool {
        self.note_record(record);
        self.pruned_record.take_if(|it| *it == record);
        self.checkpoints.retain(|it| it.record != record);
        let found = self.extents.iter().position(|it| it.records().contains(&record));
        if let Some(at) = found {
            let extent = &mut self.extents[at];
            let block = extent.blocks.start + (record - extent.record);
            let tail = extent.tail(block + 1);
            extent.blocks.end = block;
            self.extents.insert(at + 1, tail);
            self.extents.retain(|it| !it.blocks.is_empty());
        }
        !self.void.contains(&record) && self.damaged.insert(record) || found.is_some()
    }

    /// The record of a block, and those that continue it.
    pub fn find(&self, block: u64) -> Option<Range<u64>> {
        let extent = self.extents_from(block).first().filter(|it| it.blocks.start <= block)?;
        Some(extent.tail(block).records())
    }

    /// The extents with this block and later ones.
    pub fn extents_from(&self, block: u64) -> &[Extent] {
        &self.extents[self.extents.partition_point(|it| it.blocks.end <= block)..]
    }

    /// The highest number of a block, or 0.
    pub fn last(&self) -> u64 {
        self.extents.last().map_or(0, |it| it.blocks.end - 1)
    }

    /// The runs of missing blocks from `first` on, if at least `decided` blocks exist.
    pub fn missing(&self, first: u64, decided: u64) -> impl Iterator<Item = Range<u64>> {
        let first = first.max(self.pruned + 1);
        let present = self.extents_from(first).iter().map(|it| it.blocks.clone());
        let mut next = first;
        present
            .chain(core::iter::once(decided + 1..decided + 1))
            .map(move |it| core::mem::replace(&mut next, it.end)..it.start)
            .filter(|it| !it.is_empty())
    }

    /// The unreadable records that are not [void](Archived::Void).
    pub fn damaged(&self) -> &BTreeSet<u64> {
        &self.damaged
    }

    /// The records in the order for a [`crate::Verifier`]. A log without a state, a repair or a pruning must
    /// be in order by itself. A damaged record comes where the first block is missing, or else last.
    pub fn order(&self) -> Vec<Range<u64>> {
        let last_state = self.checkpoints.iter().rfind(|it| it.has_state).map(|it| it.block);
        if last_state.is_none() && self.void.is_empty() && self.pruned == 0 {
            return Vec::from_iter(self.records.clone());
        }
        let mut damaged = self.damaged.first().map(|it| *it..it + 1);
        let mut order = Vec::from_iter(self.pruned_record.map(|it| it..it + 1));
        let mut last = self.pruned_record.map_or(0, |_| self.pruned);
        let mut checkpoints = self.checkpoints.iter().peekable();
        for extent in self.extents.iter().map(Some).chain([None]) {
            let first = extent.map_or(u64::MAX, |it| it.blocks.start);
            while let Some(it) = checkpoints.next_if(|it| it.block < first) {
                if it.block == last || it.has_state || Some(it.block) > last_state {
                    order.extend(damaged.take_if(|_| it.block > last));
                    order.push(it.record..it.record + 1);
                    last = last.max(it.block);
                }
            }
            order.extend(damaged.take_if(|_| first != last + 1));
            // Blocks behind a missing one have no positions. That is a fault unless a state replaces them.
            if let Some(extent) = extent.filter(|_| first == last + 1 || Some(first) > last_state) {
                order.push(extent.records());
                last = extent.blocks.end - 1;
            }
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_map(steps in prop::collection::vec((1u64..100, 0u64..40, 1u64..200), 0..12)) {
            let (mut catalog, mut map, mut records) = (Catalog::default(), BTreeMap::new(), 1..);
            for (first, count, lost) in steps {
                for (block, record) in (first..first + count).zip(&mut records) {
                    catalog.add_block(block, record);
                    map.entry(block).or_insert(record);
                }
                catalog.lose(lost);
                map.retain(|_, record| *record != lost);
            }
            for block in 1..150 {
                prop_assert_eq!(catalog.find(block).map(|it| it.start), map.get(&block).copied());
            }
            let missing = (7..=catalog.last().max(90)).filter(|block| !map.contains_key(block));
            prop_assert!(catalog.missing(7, 90).flatten().eq(missing));
        }
    }
}
