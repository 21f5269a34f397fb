//! Spans of what the node does on its own, and the log lines that belong to them.

use alloc::vec::Vec;

use base::{Duration, Instant};
use log::Level;
use trace::otlp::{LogRecord, Severity};
use trace::{
    Annotation, Interest, SpanContext, SpanHandle, SpanId, SpanKind, Template, TraceId, keys,
};

use super::Telemetry;
use crate::Line;

/// Further log lines are dropped while this much waits for the exporter.
const LOGS_MAX_BYTES: usize = 8 * 1024;
/// A replica that leaves a view alone waits until the others do, which may be never.
const VIEW_CHANGE_MAX: Duration = Duration::from_secs(4);

/// Something that a node does at most once at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Activity {
    /// This node is a candidate.
    Election,
    /// It takes a snapshot.
    SnapshotWrite,
    /// It receives one from the leader.
    SnapshotInstall,
    /// Byzantine consensus changes its primary.
    ViewChange,
}

const QUORUM: &[Annotation] = &[Annotation::Text(&keys::WAIT, &"quorum")];
pub(super) const DISK: &[Annotation] = &[Annotation::Text(&keys::WAIT, &"disk")];

/// For each activity: its name, the component that logs about it, and its attributes.
const ACTIVITIES: [(&str, &str, &[Annotation]); 4] = [
    ("raft.election", "raft", QUORUM),
    ("snapshot.write", "disk", DISK),
    ("snapshot.install", "raft", DISK),
    ("bft.view_change", "bft", QUORUM),
];

/// The latest occurrence of each activity.
pub(super) type Activities = [Occurrence; ACTIVITIES.len()];

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Occurrence {
    span: SpanHandle,
    ids: Option<(TraceId, SpanId)>,
    started: Instant,
    /// The iteration in which it has ended.
    ended: Option<Instant>,
}

/// Encoded log lines that wait for the exporter.
#[derive(Default, Debug)]
pub struct Logs {
    /// The lines, encoded for OTLP.
    pub items: Vec<u8>,
    /// The lines of containers, as whole batches. They have a limit of their own, so that a program cannot
    /// crowd out the node's lines.
    pub batches: Vec<u8>,
    /// The number of queued lines.
    pub queued: u64,
    /// The number of lines for which there was no room.
    pub dropped: u64,
}

impl Telemetry {
    /// Starts an activity, unless it is in progress. Returns its span.
    pub fn begin(&mut self, activity: Activity) -> Option<SpanContext> {
        let index = activity as usize;
        if self.activities[index].span == SpanHandle::NONE && self.is_on() {
            let (name, _, attributes) = ACTIVITIES[index];
            let template =
                Template { kind: SpanKind::Internal, interest: Interest::Rare, attributes };
            let span = self.start_request(name, template, None);
            let ids = self.tracer.context(span).map(|context| (context.trace_id, context.span_id));
            self.activities[index] = Occurrence { span, ids, started: self.iteration, ended: None };
        }
        self.tracer.context(self.activities[index].span)
    }

    /// Ends an activity that is in progress, with attributes or with the reason for its failure.
    pub fn finish(&mut self, activity: Activity, result: Result<&[Annotation], &str>) {
        let span = core::mem::take(&mut self.activities[activity as usize].span);
        self.activities[activity as usize].ended.get_or_insert(self.iteration);
        result
            .unwrap_or_default()
            .iter()
            .for_each(|attribute| self.tracer.annotate(span, *attribute));
        self.end_request(span, result.err().map(|reason| ("abandoned", reason)));
    }

    pub(super) fn expire_view_change(&mut self) {
        let Occurrence { span, started, .. } = self.activities[Activity::ViewChange as usize];
        if span != SpanHandle::NONE && self.iteration.since(started) >= VIEW_CHANGE_MAX {
            self.finish(Activity::ViewChange, Err("no quorum has followed yet"));
        }
    }

    /// Queues a line of the node's log for the exporter.
    #[inline(never)]
    pub fn log(&mut self, line: &Line) {
        let Some(logs) = &mut self.logs else { return };
        if logs.items.len() >= LOGS_MAX_BYTES {
            return logs.dropped += 1;
        }
        let span =
            self.activities.iter().zip(&ACTIVITIES).find_map(|(occurrence, (_, component, _))| {
                occurrence.ids.filter(|_| {
                    *component == line.service && occurrence.ended.is_none_or(|at| line.at <= at)
                })
            });
        let severity = match line.level {
            Level::Info | Level::Debug | Level::Trace => Severity::Info,
            Level::Warn => Severity::Warn,
            Level::Error => Severity::Error,
        };
        let unix_nanos = self.tracer.clock.unix_nanos(line.at);
        LogRecord { unix_nanos, severity, component: &line.service, text: &line.text, span }
            .encode(&mut logs.items);
        logs.queued += 1;
    }
}
