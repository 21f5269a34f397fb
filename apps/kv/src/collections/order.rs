//! A small sort.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// The numbers below `count` in a stable order. This merge sort is far smaller than the library's.
#[inline(never)]
pub fn order(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sorted = Vec::from_iter(0..count);
    let mut width = 1;
    while width < count {
        let mut merged = Vec::with_capacity(count);
        for both in sorted.chunks(2 * width) {
            let (mut left, mut right) = both.split_at(width.min(both.len()));
            while let ([one, ..], [other, ..]) = (left, right) {
                let lower = if compare(*one, *other).is_le() { &mut left } else { &mut right };
                merged.extend(lower.split_off_first());
            }
            merged.extend_from_slice(if left.is_empty() { right } else { left });
        }
        sorted = merged;
        width *= 2;
    }
    sorted
}
