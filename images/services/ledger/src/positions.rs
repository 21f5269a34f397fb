//! Which request of which block has which positions. This index grows with the ledger, so it is packed: about
//! six bytes for each request, and eight more near those of clients. It has the head of the chain only now
//! and then; the others follow from the entries.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

use base::limits;
use bft::Batch;
use crypto::Digest;
use ledger::{Author, Executed};

const SEGMENT_RUNS_MAX: usize = 32;
/// A segment ends when so many bytes have to be hashed to get to its end, of which each entry adds some.
const SEGMENT_BYTES: usize = 64 * 1024;
const ENTRY_BYTES: usize = 128;
const HEADS_MAX: usize = 2 * limits::BFT_BATCH_MAX_REQUESTS;

const _: () =
    assert!(limits::BFT_BATCH_MAX_REQUESTS <= 256 && limits::LEDGER_REQUEST_MAX_ENTRIES <= 256);

/// The entries of one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    /// The position of the first entry.
    pub(crate) first: u64,
    /// The position behind the last entry.
    pub(crate) end: u64,
    pub(crate) block: u64,
    /// The index of the request in the batch of its block.
    pub(crate) index: usize,
}

/// Consecutive runs.
#[derive(Debug, Default)]
struct Segment {
    positions: Range<u64>,
    block: u64,
    /// The head before them.
    previous: Digest,
    bytes: usize,
    /// Of each: its block counted from the first, its index, and its number of entries less one.
    runs: Vec<[u8; 3]>,
    /// Of each up to the last one of a client: see [`fingerprint`].
    fingerprints: Vec<u64>,
}

impl Segment {
    fn runs(&self) -> impl Iterator<Item = Run> {
        self.runs.iter().scan(self.positions.start, |end, &[blocks, index, more]| {
            let first = core::mem::replace(end, *end + u64::from(more) + 1);
            Some(Run {
                first,
                end: *end,
                block: self.block + u64::from(blocks),
                index: index.into(),
            })
        })
    }

    fn has_room(&self, block: u64) -> bool {
        self.runs.len() < SEGMENT_RUNS_MAX && self.bytes < SEGMENT_BYTES && block - self.block < 256
    }
}

/// The index.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// Sorted by position, and thus by block.
    segments: Vec<Segment>,
    /// The heads before the runs that were last executed or read, by their first positions.
    heads: VecDeque<(u64, Digest)>,
}

impl Positions {
    /// Adds the requests of a block that were executed, unless they are known.
    pub(crate) fn add(&mut self, block: u64, batch: &Batch, executed: &[Executed]) {
        for it in executed {
            let at = self.segments.partition_point(|segment| segment.positions.start <= it.first);
            let segment = match self.segments[..at].last() {
                Some(last) if last.positions.end > it.first => return,
                Some(last) if last.positions.end == it.first && last.has_room(block) => {
                    &mut self.segments[at - 1]
                }
                _ => {
                    let positions = it.first..it.first;
                    let previous = it.previous;
                    self.segments
                        .insert(at, Segment { positions, block, previous, ..Segment::default() });
                    &mut self.segments[at]
                }
            };
            if let Some(fingerprint) = fingerprint(it.author, it.serial) {
                segment.fingerprints.resize(segment.runs.len(), 0);
                segment.fingerprints.push(fingerprint);
            }
            segment.runs.push([
                (block - segment.block) as u8,
                it.index as u8,
                (it.heads.len() - 1) as u8,
            ]);
            segment.positions.end += it.heads.len() as u64;
            segment.bytes += batch.requests()[it.index].len() + it.heads.len() * ENTRY_BYTES;
            self.note_head(it.first, it.previous);
        }
    }

    /// Forgets the entries up to the end of a block, which has this position and this head.
    pub(crate) fn prune(&mut self, last: u64, head: Digest) {
        self.segments.drain(..self.segments.partition_point(|it| it.positions.end <= last + 1));
        self.heads.retain(|(first, _)| *first > last);
        if let Some(segment) = self.segments.first_mut().filter(|it| it.positions.start <= last) {
            let count = segment.runs().take_while(|run| run.first <= last).count();
            segment.runs.drain(..count);
            segment.fingerprints.drain(..count.min(segment.fingerprints.len()));
            segment.positions.start = last + 1;
            segment.previous = head;
        }
    }

