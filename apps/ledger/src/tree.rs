//! The Merkle tree of all entries, as in RFC 9162, section 2.1.1. It follows from the blocks, so it is
//! neither stored nor part of the replicated state, and ledgers of all releases have one.
//!
//! Memory holds the nodes from *tiles* of 32 leaves upwards, which is two bytes for each entry, and the
//! latest leaves. A proof needs the other leaves of the tiles that it touches. Of pruned entries, only
//! the hashes in the last [tile of the transparency log](crate::Tile) at each level remain.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use base::codec::record;
use crypto::{Digest, Hasher};

use crate::tlog::TILE_WIDTH;

const TILE: u64 = 32;
/// Replicas can certify a size while they are at most so many entries beyond it.
const RECENT_MAX: usize = 1024;

/// Hashes of leaves by their positions.
pub type Leaves = BTreeMap<u64, Digest>;

/// What the tree has of an entry: its position, its time, and the head of the chain there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leaf(pub [u8; 48]);

record!(Leaf(bytes));

impl Leaf {
    /// The leaf of an entry.
    pub fn new(position: u64, time_ms: Option<u64>, head: Digest) -> Leaf {
        let mut bytes = [0; 48];
        bytes[..8].copy_from_slice(&position.to_le_bytes());
        bytes[8..16].copy_from_slice(&time_ms.unwrap_or(0).to_le_bytes());
        bytes[16..].copy_from_slice(&head.0);
        Leaf(bytes)
    }

    /// The position of its entry.
    pub fn position(&self) -> u64 {
        u64::from_le_bytes(self.0.as_chunks().0[0])
    }

    /// Its hash in the tree.
    pub fn hash(&self) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(&[0]).update(&self.0);
        hasher.finish()
    }
}

/// The hash of the [`Leaf`] of an entry.
pub fn leaf(position: u64, time_ms: Option<u64>, head: Digest) -> Digest {
    Leaf::new(position, time_ms, head).hash()
}

fn parent(left: Digest, right: Digest) -> Digest {
    let mut hasher = Hasher::new();
    hasher.update(&[1]).update(&left.0).update(&right.0);
    hasher.finish()
}

/// The two subtrees of one with at least two positions.
fn halves(Range { start, end }: Range<u64>) -> [Range<u64>; 2] {
    let middle = start + (1 << (end - start - 1).ilog2());
    [start..middle, middle..end]
}

/// The subtrees that cover a tree of this size from left to right, as large as possible, if their heights
/// are multiples of `step`.
fn cover(size: u64, step: u32) -> impl Iterator<Item = Range<u64>> {
    let heights = (0..u64::BITS).step_by(step as usize).rev();
    let widths = heights
        .flat_map(move |it| core::iter::repeat_n(1 << it, ((size >> it) % (1 << step)) as usize));
    widths.scan(1, |end, width| Some(core::mem::replace(end, *end + width)..*end))
}

/// The number of [roots](Tree::roots) of a tree of this size.
pub(crate) fn count_roots(size: u64) -> usize {
    cover(size, TILE_WIDTH.ilog2()).count()
}

/// The tree.
#[derive(Debug, Default)]
pub struct Tree {
    size: u64,
    pruned: u64,
    /// The roots of subtrees whose leaves it lacks, by the start and the end of their positions.
    given: BTreeMap<(u64, u64), Digest>,
    /// The roots of the complete tiles that end after the pruned entries, of such pairs of tiles, and so on.
    levels: Vec<Vec<Digest>>,
    recent: VecDeque<Digest>,
}

impl Tree {
    /// The number of leaves.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// All positions of the tiles with these, which must not be empty.
    pub fn tiles_of(positions: &Range<u64>) -> Range<u64> {
        positions.start - (positions.start - 1) % TILE
            ..(positions.end - 1).next_multiple_of(TILE) + 1
    }

