//! A connection that carries one exchange at a time: HTTP/1.1, or bytes without any framing.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::limits::PROXY_HEAD_MAX_BYTES;
use http1::{Decoder, Encoder, Invalid, LineEnd, Persistence, Request, Response, Role, Version};

use super::Io;
use super::socket::Socket;
use crate::local::HEAD_TOO_LARGE;
use crate::message::{Broken, Head, Piece};
use crate::tls::{self, Hello};
use crate::{Fields, Network};

/// The part of the preface of HTTP/2 that looks like a head.
pub(super) const PREFACE_HEAD: &[u8] = http2::PREFACE.split_at(18).0;

/// What a client has sent where a request may begin.
pub(super) enum Opening {
    Request(Request),
    /// An empty line, which some clients send after a body.
    EmptyLine,
    /// [`PREFACE_HEAD`].
    Preface,
}

pub(super) struct Serial {
    /// The start of a head, of trailers, or of a TLS handshake. Bodies wait in the network.
    input: Vec<u8>,
    decoder: Decoder,
    /// What to remove from the trailers.
    hop_fields: Option<Box<Fields>>,
    encoder: Encoder,
    persistence: Persistence,
    /// The version of the client's request.
    version: Version,
    /// Whether the request that was sent is `HEAD`.
    is_head_only: bool,
    /// Whether bytes are relayed as they are.
    is_raw: bool,
    /// Whether the connection comes from the pool, and nothing has arrived since.
    pub may_be_stale: bool,
}

impl Serial {
    pub(super) fn new() -> Serial {
        Serial {
            input: Vec::new(),
            decoder: Decoder::Done,
            hop_fields: None,
            encoder: Encoder::Length,
            persistence: Persistence::Close,
            version: Version::Http11,
            is_head_only: false,
            is_raw: false,
            may_be_stale: false,
        }
    }

    pub(super) fn make_raw(&mut self) {
        self.decoder = Decoder::UntilClose;
        self.encoder = Encoder::UntilClose;
        self.persistence = Persistence::Close;
        self.is_raw = true;
    }

    /// Whether another exchange may follow the one that has ended.
    pub(super) fn is_reusable(&self) -> bool {
        self.decoder == Decoder::Done && self.persistence == Persistence::KeepAlive
    }

    /// The response that follows is the last one, and says so.
    pub(super) fn forbid_reuse(&mut self) {
        self.persistence = Persistence::Close;
    }

    pub(super) fn allow_reuse(&mut self) {
        self.persistence = Persistence::KeepAlive;
    }

    pub(super) fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    pub(super) fn take_input(&mut self) -> Vec<u8> {
        core::mem::take(&mut self.input)
    }

    pub(super) fn drop_input(&mut self) {
        self.input = Vec::new();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.input.capacity() + self.hop_fields.as_deref().map_or(0, Fields::memory_bytes)
    }

