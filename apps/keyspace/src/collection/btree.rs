//! A sequence of [elements](super::element) as a B-tree whose versions share their unchanged nodes.
//!
//! ```text
//! link:4  uses:4  len:4  cells:4  bytes:4  child:4 × 11
//! ```
//!
//! A node is one cell. It has no keys, but sums up the elements below it, so a place or an offset is found in
//! logarithmic time. `uses` contains its height and the number of references to it. A node with several
//! references is copied before it is changed. Elements have height 0, and a single one is its own root.

use core::ops::Range;

use arrayvec::ArrayVec;

use super::element::Element;
use crate::cells::{CELL_BYTES, CellId, Cells};

pub(super) const USES: usize = 4;
/// In a node that nothing refers to any more, this field links to the next such node.
const LEN: usize = 8;
const CELLS: usize = 12;
const BYTES: usize = 16;
const CHILDREN: usize = 20;
const HEIGHT_SHIFT: u32 = 28;

const CHILDREN_MAX: usize = (CELL_BYTES - CHILDREN) / size_of::<u32>();
/// Every node but the root has at least so many children.
const CHILDREN_MIN: usize = CHILDREN_MAX.div_ceil(2);
/// Enough for more elements than there are cells.
const HEIGHT_MAX: usize = 14;
/// An operation needs at most so many cells beyond those of its result.
pub const TRANSIENT_CELLS: usize = 16 * HEIGHT_MAX;

/// The root of a tree. Whoever holds one that is not `None` holds a reference to it.
pub(super) type Root = Option<CellId>;
/// The children of a node, or of two that are merged.
type Children = ArrayVec<CellId, { 2 * CHILDREN_MAX }>;
/// The nodes above another one, each with the slot of the next.
type Path = ArrayVec<(CellId, usize), HEIGHT_MAX>;

/// The most nodes that a tree of this length has, whatever its history.
pub(super) const fn nodes_max(len: usize) -> usize {
    len / (CHILDREN_MIN - 1) + 1
}

/// What some elements add up to. The differences that are added to a node wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Sums {
    pub(super) len: u32,
    pub(super) cells: u32,
    /// The length of their encoding.
    pub(super) bytes: u32,
}

impl Sums {
    fn plus(self, other: Sums) -> Sums {
        Sums {
            len: self.len.wrapping_add(other.len),
            cells: self.cells.wrapping_add(other.cells),
            bytes: self.bytes.wrapping_add(other.bytes),
        }
    }

    fn negated(self) -> Sums {
        Sums {
            len: self.len.wrapping_neg(),
            cells: self.cells.wrapping_neg(),
            bytes: self.bytes.wrapping_neg(),
        }
    }
}

/// The lowest node that a reader has visited last, which saves it the way down for the neighbours. It is
/// valid for one tree, until any tree changes.
#[derive(Clone, Debug, Default)]
pub struct Finger {
    leaf: Option<CellId>,
    places: Range<usize>,
}

/// Reading.
impl Cells {
    #[inline]
    fn height(&self, node: CellId) -> u32 {
        self.u32_at(node, USES) >> HEIGHT_SHIFT
    }

    #[inline]
    fn child(&self, node: CellId, slot: usize) -> CellId {
        let link = self.u32_at(node, CHILDREN + slot * size_of::<u32>());
        CellId::from_link(link).expect("the slot is in use")
    }

    fn children(&self, node: CellId) -> Children {
        let (links, _) = self.cell(node)[CHILDREN..].as_chunks();
        let mut children = Children::new();
        for child in links.iter().map_while(|link| CellId::from_link(u32::from_le_bytes(*link))) {
            children.push(child);
        }
        children
    }

    pub(super) fn sums(&self, root: Root) -> Sums {
        match root {
            None => Sums::default(),
            Some(cell) if self.height(cell) == 0 => Element(cell).sums(self),
            Some(node) => Sums {
                len: self.u32_at(node, LEN),
                cells: self.u32_at(node, CELLS),
                bytes: self.u32_at(node, BYTES),
            },
        }
    }

