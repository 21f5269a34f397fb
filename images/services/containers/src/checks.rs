//! The health check of a replica. Its owner runs it on a stream of its own.

use alloc::format;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant};
use wasi::{Process, Refusal, StreamId, Streams};

use super::runs::Assignment;

/// The length of `HTTP/1.1 200`.
const STATUS_END: usize = 12;
/// A busy program may miss a check, and would lose its clients to the others just when they are busy too.
const FAILURES_MAX: u32 = 3;
/// The interval until a program has passed for the first time, so that it gets traffic soon.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Check {
    /// The stream of the check in progress, and the start of its response.
    stream: Option<(StreamId, Vec<u8>)>,
    /// When that check fails, or the next one begins.
    due: Instant,
    has_passed: bool,
    /// The number of failures in a row.
    failures: u32,
    /// Whether the replica was taken out of the mesh for them.
    pub(super) is_withdrawn: bool,
    /// Until then, a program that has never passed may take as long as it is busy starting.
    pub(super) starting_until: Instant,
    /// The fuel that the program had used, and the bytes that it had moved, when the check was last due.
    seen: (u64, u64),
}

impl Check {
    pub(super) fn new(now: Instant) -> Check {
        Check {
            stream: None,
            due: now,
            has_passed: false,
            failures: 0,
            is_withdrawn: false,
            starting_until: now,
            seen: (0, 0),
        }
    }

    pub(super) fn poll_timeout(&self, assignment: &Assignment) -> Option<Instant> {
        assignment.revision.template.check.as_ref().map(|_| self.due)
    }

