//! Outgoing requests. Each has a connection of its own, to the mesh or to an outside host.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::cell::{Cell, RefCell};

use http1::{Decoder, Encoder, Framing, Request, RequestHead, Role, Version};

use super::incoming::{self, Incoming};
use super::messages::{IncomingResponse, OutgoingRequest, add_length, without_length};
use super::{BlockReader, Error, outgoing};
use crate::abi::exports;
use crate::channel::{self, Channel, SMALL_BYTES};
use crate::handles::{self, Own, own};
use crate::stream::pollable;
use crate::system::{self, Errno, SECOND};
use crate::wait::Wait;

/// For each timeout that the guest does not set. No other request is handled meanwhile.
const DEFAULT_TIMEOUT: u64 = 60 * SECOND;

#[derive(Default)]
struct Timeout(Cell<Option<u64>>);

impl Timeout {
    /// Returns whether it is refused.
    fn set(&self, is_some: bool, nanos: u64) -> bool {
        self.0.set(is_some.then_some(nanos));
        false
    }

    fn nanos(&self) -> u64 {
        self.0.get().unwrap_or(DEFAULT_TIMEOUT)
    }
}

#[derive(Default)]
struct Options {
    connect: Timeout,
    first_byte: Timeout,
    between_bytes: Timeout,
}

/// A request that waits for the head of its response.
struct Call {
    channel: Rc<Channel>,
    body: outgoing::Shared,
    is_head: bool,
    options: Rc<Options>,
    head: BlockReader,
    /// When the channel was first seen to have moved this many bytes.
    progress: (u64, u64),
}

enum Future {
    Waiting(Call),
    /// Until the guest takes it.
    Ready(Option<Result<Own<IncomingResponse>, Error>>),
}

fn head_of(request: &OutgoingRequest) -> Result<RequestHead, Error> {
    let mut head = RequestHead {
        method: request.method.take().unwrap_or_else(|| "GET".into()),
        authority: request.authority.take().ok_or(Error::RequestUriInvalid)?,
        target: request.target.take().unwrap_or_default(),
        fields: without_length(&request.fields),
    };
    if !head.target.starts_with(['/', '*']) {
        head.target.insert(0, '/');
    }
    head.fields.add("connection", b"close");
    Ok(head)
}

/// Begins the connection for a request with this scheme and this authority.
fn connect(scheme: Option<&str>, authority: &str) -> Result<Rc<Channel>, Error> {
    let (scheme, default_port) = match scheme {
        Some(it) if it.eq_ignore_ascii_case("https") => ("https:", 443),
        Some(it) if !it.eq_ignore_ascii_case("http") => return Err(Error::Internal),
        _ => ("http:", 80),
    };
    let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
    let port = if port.is_empty() {
        default_port
    } else {
        port.parse().or(Err(Error::DestinationNotFound))?
    };
    Channel::connect(scheme, host.as_bytes(), port).map_err(|errno| match errno {
        Errno::MFILE | Errno::NOBUFS => Error::ConnectionLimitReached,
        _ => Error::DestinationNotFound,
    })
}

fn head_writer(head: RequestHead) -> outgoing::HeadWriter {
    Box::new(move |length, out| {
        let has_body = length != Some(0) || matches!(&*head.method, "POST" | "PUT" | "PATCH");
        let framing = Framing { length: length.filter(|_| has_body), has_body };
        let encoder = Encoder::new(framing, Version::Http11);
        http1::write_request(&Request { head, framing, ..Request::default() }, encoder, out);
        Some(encoder)
    })
}

impl Call {
    fn start(request: &OutgoingRequest, options: Rc<Options>) -> Result<Call, Error> {
        let head = head_of(request)?;
        let channel = connect(request.scheme.take().as_deref(), &head.authority)?;
        let body = request.body.clone();
        let is_head = head.method == "HEAD";
        body.borrow_mut().attach(channel.clone(), head_writer(head));
        let head = BlockReader::default();
        let progress = (system::now(), 0);
        Ok(Call { channel, body, is_head, options, head, progress })
    }