    /// The slot of the child that has a place, and the place within that child. The end of the node belongs
    /// to its last child.
    fn slot_of(&self, node: CellId, place: usize) -> (usize, usize) {
        if self.height(node) == 1 {
            return (place, 0);
        }
        let mut rest = place;
        let mut left = self.u32_at(node, LEN) as usize;
        for slot in 0.. {
            let len = self.u32_at(self.child(node, slot), LEN) as usize;
            if rest < len || len == left {
                return (slot, rest);
            }
            rest -= len;
            left -= len;
        }
        unreachable!("the children of a node add up to its length")
    }

    /// The element at a place, which must exist.
    pub(super) fn element_at(&self, root: Root, place: usize, finger: &mut Finger) -> Element {
        if let Some(leaf) = finger.leaf.filter(|_| finger.places.contains(&place)) {
            return Element(self.child(leaf, place - finger.places.start));
        }
        let mut node = root.expect("the place exists");
        let mut rest = place;
        while self.height(node) > 0 {
            if self.height(node) == 1 {
                let start = place - rest;
                let places = start..start + self.u32_at(node, LEN) as usize;
                *finger = Finger { leaf: Some(node), places };
            }
            let (slot, within) = self.slot_of(node, rest);
            node = self.child(node, slot);
            rest = within;
        }
        Element(node)
    }

    /// The sums of the longest beginning of a tree whose sums pass a test.
    pub(super) fn sums_while(&self, root: Root, fits: &dyn Fn(Sums) -> bool) -> Sums {
        let mut before = Sums::default();
        let mut candidates = Children::from_iter(root);
        loop {
            let is_beyond = |child: &CellId| {
                let with = before.plus(self.sums(Some(*child)));
                let is_within = fits(with);
                if is_within {
                    before = with;
                }
                !is_within
            };
            match candidates.into_iter().find(is_beyond) {
                Some(node) if self.height(node) > 0 => candidates = self.children(node),
                _ => return before,
            }
        }
    }

    /// The number of elements at the beginning that pass a test, by binary search.
    pub(super) fn count_while(&self, root: Root, is_before: &dyn Fn(Element) -> bool) -> usize {
        let begins_before = |node: &CellId| {
            let first = (0..self.height(*node)).fold(*node, |node, _| self.child(node, 0));
            is_before(Element(first))
        };
        let Some(mut node) = root.filter(begins_before) else { return 0 };
        let mut count = 1;
        for height in (1..=self.height(node)).rev() {
            let children = self.children(node);
            let slot = children[1..].partition_point(begins_before);
            let len = |child: &CellId| self.u32_at(*child, LEN) as usize;
            count += if height == 1 { slot } else { children[..slot].iter().map(len).sum() };
            node = children[slot];
        }
        count
    }

    /// Whether a node above a place is in a bank that is being cleared.
    pub(super) fn has_path_in_the_way(&self, root: Root, mut place: usize) -> bool {
        let mut next = root;
        while let Some(node) = next.filter(|node| self.height(*node) > 0) {
            if self.is_in_the_way(node) {
                return true;
            }
            let (slot, within) = self.slot_of(node, place);
            next = Some(self.child(node, slot));
            place = within;
        }
        false
    }

    /// Checks a tree, and passes its nodes and elements to `found`, with their numbers of cells.
    pub(super) fn check_tree(
        &self,
        node: CellId,
        is_root: bool,
        found: &mut dyn FnMut(CellId, usize),
    ) {
        if self.height(node) == 0 {
            return found(node, self.sums(Some(node)).cells as usize);
        }
        found(node, 1);
        let children = self.children(node);
        assert!(children.len() >= if is_root { 2 } else { CHILDREN_MIN }, "nodes are half full");
        assert_eq!(self.sums(Some(node)), self.sums_of(&children), "a node sums up its children");
        for child in children {
            assert_eq!(self.height(child) + 1, self.height(node), "the tree is balanced");
            self.check_tree(child, false, found);
        }
    }

    fn sums_of(&self, children: &[CellId]) -> Sums {
        children.iter().fold(Sums::default(), |sums, child| sums.plus(self.sums(Some(*child))))
    }
}

/// References.
impl Cells {
    /// Adds a reference.
    #[inline]
    pub(super) fn retain(&mut self, root: Root) -> Root {
        let node = root?;
        self.set_u32_at(node, USES, self.u32_at(node, USES) + 1);
        root
    }

