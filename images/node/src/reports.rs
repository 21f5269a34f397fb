//! Reports about the node, for the shell, as text or JSON.

pub(crate) mod cluster;
pub(crate) mod keys;
pub(crate) mod memory;
pub(crate) mod processors;

use acl::Caller;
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
        .with("links", links.protection().name())
        .with("frames_received", counters.received)
        .with("frames_sent", counters.sent)
        .with("frames_unsent_for_want_of_buffers", counters.pool_empty);
    let mut refused = Listing::new(&["cause", "frames"]);
    for (cause, count) in FrameError::ALL.iter().zip(counters.refused) {
        refused.push([Value::text(cause), count.into()]);
    }
    let peers = Listing::of(links.status(now))
        .column("id", |(id, _)| id.get())
        .column("is_guest", |(_, link)| link.is_guest)
        .column("is_encrypted", |(_, link)| link.is_encrypted)
        .column("heard_ms_ago", |(_, link)| link.silent.map(Duration::as_millis))
        .column("rtt_us", |(_, link)| link.rtt.map(Duration::as_micros))
        .column("in_flight", |(_, link)| link.in_flight)
        .column("queued", |(_, link)| link.queued)
        .column("resent", |(_, link)| link.resent)
        .column("duplicates", |(_, link)| link.duplicates)
        .column("dropped", |(_, link)| link.dropped)
        .build();
    record.with("peers", peers).with("refused", refused)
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

/// Whether a user may see what a part of the node has logged.
fn may_read(caller: &Caller, part: &str) -> bool {
    let service = crate::services::SERVICES.iter().find(|it| it.name == part);
    service.is_none_or(|it| caller.check(&it.area.read()).is_ok())
}

/// `log`: the last `count` lines of the node's log.
pub(crate) fn log(log: &LogBuffer, caller: &Caller, count: usize) -> Listing {
    let lines = || log.lines().filter(|line| may_read(caller, &line.service));
    Listing::of(lines().skip(lines().count().saturating_sub(count)))
        .column("at_ms", |line| line.at.as_millis())
        .column("level", |line| Value::text(line.level_name()))
        .column("service", |line| Value::text(&line.service))
        .column("text", |line| Value::text(&line.text))
        .build()
}

/// `/v1/log`: the last `count` of the lines with a number above `after`.
pub(crate) fn numbered_log(log: &LogBuffer, caller: &Caller, after: u64, count: usize) -> Listing {
    let lines = || log.numbered_lines().filter(|(_, line)| may_read(caller, &line.service));
    Listing::of(
        lines().skip(lines().count().saturating_sub(count)).filter(|(number, _)| *number > after),
    )
    .column("number", |(number, _)| *number)
    .column("at_ms", |(_, line)| line.at.as_millis())
    .column("level", |(_, line)| Value::text(line.level_name()))
    .column("service", |(_, line)| Value::text(&line.service))
    .column("text", |(_, line)| Value::text(&line.text))
    .build()
}

/// How far a clock is from another, such as `400 days ahead` or `25 s behind`.
pub fn clock_difference(ahead_ms: i64) -> alloc::string::String {
    let seconds = ahead_ms.unsigned_abs().saturating_add(500) / 1_000;
    let units = [(86_400, "days"), (3_600, "hours"), (60, "min")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "s"));
    let direction = if ahead_ms < 0 { "behind" } else { "ahead" };
    alloc::format!("{} {unit} {direction}", (seconds + length / 2) / length)
}
