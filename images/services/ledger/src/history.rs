//! Index from positions in the ledger to blocks, and from these to records on the disk.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crypto::{Digest, Keyring};
use ledger::{Catalog, Decision, Ledger, Pruned};

use crate::compact::Entry;
use crate::lineage::Lineage;
use crate::positions::{Positions, Run};

/// Each gap keeps a state. With more of them, the last one grows instead.
const GAPS_MAX: usize = 4;

/// Blocks that this node has skipped by taking over a state. Their positions follow from executing them.
#[derive(Debug)]
struct Gap {
    /// The state before the first of them.
    ledger: Ledger,
    last: u64,
}

/// The end of the pruned blocks.
#[derive(Debug)]
struct Floor {
    pruned: Arc<Pruned>,
    head: Digest,
    /// No entry in them has a later expiry.
    last_expiry: Option<u64>,
}

/// Index of all entries on this node, and the decisions that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) positions: Positions,
    floor: Option<Floor>,
    gaps: Vec<Gap>,
    pub(super) lineage: Lineage,
    pub(super) catalog: Catalog,
    /// The decisions that are being written, by record.
    pub(super) recent: BTreeMap<u64, Decision>,
}

impl History {
    /// Replaces `current` by the state of another replica, and notes what is skipped.
    pub(super) fn skip(&mut self, current: &mut Ledger, new: Ledger) {
        self.lineage.note(&new);
        let last = new.applied().0;
        let ledger = core::mem::replace(current, new);
        match self.gaps.get_mut(GAPS_MAX - 1) {
            _ if last <= ledger.applied().0 => {}
            Some(gap) => gap.last = gap.last.max(last),
            None => self.gaps.push(Gap { ledger, last }),
        }
    }

    /// Forgets the pruned blocks, and moves `current` and the gaps behind them. `None` if the state is
    /// malformed.
    pub(super) fn prune(
        &mut self,
        current: &mut Ledger,
        pruned: Arc<Pruned>,
        founders: &Keyring,
    ) -> Option<()> {
        let prefix = &pruned.prefix;
        let after = prefix.ledger(founders)?;
        if prefix.block < self.catalog.pruned() {
            return Some(());
        }
        self.gaps.retain(|gap| gap.last > prefix.block);
        let ledgers = self.gaps.iter_mut().map(|gap| &mut gap.ledger).chain([current]);
        for ledger in ledgers.filter(|it| it.applied().0 < prefix.block) {
            // Unlike that of the founders, its keyring has tables.
            *ledger = prefix.ledger(ledger.keyring())?;
        }
        prefix.past_epochs().iter().for_each(|epoch| self.lineage.add(epoch));
        self.positions.prune(prefix.entries, after.head());
        self.floor = Some(Floor { pruned, head: after.head(), last_expiry: after.last_expiry() });
        Some(())
    }

    pub(super) fn pruned(&self) -> Option<&Arc<Pruned>> {
        self.floor.as_ref().map(|floor| &floor.pruned)
    }

    pub(super) fn pruned_entries(&self) -> u64 {
        self.pruned().map_or(0, |it| it.prefix.entries)
    }

    /// The head before the first entry that is not pruned.
    pub(super) fn pruned_head(&self) -> Digest {
        self.floor.as_ref().map(|floor| floor.head).unwrap_or_default()
    }

    /// Whether an entry with this expiry may be among the pruned ones.
    pub(super) fn may_have_pruned(&self, expiry: u64) -> bool {
        self.floor.as_ref().is_some_and(|floor| floor.last_expiry >= Some(expiry))
    }

    /// Executes a block if a gap begins with it.
    pub(super) fn fill(&mut self, decision: &Decision, is_clean: bool) {
        let is_next = |gap: &&mut Gap| gap.ledger.applied().0 + 1 == decision.number();
        let Some(gap) = self.gaps.iter_mut().find(is_next) else { return };
        let executed = gap.ledger.apply_stored(decision, is_clean);
        self.lineage.note(&gap.ledger);
        self.gaps.retain(|gap| gap.ledger.applied().0 < gap.last);
        self.positions.add(decision.number(), &decision.batch, &executed);
    }

