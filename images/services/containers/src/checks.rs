//! The health check of a replica. Its owner runs it on a stream of its own.

use alloc::format;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant};
use wasi::{Refusal, StreamId, Streams};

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
}

impl Check {
    pub(super) fn new(now: Instant) -> Check {
        Check { stream: None, due: now, has_passed: false, failures: 0, is_withdrawn: false }
    }

    pub(super) fn poll_timeout(&self, assignment: &Assignment) -> Option<Instant> {
        assignment.revision.template.check.as_ref().map(|_| self.due)
    }

    /// Whether the program has failed so often that it should get no clients.
    pub(super) fn keeps_failing(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// The program was paused for this long, which does not count against it.
    pub(super) fn postpone(&mut self, pause: Duration) {
        self.due += pause;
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
        })
    }

    /// Does what is possible now. Returns whether the program is healthy, if a check has ended.
    pub(super) fn advance(
        &mut self,
        assignment: &Assignment,
        streams: &mut Streams,
        now: Instant,
    ) -> Option<bool> {
        let settings = assignment.revision.template.check.as_ref()?;
        let verdict = match &self.stream {
            Some(_) => Some(self.receive(streams, now)?),
            None if now < self.due => return None,
            None => match (streams.connect(0), &settings.path) {
                (Ok(stream), Some(path)) => {
                    let host = &assignment.replica.container;
                    let request =
                        format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
                    streams.send(stream, request.as_bytes());
                    self.stream = Some((stream, Vec::new()));
                    self.due = now + Duration::from_millis(settings.timeout_ms.into());
                    return None;
                }
                (Ok(stream), None) => {
                    streams.close(stream);
                    Some(true)
                }
                (Err(Refusal::NotListening), _) => Some(false),
                // A program that has as many clients as it may is neither.
                (Err(Refusal::Full), _) => None,
            },
        };
        self.has_passed |= verdict == Some(true);
        if let Some(is_healthy) = verdict {
            self.failures = if is_healthy { 0 } else { self.failures.saturating_add(1) };
        }
        let interval = Duration::from_millis(settings.interval_ms.into());
        self.due = now + if self.has_passed { interval } else { interval.min(FIRST_INTERVAL) };
        verdict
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
