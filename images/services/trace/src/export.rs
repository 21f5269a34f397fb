//! Decides what is exported next. A batch leaves when it is full or old.

use alloc::boxed::Box;

use base::{Duration, Instant};
use service::{CollectMetrics, Effect, Ticket};
use telemetry::Collector;
use trace::otlp::{self, Encoding, Signal};

use super::TraceService;
use super::upload::Uploader;

/// A batch is full with this many spans, or with this size.
const FULL_SPANS: usize = 128;
const BATCH_BYTES: usize = 48 * 1024;
/// JSON is about this many times as long as protobuf.
const JSON_FACTOR: usize = 3;
/// How long a span or a log line waits for others.
const LINGER: Duration = Duration::from_millis(500);
const METRICS_FIRST: Instant = Instant::from_millis(2_000);
const METRICS_EVERY: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Queue {
    Own,
    Imported,
    Logs,
    Metrics,
}

pub(super) struct Exporter {
    pub(super) uploader: Uploader,
    /// When a batch was last taken from each queue.
    taken: [Instant; 3],
    metrics_at: Instant,
    started_unix_nanos: Option<u64>,
}

impl Exporter {
    pub(super) fn new(collector: Collector, encoding: Encoding, seed: u64) -> Exporter {
        let uploader = Uploader::new(collector, encoding, seed);
        Exporter {
            uploader,
            taken: [Instant::ORIGIN; 3],
            metrics_at: METRICS_FIRST,
            started_unix_nanos: None,
        }
    }
}

impl TraceService {
    /// The queue that is due first, and when. Full ones take turns.
    fn next_queue(&self, exporter: &Exporter) -> (Instant, Queue) {
        let telemetry = self.probe.get();
        let lines = telemetry.logs.as_ref().map_or(0, |logs| logs.queued as usize);
        let mut next = (exporter.metrics_at, Queue::Metrics);
        for (queue, length) in [
            (Queue::Own, telemetry.tracer.store.queued()),
            (Queue::Imported, self.imported.queued()),
            (Queue::Logs, lines),
        ] {
            let due = exporter.taken[queue as usize]
                + if length < FULL_SPANS { LINGER } else { Duration::ZERO };
            if length > 0 && due < next.0 {
                next = (due, queue);
            }
        }
        next
    }

    pub(super) fn export_due(&self) -> Option<Instant> {
        let exporter = self.exporter.as_ref()?;
        Some(
            exporter
                .uploader
                .poll_timeout()
                .unwrap_or_else(|| self.next_queue(exporter).0.max(exporter.uploader.ready_at)),
        )
    }

    pub(super) fn advance_export(&mut self, now: Instant) {
        let is_due = self.export_due().is_some_and(|due| due <= now);
        let queue =
            self.exporter.as_ref().filter(|_| is_due).map(|exporter| self.next_queue(exporter).1);
        let (Some(queue), Some(exporter)) = (queue, &mut self.exporter) else { return };
        if exporter.uploader.poll_timeout().is_some() {
            return exporter.uploader.handle_timeout(now);
        }
        let telemetry = &mut *self.probe.get();
        let (signal, batch, items) = match (queue, &mut telemetry.logs) {
            (Queue::Metrics, _) => {
                exporter.metrics_at = now + METRICS_EVERY;
                return self.effects.push_back(Effect::Call(Ticket(0), Box::new(CollectMetrics)));
            }
            (Queue::Logs, Some(logs)) => {
                let batch = telemetry.tracer.source().batch(&core::mem::take(&mut logs.items));
                (Signal::Logs, batch, core::mem::take(&mut logs.queued))
            }
            _ => {
                let store = if queue == Queue::Own {
                    &mut telemetry.tracer.store
                } else {
                    &mut self.imported
                };
                let is_json = exporter.uploader.encoding == Encoding::Json;
                let batch = store.take_queued(BATCH_BYTES / if is_json { JSON_FACTOR } else { 1 });
                (Signal::Traces, batch.bytes, batch.spans)
            }
        };
        exporter.taken[queue as usize] = now;
        exporter.uploader.upload(signal, batch, items, now);
    }

    pub(super) fn export_metrics(&mut self, page: &str, now: Instant) {
        let Some(exporter) = &mut self.exporter else { return };
        if exporter.uploader.poll_timeout().is_some() {
            return exporter.metrics_at = now;
        }
        let tracer = &self.probe.get().tracer;
        // A new start time would look like a restart, so it must not follow the clock's corrections.
        let started =
            *exporter.started_unix_nanos.get_or_insert(tracer.clock.unix_nanos(Instant::ORIGIN));
        let (items, points) = otlp::encode_metrics(page, started, tracer.clock.unix_nanos(now));
        exporter.uploader.upload(Signal::Metrics, tracer.source().batch(&items), points, now);
    }

    /// How many items of a signal wait or are being sent, and how many were dropped before they were sent.
    pub(super) fn backlog(&self, signal: Signal) -> (u64, u64) {
        let telemetry = self.probe.get();
        let (own, imported) = (&telemetry.tracer.store, &self.imported);
        let (queued, dropped) = match (signal, &telemetry.logs) {
            (Signal::Traces, _) => (
                (own.queued() + imported.queued()) as u64,
                own.overwritten() + imported.overwritten(),
            ),
            (Signal::Logs, Some(logs)) => (logs.queued, logs.dropped),
            _ => (0, 0),
        };
        (
            queued
                + self.exporter.as_ref().map_or(0, |exporter| exporter.uploader.in_flight(signal)),
            dropped,
        )
    }
}
