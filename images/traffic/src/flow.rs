//! Counts the flows of a processor, and sums each of them up for reports.

use base::Instant;
use netio::{FlowKey, FlowMetadata, FlowTable};

/// The median, in thousandths.
pub(crate) const P50: u64 = 500;
/// The 99th percentile, in thousandths.
pub(crate) const P99: u64 = 990;

/// Counts a frame for its flow, and as a reply to the flow in the other direction.
#[inline]
pub fn note_flow(table: &mut FlowTable, flow: Option<&FlowKey>, bytes: usize, now: Instant) {
    if let Some(flow) = flow {
        table.record(flow, bytes, now.as_nanos());
        table.note_answer(flow, now.as_nanos());
    }
}

/// What reports show of a flow. Times are in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    pub(crate) processor: usize,
    pub(crate) key: FlowKey,
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    pub(crate) last_seen: u64,
    pub(crate) answer_p50: Option<u64>,
    pub(crate) answer_p99: Option<u64>,
}

impl Flow {
    /// A flow of the processor with this number.
    pub fn new(processor: usize, flow: &FlowMetadata) -> Flow {
        Flow {
            processor,
            key: flow.key,
            packets: flow.packets,
            bytes: flow.bytes,
            last_seen: flow.last_seen_ns,
            answer_p50: flow.latency.percentile_ns(P50),
            answer_p99: flow.latency.percentile_ns(P99),
        }
    }

    /// Whether it has not expired. A processor without traffic has no timer to notice that.
    pub fn is_active(&self, now: Instant) -> bool {
        now.as_nanos().saturating_sub(self.last_seen) < netio::limits::FLOW_IDLE_NS
    }
}
