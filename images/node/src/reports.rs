//! Reports about the node, for the shell, as text or JSON.

pub(crate) mod cluster;
pub(crate) mod memory;

use base::{Duration, Instant};
use net::links::Links;
use pool::Pool;
use shell::{Listing, Record, Value};
use store::Store;
use telemetry::LogBuffer;
use wire::FrameError;

use crate::statistics::ClientCounts;

/// `net`: packet buffers, client connections, and links to other nodes.
pub(crate) fn network(
    links: Option<&Links>,
    packets: &Pool,
    clients: &ClientCounts,
    now: Instant,
) -> Record {
    let pool = packets.statistics();
    let mut record = Record::default()
        .with("packet_buffers", pool.buffers)
        .with("packet_buffers_free", pool.free)
        .with("packet_buffers_exhausted", pool.exhausted)
        .with("copied_bytes", pool.copied_bytes)
        .with("connections", clients.connections);
    let Some(links) = links else { return record };
    let counters = links.counters();
    record = record
        .with("frames_received", counters.received)
        .with("frames_sent", counters.sent)
        .with("frames_unsent_for_want_of_buffers", counters.pool_empty);
    let mut refused = Listing::new(&["cause", "frames"]);
    for (cause, count) in FrameError::ALL.iter().zip(counters.refused) {
        refused.push([Value::text(cause), count.into()]);
    }
    let mut peers = Listing::new(&[
        "id",
        "is_guest",
        "heard_ms_ago",
        "rtt_us",
        "in_flight",
        "queued",
        "resent",
        "duplicates",
        "dropped",
    ]);
    for (id, link) in links.status(now) {
        peers.push([
            id.get().into(),
            link.is_guest.into(),
            link.silent.map(Duration::as_millis).into(),
            link.rtt.map(Duration::as_micros).into(),
            link.in_flight.into(),
            link.queued.into(),
            link.resent.into(),
            link.duplicates.into(),
            link.dropped.into(),
        ]);
    }
    record.with("peers", Value::Listing(peers)).with("refused", Value::Listing(refused))
}

/// `disk`: the durable log.
pub(crate) fn disk(store: &Store) -> Record {
    let status = store.status();
    Record::default()
        .with("durable_index", status.durable_last.0)
        .with("entries_max", status.slots)
        .with("log_bytes_used", status.body_bytes_used)
        .with("log_bytes", status.body_bytes)
        .with("starts", status.epoch)
        .with("batches", status.batches)
        .with("records", status.records)
        .with("flushes", status.flushes)
        .with("verified", status.scrubbed)
        .with("damaged", status.damaged)
        .with("repaired", status.repaired)
}

/// `log`: the last `count` lines of the node's log.
pub(crate) fn log(log: &LogBuffer, count: usize) -> Listing {
    let mut lines = Listing::new(&["at_ms", "level", "service", "text"]);
    let skipped = log.lines().count().saturating_sub(count);
    for line in log.lines().skip(skipped) {
        lines.push([
            line.at.as_millis().into(),
            Value::text(line.level_name()),
            Value::text(&line.service),
            Value::text(&line.text),
        ]);
    }
    lines
}

/// `/v1/log`: the last `count` of the lines with a number above `after`.
pub(crate) fn numbered_log(log: &LogBuffer, after: u64, count: usize) -> Listing {
    let mut lines = Listing::new(&["number", "at_ms", "level", "service", "text"]);
    let skipped = log.lines().count().saturating_sub(count);
    for (number, line) in log.numbered_lines().skip(skipped).filter(|(number, _)| *number > after) {
        let (level, text) = (Value::text(line.level_name()), Value::text(&line.text));
        lines.push([
            number.into(),
            line.at.as_millis().into(),
            level,
            Value::text(&line.service),
            text,
        ]);
    }
    lines
}

/// How far a clock is from another, such as `400 days ahead` or `25 s behind`.
pub(crate) fn clock_difference(ahead_ms: i64) -> alloc::string::String {
    let seconds = ahead_ms.unsigned_abs().saturating_add(500) / 1_000;
    let units = [(86_400, "days"), (3_600, "hours"), (60, "min")];
    let (length, unit) = units.into_iter().find(|unit| seconds >= 2 * unit.0).unwrap_or((1, "s"));
    let direction = if ahead_ms < 0 { "behind" } else { "ahead" };
    alloc::format!("{} {unit} {direction}", (seconds + length / 2) / length)
}
