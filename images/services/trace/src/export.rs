//! Decides what the node exports next of its own. A batch leaves when it is full or old.

use base::{Duration, Instant};
use service::{CollectMetrics, Effect, Ticket};
use telemetry::Collector;
use trace::otlp::{self, Body, Encoding, Signal};

use super::TraceService;
use super::upload::{Upload, Uploader};

/// A queue is sent without delay once it has this many spans or lines.
const FULL_SPANS: usize = 128;
/// The most that one batch of spans takes from the store.
const BATCH_BYTES: usize = 48 * 1024;
/// JSON is about this many times as long as protobuf.
const JSON_FACTOR: usize = 3;
/// How long a span or a log line waits for others.
const LINGER: Duration = Duration::from_millis(500);
const METRICS_FIRST: Instant = Instant::from_millis(2_000);
const METRICS_EVERY: Duration = Duration::from_secs(15);

/// A source of batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Queue {
    Spans,
    Logs,
    Metrics,
}

/// The queue that is due first.
struct NextQueue {
    queue: Queue,
    due: Instant,
}

/// The items of a signal that have not reached the collector.
#[derive(Default)]
pub(super) struct Backlog {
    /// The items that wait, or are being sent.
    pub(super) queued: u64,
    /// The items that were dropped before they were sent.
    pub(super) dropped: u64,
}

pub(super) struct Exporter {
    pub(super) uploader: Uploader,
    /// When a batch was last taken from [`Queue::Spans`] and from [`Queue::Logs`].
    taken: [Instant; 2],
    metrics_at: Instant,
    /// The start time in exported metrics, from their first export on.
    started_unix_nanos: Option<u64>,
}

impl Exporter {
    pub(super) fn new(collector: Collector, encoding: Encoding, seed: u64) -> Exporter {
        let uploader = Uploader::new(collector, encoding, seed);
        Exporter {
            uploader,
            taken: [Instant::ORIGIN; 2],
            metrics_at: METRICS_FIRST,
            started_unix_nanos: None,
        }
    }

    fn upload(&mut self, signal: Signal, batch: &[u8], items: u64, now: Instant) {
        let mut body = Body::default();
        match self.uploader.encoding {
            Encoding::Protobuf => body.push(batch),
            Encoding::Json => body.push(otlp::to_json(signal, batch).as_bytes()),
        }
        self.uploader.push_own(Upload::new(None, signal, items, body), now);
    }
}

impl TraceService {
    /// The queue that is due first, and when. Full ones take turns. One batch is sent at a time.
    fn next_queue(&self) -> Option<NextQueue> {
        let exporter = self.exporter.as_ref()?;
        let ready_at = exporter.uploader.own_ready_at()?;
        let telemetry = self.probe.get();
        let lines = telemetry.logs.as_ref().map_or(0, |logs| logs.queued as usize);
        let mut next = NextQueue { queue: Queue::Metrics, due: exporter.metrics_at };
        for (queue, length) in
            [(Queue::Spans, telemetry.tracer.store.queued()), (Queue::Logs, lines)]
        {
            let due = exporter.taken[queue as usize]
                + if length < FULL_SPANS { LINGER } else { Duration::ZERO };
            if length > 0 && due < next.due {
                next = NextQueue { queue, due };
            }
        }
        Some(NextQueue { due: next.due.max(ready_at), ..next })
    }

    pub(super) fn export_due(&self) -> Option<Instant> {
        let upload_due = self.exporter.as_ref()?.uploader.poll_timeout();
        Instant::earliest([upload_due, self.next_queue().map(|next| next.due)])
    }

    pub(super) fn advance_export(&mut self, now: Instant) {
        let next = self.next_queue().filter(|next| next.due <= now);
        let Some(exporter) = &mut self.exporter else { return };
        exporter.uploader.handle_timeout(now);
        let Some(NextQueue { queue, .. }) = next else { return };
        let telemetry = &mut *self.probe.get();
        let (signal, batch, items) = match (queue, &mut telemetry.logs) {
            (Queue::Metrics, _) => {
                exporter.metrics_at = now + METRICS_EVERY;
                return self.effects.push_back(Effect::call(Ticket(0), CollectMetrics));
            }
            (Queue::Logs, Some(logs)) => {
                let mut batch = core::mem::take(&mut logs.batches);
                if !logs.items.is_empty() {
                    batch
                        .extend(telemetry.tracer.source().batch(&core::mem::take(&mut logs.items)));
                }
                (Signal::Logs, batch, core::mem::take(&mut logs.queued))
            }
            _ => {
                let store = &mut telemetry.tracer.store;
                let is_json = exporter.uploader.encoding == Encoding::Json;
                let batch = store.take_queued(BATCH_BYTES / if is_json { JSON_FACTOR } else { 1 });
                (Signal::Traces, batch.bytes, batch.spans)
            }
        };
        exporter.taken[queue as usize] = now;
        exporter.upload(signal, &batch, items, now);
    }

    pub(super) fn export_metrics(&mut self, page: &str, now: Instant) {
        let Some(exporter) = &mut self.exporter else { return };
        if exporter.uploader.own_ready_at().is_none() {
            exporter.metrics_at = now;
            return;
        }
        let tracer = &self.probe.get().tracer;
        // A new start time would look like a restart, so it must not follow the clock's corrections.
        let started =
            *exporter.started_unix_nanos.get_or_insert(tracer.clock.unix_nanos(Instant::ORIGIN));
        let (items, points) = otlp::encode_metrics(page, started, tracer.clock.unix_nanos(now));
        exporter.upload(Signal::Metrics, &tracer.source().batch(&items), points, now);
    }

    pub(super) fn backlog(&self, signal: Signal) -> Backlog {
        let telemetry = self.probe.get();
        let own = &telemetry.tracer.store;
        let mut backlog = match (signal, &telemetry.logs) {
            (Signal::Traces, _) => {
                Backlog { queued: own.queued() as u64, dropped: own.overwritten() }
            }
            (Signal::Logs, Some(logs)) => Backlog { queued: logs.queued, dropped: logs.dropped },
            _ => Backlog::default(),
        };
        if let Some(exporter) = &self.exporter {
            backlog.queued += exporter.uploader.in_flight(signal);
        }
        backlog
    }
}
