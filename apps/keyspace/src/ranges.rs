//! Reads an ordered keyspace by ranges of keys, at any revision that is in memory.

use core::cmp::Ordering;

use super::cells::{CellId, Cells};
use super::extension::Link;
use super::keyspace::Keyspace;
use super::tree::step;

/// A selection of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys<'a> {
    /// A single key.
    One(&'a [u8]),
    /// The keys from a start up to an end, which is not included. Without an end, all keys from the start on.
    Range(&'a [u8], Option<&'a [u8]>),
}

impl<'a> Keys<'a> {
    /// Every key.
    pub const ALL: Keys<'static> = Keys::Range(&[], None);

    /// Whether the selection includes a key. `compare` compares that key with its argument.
    pub fn include(self, compare: &dyn Fn(&[u8]) -> Ordering) -> bool {
        match self {
            Keys::One(key) => compare(key).is_eq(),
            Keys::Range(start, end) => {
                compare(start).is_ge() && end.is_none_or(|end| compare(end).is_lt())
            }
        }
    }

    /// Whether a key could be in both selections.
    pub fn overlap(self, other: Keys<'_>) -> bool {
        let begins_in = |one: Keys<'_>, keys: Keys<'_>| {
            let (Keys::One(first) | Keys::Range(first, _)) = one;
            keys.include(&|bound| first.cmp(bound))
        };
        begins_in(self, other) || begins_in(other, self)
    }

    /// A prefix that all selected keys have.
    pub fn prefix(self) -> &'a [u8] {
        match self {
            Keys::One(key) => key,
            Keys::Range(_, None) => &[],
            Keys::Range(start, Some(end)) => {
                let shared = start.iter().zip(end).take_while(|(one, other)| one == other).count();
                // All keys from "ab" up to "ac" begin with "ab".
                let next = start.get(shared).and_then(|byte| byte.checked_add(1));
                &start[..shared + usize::from(next.is_some_and(|next| end[shared..] == [next]))]
            }
        }
    }
}

/// The iterator returned by [`Keyspace::scan`].
#[derive(Debug)]
pub struct Scan<'a> {
    cells: &'a Cells,
    next: Option<CellId>,
    last: Option<CellId>,
    is_descending: bool,
    /// The revision to read; `None` for the present.
    revision: Option<u64>,
    /// The number of items that were looked at.
    pub work: usize,
}

/// A key that a [`Scan`] has come across.
#[derive(Clone, Copy, Debug)]
pub struct Visit {
    /// An item with the key.
    pub key: CellId,
    /// The key's item at the revision. Nodes differ in which keys without such an item they visit.
    pub item: Option<CellId>,
}

impl Iterator for Scan<'_> {
    type Item = Visit;

    fn next(&mut self) -> Option<Visit> {
        let cells = self.cells;
        let key = self.next.take()?;
        if Some(key) != self.last {
            let side = if self.is_descending { Link::Left } else { Link::Right };
            self.next = step(cells, key, side, self.revision.is_none());
        }
        self.work += 1;
        let mut item = Some(key);
        if let Some(revision) = self.revision {
            while let Some(newer) = item.filter(|it| cells.modified(*it).0 > revision) {
                item = cells.link(newer, Link::Older);
                self.work += 1;
            }
            item = item.filter(|it| !cells.is_past(*it) || cells.ended(*it) > revision);
        }
        Some(Visit { key, item })
    }
}

impl Keyspace {
    /// Visits keys in order, as they were at a revision. Expired keys exist until an entry removes them.
    pub fn scan(&self, keys: Keys<'_>, revision: u64, is_descending: bool) -> Scan<'_> {
        let cells = &self.cells;
        let revision = Some(revision).filter(|it| *it < self.revisions().current);
        let inward = |item, side| match revision.is_none() && cells.is_past(item) {
            true => step(cells, item, side, true),
            false => Some(item),
        };
        let ends = match keys {
            Keys::One(key) => {
                let deleted = || revision.and_then(|_| self.order.gap(cells, Some(key)).after);
                let item =
                    self.item_of(key).or_else(|| deleted().filter(|it| cells.has_key(*it, key)));
                item.zip(item)
            }
            Keys::Range(start, end) => {
                let low =
                    self.order.gap(cells, Some(start)).after.and_then(|it| inward(it, Link::Right));
                let high = self.order.gap(cells, end).before.and_then(|it| inward(it, Link::Left));
                low.zip(high).filter(|(low, high)| cells.compare_keys(*low, *high).is_le())
            }
        };
        let (low, high) = ends.unzip();
        let (next, last) = if is_descending { (high, low) } else { (low, high) };
        Scan { cells, next, last, is_descending, revision, work: 0 }
    }

    /// The present items of some keys, in order.
    pub fn present(&self, keys: Keys<'_>) -> impl Iterator<Item = CellId> + use<'_> {
        self.scan(keys, u64::MAX, false).map(|visit| visit.key)
    }

    /// The number of present items of some keys, in logarithmic time.
    pub fn count_present(&self, keys: Keys<'_>) -> usize {
        let rank = |key| self.order.gap(&self.cells, key).rank;
        match keys {
            Keys::One(key) => usize::from(self.item_of(key).is_some()),
            Keys::Range(start, end) => rank(end).saturating_sub(rank(Some(start))),
        }
    }
}
