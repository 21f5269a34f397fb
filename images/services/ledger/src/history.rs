//! Index from positions in the ledger to records on the disk.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use core::ops::Range;

use base::LogIndex;
use crypto::Digest;
use ledger::{Decision, Executed};

/// The entries of one request, which are contiguous in a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    /// Position of the first entry, and number of entries.
    pub(super) first: u64,
    pub(super) count: u64,
    /// The record, and the request's index in the batch.
    pub(super) record: LogIndex,
    pub(super) index: usize,
    /// The head of the hash chain after the first entry.
    pub(super) head: Digest,
}

/// Index of all entries on this node, and the decisions that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Sorted by position.
    runs: Vec<Run>,
    /// The positions between runs, which this node has skipped by taking over a state.
    gaps: Vec<Range<u64>>,
    recent: BTreeMap<LogIndex, Decision>,
}

impl History {
    /// Adds a request that was executed, from the decision in this record.
    pub(super) fn log(&mut self, executed: &Executed, record: LogIndex) {
        let Some(head) = executed.heads.first().copied() else { return };
        let (first, index) = (executed.first, executed.index);
        let end = self.runs.last().map(|run| run.first + run.count);
        self.gaps.extend(end.filter(|end| *end < first).map(|end| end..first));
        self.runs.push(Run { first, count: executed.heads.len() as u64, record, index, head });
    }

    /// Keeps a decision in memory while its record is being written.
    pub(super) fn keep(&mut self, record: LogIndex, decision: Decision) {
        self.recent.insert(record, decision);
    }

    /// Everything up to this record is durable and can be read from the disk.
    pub(super) fn note_durable(&mut self, last: LogIndex) {
        self.recent = self.recent.split_off(&last.next());
    }

    pub(super) fn recent(&self, record: LogIndex) -> Option<&Decision> {
        self.recent.get(&record)
    }

    /// The positions that are on this node's disk, such as `1-3 9-12`.
    pub(super) fn durable(&self) -> String {
        let is_durable = |run: &Run| !self.recent.contains_key(&run.record);
        let runs = &self.runs[..self.runs.partition_point(is_durable)];
        let Some(end) = runs.last().map(|run| run.first + run.count) else { return String::new() };
        let gaps = self.gaps.iter().take_while(|gap| gap.end < end);
        let (mut text, mut first) = (String::new(), runs[0].first);
        for gap in gaps.chain([&(end..end)]) {
            let separator = if text.is_empty() { "" } else { " " };
            // Writing to a string does not fail.
            let _ = write!(text, "{separator}{first}-{}", gap.start - 1);
            first = gap.end;
        }
        text
    }

    /// Finds the entry at a position, if it is on this node.
    pub(super) fn find(&self, position: u64) -> Option<Run> {
        let behind = self.runs.partition_point(|run| run.first <= position);
        let run = *self.runs.get(behind.checked_sub(1)?)?;
        (position < run.first + run.count).then_some(run)
    }
}

#[cfg(test)]
mod tests {
    use base::NodeId;

    use super::*;

    #[test]
    fn positions_are_found_and_gaps_are_not() {
        let mut history = History::default();
        for (first, count, record) in [(1, 2, 3), (3, 1, 3), (9, 4, 7)] {
            let author = ledger::Author::Gateway(NodeId::new(1).unwrap());
            let heads = alloc::vec![Digest::default(); count];
            let executed = Executed { author, serial: 1, index: 0, first, heads };
            history.log(&executed, LogIndex(record));
        }
        let found = |position| history.find(position).map(|run| (run.first, run.record.0));
        let all: Vec<_> = (0..14).map(found).collect();
        let (a, b, c) = (Some((1, 3)), Some((3, 3)), Some((9, 7)));
        let n = None;
        assert_eq!(all, [n, a, a, b, n, n, n, n, n, c, c, c, c, n]);
        assert_eq!(
            (history.durable().as_str(), History::default().durable().as_str()),
            ("1-3 9-12", "")
        );
    }
}
