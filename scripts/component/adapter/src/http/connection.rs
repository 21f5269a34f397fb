//! A client's connection while the handler is not working for it: reads ahead until a request is ready.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::vec::Vec;

use http1::{Decoder, Encoder, Framing, Invalid, Persistence, Request, Response};

use super::BlockReader;
use super::incoming::Incoming;
use crate::channel::{Channel, LARGE_BYTES, SMALL_BYTES};
use crate::system::SECOND;
use crate::wait::{Events, Wait};

/// For each phase.
const TIMEOUT: u64 = 30 * SECOND;
/// How long a body in chunks is read ahead. Its client may wait for the response before it sends more.
const CHUNKS_DELAY: u64 = SECOND / 4;

const TOO_SLOW: Invalid =
    Invalid { status: 408, text: "The body has not arrived within 30 s: send it faster." };
const BAD_BODY: Invalid = Invalid {
    status: 400,
    text: "The body is cut off or its chunks are not valid: send it again.",
};
const NO_PATH: Invalid = Invalid { status: 501, text: "The target is not supported: send a path." };

/// A request for the handler.
pub struct Exchange {
    pub channel: Rc<Channel>,
    pub request: Request,
    pub persistence: Persistence,
    pub body: Incoming,
}

enum Phase {
    Head(BlockReader),
    Body(Box<Exchange>),
    /// The rest of the response is sent, and what the handler has not read is dropped.
    Rest(Box<Incoming>),
    Over,
}

pub struct Connection {
    channel: Rc<Channel>,
    phase: Phase,
    deadline: u64,
}

impl Connection {
    pub fn new(channel: Rc<Channel>, now: u64) -> Connection {
        Connection { channel, phase: Phase::Head(BlockReader::default()), deadline: now + TIMEOUT }
    }

    pub fn after_response(channel: Rc<Channel>, rest: Incoming, now: u64) -> Connection {
        Connection { channel, phase: Phase::Rest(Box::new(rest)), deadline: now + TIMEOUT }
    }

    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub fn subscribe(&self, wait: &mut Wait) {
        let channel = &self.channel;
        let buffered = self.channel.input.borrow().len();
        wait.until(self.deadline);
        match &self.phase {
            Phase::Head(_) if buffered >= SMALL_BYTES && !channel.can_enlarge() => {}
            Phase::Rest(rest) if !rest.is_open() && channel.is_sending() => {}
            Phase::Rest(rest) if !rest.is_open() => wait.until(0),
            _ => wait.readable(channel.fd),
        }
    }

    /// Reads from the client. The connection is over once this returns a request.
    pub fn advance(&mut self, events: &Events, now: u64) -> Option<Box<Exchange>> {
        let is_due = now >= self.deadline || matches!(self.phase, Phase::Rest(_));
        if !is_due && events.of(self.channel.fd).is_none() {
            return None;
        }
        self.read(now)
    }

    /// As [`Connection::advance`], without asking whether there is anything to read.
    pub fn read(&mut self, now: u64) -> Option<Box<Exchange>> {
        self.skip_rest(now);
        let outcome = self.read_head(now).and_then(|()| self.read_body(now));
        if let Err(invalid) = outcome {
            refuse(&self.channel, invalid, true);
        }
        if outcome == Ok(false) && now < self.deadline {
            return None;
        }
        match core::mem::replace(&mut self.phase, Phase::Over) {
            Phase::Body(exchange) if outcome.is_ok() => Some(exchange),
            _ => None,
        }
    }

    /// Gives the connection to any instance of the pool, if nothing of the last request is left to do.
    pub fn park_if_idle(&mut self) {
        let is_idle =
            matches!(&self.phase, Phase::Rest(rest) if !rest.is_open() && !rest.has_failed());
        if is_idle && !self.channel.is_sending() && self.channel.is_open() && self.channel.park() {
            self.phase = Phase::Over;
        }
    }

    fn skip_rest(&mut self, now: u64) {
        let Phase::Rest(rest) = &mut self.phase else { return };
        if !rest.discard(&mut Wait::default()) || self.channel.is_sending() {
            return;
        }
        if rest.has_failed() || !self.channel.is_open() || self.channel.park() {
            self.phase = Phase::Over;
        } else {
            self.channel.shrink();
            *self = Connection::new(self.channel.clone(), now);
        }
    }

    fn read_head(&mut self, now: u64) -> Result<(), Invalid> {
        let channel = self.channel.clone();
        while let Phase::Head(reader) = &mut self.phase {
            match reader.take(&channel)? {
                // Some clients send an empty line after a body (RFC 9112, section 2.2).
                Some(block) if block == b"\r\n" && !channel.input.borrow().starts_with(b"\r") => {}
                Some(block) => self.begin(&block, now)?,
                None if channel.input.borrow().len() >= SMALL_BYTES && !channel.enlarge() => break,
                None => match channel.fill(SMALL_BYTES, &mut Wait::default()) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(_) => self.phase = Phase::Over,
                },
            }
        }
        Ok(())
    }

    fn begin(&mut self, head: &[u8], now: u64) -> Result<(), Invalid> {
        let (request, persistence) = http1::parse_request(head)?;
        let channel = self.channel.clone();
        if request.head.target.is_empty() {
            return Err(NO_PATH);
        }
        let expectation = request.head.fields.get("expect");
        if expectation.is_some_and(|it| it.eq_ignore_ascii_case(b"100-continue")) {
            channel.send(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        self.deadline = now + if request.framing.length.is_some() { TIMEOUT } else { CHUNKS_DELAY };
        let body = Incoming::new(&channel, Decoder::new(request.framing), None);
        self.phase = Phase::Body(Box::new(Exchange { channel, request, persistence, body }));
        Ok(())
    }

    /// Whether all of the body that may be buffered has arrived.
    fn read_body(&mut self, now: u64) -> Result<bool, Invalid> {
        let Phase::Body(exchange) = &mut self.phase else { return Ok(false) };
        let body = &mut exchange.body;
        let wait = &mut Wait::default();
        let is_ready = body.buffer(SMALL_BYTES, wait)
            && (!body.is_open() || !self.channel.enlarge() || body.buffer(LARGE_BYTES, wait));
        if body.has_failed() {
            Err(BAD_BODY)
        } else if !is_ready && now >= self.deadline && exchange.request.framing.length.is_some() {
            Err(TOO_SLOW)
        } else {
            Ok(is_ready)
        }
    }
}

/// Answers in place of the handler, and closes the connection.
pub fn refuse(channel: &Rc<Channel>, Invalid { status, text }: Invalid, has_body: bool) {
    let framing = Framing { length: Some(text.len() as u64 + 1), has_body };
    let mut response = Response { framing, ..Response::default() };
    let mut out = Vec::new();
    response.head.status = status;
    response.head.fields.add("content-type", b"text/plain");
    http1::write_response(&response, Encoder::Length, Some(Persistence::Close), &mut out);
    if has_body {
        out.extend_from_slice(text.as_bytes());
        out.push(b'\n');
    }
    channel.send(&out);
    channel.close_output();
}
