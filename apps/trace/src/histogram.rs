//! Latency histograms with a bounded relative error.
//!
//! The buckets are log-linear, as in HdrHistogram: each power of two is divided into 64 equal parts, so the
//! middle of a bucket is within 0.8 % of all its values. (The crate `hdrhistogram` needs `std`.) All
//! histograms have the same buckets, so merging them loses nothing.

use alloc::boxed::Box;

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

/// The buckets of one power of two.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Octave {
    counts: [u64; PARTS],
    /// Each octave has its own, so that frequent latencies do not displace rare ones.
    exemplar: Option<Exemplar>,
}

/// The latencies of one operation. It allocates 544 bytes when a power of two first occurs. Counts saturate,
/// because those of other nodes can be arbitrary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    octaves: Box<[Option<Box<Octave>>; BUCKETS / PARTS]>,
    sum_nanos: u128,
}

impl Default for Histogram {
    fn default() -> Histogram {
        Histogram { octaves: Box::new([const { None }; BUCKETS / PARTS]), sum_nanos: 0 }
    }
}

impl Histogram {
    /// The memory of a histogram whose longest latency is a thousand times its shortest.
    pub const USUAL_BYTES: usize = 11 * size_of::<Octave>();

    /// Counts a latency. Pass its trace if that is kept.
    #[inline(always)]
    pub fn record(&mut self, latency: Duration, trace: Option<TraceId>) {
        self.record_times(latency, 1);
        if let Some(trace_id) = trace {
            self.keep(Exemplar { trace_id, latency });
        }
    }

    #[inline(always)]
    pub(crate) fn record_times(&mut self, latency: Duration, times: u64) {
        self.add(bucket_of(latency), times);
        self.sum_nanos =
            self.sum_nanos.wrapping_add(u128::from(latency.as_nanos()) * u128::from(times));
    }

    /// Counts latencies, and returns their sum in nanoseconds.
    pub(crate) fn record_all(&mut self, latencies: &[Duration]) -> u128 {
        let mut sum_nanos = 0;
        for latency in latencies {
            self.add(bucket_of(*latency), 1);
            sum_nanos += u128::from(latency.as_nanos());
        }
        self.sum_nanos = self.sum_nanos.wrapping_add(sum_nanos);
        sum_nanos
    }

    #[inline(always)]
    fn add(&mut self, bucket: usize, more: u64) {
        let count =
            &mut self.octaves[bucket / PARTS].get_or_insert_with(new_octave).counts[bucket % PARTS];
        *count = count.saturating_add(more);
    }

    /// Adds the latencies of another histogram.
    pub fn merge(&mut self, other: &Histogram) {
        other.buckets().for_each(|bucket| self.add(bucket_of(bucket.low), bucket.count));
        self.sum_nanos = self.sum_nanos.saturating_add(other.sum_nanos);
        other.exemplars().for_each(|exemplar| self.keep(exemplar));
    }

    /// The number of latencies.
    pub fn count(&self) -> u64 {
        self.count_below(Duration::from_nanos(u64::MAX))
    }

    /// The number of latencies below a bound, which must be a power of two in nanoseconds.
    pub fn count_below(&self, bound: Duration) -> u64 {
        let octaves = self.octaves.iter().take((bucket_of(bound) + 1) / PARTS).flatten();
        octaves.flat_map(|octave| &octave.counts).copied().fold(0, u64::saturating_add)
    }

    /// Its memory in bytes.
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.octaves) + self.octaves.iter().flatten().count() * size_of::<Octave>()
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
        let mut next = 0;
        core::iter::from_fn(move || self.next_bucket(&mut next))
    }

    /// The first bucket from `next` on that is not empty; advances `next` past it.
    #[inline(never)]
    fn next_bucket(&self, next: &mut usize) -> Option<LatencyBucket> {
        loop {
            let (index, octave) = (*next, self.octaves.get(*next / PARTS)?);
            *next += if octave.is_some() { 1 } else { PARTS };
            if let Some(count @ 1..) = octave.as_ref().map(|octave| octave.counts[index % PARTS]) {
                let [low, high] =
                    [start_nanos(index), start_nanos(index + 1) - 1].map(Duration::from_nanos);
                return Some(LatencyBucket { low, high, count });
            }
        }
    }

    /// The exemplars, in ascending order of latency.
    pub fn exemplars(&self) -> impl Iterator<Item = Exemplar> {
        self.octaves.iter().filter_map(|octave| octave.as_ref()?.exemplar)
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
    /// If it is truncated, or contains an unknown or empty bucket, or an invalid trace ID.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Histogram, DecodeError> {
        let mut histogram = Histogram { sum_nanos: reader.u128()?, ..Histogram::default() };
        for _ in 0..reader.u16()? {
            let index = usize::from(reader.u16()?);
            match (index, reader.u64()?) {
                (BUCKETS.., _) | (_, 0) => return Err(DecodeError),
                (_, count) => histogram.add(index, count),
            }
        }
        for _ in 0..reader.u8()? {
            let trace_id = TraceId(reader.u128()?.try_into().map_err(|_| DecodeError)?);
            histogram.keep(Exemplar { trace_id, latency: Duration::from_nanos(reader.u64()?) });
        }
        Ok(histogram)
    }

    pub(crate) fn keep(&mut self, exemplar: Exemplar) {
        self.octaves[bucket_of(exemplar.latency) / PARTS].get_or_insert_with(new_octave).exemplar =
            Some(exemplar);
    }
}

#[cold]
fn new_octave() -> Box<Octave> {
    Box::new(Octave { counts: [0; PARTS], exemplar: None })
}

#[inline(always)]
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
