//! Histograms with a bounded relative error.
//!
//! The buckets are log-linear, as in HdrHistogram, whose crate needs `std`: each power of two is divided into
//! equal parts. [`Histogram`] is generic in their number and their storage.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

mod compact;
mod durations;
mod latencies;

pub use compact::LatencyHistogram;
pub use durations::Durations;
pub use latencies::Latencies;

/// The counters of one power of two.
pub trait Octave {
    /// The precision: the number of buckets, itself a power of two.
    const PARTS: usize;

    /// Increases a counter, which saturates.
    fn add(&mut self, part: usize, count: u64);

    /// The counters in ascending order. An octave that was never used may yield none.
    fn counts(&self) -> impl Iterator<Item = u64>;
}

/// A range of values, and how often they occurred.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bucket {
    /// The lowest value in the range.
    pub low: u64,
    /// The highest value in the range.
    pub high: u64,
    /// The number of values.
    pub count: u64,
}

/// Counts values in `N` octaves. The first one holds the values below [`Octave::PARTS`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram<O, const N: usize>(pub [O; N]);

impl<O: Octave, const N: usize> Histogram<O, N> {
    /// The number of buckets.
    pub const BUCKETS: usize = N * O::PARTS;
    /// The highest value that is resolved. Higher ones share the last bucket.
    pub const MAX: u64 = Self::low(Self::BUCKETS) - 1;

    /// The index of the bucket for a value.
    #[inline(always)]
    pub fn index(value: u64) -> usize {
        let value = value.min(Self::MAX);
        let shift = (value | O::PARTS as u64).ilog2() - O::PARTS.ilog2();
        shift as usize * O::PARTS + (value >> shift) as usize
    }

    /// The lowest value in a bucket.
    pub const fn low(index: usize) -> u64 {
        let shift = (index / O::PARTS).saturating_sub(1);
        ((index - shift * O::PARTS) as u64) << shift
    }

    /// Counts a value so many times.
    #[inline(always)]
    pub fn record(&mut self, value: u64, times: u64) {
        let index = Self::index(value);
        self.0[index / O::PARTS].add(index % O::PARTS, times);
    }

    /// The number of values below a power of two, or of all values for `u64::MAX`. It saturates.
    pub fn count_below(&self, bound: u64) -> u64 {
        let octaves = &self.0[..(Self::index(bound) + 1) / O::PARTS];
        octaves.iter().flat_map(O::counts).fold(0, u64::saturating_add)
    }

    /// The buckets that are not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = Bucket> {
        let all = self.0.iter().enumerate().flat_map(|(at, it)| it.counts().zip(at * O::PARTS..));
        all.filter(|(count, _)| *count > 0).map(|(count, index)| Bucket {
            low: Self::low(index),
            high: Self::low(index + 1) - 1,
            count,
        })
    }

    /// The bucket of the value that `per_mille` of 1000 do not exceed (nearest rank); `None` without values.
    pub fn quantile(&self, per_mille: u64) -> Option<Bucket> {
        let count = u128::from(self.count_below(u64::MAX));
        let rank = (count * u128::from(per_mille.min(1000))).div_ceil(1000);
        let mut seen = 0;
        self.buckets().find(|bucket| {
            seen += u128::from(bucket.count);
            seen >= rank
        })
    }
}
