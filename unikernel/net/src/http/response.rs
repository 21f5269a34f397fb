//! Responses.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;

/// The interim response that asks a client for the body of its request.
pub const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// The header of a stream of server-sent events, with further `fields`. The stream ends with the connection.
pub fn events_header(fields: &str) -> Vec<u8> {
    // Without the last field, nginx would hold the events back.
    let own = "Content-Type: text/event-stream\r\nConnection: close\r\nX-Accel-Buffering: no";
    alloc::format!("HTTP/1.1 200 OK\r\n{own}\r\n{fields}\r\n").into_bytes()
}

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'static str,
    /// The body.
    pub content: Vec<u8>,
    /// Further header fields, each terminated by CRLF, for instance the allowed methods.
    pub fields: Cow<'static, str>,
}

impl Response {
    /// A plain-text response; a line feed is appended to the text.
    pub fn text(status: u16, text: &str) -> Response {
        let content = alloc::format!("{text}\n").into_bytes();
        Response { status, content_type: "text/plain; charset=utf-8", content, fields: "".into() }
    }

    /// A successful response with a JSON document; a line feed is appended to it.
    pub fn json(document: String) -> Response {
        let content = (document + "\n").into_bytes();
        Response { status: 200, content_type: "application/json", content, fields: "".into() }
    }

    /// Encodes the response, without its body if `is_head`.
    pub fn encode(&self, keep_alive: bool, is_head: bool) -> Vec<u8> {
        let mut bytes = self.encode_header(self.content.len(), keep_alive);
        if !is_head {
            bytes.extend_from_slice(&self.content);
        }
        bytes
    }

    /// Encodes the header for a body of `length` bytes, which the caller sends.
    pub fn encode_header(&self, length: usize, keep_alive: bool) -> Vec<u8> {
        let Response { status, content_type, fields, .. } = self;
        let mut head = alloc::format!("HTTP/1.1 {status} {}\r\n", reason(*status));
        // A cache would take these fields for those of its copy. Writing to a string does not fail.
        if *status != 304 {
            let _ = write!(head, "Content-Type: {content_type}\r\nContent-Length: {length}\r\n");
        }
        let connection = if keep_alive { "keep-alive" } else { "close" };
        let _ = write!(head, "Connection: {connection}\r\n{fields}\r\n");
        head.into_bytes()
    }
}

fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        206 => "Partial Content",
        304 => "Not Modified",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        410 => "Gone",
        412 => "Precondition Failed",
        413 => "Content Too Large",
        415 => "Unsupported Media Type",
        416 => "Range Not Satisfiable",
        431 => "Request Header Fields Too Large",
        500 => "Internal Server Error",
        501 => "Not Implemented",
        503 => "Service Unavailable",
        505 => "HTTP Version Not Supported",
        507 => "Insufficient Storage",
        _ => "Status",
    }
}
