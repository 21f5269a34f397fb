//! Observes the node, and makes spans of what it sees.
//!
//! Nothing on the path of a request builds a span. The node that receives a request keeps one record of it,
//! and every node notes a [`Mark`] when a *batch* of entries passes from one component to the next. If the
//! trace is kept, because it was sampled or afterwards because of a trigger, each node turns its marks into
//! spans.
//!
//! `requests` follows the requests of this node's clients, `keep` tells the other nodes about them, `entries`
//! and `decisions` make the spans of Raft and of Byzantine consensus, and `activities` those of
//! elections and snapshots. The service `trace` shows and exports the result.
//!
//! The node's other signals are here too: its [`LogBuffer`], and the [`Page`] on which parts write metrics.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod activities;
mod context;
pub mod conventions;
mod decisions;
mod entries;
mod envelope;
mod failures;
mod host_time;
mod http;
mod keep;
mod labels;
mod log_buffer;
mod machine;
mod marks;
mod page;
mod replication;
mod requests;
mod settings;
mod shortages;
mod stages;
mod work;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{RefCell, RefMut};
use core::fmt;

use base::{ClusterId, Instant, NodeId, limits};
use trace::otlp::Source;
use trace::{Capacity, ClusterClock, Policy, Ring, SpanHandle, Tracer};
use wire::ServiceId;

pub use activities::{Activity, Logs};
pub use context::{CONTEXT_COMMAND, context_fields, parse_context};
pub use failures::Failures;
pub use keep::KEEP;
pub use labels::{Label, ProgramCall};
pub use log_buffer::{Line, LogBuffer};
pub use machine::MachineReport;
use marks::Mark;
pub use page::{Family, Format, Page, Seconds};
pub use settings::{Collector, Sampling, Tracing};
pub use shortages::Shortages;

pub use marks::Step;
pub use requests::{HTTP, ROUTINE_HTTP, SHELL, decision};

/// Identifies the messages of tracing.
pub const MESSAGES: ServiceId = ServiceId::new(5);
/// The version of the cluster from which all members understand them.
pub const VERSION: u32 = 2;

/// What a real machine offers for observing the node. No decision of consensus or of the store depends on it.
#[derive(Clone, Copy, Debug)]
pub struct Instruments {
    /// Reads the node's clock. Without it, all events of one iteration of the event loop have the same time.
    pub clock: fn() -> Instant,
    /// Fills in the return addresses of the callers, innermost first, and returns their number.
    pub backtrace: fn(&mut [u64]) -> usize,
}

/// A reduced budget still has room for several of the longest spans.
const STORE_MIN_BYTES: usize = 8 * limits::TRACE_SPAN_MAX_BYTES;
/// A reduced budget keeps half of the marks.
const MARKS_MIN_BYTES: usize = 48 * 1_024;

/// The memory of tracing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceBudget {
    /// For the node's own spans and histograms.
    pub tracer: Capacity,
    marks_bytes: usize,
    /// The number of log entries that can be followed at once.
    watches: usize,
    /// For the spans of applications.
    pub imported_bytes: usize,
}

impl TraceBudget {
    /// For a processor that only opens spans, and [hands them over](Tracer::hand_over).
    pub const OPENING: TraceBudget = TraceBudget {
        tracer: Capacity { live_spans: 1, histograms: 0, recorder_bytes: 0, store_bytes: 0 },
        marks_bytes: 0,
        watches: 0,
        imported_bytes: 0,
    };

    /// The budget of the smallest node, times `scale`.
    pub fn new(scale: usize) -> TraceBudget {
        let kib = 1_024 * scale;
        let slowly = scale.div_ceil(2);
        let tracer = Capacity {
            live_spans: limits::TRACE_LIVE_SPANS_MIN * slowly,
            histograms: 32 * slowly,
            recorder_bytes: 64 * kib,
            store_bytes: 240 * kib,
        };
        TraceBudget {
            tracer,
            marks_bytes: 96 * kib,
            watches: 256 * scale,
            imported_bytes: 96 * kib,
        }
    }

    /// This budget with up to `bytes` less. It keeps fewer finished spans, and then fewer marks.
    pub fn reduced_by(mut self, mut bytes: usize) -> TraceBudget {
        for (part, min) in [
            (&mut self.tracer.store_bytes, STORE_MIN_BYTES),
            (&mut self.marks_bytes, MARKS_MIN_BYTES),
        ] {
            let ceded = bytes.min(part.saturating_sub(min));
            *part -= ceded;
            bytes -= ceded;
        }
        self
    }

    /// The whole budget.
    pub fn bytes(&self) -> usize {
        self.tracer.bytes()
            + self.marks_bytes
            + self.watches * size_of::<entries::Watch>()
            + self.imported_bytes
    }
}

/// What telemetry has ignored or given up.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// Invalid `traceparent`, `tracestate` and `baggage` headers.
    pub invalid_headers: [u64; 3],
    /// Traces for which this node could not make all of its spans.
    pub incomplete: u64,
    /// The time from the end of the last kept request until its spans on this node were stored.
    pub store_delay: base::Duration,
}

