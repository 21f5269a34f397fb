//! Clients and instances that send and collect whole messages, in either version of HTTP.

use std::collections::{BTreeMap, VecDeque};

use base::Instant;
use http1::{Decoder, Encoder, Framing, LineEnd, Request, Response, Role, Version};

use crate::testing::MemoryNetwork;
use crate::{Fields, RequestHead, ResponseHead, StreamId};
use http2::{Body, ErrorCode, Event};

/// A request, or a response if it has a status.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Message {
    pub head: RequestHead,
    pub status: u16,
    pub length: Option<u64>,
    pub body: Vec<u8>,
    pub trailers: Fields,
}

impl Message {
    pub(super) fn request(method: &str, body: &[u8]) -> Message {
        let head = RequestHead {
            method: method.into(),
            authority: "a".into(),
            target: "/".into(),
            ..Default::default()
        };
        Message { head, body: body.into(), ..Message::default() }
    }

    pub(super) fn response(status: u16, body: &[u8]) -> Message {
        Message { status, body: body.into(), ..Message::default() }
    }

    fn from_response(head: ResponseHead, length: Option<u64>) -> Message {
        let mut message = Message { status: head.status, length, ..Message::default() };
        message.head.fields = head.fields;
        message
    }

    fn response_head(&self) -> ResponseHead {
        ResponseHead { status: self.status, fields: self.head.fields.clone() }
    }
}

/// A peer in HTTP/2.
pub(super) struct Http2Peer {
    pub id: StreamId,
    pub codec: http2::Connection,
    /// The messages that have arrived completely.
    pub inbox: VecDeque<(http2::StreamId, Message)>,
    pub resets: Vec<(http2::StreamId, ErrorCode)>,
    /// A stream whose data it does not take.
    pub stalled: Option<http2::StreamId>,
    /// Output that goes before that of the codec.
    pub early: Vec<u8>,
    input: Vec<u8>,
    arriving: BTreeMap<http2::StreamId, Message>,
    leaving: BTreeMap<http2::StreamId, Message>,
}

impl Http2Peer {
    pub(super) fn new(id: StreamId, codec: http2::Connection) -> Http2Peer {
        let (inbox, resets, input, arriving, leaving) = Default::default();
        Http2Peer {
            id,
            codec,
            inbox,
            resets,
            stalled: None,
            early: Vec::new(),
            input,
            arriving,
            leaving,
        }
    }

    pub(super) fn request(&mut self, message: Message) -> http2::StreamId {
        let body = body_of(&message);
        let stream = self.codec.send_request(&message.head, message.length, body).unwrap();
        self.leaving.extend((body == Body::Follows).then_some((stream, message)));
        stream
    }

    pub(super) fn respond(&mut self, stream: http2::StreamId, message: Message) {
        let body = body_of(&message);
        self.codec.send_response(stream, &message.response_head(), message.length, body);
        self.leaving.extend((body == Body::Follows).then_some((stream, message)));
    }

    /// Reads and writes up to `limit` bytes, and returns whether any have moved.
    pub(super) fn step(&mut self, network: &mut MemoryNetwork, limit: usize, now: Instant) -> bool {
        self.input.extend(network.read(self.id, limit));
        let taken = self.codec.receive(&self.input, now);
        self.input.drain(..taken);
        while let Some(event) = self.codec.poll_event() {
            self.handle(event);
        }
        for (stream, mut message) in core::mem::take(&mut self.arriving) {
            if self.stalled != Some(stream) {
                message.body.extend(self.codec.data(stream));
                self.codec.consume(stream, self.codec.data(stream).len());
            }
            match self.codec.take_end(stream) {
                Some(trailers) => self.inbox.push_back((stream, Message { trailers, ..message })),
                None => _ = self.arriving.insert(stream, message),
            }
        }
        self.leaving.retain(|stream, message| {
            message.body.drain(..self.codec.send_data(*stream, &message.body));
            if message.body.is_empty() {
                self.codec.send_end(*stream, &message.trailers);
            }
            !message.body.is_empty()
        });
        if !self.early.is_empty() {
            return self.early.drain(..network.write(self.id, &self.early)).count() > 0;
        }
        let output = self.codec.output();
        let sent = network.write(self.id, &output[..output.len().min(limit)]);
        self.codec.advance_output(sent);
        taken + sent > 0
    }

