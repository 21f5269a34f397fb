//! Sends one batch at a time to the collector, with the retry rules of OTLP over HTTP.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::Ipv4Addr;

use base::{Duration, Instant, Prng};
use log::Level;
use net::http::{REPLY_MAX_BYTES, Reply};
use service::{Effect, Stream, StreamAction, StreamId, Ticket};
use telemetry::Collector;
use trace::otlp::{self, Encoding, Receipt, Signal};

/// The header field by which nodes recognize each other's requests.
pub(super) const EXPORTER_FIELD: &str = "coterie-exporter";

const TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPTS_MAX: u32 = 8;
/// The pause after the first failure. It doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(8);
const RETRY_AFTER_MAX_SECONDS: u64 = 300;
const LOG_EVERY: Duration = Duration::from_secs(60);

/// What became of the items of a signal.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Counts {
    pub(super) exported: u64,
    /// The collector has refused them for good, or its response was not HTTP.
    pub(super) rejected: u64,
    /// All attempts have failed.
    pub(super) unavailable: u64,
    /// The number of requests that have failed.
    pub(super) failures: u64,
}

struct Upload {
    signal: Signal,
    items: u64,
    request: Vec<u8>,
    attempts: u32,
    /// `None` between attempts.
    attempt: Option<Attempt>,
}

struct Attempt {
    sent: usize,
    response: Vec<u8>,
    deadline: Instant,
}

pub(super) struct Uploader {
    pub(super) collector: Collector,
    pub(super) encoding: Encoding,
    /// By signal.
    pub(super) counts: [Counts; 3],
    pub(super) last_error: Option<(Instant, String)>,
    /// Nothing is sent before this time.
    pub(super) ready_at: Instant,
    pub(super) effects: VecDeque<Effect>,
    upload: Option<Upload>,
    stream: Option<StreamId>,
    /// Identifies the connection that is being opened.
    ticket: Ticket,
    /// The last error that was logged for each signal, and when the next one may be.
    logged: [String; 3],
    log_at: Instant,
    prng: Prng,
}

impl Uploader {
    pub(super) fn new(collector: Collector, encoding: Encoding, seed: u64) -> Uploader {
        let (counts, last_error, ready_at, effects, upload, stream, logged, log_at) =
            Default::default();
        let (ticket, prng) = (Ticket(0), Prng::new(seed));
        Uploader {
            collector,
            encoding,
            counts,
            last_error,
            ready_at,
            effects,
            upload,
            stream,
            ticket,
            logged,
            log_at,
            prng,
        }
    }

    /// Starts to send a batch. There must be no other.
    pub(super) fn upload(&mut self, signal: Signal, batch: Vec<u8>, items: u64, now: Instant) {
        let body = if self.encoding == Encoding::Json {
            otlp::to_json(signal, &batch).into_bytes()
        } else {
            batch
        };
        let Collector { address, path } = &self.collector;
        let ip = if self.collector.is_on_host() { &Ipv4Addr::LOCALHOST } else { address.ip() };
        let mut request = format!(
            "POST {path}/v1/{} HTTP/1.1\r\nHost: {ip}:{}\r\n{EXPORTER_FIELD}: 1\r\nContent-Type: {}\r\n\
             Content-Length: {}\r\n\r\n",
            signal.name(),
            address.port(),
            self.encoding.content_type(),
            body.len()
        )
        .into_bytes();
        request.extend_from_slice(&body);
        self.upload = Some(Upload { signal, items, request, attempts: 0, attempt: None });
        self.handle_timeout(now);
    }

