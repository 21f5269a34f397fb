//! Index from positions in the ledger to blocks, and from these to records on the disk.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use crypto::{Digest, Hasher};
use ledger::{Author, Catalog, Decision, Executed, Ledger};

/// Each gap keeps a state. With more of them, the last one grows instead.
const GAPS_MAX: usize = 4;

/// The entries of one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    /// Position of the first entry, and number of entries.
    pub(super) first: u64,
    count: u32,
    /// The block, and the request's index in its batch.
    pub(super) block: u64,
    pub(super) index: u32,
    /// The head of the hash chain after the first entry.
    pub(super) head: Digest,
    /// See [`fingerprint`].
    request: u64,
}

impl Run {
    fn end(&self) -> u64 {
        self.first + u64::from(self.count)
    }
}

/// Blocks that this node has skipped by taking over a state. Their positions follow from executing them.
#[derive(Debug)]
struct Gap {
    /// The state before the first of them.
    ledger: Ledger,
    last: u64,
}

/// Index of all entries on this node, and the decisions that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Sorted by position, and thus by block.
    runs: Vec<Run>,
    gaps: Vec<Gap>,
    pub(super) catalog: Catalog,
    /// The decisions that are being written, by record.
    pub(super) recent: BTreeMap<u64, Decision>,
}

impl History {
    /// Adds the requests of a block that were executed, unless they are known.
    pub(super) fn log(&mut self, block: u64, executed: &[Executed]) {
        let start = self.runs.partition_point(|run| run.block < block);
        if self.runs.get(start).is_some_and(|run| run.block == block) {
            return;
        }
        self.runs.extend(executed.iter().map(|it| Run {
            first: it.first,
            count: it.heads.len() as u32,
            block,
            index: it.index as u32,
            head: it.heads[0],
            request: fingerprint(it.author, it.serial),
        }));
        self.runs[start..].rotate_right(executed.len());
    }

    /// Replaces `current` by the state of another replica, and notes what is skipped.
    pub(super) fn skip(&mut self, current: &mut Ledger, new: Ledger) {
        let last = new.applied().0;
        let ledger = core::mem::replace(current, new);
        match self.gaps.get_mut(GAPS_MAX - 1) {
            _ if last <= ledger.applied().0 => {}
            Some(gap) => gap.last = gap.last.max(last),
            None => self.gaps.push(Gap { ledger, last }),
        }
    }

    /// Executes a block if a gap begins with it.
    pub(super) fn fill(&mut self, decision: &Decision, is_clean: bool) {
        let is_next = |gap: &&mut Gap| gap.ledger.applied().0 + 1 == decision.number();
        let Some(gap) = self.gaps.iter_mut().find(is_next) else { return };
        let executed = gap.ledger.apply_stored(decision, is_clean);
        self.gaps.retain(|gap| gap.ledger.applied().0 < gap.last);
        self.log(decision.number(), &executed);
    }

    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Records on this disk that begin with the block `next`, or else with the first one of a gap.
    pub(super) fn replayable(&self, next: Option<u64>) -> Option<Range<u64>> {
        let gaps = self.gaps.iter().map(|gap| gap.ledger.applied().0 + 1);
        next.into_iter().chain(gaps).find_map(|block| self.catalog.find(block))
    }

    /// Whether every request of a block is known to have been executed.
    pub(super) fn is_clean(&self, decision: &Decision) -> bool {
        self.runs_of(decision.number()..decision.number() + 1).len()
            == decision.batch.requests().len()
    }

    fn runs_of(&self, blocks: Range<u64>) -> &[Run] {
        let index = |block| self.runs.partition_point(|run| run.block < block);
        &self.runs[index(blocks.start)..index(blocks.end)]
    }

    /// The positions that are on this node's disk, such as `1-3 9-12`.
    pub(super) fn durable(&self) -> String {
        let unwritten = self.recent.keys().next().copied().unwrap_or(u64::MAX);
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for extent in self.catalog.extents_from(1) {
            let count = extent.records().end.min(unwritten).saturating_sub(extent.record);
            let runs = self.runs_of(extent.blocks.start..extent.blocks.start + count);
            if let Some((first, last)) = runs.first().zip(runs.last()) {
                let before = ranges.pop_if(|range| range.end == first.first);
                ranges.push(before.map_or(first.first, |range| range.start)..last.end());
            }
        }
        Vec::from_iter(ranges.iter().map(|it| format!("{}-{}", it.start, it.end - 1))).join(" ")
    }

    /// Finds the entry at a position, if this node has executed it.
    pub(super) fn find(&self, position: u64) -> Option<Run> {
        let run = self.runs.get(self.runs.partition_point(|run| run.end() <= position))?;
        (run.first <= position).then_some(*run)
    }

    /// Finds the entry that a client has signed. Most searches are for recent ones.
    pub(super) fn find_signed(&self, author: Author, serial: u64) -> Option<Run> {
        let request = fingerprint(author, serial);
        self.runs.iter().rfind(|run| run.request == request).copied()
    }
}

/// Identifies a client's request; 0 for that of a gateway. It is short, so the request is compared as well.
fn fingerprint(author: Author, serial: u64) -> u64 {
    let Author::Client(key) = author else { return 0 };
    let mut hasher = Hasher::new();
    hasher.update(&key).update(&serial.to_le_bytes());
    u64::from_le_bytes(hasher.finish().0.as_chunks().0[0])
}

#[cfg(test)]
mod tests {
    use base::NodeId;

    use super::*;

    #[test]
    fn positions_are_found_and_gaps_are_not() {
        let mut history = History::default();
        let executed = |first, count| {
            let author = Author::Gateway(NodeId::new(1).unwrap());
            Executed { author, serial: 1, index: 0, first, heads: vec![Digest::default(); count] }
        };
        for _ in 0..2 {
            history.log(7, &[executed(9, 4)]);
            history.log(3, &[executed(1, 2), executed(3, 1)]);
        }
        let all =
            Vec::from_iter((0..14).map(|at| history.find(at).map(|run| (run.first, run.block))));
        let (a, b, c, n) = (Some((1, 3)), Some((3, 3)), Some((9, 7)), None);
        assert_eq!(all, [n, a, a, b, n, n, n, n, n, c, c, c, c, n]);
        assert_eq!((history.runs.len(), history.durable().as_str()), (3, ""));
    }
}