    /// Gives up a reference. The last one turns a node into garbage, so that this takes constant time.
    #[inline]
    pub(super) fn drop_tree(&mut self, root: Root) {
        let Some(node) = root else { return };
        let uses = self.u32_at(node, USES) - 1;
        self.set_u32_at(node, USES, uses);
        if uses == 0 {
            self.release(node);
        } else if uses.trailing_zeros() >= HEIGHT_SHIFT {
            let next = self.garbage.replace(node);
            self.set_u32_at(node, LEN, next.map_or(0, CellId::link));
        }
    }

    /// Frees nodes and elements that nothing refers to, until about so many cells are free again.
    pub(crate) fn collect(&mut self, cells_max: usize) {
        let goal = self.used().saturating_sub(cells_max);
        while let Some(node) = self.garbage.filter(|_| self.used() > goal) {
            self.garbage = CellId::from_link(self.u32_at(node, LEN));
            for child in self.children(node) {
                self.drop_tree(Some(child));
            }
            self.release(node);
        }
    }

    /// Frees garbage if that is needed to allocate so many cells, and the nodes of an operation.
    #[inline]
    pub(crate) fn make_room(&mut self, cells: usize) {
        if self.garbage.is_some() {
            self.collect((cells + TRANSIENT_CELLS).saturating_sub(self.available()));
        }
    }

    /// Exchanges a reference for one to an equal node that may be changed.
    fn unshare(&mut self, node: CellId) -> CellId {
        let alone = self.height(node) << HEIGHT_SHIFT | 1;
        if self.u32_at(node, USES) == alone && !self.is_in_the_way(node) {
            return node;
        }
        let (copy, _) = self.begin();
        *self.cell_mut(copy) = *self.cell(node);
        self.set_u32_at(copy, USES, alone);
        for child in self.children(node) {
            self.retain(Some(child));
        }
        self.drop_tree(Some(node));
        copy
    }

    /// Exchanges a reference to a node for those to its children.
    fn dissolve(&mut self, node: CellId) -> Children {
        let node = self.unshare(node);
        let children = self.children(node);
        self.release(node);
        children
    }
}

/// Changing.
impl Cells {
    fn set_sums(&mut self, node: CellId, sums: Sums) {
        self.set_u32_at(node, LEN, sums.len);
        self.set_u32_at(node, CELLS, sums.cells);
        self.set_u32_at(node, BYTES, sums.bytes);
    }

    fn set_children(&mut self, node: CellId, children: &[CellId]) {
        let (links, _) = self.cell_mut(node)[CHILDREN..].as_chunks_mut();
        links.fill([0; 4]);
        for (link, child) in links.iter_mut().zip(children) {
            *link = child.link().to_le_bytes();
        }
    }

    /// A new node that takes over the references to its children.
    fn node_of(&mut self, children: &[CellId]) -> CellId {
        let (node, _) = self.begin();
        self.set_u32_at(node, USES, (self.height(children[0]) + 1) << HEIGHT_SHIFT | 1);
        self.set_sums(node, self.sums_of(children));
        self.set_children(node, children);
        node
    }

    /// One node for these children, or two if there are too many.
    fn nodes_of(&mut self, children: &[CellId]) -> Children {
        let each = children.len().div_ceil(children.len().div_ceil(CHILDREN_MAX));
        children.chunks(each).map(|part| self.node_of(part)).collect()
    }

    /// A root for at least one child.
    fn root_of(&mut self, children: &[CellId]) -> CellId {
        let mut level = Children::from_iter(children.iter().copied());
        while level.len() > 1 {
            level = self.nodes_of(&level);
        }
        level[0]
    }

    /// Removes the element at `place` if `removes`, and puts `new` there, taking over its reference.
    pub(super) fn splice(&mut self, root: Root, place: usize, removes: bool, new: Root) -> Root {
        self.make_room(0);
        let Some(top) = root.filter(|top| self.height(*top) > 0) else {
            return match (removes, place) {
                (true, _) => {
                    self.drop_tree(root);
                    new
                }
                (false, 0) => self.concat(new, root),
                (false, _) => self.concat(root, new),
            };
        };
        let mut path = self.unshare_path(top, place);
        let (leaf, slot) = path[path.len() - 1];
        let mut children = self.children(leaf);
        let old = removes.then(|| children.remove(slot));
        if let Some(new) = new {
            children.insert(slot, new);
        }
        let difference = self.sums(new).plus(self.sums(old).negated());
        for (node, _) in &path {
            self.set_sums(*node, self.sums(Some(*node)).plus(difference));
        }
        self.drop_tree(old);
        Some(self.rebalance(&mut path, children))
    }

