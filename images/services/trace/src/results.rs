//! Combines the answers of all nodes, and shows them.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader};
use base::limits::TRACE_MESSAGE_MAX_BYTES;
use base::{Duration, NodeId};
use service::{ErrorCode, Response, ServiceError};
use shell::{Listing, Record, Report, Value};
use trace::otlp::{self, Signal};
use trace::{Histogram, LatencyBucket, Span, Trace, TraceId, printable};

use super::question::{Format, Topic};

/// Further answers are left out when the spans of a trace, or the histograms, have this size.
const SPANS_MAX_BYTES: usize = 96 * 1024;
const HISTOGRAMS_MAX_BYTES: usize = 256 * 1024;
/// Longer names of other programs are cut in lists.
const NAME_COLUMNS: usize = 64;
/// The width of the operation in the list for people.
const SHORT_NAME_COLUMNS: usize = 18;

/// A line in the list of traces: the first matching span of a trace.
struct Summary {
    trace_id: TraceId,
    start_unix_nanos: u64,
    duration: Duration,
    name: String,
    service: String,
    node: Option<NodeId>,
    has_failed: bool,
    /// The method, the path and the status, if it is an HTTP request.
    method: Option<String>,
    path: Option<String>,
    status: Option<u64>,
}

/// What all nodes together have measured of one operation.
struct MergedLatency {
    name: String,
    errors: u64,
    histogram: Histogram,
}

/// A table in two forms.
struct Listings {
    for_people: Listing,
    for_programs: Listing,
}

/// The answers to one question so far.
pub(super) struct Results {
    topic: Topic,
    /// The nodes that have not answered.
    pub(super) missing: Vec<NodeId>,
    is_truncated: bool,
    /// The spans of a trace, as OTLP. Invariant: at most [`SPANS_MAX_BYTES`].
    spans: Vec<u8>,
    /// Invariant: newest first, and one for each trace.
    summaries: Vec<Summary>,
    /// Invariant: sorted by name, and no name occurs twice.
    operations: Vec<MergedLatency>,
}