    /// Adds the next leaf.
    pub fn push(&mut self, leaf: Digest) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(leaf);
        self.size += 1;
        let widths = (0..).map(|level| (level, TILE << level));
        let size = self.size;
        for (level, width) in widths.take_while(|(_, width)| size.is_multiple_of(*width)) {
            let root = self.hash(size + 1 - width..size + 1, &Leaves::new());
            self.levels.resize_with(self.levels.len().max(level + 1), Vec::new);
            self.levels[level].extend(root);
        }
    }

    /// The hashes in its partial [tiles](crate::Tile), which cover it from left to right.
    pub fn roots(&self) -> Vec<Digest> {
        cover(self.size, TILE_WIDTH.ilog2()).filter_map(|it| self.subtree(it)).collect()
    }

    /// The root of a subtree, unless that needs leaves from the disk.
    pub fn subtree(&self, positions: Range<u64>) -> Option<Digest> {
        self.hash(positions, &Leaves::new())
    }

    /// Like [`Tree::head`] for its own size, which may be 0.
    pub fn current(&self) -> Option<(Digest, Leaves)> {
        if self.size == 0 { Some((Digest::of(&[]), Leaves::new())) } else { self.head(self.size) }
    }

    /// The proof that the tree of the size `new` extends that of `old`, as in RFC 9162, section 2.1.4.1.
    /// `None` if a leaf is missing.
    pub fn prove_growth(&self, old: u64, new: u64, leaves: &Leaves) -> Option<Vec<Digest>> {
        let (mut subtree, mut needed) = (1..new + 1, Vec::new());
        while (1..new).contains(&old) && subtree.end != old + 1 {
            let [left, right] = halves(subtree);
            let [next, other] = if old < left.end { [left, right] } else { [right, left] };
            needed.push(other);
            subtree = next;
        }
        // The verifier knows the old root.
        needed.extend(Some(subtree).filter(|it| it.start > 1));
        needed.into_iter().rev().map(|it| self.hash(it, leaves)).collect()
    }

    /// Replaces the first leaves, which it need not have, by the [roots](Tree::roots) of their tree.
    pub fn prune(&mut self, size: u64, roots: &[Digest]) {
        if size <= self.pruned {
            return;
        } else if size > self.size {
            *self = Tree { size, ..Tree::default() };
        }
        for (level, width) in self.levels.iter_mut().zip((0..).map(|level| TILE << level)) {
            level.drain(..level.len().min((size / width - self.pruned / width) as usize));
        }
        self.pruned = size;
        let key = |it: Range<u64>| (it.start, it.end);
        self.given = cover(size, TILE_WIDTH.ilog2()).map(key).zip(roots.iter().copied()).collect();
        // Each proof needs these.
        let largest = Vec::from_iter(
            cover(size, 1).filter_map(|it| Some((key(it.clone()), self.subtree(it)?))),
        );
        self.given.extend(largest);
    }

    /// Takes the root of a subtree beyond its size from a proof, so that it can make proofs for that size.
    pub fn learn(&mut self, subtree: Range<u64>, root: Digest) {
        if subtree.start > self.size {
            self.given.insert((subtree.start, subtree.end), root);
        }
    }

    /// The root at any size, unless a leaf is missing.
    pub fn root(&self, size: u64, leaves: &Leaves) -> Option<Digest> {
        (size > 0).then(|| self.hash(1..size + 1, leaves))?
    }

    fn recent(&self, position: u64) -> Option<Digest> {
        self.recent.iter().nth_back(self.size.checked_sub(position)? as usize).copied()
    }

    /// The root at a recent size, and the leaves of its last tile, which all its proofs need.
    pub fn head(&self, size: u64) -> Option<(Digest, Leaves)> {
        let tail = (size > self.pruned && size <= self.size)
            .then(|| (size - size % TILE).max(self.pruned) + 1..=size)?;
        let tail: Leaves = tail.map(|it| Some((it, self.recent(it)?))).collect::<Option<_>>()?;
        Some((self.root(size, &tail)?, tail))
    }

    fn hash(&self, positions: Range<u64>, leaves: &Leaves) -> Option<Digest> {
        let first = positions.start;
        let width = positions.end - positions.start;
        if let Some(root) = self.given.get(&(first, positions.end)) {
            return Some(*root);
        } else if width == 1 {
            return leaves.get(&first).copied().or_else(|| self.recent(first));
        }
        let level = (width / TILE).checked_ilog2().filter(|_| width.is_power_of_two());
        let index = (first / width).checked_sub(self.pruned / width);
        let known = level.and_then(|it| self.levels.get(it as usize)?.get(index? as usize));
        let [left, right] = halves(positions);
        known.copied().or_else(|| Some(parent(self.hash(left, leaves)?, self.hash(right, leaves)?)))
    }

    /// The roots of the [hidden subtrees](Tree::hidden). `None` if a leaf is missing.
    pub fn prove(&self, size: u64, shown: &[Range<u64>], leaves: &Leaves) -> Option<Vec<Digest>> {
        Tree::hidden(size, shown).into_iter().map(|subtree| self.hash(subtree, leaves)).collect()
    }

    /// The largest subtrees without a `shown` position in the tree of this size, from left to right.
    pub fn hidden(size: u64, shown: &[Range<u64>]) -> Vec<Range<u64>> {
        let mut hidden = Vec::new();
        let mut open = Vec::from_iter(Some(1..size + 1));
        while let Some(subtree) = open.pop() {
            if shown.iter().all(|it| it.end <= subtree.start || subtree.end <= it.start) {
                hidden.push(subtree);
            } else if subtree.end - subtree.start > 1 {
                open.extend(halves(subtree).into_iter().rev());
            }
        }
        hidden
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(position: u64) -> Digest {
        leaf(position, None, Digest::default())
    }

    /// Pairs up neighbours level by level, which is another way to the same root.
    fn root(size: u64) -> Digest {
        let mut level = Vec::from_iter((1..=size).map(sample));
        while level.len() > 1 {
            level = level.chunks(2).map(|it| it.iter().copied().reduce(parent).unwrap()).collect();
        }
        level[0]
    }

    fn rebuild(of: Range<u64>, shown: &Range<u64>, hashes: &mut VecDeque<Digest>) -> Digest {
        match of.clone().filter(|it| shown.contains(it)).count() {
            0 => hashes.pop_front().unwrap(),
            _ if of.end - of.start == 1 => sample(of.start),
            _ => halves(of)
                .map(|half| rebuild(half, shown, hashes))
                .into_iter()
                .reduce(parent)
                .unwrap(),
        }
    }

    /// The example of RFC 9162, section 2.1.5.
    #[test]
    fn growth_is_proven_as_in_the_standard() {
        let mut tree = Tree::default();
        (1..=7).for_each(|it| tree.push(sample(it)));
        let proofs = [
            (3, &[(3, 4), (4, 5), (1, 3), (5, 8)][..]),
            (4, &[(5, 8)]),
            (6, &[(5, 7), (7, 8), (1, 5)]),
        ];
        for (old, subtrees) in proofs.into_iter().chain([(0, &[][..]), (7, &[])]) {
            let expected = subtrees.iter().map(|(start, end)| tree.subtree(*start..*end)).collect();
            assert_eq!(tree.prove_growth(old, 7, &Leaves::new()), expected, "{old}");
        }
    }

    /// One tree has had all leaves, and the other begins anew after each cut.
    #[test]
    fn a_pruned_tree_proves_later_entries_as_before() {
        let (mut whole, mut pruned) = (Tree::default(), Tree::default());
        for cut in [1, 31, 32, 33, 64, 100, 1_024, 1_500, 4_095] {
            let mut prefix = Tree::default();
            (1..=cut).for_each(|it| prefix.push(sample(it)));
            let mut fresh = Tree::default();
            for tree in [&mut pruned, &mut fresh] {
                tree.prune(cut, &prefix.roots());
            }
            let size = 2 * cut + 3;
            let proofs = [&mut whole, &mut pruned, &mut fresh].map(|tree| {
                (tree.size() + 1..=size).for_each(|it| tree.push(sample(it)));
                assert_eq!(tree.head(size).unwrap().0, root(size));
                let leaves = (tree.pruned + 1..=cut + TILE).map(|it| (it, sample(it))).collect();
                tree.prove(size, &[cut + 1..cut + 2, size..size + 1], &leaves).unwrap()
            });
            assert!(proofs[0] == proofs[1] && proofs[0] == proofs[2], "{cut}");
        }
    }

    #[test]
    fn proofs_of_old_heads_need_only_the_tiles_that_they_touch() {
        let mut tree = Tree::default();
        let mut heads = Vec::new();
        let mut prng = base::Prng::new(1);
        for size in 1..=3_000 {
            tree.push(sample(size));
            if size < 70 || size % 128 < 2 {
                heads.push((size, tree.head(size).unwrap()));
            }
        }
        assert_eq!(
            [0, 1_001, 3_001, u64::MAX].map(|size| tree.head(size)),
            [None, None, None, None]
        );
        for (size, (head, mut leaves)) in heads {
            let first = prng.between(1, size);
            let shown = first..prng.between(first, size.min(first + 70)) + 1;
            leaves.extend(Tree::tiles_of(&shown).map(|it| (it, sample(it))));
            let mut hashes =
                tree.prove(size, std::slice::from_ref(&shown), &leaves).unwrap().into();
            assert_eq!((rebuild(1..size + 1, &shown, &mut hashes), head), (root(size), root(size)));
            assert!(hashes.is_empty());
        }
    }
}
