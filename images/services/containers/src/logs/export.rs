//! Queues the lines of replicas for the node's OTLP exporter.

use alloc::vec::Vec;

use base::NodeId;
use sched::ReplicaId;
use trace::SpanContext;
use trace::otlp::{LogRecord, Severity, Source};

use super::log::Log;

/// Further lines are dropped and counted while this much waits. A collector must not stop programs.
const QUEUE_MAX_BYTES: usize = 64 * 1_024;

/// When, where and for which request lines were completed.
pub(super) struct Occasion<'a> {
    pub(super) replica: &'a ReplicaId,
    pub(super) node: NodeId,
    pub(super) unix_nanos: u64,
    pub(super) request: Option<SpanContext>,
}

/// Queues the lines of a log that are complete, and were not exported yet.
pub(super) fn export(log: &mut Log, occasion: &Occasion<'_>, queue: &mut telemetry::Logs) {
    let Occasion { replica, node, unix_nanos, request } = *occasion;
    let span = request.map(|it| (it.trace_id, it.span_id));
    let mut items = Vec::new();
    let kept = log.clamp(log.exported);
    // Nobody knows how many lines the lost bytes had.
    queue.dropped += u64::from(kept > log.exported);
    log.exported = kept;
    while let Some((text, next)) = log.line_at(log.exported) {
        log.exported = next;
        if queue.batches.len() + items.len() >= QUEUE_MAX_BYTES {
            queue.dropped += 1;
            continue;
        }
        let severity = severity_of(&text);
        LogRecord { unix_nanos, severity, component: "container", text: &text, span }
            .encode(&mut items);
        queue.queued += 1;
    }
    if !items.is_empty() {
        queue.batches.extend(
            Source::of_replica(replica.container.as_str(), replica.number, node).batch(&items),
        );
    }
}

/// `wasi:logging` begins each line with its level.
fn severity_of(line: &str) -> Severity {
    match line.split(' ').next() {
        Some("TRACE" | "DEBUG") => Severity::Debug,
        Some("WARN") => Severity::Warn,
        Some("ERROR" | "CRITICAL") => Severity::Error,
        _ => Severity::Info,
    }
}