    fn poll(&mut self, wait: &mut Wait) -> Result<Option<Own<IncomingResponse>>, Error> {
        self.body.borrow_mut().send(&[]);
        loop {
            let Some(block) = self.head.take(&self.channel).or(Err(Error::Protocol))? else {
                match self.channel.fill(SMALL_BYTES, wait) {
                    Ok(true) => continue,
                    Ok(false) => return self.check_timeout(wait).map(|()| None),
                    Err(errno) => return Err(errno.map_or(Error::ResponseIncomplete, Error::from)),
                }
            };
            let (mut response, decoder, _) =
                http1::parse_response(&block, Role::Proxy).ok_or(Error::Protocol)?;
            if response.head.status >= 200 {
                add_length(&mut response.head.fields, response.framing);
                let decoder = if self.is_head { Decoder::Done } else { decoder };
                let timeout = Some(self.options.between_bytes.nanos());
                let body = Rc::new(Incoming::new(&self.channel, decoder, timeout).into());
                let body = incoming::Body::new(body);
                return Ok(Some(own(IncomingResponse { head: response.head, body })));
            }
        }
    }

    fn check_timeout(&mut self, wait: &mut Wait) -> Result<(), Error> {
        let moved_bytes = self.channel.moved_bytes.get();
        if moved_bytes != self.progress.1 {
            self.progress = (system::now(), moved_bytes);
        }
        let (timeout, error) = match moved_bytes {
            0 => (&self.options.connect, Error::ConnectionTimeout),
            _ => (&self.options.first_byte, Error::ConnectionReadTimeout),
        };
        let is_over = wait.has_reached(self.progress.0.saturating_add(timeout.nanos()));
        if is_over { Err(error) } else { Ok(()) }
    }
}

impl Future {
    fn is_ready(&mut self, wait: &mut Wait) -> bool {
        if let Future::Waiting(call) = self {
            let Some(outcome) = call.poll(wait).transpose() else { return false };
            if outcome.is_err() {
                call.channel.abort();
            }
            *self = Future::Ready(Some(outcome));
        }
        true
    }
}

exports! { "wasi:http/outgoing-handler":
    "handle"(request: Own<OutgoingRequest>, has_options: bool, options: u32) -> memory {
        let options = if has_options { handles::take(options) } else { Rc::default() };
        // Libraries expect errors from the future, and some panic at one from here.
        let future = match Call::start(&request.0, options) {
            Ok(call) => Future::Waiting(call),
            Err(error @ Error::RequestUriInvalid) => return Err(error),
            Err(error) => Future::Ready(Some(Err(error))),
        };
        Ok(own(RefCell::new(future)))
    }
}

exports! { "wasi:http/types":
    "[method]future-incoming-response.subscribe"(this: Rc<RefCell<Future>>) -> u32 {
        pollable(move |wait| this.borrow_mut().is_ready(wait))
    }
    "[method]future-incoming-response.get"(this: Rc<RefCell<Future>>) -> memory {
        channel::flush_all();
        let mut future = this.borrow_mut();
        future.is_ready(&mut Wait::default());
        if let Future::Ready(outcome) = &mut *future { Some(outcome.take().ok_or(())) } else { None }
    }

    "[constructor]request-options"() -> u32 { own(Options::default()) }
    "[method]request-options.connect-timeout"(it: Rc<Options>) -> memory { it.connect.0.get() }
    "[method]request-options.first-byte-timeout"(it: Rc<Options>) -> memory { it.first_byte.0.get() }
    "[method]request-options.between-bytes-timeout"(it: Rc<Options>) -> memory { it.between_bytes.0.get() }
    "[method]request-options.set-connect-timeout"(it: Rc<Options>, is_some: bool, nanos: u64) -> u32 {
        it.connect.set(is_some, nanos)
    }
    "[method]request-options.set-first-byte-timeout"(it: Rc<Options>, is_some: bool, nanos: u64) -> u32 {
        it.first_byte.set(is_some, nanos)
    }
    "[method]request-options.set-between-bytes-timeout"(it: Rc<Options>, is_some: bool, nanos: u64) -> u32 {
        it.between_bytes.set(is_some, nanos)
    }
}
