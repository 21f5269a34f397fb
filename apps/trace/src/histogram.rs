//! The latency histograms of operations, with exemplars.
//!
//! Each power of two has 64 buckets, so the middle of a bucket is within 0.8 % of all its values. All
//! histograms have the same buckets, so merging them loses nothing.

use alloc::boxed::Box;

use base::Duration;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::TRACE_LATENCY_MAX_NANOS;

use crate::TraceId;

const PARTS: usize = 64;
const OCTAVES: usize = (TRACE_LATENCY_MAX_NANOS / PARTS as u64).ilog2() as usize + 2;
const _: () = assert!(Counts::MAX == TRACE_LATENCY_MAX_NANOS);

type Counts = histogram::Histogram<LazyOctave, OCTAVES>;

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

#[derive(Clone, PartialEq, Eq, Debug)]
struct LazyOctave(Option<Box<Octave>>);

impl histogram::Octave for LazyOctave {
    const PARTS: usize = PARTS;

    #[inline(always)]
    fn add(&mut self, part: usize, more: u64) {
        let count = &mut self.0.get_or_insert_with(new_octave).counts[part];
        *count = count.saturating_add(more);
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.0.as_ref().map_or(&[][..], |octave| &octave.counts).iter().copied()
    }
}

/// The latencies of one operation. It allocates 544 bytes when a power of two first occurs. Counts saturate,
/// because those of other nodes can be arbitrary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    counts: Box<Counts>,
    sum_nanos: u128,
}

impl Default for Histogram {
    fn default() -> Histogram {
        let counts = Box::new(histogram::Histogram([const { LazyOctave(None) }; OCTAVES]));
        Histogram { counts, sum_nanos: 0 }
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
        self.counts.record(latency.as_nanos(), times);
        self.sum_nanos =
            self.sum_nanos.wrapping_add(u128::from(latency.as_nanos()) * u128::from(times));
    }

    /// Counts latencies, and returns their sum in nanoseconds.
    pub(crate) fn record_all(&mut self, latencies: &[Duration]) -> u128 {
        let mut sum_nanos = 0;
        for latency in latencies {
            self.counts.record(latency.as_nanos(), 1);
            sum_nanos += u128::from(latency.as_nanos());
        }
        self.sum_nanos = self.sum_nanos.wrapping_add(sum_nanos);
        sum_nanos
    }

    /// Adds the latencies of another histogram.
    pub fn merge(&mut self, other: &Histogram) {
        other.counts.buckets().for_each(|bucket| self.counts.record(bucket.low, bucket.count));
        self.sum_nanos = self.sum_nanos.saturating_add(other.sum_nanos);
        other.exemplars().for_each(|exemplar| self.keep(exemplar));
    }

    /// The number of latencies.
    pub fn count(&self) -> u64 {
        self.count_below(Duration::from_nanos(u64::MAX))
    }

    /// The number of latencies below a bound, which must be a power of two in nanoseconds.
    pub fn count_below(&self, bound: Duration) -> u64 {
        self.counts.count_below(bound.as_nanos())
    }

    /// Its memory in bytes.
    pub fn bytes(&self) -> usize {
        let octaves = self.counts.0.iter().filter(|octave| octave.0.is_some());
        size_of::<Counts>() + octaves.count() * size_of::<Octave>()
    }

    /// The exact sum of all latencies in nanoseconds.
    pub fn sum_nanos(&self) -> u128 {
        self.sum_nanos
    }

    /// The latency that this many thousandths of all do not exceed (nearest rank): 999 gives p99.9. `None` if
    /// the histogram is empty.
    pub fn quantile(&self, thousandths: u16) -> Option<Duration> {
        let bucket = self.counts.quantile(thousandths.into())?;
        Some(Duration::from_nanos(bucket.low.midpoint(bucket.high)))
    }

    /// The buckets that are not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = LatencyBucket> {
        self.counts.buckets().map(|bucket| LatencyBucket {
            low: Duration::from_nanos(bucket.low),
            high: Duration::from_nanos(bucket.high),
            count: bucket.count,
        })
    }

    /// The exemplars, in ascending order of latency.
    pub fn exemplars(&self) -> impl Iterator<Item = Exemplar> {
        self.counts.0.iter().filter_map(|octave| octave.0.as_ref()?.exemplar)
    }

    /// Encodes the histogram for another node. Empty buckets take no space.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.u128(self.sum_nanos).u16(self.buckets().count() as u16);
        for bucket in self.counts.buckets() {
            writer.u16(Counts::index(bucket.low) as u16).u64(bucket.count);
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
                (Counts::BUCKETS.., _) | (_, 0) => return Err(DecodeError),
                (_, count) => histogram.counts.record(Counts::low(index), count),
            }
        }
        for _ in 0..reader.u8()? {
            let trace_id = TraceId(reader.u128()?.try_into().map_err(|_| DecodeError)?);
            histogram.keep(Exemplar { trace_id, latency: Duration::from_nanos(reader.u64()?) });
        }
        Ok(histogram)
    }

    pub(crate) fn keep(&mut self, exemplar: Exemplar) {
        let octave = &mut self.counts.0[Counts::index(exemplar.latency.as_nanos()) / PARTS];
        octave.0.get_or_insert_with(new_octave).exemplar = Some(exemplar);
    }
}

#[cold]
fn new_octave() -> Box<Octave> {
    Box::new(Octave { counts: [0; PARTS], exemplar: None })
}
