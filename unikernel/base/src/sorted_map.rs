//! An ordered map for few entries that adds little code to the image.
//!
//! Each pair of key and value types of a `BTreeMap` costs about 5 KB of code, and a node has a hundred such
//! pairs. A sorted vector costs a tenth of that.

use alloc::vec::{self, Vec};
use core::borrow::Borrow;
use core::ops::{Bound, Index, Range, RangeBounds};
use core::{fmt, iter, mem, slice};

/// A map with the interface and the order of `BTreeMap`, in one sorted vector.
///
/// A lookup takes logarithmic time, but inserting or removing an entry moves all later ones. Use it for maps
/// with a limit of about a thousand entries, and `BTreeMap` for larger ones.
#[derive(Clone, PartialEq, Eq)]
pub struct SortedMap<K, V>(Vec<(K, V)>);

/// The entries of a [`SortedMap`], in the order of their keys.
pub type Iter<'a, K, V> = iter::Map<slice::Iter<'a, (K, V)>, fn(&(K, V)) -> (&K, &V)>;

/// The entries of a [`SortedMap`] with mutable values, in the order of their keys.
pub type IterMut<'a, K, V> = iter::Map<slice::IterMut<'a, (K, V)>, fn(&mut (K, V)) -> (&K, &mut V)>;

/// Room for this many entries is kept, so that a map that is often empty does not allocate each time.
const KEPT_ENTRIES: usize = 8;

impl<K, V> SortedMap<K, V> {
    /// An empty map, which has not allocated yet.
    pub const fn new() -> Self {
        SortedMap(Vec::new())
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.0 = Vec::new();
    }

    /// The entries, in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + ExactSizeIterator + Clone {
        self.0.iter().map(|(key, value)| (key, value))
    }

    /// The entries, in the order of their keys.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    /// The keys, in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator + Clone {
        self.0.iter().map(|(key, _)| key)
    }

    /// The values, in the order of their keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    /// The values, in the order of their keys.
    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    /// The values, in the order of their keys.
    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.0.into_iter().map(|(_, value)| value)
    }

    /// The entry with the smallest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The entry with the largest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Removes the entry with the smallest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at(0))
    }

    /// Removes the entry with the largest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        self.len().checked_sub(1).map(|last| self.remove_at(last))
    }

    /// Keeps the entries for which `keep` is true. It is called in the order of the keys.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| keep(key, value));
        self.release();
    }

    #[inline(never)]
    fn insert_at(&mut self, place: usize, entry: (K, V)) {
        self.0.insert(place, entry);
    }

    #[inline(never)]
    fn remove_at(&mut self, place: usize) -> (K, V) {
        let entry = self.0.remove(place);
        self.release();
        entry
    }

    /// Returns memory to the heap once three quarters of it are unused.
    fn release(&mut self) {
        let wanted = (2 * self.len()).max(KEPT_ENTRIES);
        if self.0.capacity() >= 2 * wanted {
            self.0.shrink_to(wanted);
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// The place of a key, or else the place at which it belongs.
    #[inline(never)]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(other, _)| other.borrow().cmp(key))
    }

    /// Whether there is an entry with this key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// The entry of a key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.0.get(self.find(key).ok()?).map(|(key, value)| (key, value))
    }

    /// The value of a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        self.0.get_mut(place).map(|(_, value)| value)
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|place| self.remove_at(place).1)
    }

    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(place) => Some(mem::replace(&mut self.0[place].1, value)),
            Err(place) => {
                self.insert_at(place, (key, value));
                None
            }
        }
    }

    /// The place of a key, for changing or inserting its value.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { place: self.find(&key), map: self, key }
    }

    /// The entries whose keys are in a range; none if it ends before it starts.
    pub fn range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.0[self.places(keys)].iter().map(|(key, value)| (key, value))
    }

    /// The entries whose keys are in a range; none if it ends before it starts.
    pub fn range_mut(
        &mut self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        let places = self.places(keys);
        self.0[places].iter_mut().map(|(key, value)| (&*key, value))
    }

    /// Removes and returns the entries from this key on.
    pub fn split_off(&mut self, key: &K) -> Self {
        let later = self.0.split_off(self.count_below(key));
        self.release();
        SortedMap(later)
    }

    fn places(&self, keys: impl RangeBounds<K>) -> Range<usize> {
        let start = match keys.start_bound() {
            Bound::Included(key) => self.count_below(key),
            Bound::Excluded(key) => self.count_up_to(key),
            Bound::Unbounded => 0,
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => self.count_up_to(key),
            Bound::Excluded(key) => self.count_below(key),
            Bound::Unbounded => self.len(),
        };
        start..end.max(start)
    }

    fn count_below(&self, key: &K) -> usize {
        self.find(key).unwrap_or_else(|place| place)
    }

    fn count_up_to(&self, key: &K) -> usize {
        self.find(key).map_or_else(|place| place, |place| place + 1)
    }
}