    /// This is the head before the run that begins at `first`.
    pub(crate) fn note_head(&mut self, first: u64, previous: Digest) {
        if self.heads.len() == HEADS_MAX {
            self.heads.pop_front();
        }
        self.heads.push_back((first, previous));
    }

    fn segment(&self, position: u64) -> Option<&Segment> {
        let found =
            self.segments.get(self.segments.partition_point(|it| it.positions.end <= position));
        found.filter(|it| it.positions.start <= position)
    }

    /// The run with a position, if this node has executed it.
    pub(crate) fn find(&self, position: u64) -> Option<Run> {
        self.segment(position)?.runs().find(|run| position < run.end)
    }

    /// The last run up to the one with this position before which the head is known, and that head.
    pub(crate) fn anchor(&self, position: u64) -> Option<(Run, Digest)> {
        let segment = self.segment(position)?;
        let near =
            self.heads.iter().filter(|it| (segment.positions.start..=position).contains(&it.0));
        let (first, previous) =
            *near.max_by_key(|it| it.0).unwrap_or(&(segment.positions.start, segment.previous));
        Some((self.find(first)?, previous))
    }

    /// The entry that a client has signed. The latest counts, because sequences begin anew after inherited
    /// entries.
    pub(crate) fn find_signed(&self, author: Author, serial: u64) -> Option<Run> {
        let wanted = fingerprint(author, serial)?;
        let find = |it: &Segment| {
            it.runs().nth(it.fingerprints.iter().rposition(|known| *known == wanted)?)
        };
        self.segments.iter().rev().find_map(find)
    }

    /// The runs of this block and of later ones.
    pub(crate) fn runs_from(&self, block: u64) -> impl Iterator<Item = Run> {
        let at = self.segments.partition_point(|it| it.block < block).saturating_sub(1);
        self.segments[at..].iter().flat_map(Segment::runs).skip_while(move |run| run.block < block)
    }

    /// From the first position in these blocks to the last, if there is any.
    pub(crate) fn span(&self, blocks: Range<u64>) -> Option<Range<u64>> {
        let last =
            self.segments[..self.segments.partition_point(|it| it.block < blocks.end)].last()?;
        let last = last.runs().filter(|run| blocks.contains(&run.block)).last()?;
        Some(self.runs_from(blocks.start).next()?.first..last.end)
    }
}

/// Identifies a client's request. It is short, so a receipt compares the request as well.
fn fingerprint(author: Author, serial: u64) -> Option<u64> {
    author.fingerprint(serial)?.first_chunk().copied().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The later half comes first, as after a state transfer, and then all of it.
    #[test]
    fn positions_are_found_and_gaps_are_not() {
        let mut prng = base::Prng::new(1);
        let mut runs = vec![Run { first: 1, end: 2, block: 1, index: 0 }];
        let mut draw = |usual, rare: [u64; 2]| {
            if prng.chance(1, 20) { rare[prng.below(2) as usize] } else { usual }
        };
        for index in (0..256).cycle().take(2_000) {
            let Run { end: first, block, .. } = *runs.last().unwrap();
            runs.push(Run {
                first,
                end: first + draw(1, [9, 256]),
                block: block + draw(1, [255, 256]),
                index,
            });
        }
        let mut positions = Positions::default();
        let batch = Batch::new(vec!["x".into(); 256]);
        let author = Author::Client([1; 32]);
        let head = |first: u64| Digest::of(&first.to_le_bytes());
        for part in [&runs[1_000..], &runs] {
            assert_eq!(positions.find(runs[999].first), None);
            for &Run { first, end, block, index } in part {
                let previous = head(first);
                let heads = vec![Digest::default(); (end - first) as usize];
                positions.add(
                    block,
                    &batch,
                    &[Executed { author, serial: first, index, first, previous, heads }],
                );
            }
        }
        assert!(positions.runs_from(0).eq(runs.iter().copied()) && positions.segments.len() < 300);
        for run in runs {
            assert_eq!(
                [positions.find(run.end - 1), positions.find_signed(author, run.first)],
                [Some(run); 2]
            );
            assert_eq!(positions.span(run.block..run.block + 1), Some(run.first..run.end));
            let (anchor, previous) = positions.anchor(run.first).unwrap();
            assert!(run.first - anchor.first < 512 && previous == head(anchor.first));
        }
    }
}