    /// The keyring of a block: see [`Lineage::keyring`]. The keyring of the first block of a gap is always
    /// known.
    pub(super) fn keyring<'a>(
        &'a mut self,
        block: u64,
        founders: &'a Keyring,
        current: &'a Keyring,
    ) -> Option<&'a Keyring> {
        let gap = self.gaps.iter().find(|gap| gap.ledger.applied().0 + 1 == block);
        gap.map(|gap| gap.ledger.keyring()).or(self.lineage.keyring(block, founders, current))
    }

    pub(super) fn is_in_gap(&self, block: u64) -> bool {
        self.gaps.iter().any(|gap| gap.ledger.applied().0 < block && block <= gap.last)
    }

    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Records on this disk that begin with the block `next`, or else with the first one of a gap.
    pub(super) fn replayable(&self, next: Option<u64>) -> Option<Range<u64>> {
        let gaps = self.gaps.iter().map(|gap| gap.ledger.applied().0 + 1);
        next.into_iter().chain(gaps).find_map(|block| self.catalog.find(block))
    }

    /// The number of requests of a block that are not known to have been executed.
    pub(super) fn skipped(&self, decision: &Decision) -> usize {
        let runs = self.positions.runs_from(decision.number());
        decision.batch.requests().len()
            - runs.take_while(|run| run.block == decision.number()).count()
    }

    /// The positions that are on this node's disk, such as `1-3 9-12`.
    pub(super) fn durable(&self) -> String {
        let unwritten = self.recent.keys().next().copied().unwrap_or(u64::MAX);
        let extents = self.catalog.extents_from(1).iter().map(|it| {
            it.blocks.start
                ..it.blocks.start + it.records().end.min(unwritten).saturating_sub(it.record)
        });
        // A gap ends where an extent does.
        let blocks = join(extents, |next| !self.is_in_gap(next - 1));
        let ranges = join(blocks.into_iter().filter_map(|it| self.positions.span(it)), |_| true);
        Vec::from_iter(ranges.iter().map(|it| format!("{}-{}", it.start, it.end - 1))).join(" ")
    }

    /// The records to read next for the entry at a position and its head, if this disk has them.
    pub(super) fn records_for(&self, position: u64) -> Option<Range<u64>> {
        self.catalog.find(self.positions.anchor(position)?.0.block)
    }

    /// A block that is being written, or else is among those that were `read`.
    pub(super) fn block<'a>(&'a self, number: u64, read: &'a [Decision]) -> Option<&'a Decision> {
        self.recent.values().chain(read).find(|it| it.number() == number)
    }

    /// The entries of the request with this position. `None` if more has to be read than `read`; the heads
    /// that were computed on the way are kept for then.
    pub(super) fn entries(&mut self, position: u64, read: &[Decision]) -> Option<Vec<Entry>> {
        let (mut run, mut previous): (Run, Digest) = self.positions.anchor(position)?;
        loop {
            let entries = Entry::all_of(run, previous, self.block(run.block, read)?)?;
            previous = entries.last()?.head;
            self.positions.note_head(run.end, previous);
            if position < run.end {
                return Some(entries);
            }
            run = self.positions.find(run.end)?;
        }
    }
}

/// Joins the ranges that touch, where that is allowed.
fn join(
    ranges: impl Iterator<Item = Range<u64>>,
    may_join: impl Fn(u64) -> bool,
) -> Vec<Range<u64>> {
    let mut joined: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        let before = joined.pop_if(|it| it.end == range.start && may_join(range.start));
        joined.push(before.map_or(range.start, |it| it.start)..range.end);
    }
    joined
}
