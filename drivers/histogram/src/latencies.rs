//! Latencies in the forms that operators need.

use crate::LatencyHistogram;

/// The upper bounds of the buckets of histograms in nanoseconds. They end at half a second, because that long
/// without heartbeats leads to an election.
const BUCKETS_NS: [u64; 8] =
    [100_000, 500_000, 1_000_000, 5_000_000, 10_000_000, 50_000_000, 100_000_000, 500_000_000];

/// Latencies as quantiles of this node, and in fixed buckets, which can be added up over nodes. The
/// decimal bounds of those fall inside log-linear buckets, so they need counters of their own.
#[derive(Debug, Default)]
pub struct Latencies {
    quantiles: LatencyHistogram,
    /// Number of latencies in each bucket, and of longer ones.
    buckets: [u64; BUCKETS_NS.len() + 1],
    sum_ns: u64,
}

impl Latencies {
    /// Starts without any.
    pub const fn new() -> Latencies {
        let buckets = [0; BUCKETS_NS.len() + 1];
        Latencies { quantiles: LatencyHistogram::new(), buckets, sum_ns: 0 }
    }

    /// Counts a latency.
    #[inline]
    pub fn record(&mut self, nanos: u64) {
        self.quantiles.record(nanos);
        let bucket = BUCKETS_NS.iter().position(|bound| nanos <= *bound);
        self.buckets[bucket.unwrap_or(BUCKETS_NS.len())] += 1;
        self.sum_ns = self.sum_ns.saturating_add(nanos);
    }

    /// The latencies for quantiles.
    pub fn quantiles(&self) -> &LatencyHistogram {
        &self.quantiles
    }

    /// Number of latencies.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Sum of all latencies in nanoseconds.
    pub fn sum_ns(&self) -> u64 {
        self.sum_ns
    }

    /// The upper bound of each bucket in nanoseconds, and the number of latencies up to it.
    pub fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        let counts = self.buckets.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum)
        });
        BUCKETS_NS.into_iter().zip(counts)
    }
}
