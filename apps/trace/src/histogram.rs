//! Latency histograms with a bounded relative error.
//!
//! The buckets are log-linear, as in HdrHistogram: each power of two is divided into 64 equal parts, so the
//! middle of a bucket is within 0.8 % of all its values. (The crate `hdrhistogram` needs `std`.) All
//! histograms have the same buckets, so merging them loses nothing.

use alloc::boxed::Box;
use alloc::vec;

use base::Duration;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::TRACE_LATENCY_MAX_NANOS;

use crate::TraceId;

const PARTS: usize = 64;
const BUCKETS: usize = bucket_of(Duration::from_nanos(TRACE_LATENCY_MAX_NANOS)) + 1;

/// A range of latencies, and how often they occurred.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LatencyBucket {
    /// The shortest latency in the range.
    pub low: Duration,
    /// The longest latency in the range.
    pub high: Duration,
    /// The number of latencies.
    pub count: u64,
}

/// A kept trace as an example of its latency.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Exemplar {
    /// The trace.
    pub trace_id: TraceId,
    /// Its latency.
    pub latency: Duration,
}

/// The latencies of one operation. It allocates 19 KiB when it is created, and nothing later. Counts
/// saturate, because those of other nodes can be arbitrary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    counts: Box<[u64]>,
    /// The latest exemplar for each power of two, so that frequent latencies do not displace rare ones.
    exemplars: Box<[Option<Exemplar>]>,
    sum_nanos: u128,
}

impl Default for Histogram {
    fn default() -> Histogram {
        let exemplars = vec![None; BUCKETS.div_ceil(PARTS)].into();
        Histogram { counts: vec![0; BUCKETS].into(), exemplars, sum_nanos: 0 }
    }
}

impl Histogram {
    /// Counts a latency. Pass its trace if that is kept.
    pub fn record(&mut self, latency: Duration, trace: Option<TraceId>) {
        let count = &mut self.counts[bucket_of(latency)];
        *count = count.saturating_add(1);
        self.sum_nanos = self.sum_nanos.saturating_add(latency.as_nanos().into());
        if let Some(trace_id) = trace {
            self.keep(Exemplar { trace_id, latency });
        }
    }

    /// Adds the latencies of another histogram.
    pub fn merge(&mut self, other: &Histogram) {
        for (ours, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *ours = ours.saturating_add(*theirs);
        }
        self.sum_nanos = self.sum_nanos.saturating_add(other.sum_nanos);
        other.exemplars().for_each(|exemplar| self.keep(exemplar));
    }

    /// The number of latencies.
    pub fn count(&self) -> u64 {
        self.counts.iter().copied().fold(0, u64::saturating_add)
    }

    /// The exact sum of all latencies in nanoseconds.
    pub fn sum_nanos(&self) -> u128 {
        self.sum_nanos
    }

    /// The latency that this many thousandths of all do not exceed (nearest rank): 999 gives p99.9. `None` if
    /// the histogram is empty.
    pub fn quantile(&self, thousandths: u16) -> Option<Duration> {
        let rank = (u128::from(self.count()) * u128::from(thousandths.min(1_000))).div_ceil(1_000);
        let mut seen = 0;
        let bucket = self.buckets().find(|bucket| {
            seen += u128::from(bucket.count);
            seen >= rank
        })?;
        Some(Duration::from_nanos(bucket.low.as_nanos().midpoint(bucket.high.as_nanos())))
    }

    /// The buckets that are not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = LatencyBucket> {
        self.counts.iter().enumerate().filter(|(_, count)| **count > 0).map(|(index, count)| {
            let low = Duration::from_nanos(start_nanos(index));
            let high = Duration::from_nanos(start_nanos(index + 1) - 1);
            LatencyBucket { low, high, count: *count }
        })
    }

    /// The exemplars, in ascending order of latency.
    pub fn exemplars(&self) -> impl Iterator<Item = Exemplar> {
        self.exemplars.iter().flatten().copied()
    }

    /// Encodes the histogram for another node. Empty buckets take no space.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.u128(self.sum_nanos).u16(self.buckets().count() as u16);
        for bucket in self.buckets() {
            writer.u16(bucket_of(bucket.low) as u16).u64(bucket.count);
        }
        writer.u8(self.exemplars().count() as u8);
        for exemplar in self.exemplars() {
            writer.u128(exemplar.trace_id.0.get()).u64(exemplar.latency.as_nanos());
        }
    }

    /// Decodes the result of [`Histogram::encode`].
    ///
    /// # Errors
    /// If it is truncated, or contains an unknown bucket or an invalid trace ID.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Histogram, DecodeError> {
        let mut histogram = Histogram { sum_nanos: reader.u128()?, ..Histogram::default() };
        for _ in 0..reader.u16()? {
            let index = usize::from(reader.u16()?);
            *histogram.counts.get_mut(index).ok_or(DecodeError)? = reader.u64()?;
        }
        for _ in 0..reader.u8()? {
            let trace_id = TraceId(reader.u128()?.try_into().map_err(|_| DecodeError)?);
            histogram.keep(Exemplar { trace_id, latency: Duration::from_nanos(reader.u64()?) });
        }
        Ok(histogram)
    }

    fn keep(&mut self, exemplar: Exemplar) {
        self.exemplars[bucket_of(exemplar.latency) / PARTS] = Some(exemplar);
    }
}

const fn bucket_of(latency: Duration) -> usize {
    let nanos = latency.as_nanos();
    let nanos = if nanos > TRACE_LATENCY_MAX_NANOS { TRACE_LATENCY_MAX_NANOS } else { nanos };
    let shift = (nanos | PARTS as u64).ilog2() - PARTS.ilog2();
    shift as usize * PARTS + (nanos >> shift) as usize
}

fn start_nanos(bucket: usize) -> u64 {
    let shift = (bucket / PARTS).saturating_sub(1);
    ((bucket - shift * PARTS) as u64) << shift
}
