//! Chrome's trace event format, which the Perfetto viewer opens.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::Span;
use super::json::{attributes, text};
use crate::SpanId;
use crate::otlp::schema::span;
use crate::otlp::to_json::separate;

/// The spans that are open on a track, outermost first, with their ends.
type Track = Vec<(SpanId, u64)>;

/// Converts spans of any traces. Each node and each application becomes a process.
pub fn to_perfetto(mut spans: Vec<Span<'_>>) -> String {
    spans.sort_by_key(|span| (span.start_unix_nanos, Reverse(span.duration)));
    let origin = spans.first().map_or(0, |span| span.start_unix_nanos);
    let micros = |nanos: u64| format!("{}.{:03}", nanos / 1_000, nanos % 1_000);
    let mut processes: BTreeMap<String, (usize, Vec<Track>)> = BTreeMap::new();
    let (mut json, mut threads) = (String::from(r#"{"traceEvents":["#), BTreeMap::new());
    for span in &spans {
        let name = span.node().map_or(span.service().into(), |node| format!("node {node}"));
        let (next_process, next_thread) = (processes.len() + 1, spans.len() + threads.len() + 1);
        let (process, tracks) = processes.entry(name).or_insert((next_process, Vec::new()));
        let thread = threads.entry((*process, place(tracks, span))).or_insert(next_thread);
        let (start, duration) =
            (micros(span.start_unix_nanos - origin), micros(span.duration.as_nanos()));
        separate(&mut json);
        json +=
            &format!(r#"{{"ph":"X","pid":{process},"tid":{thread},"ts":{start},"dur":{duration}"#);
        text(&mut json, "name", Some(&span.name()));
        text(&mut json, "cat", Some(&span.trace_id));
        attributes(&mut json, "args", &span.fields, span::ATTRIBUTES);
        json.push('}');
    }
    for (name, (process, _)) in processes {
        json += &format!(r#",{{"ph":"M","name":"process_name","pid":{process},"args":{{"#);
        text(&mut json, "name", Some(&name));
        json += "}}";
    }
    json + "]}"
}

/// Puts a span inside its parent, or on a free track: the slices of a track must nest.
fn place(tracks: &mut Vec<Track>, span: &Span<'_>) -> usize {
    let end = span.end_unix_nanos();
    tracks.iter_mut().for_each(|track| track.retain(|(_, end)| *end > span.start_unix_nanos));
    let has_parent = |track: &Track| {
        track.last().is_some_and(|last| Some(last.0) == span.parent && last.1 >= end)
    };
    let found =
        tracks.iter().position(has_parent).or_else(|| tracks.iter().position(Vec::is_empty));
    let place = found.unwrap_or(tracks.len());
    tracks.resize(tracks.len().max(place + 1), Track::new());
    tracks[place].push((span.id, end));
    place
}