    /// The nodes from the root down to a place, all of which may be changed.
    fn unshare_path(&mut self, root: CellId, mut place: usize) -> Path {
        let mut path = Path::new();
        let mut node = self.unshare(root);
        loop {
            let (slot, within) = self.slot_of(node, place);
            path.push((node, slot));
            if self.height(node) == 1 {
                return path;
            }
            let child = self.unshare(self.child(node, slot));
            self.set_u32_at(node, CHILDREN + slot * size_of::<u32>(), child.link());
            node = child;
            place = within;
        }
    }

    /// Gives the last node of a path these children, splits or merges nodes upwards, and returns the root.
    fn rebalance(&mut self, path: &mut Path, mut children: Children) -> CellId {
        let root = path[0].0;
        while let Some((node, _)) = path.pop() {
            let fewest = if path.is_empty() { 2 } else { CHILDREN_MIN };
            if (fewest..=CHILDREN_MAX).contains(&children.len()) {
                self.set_children(node, &children);
                return root;
            }
            self.release(node);
            let Some(&(parent, mut slot)) = path.last() else { break };
            let mut siblings = self.children(parent);
            siblings.remove(slot);
            if children.len() < CHILDREN_MIN && slot > 0 {
                slot -= 1;
                let after = core::mem::replace(&mut children, self.dissolve(siblings.remove(slot)));
                children.extend(after);
            } else if children.len() < CHILDREN_MIN {
                children.extend(self.dissolve(siblings.remove(0)));
            }
            for node in self.nodes_of(&children).into_iter().rev() {
                siblings.insert(slot, node);
            }
            children = siblings;
        }
        self.root_of(&children)
    }

    /// Concatenates two trees, and takes over their references.
    pub(super) fn concat(&mut self, left: Root, right: Root) -> Root {
        let (Some(left), Some(right)) = (left, right) else { return left.or(right) };
        self.make_room(0);
        let children = self.level_of(left, right);
        Some(self.root_of(&children))
    }

    /// Subtrees of one height, all of them at least half full, that have the elements of two trees.
    fn level_of(&mut self, left: CellId, right: CellId) -> Children {
        let is_half_full = |it| self.height(it) == 0 || self.children(it).len() >= CHILDREN_MIN;
        let height = self.height(left).max(self.height(right));
        if self.height(left) == self.height(right) {
            if is_half_full(left) && is_half_full(right) {
                return Children::from_iter([left, right]);
            }
            let mut children = self.dissolve(left);
            children.extend(self.dissolve(right));
            return children;
        }
        let is_left_higher = self.height(left) == height;
        let mut children = self.dissolve(if is_left_higher { left } else { right });
        let slot = if is_left_higher { children.len() - 1 } else { 0 };
        let edge = children.remove(slot);
        let mut level =
            if is_left_higher { self.level_of(edge, right) } else { self.level_of(left, edge) };
        if self.height(level[0]) + 1 < height {
            level = self.nodes_of(&level);
        }
        for node in level.into_iter().rev() {
            children.insert(slot, node);
        }
        children
    }

    /// A new tree with a range of the elements. It shares most nodes with the old one.
    pub(super) fn slice(&mut self, root: Root, places: Range<usize>) -> Root {
        let node = root.filter(|_| !places.is_empty())?;
        if places.len() == self.sums(root).len as usize {
            return self.retain(root);
        }
        let mut slice = None;
        let mut start = 0;
        for child in self.children(node) {
            let end = start + self.sums(Some(child)).len as usize;
            let [from, to] = [places.start, places.end].map(|it| it.clamp(start, end) - start);
            let part = self.slice(Some(child), from..to);
            slice = self.concat(slice, part);
            start = end;
        }
        slice
    }
}