/// The tracer of a node, and the observations from which spans are made.
pub struct Telemetry {
    /// Samples and stores spans.
    pub tracer: Tracer,
    /// What it has ignored or given up.
    pub counts: Counts,
    /// Log lines for the exporter, if there is one.
    pub logs: Option<Logs>,
    /// The other nodes, in ascending order.
    pub peers: Vec<NodeId>,
    /// Whether all of them understand the messages of tracing.
    pub may_send: bool,
    /// What the containers and the mesh tell each other. The former add and remove them.
    pub calls: Vec<ProgramCall>,
    id: NodeId,
    /// The number of starts of this node.
    epoch: u64,
    sampling: Sampling,
    instruments: Option<Instruments>,
    /// The start of the current iteration of the event loop.
    pub iteration: Instant,
    marks: Ring<Mark>,
    /// When a frame last had to wait for the NIC.
    last_queued: Instant,
    /// Requests that end when their replies are sent.
    answered: [SpanHandle; requests::ANSWERED_MAX],
    answered_count: usize,
    /// Requests of this iteration that are stored, but not yet the spans below them.
    stored: Vec<trace::Kept>,
    http: http::HttpRequests,
    /// The sampled writes in progress, by ascending sequence number.
    sampled_writes: VecDeque<(u64, SpanHandle)>,
    /// For each of them, the bit of its sequence number modulo 64. It saves most searches.
    sampled_bits: u64,
    /// Sampled writes that other nodes have forwarded in this iteration, by their key.
    forwarded: Vec<(u32, stages::Origin)>,
    watches: entries::Watches,
    decisions: decisions::Awaited,
    replication: replication::Replication,
    activities: activities::Activities,
    host_time: host_time::HostTime,
    /// Messages for one node, or for all others.
    outbox: VecDeque<(Option<NodeId>, Vec<u8>)>,
}

/// A shared handle to the node's [`Telemetry`], which every component can hold. Telemetry calls nobody, so it
/// is never borrowed twice.
#[derive(Clone)]
pub struct Probe(Rc<RefCell<Telemetry>>);

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Probe")
    }
}

impl Probe {
    /// Starts to observe a node. `wall_ms` is the time at `now`, in milliseconds since 1970.
    pub fn new(
        (cluster, id): (ClusterId, NodeId),
        settings: &Tracing,
        budget: &TraceBudget,
        instruments: Option<Instruments>,
        seed: u64,
        wall_ms: u64,
        now: Instant,
    ) -> Probe {
        let sampling = settings.sampling;
        let clock = ClusterClock::new(id, wall_ms.saturating_mul(1_000_000), now);
        let policy = sampling.0.unwrap_or(Policy::ALL);
        Probe(Rc::new(RefCell::new(Telemetry {
            tracer: Tracer::new(Source::of_node(cluster, id), clock, budget.tracer, policy, seed),
            counts: Counts::default(),
            logs: settings.collector.is_some().then(Logs::default),
            peers: Vec::new(),
            may_send: false,
            id,
            epoch: 0,
            sampling,
            instruments,
            iteration: now,
            marks: Ring::with_bytes(budget.marks_bytes),
            last_queued: Instant::ORIGIN,
            answered: [SpanHandle::NONE; requests::ANSWERED_MAX],
            answered_count: 0,
            stored: Vec::new(),
            http: http::HttpRequests::new(budget.tracer.live_spans),
            calls: Vec::new(),
            sampled_writes: VecDeque::new(),
            sampled_bits: 0,
            forwarded: Vec::new(),
            watches: entries::Watches::new(budget.watches),
            decisions: Default::default(),
            replication: Default::default(),
            activities: Default::default(),
            host_time: Default::default(),
            outbox: VecDeque::new(),
        })))
    }

    /// The telemetry. Do not keep it across calls into other components.
    #[inline(always)]
    pub fn get(&self) -> RefMut<'_, Telemetry> {
        self.0.borrow_mut()
    }
}

impl Telemetry {
    /// An iteration of the event loop starts, or continues at a later time.
    pub fn begin_iteration(&mut self, now: Instant) {
        self.iteration = now;
    }

    /// The replies of this iteration are sent: ends their requests, and makes the spans of those that are
    /// kept.
    pub fn end_iteration(&mut self) {
        self.forwarded.clear();
        self.end_answered();
        self.sweep();
    }

    /// When [`Telemetry::end_iteration`] or [`Telemetry::poll_time_request`] has work to do.
    pub fn poll_timeout(&self) -> Option<Instant> {
        Instant::earliest([self.watches.poll_timeout(), self.time_request_due()])
    }

    /// The next message, and its recipient unless it is for all other nodes.
    pub fn poll_message(&mut self) -> Option<(Option<NodeId>, Vec<u8>)> {
        self.outbox.pop_front()
    }

    /// Sets the number of starts of this node.
    pub fn set_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
    }

    /// Sets the nodes that are told of kept traces.
    pub fn set_peers(&mut self, nodes: &BTreeSet<NodeId>) {
        self.peers = nodes.iter().copied().filter(|node| *node != self.id).collect();
    }

    /// Which requests are sampled.
    pub fn sampling(&self) -> Sampling {
        self.sampling
    }

    /// Changes which requests are sampled.
    pub fn set_sampling(&mut self, sampling: Sampling) {
        self.sampling = sampling;
        self.tracer.set_policy(sampling.0.unwrap_or(Policy::ALL));
    }

    /// The time from which the flight recorder is complete.
    pub fn recorded_since(&self) -> Instant {
        self.tracer
            .recorded_since()
            .max(self.marks.oldest_if_full().map(|mark| mark.at))
            .unwrap_or_default()
    }

    /// Whether tracing is on.
    #[inline(always)]
    pub fn is_on(&self) -> bool {
        self.sampling.0.is_some()
    }

    /// The time, as precisely as it is known.
    pub fn now(&self) -> Instant {
        self.instruments.map_or(self.iteration, |instruments| (instruments.clock)())
    }
}
