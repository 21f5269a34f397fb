//! A small latency histogram that never allocates, for the packet path.

use crate::{Histogram, Octave};

type Counts = Histogram<[u32; 4], 32>;

impl<const PARTS: usize> Octave for [u32; PARTS] {
    const PARTS: usize = PARTS;

    #[inline(always)]
    fn add(&mut self, part: usize, count: u64) {
        self[part] = self[part].saturating_add(count.try_into().unwrap_or(u32::MAX));
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.iter().copied().map(u64::from)
    }
}

/// A histogram of latencies from 0 to 8.6 s; longer ones are counted in the last bucket.
///
/// It is exact below 4 ns. Above, the width of a bucket is at most a quarter of its lowest value, so a
/// percentile is never too low and at most 25 % too high.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LatencyHistogram {
    counts: Counts,
    max_ns: u64,
}

impl Default for LatencyHistogram {
    fn default() -> LatencyHistogram {
        LatencyHistogram::new()
    }
}

impl LatencyHistogram {
    /// An empty histogram.
    pub const fn new() -> LatencyHistogram {
        LatencyHistogram { counts: Histogram([[0; _]; _]), max_ns: 0 }
    }

    /// Counts a latency of `nanos` nanoseconds. A bucket saturates at 2^32 - 1.
    #[inline]
    pub fn record(&mut self, nanos: u64) {
        self.counts.record(nanos, 1);
        self.max_ns = self.max_ns.max(nanos);
    }

    /// The number of values.
    pub fn count(&self) -> u64 {
        self.counts.count_below(u64::MAX)
    }

    /// The highest value, exact.
    pub fn max_ns(&self) -> u64 {
        self.max_ns
    }

    /// The latency that `per_mille` of 1000 values do not exceed (500 is the median, 999 is p99.9), in
    /// nanoseconds; `None` if the histogram is empty. See the type for the error. Values above 1000 count as
    /// 1000.
    pub fn percentile_ns(&self, per_mille: u64) -> Option<u64> {
        let high = self.counts.quantile(per_mille)?.high;
        // No result exceeds the highest value, which is exact. The last bucket has no other upper edge.
        Some(if high == Counts::MAX { self.max_ns } else { high.min(self.max_ns) })
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn buckets_follow_one_another_without_a_gap() {
        for bucket in 0..Counts::BUCKETS {
            assert_eq!(Counts::index(Counts::low(bucket + 1) - 1), bucket);
            let next = (bucket + 1).min(Counts::BUCKETS - 1);
            assert_eq!(Counts::index(Counts::low(bucket + 1)), next);
        }
        assert_eq!(Counts::MAX, (1 << 33) - 1);
    }

    #[test]
    fn an_empty_one_has_no_percentile_and_the_longest_is_exact() {
        let mut histogram = LatencyHistogram::new();
        assert_eq!(histogram.percentile_ns(500), None);
        histogram.record(u64::MAX);
        assert_eq!(histogram.percentile_ns(0), Some(u64::MAX));
        histogram.record(1_000);
        assert_eq!(histogram.percentile_ns(1000), Some(u64::MAX));
        assert_eq!((histogram.count(), histogram.max_ns()), (2, u64::MAX));
    }

    proptest! {
        #[test]
        fn percentiles_are_never_too_low_and_at_most_a_quarter_too_high(
            mut spans in proptest::collection::vec((0..=33_u32, any::<u64>()), 1..200),
            per_mille in 0..=1000_u64,
        ) {
            let mut spans: Vec<u64> =
                spans.drain(..).map(|(bits, random)| random & ((1 << bits) - 1)).collect();
            let mut histogram = LatencyHistogram::new();
            spans.iter().for_each(|&span| histogram.record(span));
            spans.sort_unstable();
            let rank = (spans.len() * per_mille as usize).div_ceil(1000).max(1);
            let (exact, found) = (spans[rank - 1], histogram.percentile_ns(per_mille).unwrap());
            prop_assert!(exact <= found && found - exact <= exact / 4, "{} for {}", found, exact);
        }
    }
}