    /// Whether the program has failed so often that it should get no clients.
    pub(super) fn keeps_failing(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// The number of failures, if the program is to be restarted for them.
    pub(super) fn fatal_failures(&self, assignment: &Assignment) -> Option<u32> {
        let limit = assignment.revision.template.check.as_ref()?.restart_after?;
        (self.failures >= limit.into()).then_some(self.failures)
    }

    /// The program was paused for this long, which does not count against it.
    pub(super) fn postpone(&mut self, pause: Duration) {
        self.due += pause;
        self.starting_until += pause;
    }

    /// Appends its state as of `now`, for a migration.
    pub(super) fn save(&self, writer: &mut Writer<'_>, now: Instant) {
        let (stream, start) = self.stream.as_ref().map_or((0, &[][..]), |(id, it)| (id.0, it));
        writer.u64(stream).length_prefixed(start).u32(self.due.since(now).as_millis() as u32);
        writer.bool(self.has_passed).u32(self.failures).bool(self.is_withdrawn);
    }

    /// The inverse of [`Check::save`].
    pub(super) fn read(reader: &mut Reader<'_>, now: Instant) -> Result<Check, DecodeError> {
        let (stream, start) = (reader.u64()?, reader.length_prefixed(STATUS_END)?);
        Ok(Check {
            stream: (stream > 0).then(|| (StreamId(stream), start.to_vec())),
            due: now + Duration::from_millis(reader.u32()?.into()),
            has_passed: reader.bool()?,
            failures: reader.u32()?,
            is_withdrawn: reader.bool()?,
            ..Check::new(now)
        })
    }

    /// Does what is possible now. Returns whether the program is healthy, if a check has ended.
    pub(super) fn advance(
        &mut self,
        assignment: &Assignment,
        process: &mut Process,
        has_connections: &dyn Fn() -> bool,
        now: Instant,
    ) -> Option<bool> {
        let settings = assignment.revision.template.check.as_ref()?;
        let (timeout, restarts) =
            (Duration::from_millis(settings.timeout_ms.into()), settings.restart_after.is_some());
        let has_traffic = now >= self.due && self.observe(process, timeout, now);
        let streams = process.streams_mut();
        let verdict = match (&self.stream, &settings.path) {
            (Some(_), Some(_)) => Some(self.receive(streams, now)?),
            // A simple server accepts nobody while it serves a client.
            (Some(_), None) => Some(self.await_accept(streams, now)? || has_traffic || !restarts),
            (None, _) if now < self.due => return None,
            (None, path) => match streams.connect(0) {
                Ok(stream) => {
                    ask(streams, stream, path.as_deref(), &assignment.replica.container);
                    (self.stream, self.due) = (Some((stream, Vec::new())), now + timeout);
                    // Unless the check is to find a program that hangs, being connected is enough.
                    self.has_passed |= path.is_none() && !restarts;
                    return (path.is_none() && !restarts).then_some(true);
                }
                Err(Refusal::NotListening) => Some(false),
                // A program that has as many clients as it may is neither, unless it lets them wait, or holds
                // on to those that have left.
                Err(Refusal::Full) => {
                    let hangs = !has_traffic && (streams.has_backlog(0) || !has_connections());
                    (restarts && hangs).then_some(false)
                }
            },
        };
        self.has_passed |= verdict == Some(true);
        if let Some(is_healthy) = verdict {
            self.failures = if is_healthy { 0 } else { self.failures.saturating_add(1) };
        }
        let interval = Duration::from_millis(settings.interval_ms.into());
        let hurries = !self.has_passed && !restarts;
        self.due = now + if hurries { interval.min(FIRST_INTERVAL) } else { interval };
        verdict
    }

    /// Gives a program that is starting more time. Returns whether it has moved bytes since the last call.
    fn observe(&mut self, process: &Process, timeout: Duration, now: Instant) -> bool {
        let usage = process.usage();
        let (fuel, bytes) =
            core::mem::replace(&mut self.seen, (usage.fuel, usage.bytes_in + usage.bytes_out));
        let is_unanswered = self.stream.as_ref().is_some_and(|(_, start)| start.len() < STATUS_END);
        let is_starting = !self.has_passed && (!process.has_listened() || usage.fuel > fuel);
        if is_unanswered && is_starting && now < self.starting_until {
            self.due = now + timeout;
        }
        self.seen.1 > bytes
    }

    /// Whether the program has accepted the connection in time, once that is known.
    fn await_accept(&mut self, streams: &mut Streams, now: Instant) -> Option<bool> {
        let (stream, _) = *self.stream.as_ref()?;
        let is_accepted = !streams.is_in_backlog(stream);
        // Output that nobody takes would keep the stream for ever.
        streams.receive(stream, &mut <[u8]>::len);
        if !streams.is_finished(stream) {
            if now < self.due {
                return None;
            }
            streams.abort(stream);
        }
        self.stream = None;
        Some(is_accepted)
    }

    /// Reads the whole response, because simple programs take a reset for a fatal error.
    fn receive(&mut self, streams: &mut Streams, now: Instant) -> Option<bool> {
        let (stream, start) = self.stream.as_mut()?;
        let mut has_more = true;
        while core::mem::take(&mut has_more) {
            streams.receive(*stream, &mut |bytes| {
                start.extend(bytes.iter().take(STATUS_END - start.len()));
                has_more = true;
                bytes.len()
            });
        }
        if start.len() == STATUS_END {
            streams.close(*stream);
        }
        let is_over = streams.is_finished(*stream)
            || start.len() < STATUS_END && streams.credit(*stream) == 0;
        if !is_over && now < self.due {
            return None;
        }
        let (stream, start) = self.stream.take()?;
        if is_over {
            streams.close(stream)
        } else {
            streams.abort(stream)
        }
        Some(start.starts_with(b"HTTP/1.") && matches!(start.get(9), Some(b'2' | b'3')))
    }
}

/// Sends the request of a check. Without a path there is none.
fn ask(streams: &mut Streams, stream: StreamId, path: Option<&str>, host: &sched::Name) {
    let Some(path) = path else { return streams.close(stream) };
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    streams.send(stream, request.as_bytes());
}
