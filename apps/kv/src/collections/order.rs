//! A small sort.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// The numbers below `count` in a stable order. This merge sort is far smaller than the library's.
pub(crate) fn order(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    first_in_order(count, count, compare)
}

/// The first `limit` of the numbers below `count` in a stable order. The work for each number grows with
/// the logarithm of `limit`, not of `count`, because every merged run is cut to the limit.
#[inline(never)]
pub fn first_in_order(
    count: usize,
    limit: usize,
    compare: &dyn Fn(usize, usize) -> Ordering,
) -> Vec<usize> {
    let mut sorted = Vec::from_iter(0..if limit == 0 { 0 } else { count });
    let mut width = 1;
    while width < sorted.len() {
        let merged_width = limit.min(2 * width);
        let mut merged = Vec::with_capacity(sorted.len());
        for both in sorted.chunks(2 * width) {
            let end = merged.len() + merged_width;
            let (mut left, mut right) = both.split_at(width.min(both.len()));
            while let ([one, ..], [other, ..]) = (left, right) {
                let lower = if compare(*one, *other).is_le() { &mut left } else { &mut right };
                merged.extend(lower.split_off_first());
            }
            merged.extend_from_slice(if left.is_empty() { right } else { left });
            merged.truncate(end);
        }
        sorted = merged;
        width = merged_width;
    }
    sorted
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use super::*;

    #[test]
    fn every_limit_gives_the_beginning_of_a_stable_sort() {
        let rank = |at: usize| at * 37 % 11;
        for count in 0..40 {
            let mut all = Vec::from_iter(0..count);
            all.sort_by_key(|at| rank(*at));
            for limit in (0..42).chain([usize::MAX]) {
                let first = first_in_order(count, limit, &|one, other| rank(one).cmp(&rank(other)));
                assert_eq!(first, all[..limit.min(count)], "{limit} of {count}");
            }
        }
    }

    #[test]
    fn the_least_of_many_takes_one_comparison_for_each() {
        let comparisons = Cell::new(0);
        let first = first_in_order(10_000, 1, &|one, other| {
            comparisons.set(comparisons.get() + 1);
            other.cmp(&one)
        });
        assert_eq!(first, [9_999]);
        assert_eq!(comparisons.get(), 9_999);
    }
}