impl Results {
    pub(super) fn new(topic: Topic, missing: Vec<NodeId>) -> Results {
        Results {
            topic,
            missing,
            is_truncated: false,
            spans: Vec::new(),
            summaries: Vec::new(),
            operations: Vec::new(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.spans.capacity()
            + self.operations.iter().map(|it| it.name.len() + it.histogram.bytes()).sum::<usize>()
    }

    /// Adds the answer of a node.
    pub(super) fn add(&mut self, from: NodeId, mut answer: Reader<'_>) -> Result<(), DecodeError> {
        self.is_truncated |= self.topic != Topic::Latency && answer.bool()?;
        match self.topic {
            Topic::Latency => self.merge_histograms(answer)?,
            _ if self.spans.len() + answer.remaining() > SPANS_MAX_BYTES => {
                self.is_truncated = true
            }
            Topic::List(limit) => {
                for span in &Span::decode_all(answer.rest()) {
                    self.list(span, limit);
                }
            }
            Topic::Trace(_) => {
                let batch =
                    Some(answer.rest()).filter(|batch| otlp::is_valid(batch)).ok_or(DecodeError)?;
                self.spans.reserve_exact(batch.len());
                self.spans.extend_from_slice(batch);
            }
        }
        self.missing.retain(|node| *node != from);
        Ok(())
    }

    fn merge_histograms(&mut self, mut answer: Reader<'_>) -> Result<(), DecodeError> {
        while answer.remaining() > 0 && !self.is_truncated {
            let name = printable(
                &String::from_utf8_lossy(answer.length_prefixed(TRACE_MESSAGE_MAX_BYTES)?),
                NAME_COLUMNS,
            );
            let errors = answer.u64()?;
            let histogram = Histogram::decode(&mut answer)?;
            let index = self.operations.partition_point(|known| known.name < name);
            match self.operations.get_mut(index).filter(|known| known.name == name) {
                Some(known) => {
                    known.errors = known.errors.saturating_add(errors);
                    known.histogram.merge(&histogram);
                }
                None => self.operations.insert(index, MergedLatency { name, errors, histogram }),
            }
            self.is_truncated = self.bytes() > HISTOGRAMS_MAX_BYTES;
        }
        Ok(())
    }

    /// Adds a span to the summaries, unless an earlier span of its trace is there.
    fn list(&mut self, span: &Span<'_>, limit: usize) {
        let Span { trace_id, start_unix_nanos, duration, .. } = *span;
        match self.summaries.iter().position(|listed| listed.trace_id == trace_id) {
            Some(index) if self.summaries[index].start_unix_nanos <= start_unix_nanos => return,
            Some(index) => drop(self.summaries.remove(index)),
            None => {}
        }
        let index =
            self.summaries.partition_point(|listed| listed.start_unix_nanos >= start_unix_nanos);
        let service = span.destinations().into_iter().flatten().next().unwrap_or(span.service());
        let service = printable(service, NAME_COLUMNS);
        let name = printable(span.operation(), NAME_COLUMNS);
        let text = |key| span.text(key).map(|it| printable(it, NAME_COLUMNS));
        let summary = Summary {
            trace_id,
            start_unix_nanos,
            duration,
            name,
            service,
            node: span.node(),
            has_failed: span.error().is_some(),
            method: text("http.request.method"),
            path: text("url.path").or_else(|| text("http.route")),
            status: span.integer(telemetry::conventions::STATUS),
        };
        self.summaries.insert(index, summary);
        self.summaries.truncate(limit);
    }

    pub(super) fn response(&self, unix_nanos: u64) -> Response {
        let (name, Listings { for_people, for_programs }) = match self.topic {
            Topic::Trace(format) => return self.show_trace(format),
            Topic::List(_) => ("traces", self.show_list(unix_nanos)),
            Topic::Latency => ("operations", self.show_latency()),
        };
        let record = Record::default()
            .with(name, Value::Listing(for_programs))
            .with("truncated", self.is_truncated);
        let mut json = Report::Record(record).to_json();
        json.insert_str(json.len() - 1, &format!(",\"missing_nodes\":[{}]", self.missing_list()));
        Response::Document { text: Report::Listing(for_people).to_text() + &self.warnings(), json }
    }

    fn missing_list(&self) -> String {
        self.missing.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
    }

    /// Lines about what the result lacks.
    fn warnings(&self) -> String {
        let truncated =
            if self.is_truncated { "truncated: there is more than fits a response\n" } else { "" };
        match self.missing[..] {
            [] => truncated.into(),
            _ => format!("missing: no answer from node {}\n{truncated}", self.missing_list()),
        }
    }

    fn show_trace(&self, format: Format) -> Response {
        let trace = Trace::assemble(&Span::decode_all(&self.spans));
        let text = || format!("{trace}{}", self.warnings());
        let json = || trace.to_json(&self.missing, self.is_truncated);
        match format {
            _ if trace.rows.is_empty() => {
                let text = format!(
                    "no such trace: it was not sampled, or is no longer kept\n{}",
                    self.warnings()
                );
                Response::Error(ServiceError::of(ErrorCode::Absent, text.trim_ascii_end()))
            }
            Format::Shell => Response::Document { text: text(), json: json() },
            Format::Json => Response::Json(json().into()),
            Format::Text => Response::Done(String::from(text().trim_ascii_end()).into()),
            Format::Otlp => Response::Json(otlp::to_json(Signal::Traces, &self.spans).into()),
        }
    }

    fn show_list(&self, unix_nanos: u64) -> Listings {
        let age =
            |it: &Summary| Duration::from_nanos(unix_nanos.saturating_sub(it.start_unix_nanos));
        let short = Listing::of(&self.summaries)
            .column("trace", |it| Value::text(it.trace_id))
            .column("operation", |it| Value::text(printable(&it.name, SHORT_NAME_COLUMNS)))
            .column("node", |it| it.node.map(NodeId::get))
            .column("time", |it| Value::text(it.duration))
            .column("age", |it| Value::text(age(it)))
            .column("", |it| if it.has_failed { "!" } else { "" });
        let full = Listing::of(&self.summaries)
            .column("trace_id", |it| Value::text(it.trace_id))
            .column("operation", |it| Value::text(&it.name))
            .column("service", |it| Value::text(&it.service))
            .column("node", |it| it.node.map(NodeId::get))
            .column("duration_ns", |it| it.duration.as_nanos())
            .column("age_ms", |it| age(it).as_millis())
            .column("error", |it| it.has_failed)
            .column("method", |it| it.method.as_ref().map(Value::text))
            .column("path", |it| it.path.as_ref().map(Value::text))
            .column("status", |it| it.status);
        Listings { for_people: short.build(), for_programs: full.build() }
    }

    fn show_latency(&self) -> Listings {
        let counts = || {
            Listing::of(&self.operations)
                .column("operation", |it| Value::text(&it.name))
                .column("n", |it| it.histogram.count())
                .column("errors", |it| it.errors)
        };
        let mut short = counts();
        let mut full = counts();
        for (thousandths, heading, field) in [
            (500, "p50", "p50_ns"),
            (900, "p90", "p90_ns"),
            (990, "p99", "p99_ns"),
            (999, "p99.9", "p999_ns"),
        ] {
            let quantile = move |it: &Histogram| it.quantile(thousandths).unwrap_or_default();
            short = short.column(heading, move |it| Value::text(quantile(&it.histogram)));
            full = full.column(field, move |it| quantile(&it.histogram).as_nanos());
        }
        let slowest = |it: &Histogram| it.exemplars().last().map(|it| Value::text(it.trace_id));
        let full = full
            .column("exemplar", move |it| slowest(&it.histogram))
            .column("buckets", |it| buckets(&it.histogram));
        Listings { for_people: short.build(), for_programs: full.build() }
    }
}

/// A histogram by powers of two, without the empty ones: `n` latencies are from half of `below_ns` up to it.
fn buckets(histogram: &Histogram) -> Listing {
    let bound = |bucket: &LatencyBucket| (bucket.high.as_nanos() + 1).next_power_of_two();
    let mut listing = Listing::new(&["below_ns", "n"]);
    let mut fine = histogram.buckets().peekable();
    while let Some(first) = fine.next() {
        let mut count = first.count;
        while let Some(next) = fine.next_if(|next| bound(next) == bound(&first)) {
            count = count.saturating_add(next.count);
        }
        listing.push([bound(&first).into(), count.into()]);
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_end_below_powers_of_two() {
        let mut histogram = Histogram::default();
        for nanos in [1_023, 1_024, 1_500, 2_047, 1_000_000] {
            histogram.record(Duration::from_nanos(nanos), None);
        }
        assert_eq!(
            Report::Listing(buckets(&histogram)).to_json(),
            r#"[{"below_ns":1024,"n":1},{"below_ns":2048,"n":3},{"below_ns":1048576,"n":1}]"#
        );
    }
}
