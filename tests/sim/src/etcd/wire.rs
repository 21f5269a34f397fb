//! The clients' side of TCP, HTTP, gRPC and etcd's messages.

use base::NodeId;
use etcdapi::{METHODS, Method, key_value, range_response, response_header};
use http1::{Fields, RequestHead};
use http2::{Body, Event, StreamId};
use net::host::ConnectionId;
use protobuf::{Encoder, Message};

use super::Context;
use super::oracle::{Pair, abridge};

/// A message that is being built.
#[derive(Clone, Default)]
pub(super) struct Draft(pub(super) Vec<u8>);

impl Draft {
    /// A message that begins with this field.
    pub(super) fn of(field: u8, bytes: impl AsRef<[u8]>) -> Draft {
        Draft::default().bytes(field, bytes)
    }

    pub(super) fn bytes(mut self, field: u8, bytes: impl AsRef<[u8]>) -> Draft {
        let start = Encoder(&mut self.0).open(field);
        Encoder(&mut self.0).raw(bytes.as_ref()).close(start);
        self
    }

    pub(super) fn number(mut self, field: u8, number: u64) -> Draft {
        Encoder(&mut self.0).integer(field, number);
        self
    }
}

impl AsRef<[u8]> for Draft {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The revision in the header of any response.
pub(super) fn revision_of(response: &Message<'_>) -> u64 {
    response.get(range_response::HEADER).message().get(response_header::REVISION).bits
}

/// The `KeyValue` messages in a field.
pub(super) fn pairs(message: &Message<'_>, field: u8) -> Vec<Pair> {
    let pair = |it: Message<'_>| Pair {
        key: it.get(key_value::KEY).text().into(),
        value: abridge(it.get(key_value::VALUE).bytes),
        modified: it.get(key_value::MOD_REVISION).bits,
        created: it.get(key_value::CREATE_REVISION).bits,
        version: it.get(key_value::VERSION).bits,
        lease: it.get(key_value::LEASE).bits,
    };
    message.all(field).map(|it| pair(it.message())).collect()
}

/// A TCP connection.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    boot: u64,
    pub(super) connection: ConnectionId,
    pub(crate) unsent: Vec<u8>,
    pub(crate) received: Vec<u8>,
}

/// An HTTP response.
pub(super) struct Page {
    pub(super) status: u16,
    /// The `ETag`, or 0.
    pub(super) version: u64,
    pub(super) body: String,
}

impl Link {
    /// Connects to a random node, if that is ready.
    pub(crate) fn open(port: u16, context: &mut Context<'_>) -> Option<Link> {
        let machine = &context.machines[context.prng.below(context.machines.len() as u64) as usize];
        machine.is_ready().then(|| Link::to(machine.id, port, context))
    }

    /// Connects to this node.
    pub(crate) fn to(node: NodeId, port: u16, context: &mut Context<'_>) -> Link {
        Link {
            node,
            boot: context.machine(node).boot,
            connection: context.host.connect(node, port),
            unsent: Vec::new(),
            received: Vec::new(),
        }
    }

    /// Returns whether more may come. A client with keep-alives would learn of a crash too, only later.
    pub(crate) fn transfer(&mut self, context: &mut Context<'_>) -> bool {
        self.unsent.drain(..context.host.stack.send(self.connection, &self.unsent));
        context.host.receive(self.connection, &mut self.received);
        let stack = &context.host.stack;
        let machine = context.machine(self.node);
        !stack.has_peer_closed(self.connection) && machine.is_on() && machine.boot == self.boot
    }

    pub(crate) fn close(self, context: &mut Context<'_>) {
        context.host.stack.abort(self.connection);
    }

    /// Sends an HTTP request. Each of the fields ends with a line break.
    pub(super) fn request(&mut self, line: &str, fields: &str, body: &str) {
        let head =
            format!("{line} HTTP/1.1\r\nHost: node\r\n{fields}Content-Length: {}", body.len());
        self.unsent.extend(format!("{head}\r\n\r\n{body}").bytes());
    }