    /// Calls `parse` if a block of lines is complete. No byte after the block is consumed, and a block that
    /// arrives in one piece is not copied.
    fn read_block(
        &mut self,
        socket: &Socket,
        io: &mut Io,
        parse: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Invalid> {
        let mut result = None;
        socket.receive(io.network, &mut |bytes| {
            if result.is_some() {
                return 0;
            }
            self.may_be_stale = false;
            let allowed =
                &bytes[..bytes.len().min(io.head_max_bytes.saturating_sub(self.input.len()))];
            match http1::find_block_end(&self.input, allowed, LineEnd::CrLf) {
                Ok(Some(end)) => {
                    if self.has_input() {
                        self.input.extend_from_slice(&bytes[..end]);
                        parse(&core::mem::take(&mut self.input));
                    } else {
                        parse(&bytes[..end]);
                    }
                    result = Some(Ok(()));
                    return end;
                }
                Ok(None) if self.input.len() + allowed.len() < io.head_max_bytes => {
                    self.input.extend_from_slice(bytes);
                    return bytes.len();
                }
                Ok(None) => {
                    let has_line = self.input.contains(&b'\n') || allowed.contains(&b'\n');
                    result = Some(Err(if has_line { HEAD_TOO_LARGE } else { Invalid::TOO_LONG }));
                }
                Err(invalid) => result = Some(Err(invalid)),
            }
            0
        });
        result.unwrap_or(Ok(()))
    }

    /// Collects a ClientHello, which is later relayed before any other byte.
    pub(super) fn read_hello(&mut self, socket: &Socket, network: &mut dyn Network) -> Hello {
        socket.receive(network, &mut |bytes| {
            let count = bytes.len().min(PROXY_HEAD_MAX_BYTES - self.input.len());
            self.input.extend_from_slice(&bytes[..count]);
            count
        });
        match tls::parse_hello(&self.input) {
            Hello::Incomplete if self.input.len() == PROXY_HEAD_MAX_BYTES => Hello::Invalid,
            hello => hello,
        }
    }

    pub(super) fn read_request(
        &mut self,
        socket: &Socket,
        io: &mut Io,
    ) -> Result<Option<Opening>, Invalid> {
        let mut opening = Ok(None);
        let mut persistence = Persistence::Close;
        self.persistence = persistence;
        self.read_block(socket, io, &mut |block| {
            opening = match block {
                b"\r\n" => Ok(Some(Opening::EmptyLine)),
                PREFACE_HEAD => Ok(Some(Opening::Preface)),
                _ => http1::parse_request(block).map(|(request, wanted)| {
                    persistence = wanted;
                    Some(Opening::Request(request))
                }),
            };
        })?;
        if let Ok(Some(Opening::Request(request))) = &mut opening {
            self.hop_fields = request.hop_fields.take();
            self.decoder = Decoder::new(request.framing);
            self.persistence = persistence;
            self.version = request.version;
        }
        opening
    }

    pub(super) fn read_response(
        &mut self,
        socket: &Socket,
        io: &mut Io,
    ) -> Result<Option<Response>, Broken> {
        let mut parsed = None;
        self.read_block(socket, io, &mut |block| {
            parsed = Some(http1::parse_response(block, Role::Proxy))
        })
        .map_err(|_| Broken::Malformed)?;
        let Some(parsed) = parsed else {
            return if socket.is_at_end(io.network) { Err(self.loss()) } else { Ok(None) };
        };
        let (mut response, decoder, persistence) = parsed.ok_or(Broken::Malformed)?;
        response.framing.has_body &= !self.is_head_only;
        self.hop_fields = response.hop_fields.take().filter(|_| response.framing.has_body);
        self.decoder = if self.is_head_only { Decoder::Done } else { decoder };
        self.persistence =
            if decoder == Decoder::UntilClose { Persistence::Close } else { persistence };
        Ok(Some(response))
    }

    /// What it means that the connection has ended within an exchange.
    pub(super) fn loss(&self) -> Broken {
        if self.may_be_stale { Broken::Stale } else { Broken::Reset }
    }

    pub(super) fn read_body(
        &mut self,
        socket: &Socket,
        io: &mut Io,
        out: &mut Vec<u8>,
        limit: usize,
    ) -> Result<Option<Fields>, Broken> {
        if self.is_raw && self.has_input() {
            out.extend(self.input.drain(..limit.min(self.input.len())));
            if !self.has_input() {
                self.drop_input();
            }
            return Ok(None);
        }
        if self.decoder.wants_bytes() {
            socket.receive(io.network, &mut |bytes| {
                self.decoder.decode(bytes, out, limit, Role::Proxy)
            });
        }
        if self.decoder == Decoder::Trailers {
            let mut trailers = None;
            self.read_block(socket, io, &mut |block| trailers = Some(http1::parse_trailers(block)))
                .map_err(|_| Broken::Malformed)?;
            if let Some(trailers) = trailers {
                self.decoder = if trailers.is_some() { Decoder::Done } else { Decoder::Invalid };
                let mut trailers = trailers.ok_or(Broken::Malformed)?;
                if let Some(hop_fields) = self.hop_fields.take() {
                    hop_fields.iter().for_each(|(name, _)| trailers.remove(name));
                }
                return Ok(Some(trailers));
            }
        }
        match self.decoder {
            Decoder::Done => Ok(Some(Fields::default())),
            Decoder::Invalid => Err(Broken::Malformed),
            _ if !socket.is_at_end(io.network) => Ok(None),
            Decoder::UntilClose if !socket.is_reset() => {
                self.decoder = Decoder::Done;
                Ok(Some(Fields::default()))
            }
            // What has arrived is passed on first. The caller comes back, because it has got data.
            _ if !out.is_empty() => Ok(None),
            _ => Err(Broken::Reset),
        }
    }

    pub(super) fn send(&mut self, socket: &mut Socket, io: &mut Io, piece: Piece) {
        if piece.head.is_none() && self.encoder != Encoder::Chunked {
            socket.send(io.network, piece.data);
        } else {
            io.staging.clear();
            match piece.head {
                Some(Head::Request(request)) => {
                    self.encoder = Encoder::new(request.framing, Version::Http11);
                    self.is_head_only = request.head.method == "HEAD";
                    http1::write_request(request, self.encoder, io.staging);
                }
                Some(Head::Response(response)) => self.write_response(response, io.staging),
                None => {}
            }
            self.encoder.write(piece.data, piece.end, io.staging);
            socket.send(io.network, io.staging);
        }
        if piece.end.is_some() && self.encoder == Encoder::UntilClose {
            socket.finish(io.network);
        }
    }

    fn write_response(&mut self, response: &Response, out: &mut Vec<u8>) {
        if self.is_raw || response.head.status < 200 {
            return http1::write_response(response, Encoder::Length, None, out);
        }
        self.encoder = Encoder::new(response.framing, self.version);
        // The rest of the request may never be read, and this is the last chance to say so.
        if self.encoder == Encoder::UntilClose || self.decoder != Decoder::Done {
            self.persistence = Persistence::Close;
        }
        let is_implied =
            self.persistence == Persistence::KeepAlive && self.version == Version::Http11;
        http1::write_response(
            response,
            self.encoder,
            (!is_implied).then_some(self.persistence),
            out,
        );
    }
}
