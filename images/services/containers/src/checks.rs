//! The health check of a replica. Its owner runs it on a stream of its own.

use alloc::format;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant};
use wasi::{Process, Refusal, StreamId, Streams};

use super::assignment::Assignment;
use super::watchdog::Watchdog;

/// The length of `HTTP/1.1 200`.
const STATUS_END: usize = 12;
/// Where the first digit of the status is in `HTTP/1.1 200`.
const STATUS_START: usize = 9;
/// Checks go to the first listener of a program.
const LISTENER: usize = 0;
/// After so many failures in a row, a replica gets no clients. A busy program may miss a check, and would
/// lose its clients to the others just when they are busy too.
const FAILURES_MAX: u32 = 3;
/// The interval until a program has passed for the first time, so that it gets traffic soon.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// A check in progress.
struct Attempt {
    stream: StreamId,
    /// The start of the response. Invariant: at most [`STATUS_END`] bytes.
    start: Vec<u8>,
}

/// What a program has done since it started.
#[derive(Default)]
struct Activity {
    fuel: u64,
    /// The bytes that the program has received and sent.
    bytes: u64,
}

/// The state of the checks of one replica.
pub(super) struct Check {
    attempt: Option<Attempt>,
    /// When the check in progress fails, or else when the next one begins.
    due: Instant,
    /// Whether the program has ever passed.
    has_passed: bool,
    /// The number of failures in a row.
    failures: u32,
    /// Whether the replica was taken out of the mesh for its failures.
    pub(super) is_withdrawn: bool,
    /// Until this time, a program that has never passed may take as long as it is busy starting.
    pub(super) starting_until: Instant,
    /// What the program had done when a check was last due.
    seen: Activity,
    pub(super) watchdog: Watchdog,
}

impl Check {
    pub(super) fn new(now: Instant) -> Check {
        Check {
            attempt: None,
            due: now,
            has_passed: false,
            failures: 0,
            is_withdrawn: false,
            starting_until: now,
            seen: Activity::default(),
            watchdog: Watchdog::default(),
        }
    }

    pub(super) fn poll_timeout(&self, assignment: &Assignment) -> Option<Instant> {
        let check = assignment.revision.template.check.as_ref().map(|_| self.due);
        Instant::earliest([check, self.watchdog.poll_timeout()])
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
        self.watchdog.postpone(pause);
    }

    /// Appends the state of the check as of `now`, for a migration.
    pub(super) fn save(&self, writer: &mut Writer<'_>, now: Instant) {
        match &self.attempt {
            Some(Attempt { stream, start }) => writer.u64(stream.0).length_prefixed(start),
            None => writer.u64(0).length_prefixed(&[]),
        };
        writer.u32(self.due.since(now).as_millis() as u32);
        writer.bool(self.has_passed).u32(self.failures).bool(self.is_withdrawn);
    }

    /// The inverse of [`Check::save`].
    pub(super) fn read(reader: &mut Reader<'_>, now: Instant) -> Result<Check, DecodeError> {
        let stream = reader.u64()?;
        let start = reader.length_prefixed(STATUS_END)?;
        Ok(Check {
            attempt: (stream > 0)
                .then(|| Attempt { stream: StreamId(stream), start: start.to_vec() }),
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
        let timeout = Duration::from_millis(settings.timeout_ms.into());
        let restarts = settings.restart_after.is_some();
        let has_traffic = now >= self.due && self.observe(process, timeout, now);
        let streams = process.streams_mut();
        let verdict = match (&self.attempt, &settings.path) {
            (Some(_), Some(_)) => Some(self.receive(streams, now)?),
            // A simple server accepts nobody while it serves a client.
            (Some(_), None) => Some(self.await_accept(streams, now)? || has_traffic || !restarts),
            (None, _) if now < self.due => return None,
            (None, path) => match streams.connect(LISTENER) {
                Ok(stream) => {
                    ask(streams, stream, path.as_deref(), &assignment.replica.container);
                    self.attempt = Some(Attempt { stream, start: Vec::new() });
                    self.due = now + timeout;
                    // Unless the check is to find a program that hangs, being connected is enough.
                    self.has_passed |= path.is_none() && !restarts;
                    return (path.is_none() && !restarts).then_some(true);
                }
                Err(Refusal::NotListening) => Some(false),
                // A program that has as many clients as it may neither passes nor fails, unless it lets
                // them wait, or holds on to those that have left.
                Err(Refusal::Full) => {
                    let hangs =
                        !has_traffic && (streams.has_backlog(LISTENER) || !has_connections());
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
        let activity = Activity { fuel: usage.fuel, bytes: usage.bytes_in + usage.bytes_out };
        let before = core::mem::replace(&mut self.seen, activity);
        let is_unanswered = self.attempt.as_ref().is_some_and(|it| it.start.len() < STATUS_END);
        let is_starting = !self.has_passed && (!process.has_listened() || usage.fuel > before.fuel);
        if is_unanswered && is_starting && now < self.starting_until {
            self.due = now + timeout;
        }
        self.seen.bytes > before.bytes
    }

    /// Whether the program has accepted the connection in time, once that is known.
    fn await_accept(&mut self, streams: &mut Streams, now: Instant) -> Option<bool> {
        let stream = self.attempt.as_ref()?.stream;
        let is_accepted = !streams.is_in_backlog(stream) && !streams.is_parked(stream);
        // Output that nobody takes would keep the stream for ever.
        streams.receive(stream, &mut <[u8]>::len);
        if !streams.is_finished(stream) {
            if now < self.due {
                return None;
            }
            streams.abort(stream);
        }
        self.attempt = None;
        Some(is_accepted)
    }

    /// Whether the response is good, once that is known. It reads the whole response, because simple programs
    /// take a reset for a fatal error.
    fn receive(&mut self, streams: &mut Streams, now: Instant) -> Option<bool> {
        let Attempt { stream, start } = self.attempt.as_mut()?;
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
        let Attempt { stream, start } = self.attempt.take()?;
        if is_over {
            streams.close(stream)
        } else {
            streams.abort(stream)
        }
        Some(start.starts_with(b"HTTP/1.") && matches!(start.get(STATUS_START), Some(b'2' | b'3')))
    }
}

/// Sends the request of a check. Without a path there is none.
fn ask(streams: &mut Streams, stream: StreamId, path: Option<&str>, host: &sched::Name) {
    let Some(path) = path else { return streams.close(stream) };
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    streams.send(stream, request.as_bytes());
}