    /// Takes the response, once it is complete.
    pub(super) fn take_page(&mut self) -> Option<Page> {
        let (head, body) = str::from_utf8(&self.received).ok()?.split_once("\r\n\r\n")?;
        let head = head.to_lowercase();
        let number = |name: &str| -> Option<u64> {
            head.lines().find_map(|it| it.strip_prefix(name))?.trim_matches('"').parse().ok()
        };
        let body = match number("content-length: ") {
            Some(length) => body.get(..length as usize)?.into(),
            // JSON has no line breaks, so sizes and chunks take turns.
            None => body.strip_suffix("\r\n0\r\n\r\n")?.lines().skip(1).step_by(2).collect(),
        };
        self.received.clear();
        Some(Page {
            status: head[9..12].parse().ok()?,
            version: number("etag: ").unwrap_or(0),
            body,
        })
    }
}

/// The code and the text with which a call has ended.
pub(super) type Status = (u64, String);
pub(super) const UNAVAILABLE: u64 = 14;

/// gRPC on a link, with one call at a time.
pub(super) struct Channel {
    http2: http2::Connection,
    stream: StreamId,
    data: Vec<u8>,
    pub(super) status: Option<Status>,
}

impl Default for Channel {
    fn default() -> Channel {
        let http2 = http2::Connection::client();
        let stream = StreamId::FIRST;
        Channel { http2, stream, data: Vec::new(), status: None }
    }
}

impl Channel {
    pub(super) fn begin(&mut self, method: Method, needs_leader: bool) {
        let target = METHODS[method as usize].path.into();
        let mut head = RequestHead { method: "POST".into(), target, ..RequestHead::default() };
        head.fields.add("content-type", b"application/grpc");
        if needs_leader {
            head.fields.add("hasleader", b"true");
        }
        match self.http2.send_request(&head, None, Body::Follows) {
            Some(stream) => {
                self.stream = stream;
                self.status = None;
            }
            None => self.status = Some((UNAVAILABLE, "the node is going away".into())),
        }
    }

    /// Requests are too few and too short to fill a window.
    pub(super) fn send(&mut self, Draft(message): &Draft) {
        self.http2
            .send_data(self.stream, &[&grpc::prefix(message.len() as u32), &message[..]].concat());
    }

    pub(super) fn end_requests(&mut self) {
        self.http2.send_end(self.stream, &Fields::default());
    }

    /// Moves bytes, and reads up to so many of the responses. Returns whether the link is open.
    pub(super) fn transfer(
        &mut self,
        link: &mut Link,
        bytes_max: usize,
        context: &mut Context<'_>,
    ) -> bool {
        link.transfer(context);
        while !link.received.is_empty() {
            link.received.drain(..self.http2.receive(&link.received, context.time.now));
            while let Some(event) = self.http2.poll_event() {
                match event {
                    Event::Response { head, is_end: true, .. } => self.end(&head.fields),
                    Event::Reset { .. } => self.status = Some((UNAVAILABLE, "reset".into())),
                    Event::Failed(error) => {
                        panic!("etcd: node {} breaks HTTP/2: {error}", link.node)
                    }
                    _ => {}
                }
            }
        }
        let data = self.http2.data(self.stream);
        self.data.extend(&data[..data.len().min(bytes_max)]);
        self.http2.consume(self.stream, bytes_max);
        self.http2.take_end(self.stream).inspect(|trailers| self.end(trailers));
        link.unsent.extend(self.http2.output());
        self.http2.advance_output(usize::MAX);
        link.transfer(context)
    }

    fn end(&mut self, trailers: &Fields) {
        let text = |name| String::from_utf8_lossy(trailers.get(name).unwrap_or_default());
        let code = text("grpc-status").parse().expect("a call ends with a status");
        self.status = Some((code, text("grpc-message").into()));
    }

    pub(super) fn take_message(&mut self) -> Option<Vec<u8>> {
        let ([_, length @ ..], rest) = self.data.split_first_chunk::<5>()?;
        let message = rest.get(..u32::from_be_bytes(*length) as usize)?.to_vec();
        self.data.drain(..5 + message.len());
        Some(message)
    }
}