    /// When to call [`Uploader::handle_timeout`]; `None` if there is no batch.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        Some(
            self.upload
                .as_ref()?
                .attempt
                .as_ref()
                .map_or(self.ready_at, |attempt| attempt.deadline),
        )
    }

    /// Gives up the current attempt, or starts the next one.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let Some(upload) = &mut self.upload else { return };
        if upload.attempt.is_some() {
            return self.retry(format_args!("no response within 10 s"), 0, now);
        }
        upload.attempts += 1;
        upload.attempt = Some(Attempt { sent: 0, response: Vec::new(), deadline: now + TIMEOUT });
        self.effects.push_back(match self.stream {
            Some(stream) => Effect::Stream(StreamAction::Serve(stream)),
            None => {
                Effect::Stream(StreamAction::Connect(self.ticket, self.collector.address.into()))
            }
        });
    }

    pub(super) fn handle_connected(
        &mut self,
        ticket: Ticket,
        stream: Option<StreamId>,
        now: Instant,
    ) {
        self.effects.extend(stream.map(StreamAction::Serve).map(Effect::Stream));
        match stream {
            _ if ticket != self.ticket => {}
            Some(_) => self.stream = stream,
            None => self.retry(format_args!("cannot connect; is the collector running?"), 0, now),
        }
    }

    pub(super) fn handle_closed(&mut self, stream: StreamId, now: Instant) {
        if self.stream.take_if(|current| *current == stream).is_some() {
            self.retry(format_args!("the connection was closed"), 0, now);
        }
    }

    pub(super) fn handle_stream(
        &mut self,
        stream: &mut Stream<'_>,
        unix_seconds: u64,
        now: Instant,
    ) {
        if self.stream != Some(stream.id()) {
            return stream.abort();
        }
        let Some(Upload { request, attempt: Some(attempt), .. }) = &mut self.upload else {
            // Whatever arrives now would be taken for the next response.
            if stream.readable() > 0 || stream.is_finished() {
                self.disconnect();
            }
            return;
        };
        attempt.sent += stream.send(&request[attempt.sent..]);
        while stream.readable() > 0 && attempt.response.len() < REPLY_MAX_BYTES {
            stream.receive(|bytes| {
                attempt.response.extend_from_slice(bytes);
                bytes.len()
            });
        }
        let is_sent = attempt.sent == request.len();
        match Reply::parse(&attempt.response, stream.is_finished(), unix_seconds) {
            Ok(Some(reply)) => {
                if !(reply.keep_alive && is_sent) {
                    self.disconnect();
                }
                self.handle_reply(&reply, now);
            }
            Ok(None) if stream.is_finished() => {
                self.retry(format_args!("the connection was closed"), 0, now)
            }
            Ok(None) => {}
            Err(_) => self.reject(
                format_args!("the response is not HTTP/1; is this the port for gRPC?"),
                now,
            ),
        }
    }

    fn handle_reply(&mut self, reply: &Reply, now: Instant) {
        let error = format_args!("HTTP status {}", reply.status);
        match reply.status {
            200..300 => {}
            429 | 502..=504 => return self.retry(error, reply.retry_after_seconds, now),
            _ => return self.reject(error, now),
        }
        let encoding = Encoding::of_content_type(&reply.content_type).unwrap_or(self.encoding);
        let receipt = Receipt::decode(&reply.body, encoding);
        match &receipt {
            None => self.note(format_args!("accepted, but the response is not OTLP"), now),
            Some(Receipt { rejected: 1.., message }) => {
                self.note(format_args!("partly rejected: {message}"), now)
            }
            Some(_) => {}
        }
        let Some(Upload { signal, items, .. }) = self.upload.take() else { return };
        let rejected = receipt.map_or(0, |receipt| receipt.rejected.min(items));
        self.counts[signal as usize].rejected += rejected;
        self.counts[signal as usize].exported += items - rejected;
    }

    fn reject(&mut self, error: fmt::Arguments<'_>, now: Instant) {
        self.note(error, now);
        self.disconnect();
        if let Some(Upload { signal, items, .. }) = self.upload.take() {
            self.counts[signal as usize].rejected += items;
        }
    }

    /// Ends the current attempt, if there is one.
    fn retry(&mut self, error: fmt::Arguments<'_>, after_seconds: u64, now: Instant) {
        let Some(attempts) =
            self.upload.as_mut().and_then(|upload| upload.attempt.take().map(|_| upload.attempts))
        else {
            return;
        };
        self.note(error, now);
        self.disconnect();
        let backoff = BACKOFF_MIN.times(1 << (attempts - 1)).min(BACKOFF_MAX);
        let jitter = Duration::from_nanos(self.prng.below(backoff.as_nanos() / 4));
        self.ready_at = now
            + backoff.max(Duration::from_secs(after_seconds.min(RETRY_AFTER_MAX_SECONDS)))
            + jitter;
        if let Some(Upload { signal, items, .. }) =
            self.upload.take_if(|_| attempts == ATTEMPTS_MAX)
        {
            self.counts[signal as usize].unavailable += items;
        }
    }

    /// Forgets the connection, which is reset when it is served.
    fn disconnect(&mut self) {
        self.ticket.0 += 1;
        self.effects.extend(self.stream.take().map(StreamAction::Serve).map(Effect::Stream));
    }

    /// Counts an error of the current batch, and logs it if it is new.
    fn note(&mut self, error: fmt::Arguments<'_>, now: Instant) {
        let Some(Upload { signal, .. }) = self.upload else { return };
        let text = trace::printable(&format!("{}: {error}", signal.name()), 120);
        self.counts[signal as usize].failures += 1;
        if now >= self.log_at && self.logged[signal as usize] != text {
            (self.logged[signal as usize], self.log_at) = (text.clone(), now + LOG_EVERY);
            self.effects.push_back(Effect::Log(
                Level::Warn,
                format!("export to {}: {text}", self.collector),
            ));
        }
        self.last_error = Some((now, text));
    }

    /// The number of items of a signal that are being sent.
    pub(super) fn in_flight(&self, signal: Signal) -> u64 {
        self.upload
            .as_ref()
            .filter(|upload| upload.signal == signal)
            .map_or(0, |upload| upload.items)
    }

    pub(super) fn bytes(&self) -> usize {
        self.upload.as_ref().map_or(0, |upload| upload.request.capacity())
    }
}
