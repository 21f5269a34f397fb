//! A small histogram for things that may take seconds.

/// The upper bound of the first bucket in nanoseconds. Each further bound is twice the one before.
const FIRST_NS: u64 = 1_000_000;
/// The number of buckets with a bound. The last one ends at 8.192 s.
const BOUNDED: usize = 14;

/// Durations in buckets from a millisecond to eight seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Durations {
    /// Number of durations in each bucket, and of longer ones.
    buckets: [u64; BOUNDED + 1],
    sum_ns: u64,
}

impl Durations {
    /// Counts a duration.
    #[inline]
    pub fn record(&mut self, nanos: u64) {
        let bucket = (nanos.saturating_sub(1) / FIRST_NS).checked_ilog2().map_or(0, |log| log + 1);
        self.buckets[BOUNDED.min(bucket as usize)] += 1;
        self.sum_ns = self.sum_ns.saturating_add(nanos);
    }

    /// Number of durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Sum of all durations in nanoseconds.
    pub fn sum_ns(&self) -> u64 {
        self.sum_ns
    }

    /// The upper bound of each bucket in nanoseconds, and the number of durations up to it.
    pub fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        (0..BOUNDED).map(|last| (FIRST_NS << last, self.buckets[..=last].iter().sum()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound() {
        let bounds = Vec::from_iter(Durations::default().cumulative().map(|(bound, _)| bound));
        for nanos in bounds.iter().flat_map(|it| [it - 1, *it, it + 1]).chain([0, u64::MAX]) {
            let mut durations = Durations::default();
            durations.record(nanos);
            assert!(
                durations.cumulative().all(|(bound, count)| count == u64::from(nanos <= bound))
            );
            assert_eq!((durations.count(), durations.sum_ns()), (1, nanos));
        }
    }
}
