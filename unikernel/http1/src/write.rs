//! Writes messages.

use alloc::vec::Vec;

use crate::text::Digits;
use crate::{Fields, Framing, Persistence, Request, Response, Version};

/// How the end of a body is marked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoder {
    /// By its length. Trailer fields are dropped.
    Length,
    /// By an empty chunk.
    Chunked,
    /// By closing the connection.
    UntilClose,
}

impl Encoder {
    /// The encoder for a peer that speaks this version.
    #[inline]
    pub fn new(framing: Framing, version: Version) -> Encoder {
        match (framing, version) {
            (Framing { has_body: false, .. } | Framing { length: Some(_), .. }, _) => {
                Encoder::Length
            }
            (_, Version::Http10) => Encoder::UntilClose,
            _ => Encoder::Chunked,
        }
    }

    /// Appends data and, given the trailer fields, the end of the body.
    #[inline]
    pub fn write(self, data: &[u8], end: Option<&Fields>, out: &mut Vec<u8>) {
        if self != Encoder::Chunked {
            return out.extend_from_slice(data);
        }
        if !data.is_empty() {
            write_all(
                &[Digits::hexadecimal(data.len() as u64).as_bytes(), b"\r\n", data, b"\r\n"],
                out,
            );
        }
        if let Some(trailers) = end {
            write_all(&[b"0\r\n", trailers.as_lines(), b"\r\n"], out);
        }
    }
}

#[inline]
fn write_all(parts: &[&[u8]], out: &mut Vec<u8>) {
    for part in parts {
        out.extend_from_slice(part);
    }
}

#[inline]
fn write_framing(framing: Framing, encoder: Encoder, out: &mut Vec<u8>) {
    if let Some(length) = framing.length {
        write_all(&[b"content-length: ", Digits::decimal(length).as_bytes(), b"\r\n"], out);
    } else if encoder == Encoder::Chunked {
        out.extend_from_slice(b"transfer-encoding: chunked\r\n");
    }
}

#[inline]
fn write_upgrade(protocols: Option<&[u8]>, out: &mut Vec<u8>) {
    if let Some(protocols) = protocols {
        write_all(&[b"connection: upgrade\r\nupgrade: ", protocols, b"\r\n"], out);
    }
}

/// Writes the head of a request.
#[inline]
pub fn write_request(request: &Request, encoder: Encoder, out: &mut Vec<u8>) {
    let head = &request.head;
    write_all(&[head.method.as_bytes(), b" ", head.target.as_bytes(), b" HTTP/1.1\r\nhost: "], out);
    write_all(&[head.authority.as_bytes(), b"\r\n", head.fields.as_lines()], out);
    write_framing(request.framing, encoder, out);
    write_upgrade(request.upgrade.as_deref(), out);
    if request.accepts_trailers {
        out.extend_from_slice(b"connection: te\r\nte: trailers\r\n");
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes the head of a response. `announced` is for the field `Connection`.
#[inline]
pub fn write_response(
    response: &Response,
    encoder: Encoder,
    announced: Option<Persistence>,
    out: &mut Vec<u8>,
) {
    let status = response.head.status;
    write_all(&[b"HTTP/1.1 ", Digits::decimal(status.into()).as_bytes(), b" "], out);
    write_all(&[reason(status).as_bytes(), b"\r\n", response.head.fields.as_lines()], out);
    if status >= 200 {
        write_framing(response.framing, encoder, out);
    }
    write_upgrade(response.upgrade.as_deref(), out);
    out.extend_from_slice(match announced {
        Some(Persistence::Close) => b"connection: close\r\n\r\n",
        Some(Persistence::KeepAlive) => b"connection: keep-alive\r\n\r\n",
        None => b"\r\n",
    });
}

/// The reason phrase of a common status. It is only for people, and may be empty.
pub fn reason(status: u16) -> &'static str {
    match status {
        100 => "Continue",
        101 => "Switching Protocols",
        200 => "OK",
        201 => "Created",
        202 => "Accepted",
        204 => "No Content",
        206 => "Partial Content",
        301 => "Moved Permanently",
        302 => "Found",
        303 => "See Other",
        304 => "Not Modified",
        307 => "Temporary Redirect",
        308 => "Permanent Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        413 => "Content Too Large",
        414 => "URI Too Long",
        426 => "Upgrade Required",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        500 => "Internal Server Error",
        501 => "Not Implemented",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        505 => "HTTP Version Not Supported",
        508 => "Loop Detected",
        _ => "",
    }
}