    fn handle(&mut self, event: Event) {
        let (stream, message, is_end) = match event {
            Event::Request { stream, head, content_length: length, is_end } => {
                (stream, Message { head, length, ..Message::default() }, is_end)
            }
            Event::Response { stream, head, content_length, is_end } => {
                (stream, Message::from_response(head, content_length), is_end)
            }
            Event::Reset { stream, code } => return self.resets.push((stream, code)),
            Event::Failed(error) => panic!("the proxy has broken the protocol: {error}"),
            Event::Readable(_) | Event::Writable(_) | Event::GoAway => return,
        };
        if is_end {
            self.inbox.push_back((stream, message));
        } else {
            self.arriving.insert(stream, message);
        }
    }
}

fn body_of(message: &Message) -> Body {
    if message.body.is_empty() && message.trailers == Fields::default() {
        Body::None
    } else {
        Body::Follows
    }
}

/// A peer in HTTP/1.1.
pub(super) struct Http1Peer {
    pub id: StreamId,
    pub inbox: VecDeque<Message>,
    input: Vec<u8>,
    output: Vec<u8>,
    arriving: Option<(Message, Decoder)>,
}

impl Http1Peer {
    pub(super) fn new(id: StreamId) -> Http1Peer {
        let (inbox, input, output) = Default::default();
        Http1Peer { id, inbox, input, output, arriving: None }
    }

    pub(super) fn send(&mut self, message: &Message) {
        let framing = Framing { length: message.length, has_body: true };
        let encoder = Encoder::new(framing, Version::Http11);
        if message.status == 0 {
            let request = Request { head: message.head.clone(), framing, ..Request::default() };
            http1::write_request(&request, encoder, &mut self.output);
        } else {
            let response =
                Response { head: message.response_head(), framing, ..Response::default() };
            http1::write_response(&response, encoder, None, &mut self.output);
        }
        encoder.write(&message.body, Some(&message.trailers), &mut self.output);
    }

    /// Reads and writes up to `limit` bytes, and returns whether any have moved.
    pub(super) fn step(&mut self, network: &mut MemoryNetwork, limit: usize) -> bool {
        let received = network.read(self.id, limit);
        self.input.extend(&received);
        while self.parse().is_some() {}
        let sent = network.write(self.id, &self.output[..self.output.len().min(limit)]);
        self.output.drain(..sent);
        received.len() + sent > 0
    }

    fn take_block(&mut self) -> Option<Vec<u8>> {
        let end = http1::find_block_end(&[], &self.input, LineEnd::CrLf).unwrap()?;
        Some(self.input.drain(..end).collect())
    }

    fn parse(&mut self) -> Option<()> {
        if self.arriving.is_none() {
            let block = self.take_block()?;
            self.arriving = Some(match http1::parse_response(&block, Role::Proxy) {
                Some((response, decoder, _)) => {
                    (Message::from_response(response.head, response.framing.length), decoder)
                }
                None => {
                    let (Request { head, framing, .. }, _) = http1::parse_request(&block).unwrap();
                    (
                        Message { head, length: framing.length, ..Message::default() },
                        Decoder::new(framing),
                    )
                }
            });
        }
        let (message, decoder) = self.arriving.as_mut()?;
        self.input.drain(..decoder.decode(&self.input, &mut message.body, usize::MAX, Role::Proxy));
        let trailers = match decoder {
            Decoder::Done => Fields::default(),
            Decoder::Trailers => http1::parse_trailers(&self.take_block()?).unwrap(),
            Decoder::Invalid => panic!("the proxy has sent an invalid chunk"),
            _ => return None,
        };
        self.inbox.push_back(Message { trailers, ..self.arriving.take()?.0 });
        Some(())
    }
}