/// The place of a key in a [`SortedMap`], which may have a value or not.
#[derive(Debug)]
pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
    place: Result<usize, usize>,
}

impl<'a, K, V> Entry<'a, K, V> {
    /// Changes the value, if there is one.
    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Ok(place) = self.place {
            change(&mut self.map.0[place].1);
        }
        self
    }

    /// The value, which is created first if there is none.
    pub fn or_insert_with(self, create: impl FnOnce() -> V) -> &'a mut V {
        let place = self.place.unwrap_or_else(|place| {
            self.map.insert_at(place, (self.key, create()));
            place
        });
        &mut self.map.0[place].1
    }

    /// The value, which is set first if there is none.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// The value, which is set to its default first if there is none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Panics if there is no such key.
impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SortedMap::new();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter().map(|(key, value)| (key, value))
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Prng;

    /// Applies an expression to both maps, which must give the same result.
    macro_rules! both {
        ($ours:ident, $model:ident, |$map:ident| $work:expr) => {
            assert_eq!(
                {
                    let $map = &mut $ours;
                    $work
                },
                {
                    let $map = &mut $model;
                    $work
                }
            )
        };
    }

    #[test]
    fn it_behaves_like_a_btree_map() {
        let mut prng = Prng::new(1);
        let (mut ours, mut model) = (SortedMap::new(), BTreeMap::new());
        for value in 0..20_000_u64 {
            let key = prng.below(64);
            match prng.below(32) {
                0 => both!(ours, model, |map| map.pop_first()),
                1 => both!(ours, model, |map| map.pop_last()),
                2 => both!(ours, model, |map| map.retain(|other, _| other % 16 != key)),
                3 => both!(ours, model, |map| Vec::from_iter(map.split_off(&(key + 32)))),
                4 => both!(ours, model, |map| map.range_mut(key..).for_each(|(_, old)| *old += 1)),
                5 => both!(ours, model, |map| map.get_mut(&key).map(|old| mem::replace(old, 0))),
                6 => both!(ours, model, |map| *map.entry(key).or_default()),
                7 => both!(ours, model, |map| *map.entry(key).and_modify(|n| *n += 1).or_insert(7)),
                8..16 => both!(ours, model, |map| map.remove(&key)),
                _ => both!(ours, model, |map| map.insert(key, value)),
            }
            both!(ours, model, |map| (map.len(), map.get(&key), map.contains_key(&key)));
            both!(ours, model, |map| (map.first_key_value(), map.last_key_value()));
            both!(ours, model, |map| Vec::from_iter(&*map));
            let bounds = |key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded];
            let keys = (bounds(key)[value as usize % 3], bounds(key + 9)[value as usize / 3 % 3]);
            both!(ours, model, |map| Vec::from_iter(map.range(keys)));
        }
        both!(ours, model, |map| format!("{map:?}"));
    }

    #[test]
    fn a_range_that_ends_before_it_starts_is_empty() {
        let map: SortedMap<_, _> = (0..10).map(|key| (key, ())).collect();
        assert_eq!(map.range((Bound::Included(7), Bound::Excluded(3))).count(), 0);
    }

    #[test]
    fn the_last_value_of_a_key_is_collected() {
        let map: SortedMap<_, _> = [(2, 'a'), (1, 'b'), (2, 'c')].into_iter().collect();
        assert_eq!(Vec::from_iter(map), [(1, 'b'), (2, 'c')]);
    }

    #[test]
    fn a_map_that_shrinks_returns_its_memory() {
        let mut map: SortedMap<_, _> = (0..1_000).map(|key| (key, ())).collect();
        while map.pop_first().is_some() {
            assert!(map.0.capacity() < (4 * map.len()).max(2 * KEPT_ENTRIES));
        }
    }
}
