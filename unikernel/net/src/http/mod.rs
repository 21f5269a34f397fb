//! HTTP/1.1 for servers (RFC 9112): parsing of requests, and encoding of responses. Routing is up to the
//! caller. Clients can parse short responses.

mod conditions;
mod gzip;
mod head;
mod parser;
mod reply;
mod response;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
pub use conditions::{Selection, version_of};
pub use gzip::{Compressor, Decompressor};
pub use parser::Parser;
pub use reply::{REPLY_MAX_BYTES, Reply};
pub use response::{CONTINUE, Response, events_header};

/// Maximum size of the request line and the header fields, and of the trailer fields of a chunked body. W3C
/// Baggage alone may have 8 KiB.
const HEAD_MAX_BYTES: usize = 16 * 1024;
/// Maximum number of header fields.
const FIELDS_MAX: usize = http1::ENDPOINT_FIELDS_MAX;
/// Maximum size of a request body, except for `PUT` and for routes with a [`BodyRule`].
pub const CONTENT_MAX_BYTES: usize = 64 * 1024;
/// Maximum size of the body of a `PUT`, which stores a value.
pub const PUT_MAX_BYTES: usize = limits::VALUE_MAX_BYTES;

/// A body that is too large to be held is handed out in parts of this size.
pub const PART_BYTES: usize = 32 * 1024;

/// How a route takes the body of its requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BodyRule {
    /// Its maximum size.
    pub max_bytes: usize,
    /// Whether it is handed out in [parts](Request::part).
    pub is_in_parts: bool,
}

/// The position of a [`Request`] that has only a part of its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BodyPart {
    /// Tells the parts of different connections apart. The parser leaves it 0.
    pub connection: u64,
    /// How many bytes of the body came before.
    pub offset: usize,
    /// Whether it ends the body. It may be empty then.
    pub is_last: bool,
}

/// An HTTP request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The path of the request target, without percent-encoding; `*` if it is the whole server.
    pub path: String,
    /// The query string of the request target, after `?`, as it was sent.
    pub query: Option<String>,
    /// The body, without transfer coding.
    pub content: Bytes,
    /// The header fields that services, tracing and access control use, with their names in lower case.
    pub fields: Vec<(String, String)>,
    /// Whether the connection stays open after the response.
    pub keep_alive: bool,
    /// Set if its route takes the body in parts: the request is repeated for each part.
    pub part: Option<BodyPart>,
}

impl Request {
    /// A `GET` of a path with its query, as in a request line; `None` if that is invalid.
    pub fn get(target: &str) -> Option<Request> {
        let (path, query) =
            head::split_target("GET", target).filter(|_| target.starts_with('/'))?;
        Some(Request { method: "GET".into(), path, query, ..Request::default() })
    }

    /// Adds those of these fields that are [kept](Request::fields).
    pub fn add_fields(&mut self, host: Option<&[u8]>, fields: &http1::Fields) {
        self.fields.extend(head::kept_fields(host, fields));
    }

    /// The value of one of the [fields](Request::fields). Several with the same name form a list.
    pub fn field(&self, name: &str) -> Option<String> {
        let values = self.fields.iter().filter(|(other, _)| other == name);
        values.map(|(_, value)| value.clone()).reduce(|list, value| list + "," + &value)
    }

    /// The names and decoded values of the query's parameters. A value is `None` if it has an invalid escape,
    /// or is not UTF-8.
    pub fn parameters(&self) -> impl Iterator<Item = (&str, Option<String>)> {
        let pairs = self.query.as_deref().unwrap_or_default().split('&');
        pairs.filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (name, head::decode(&value.replace('+', " ")))
        })
    }

    /// Maximum size of the body for the request's method, unless its route has a [`BodyRule`].
    pub fn content_max_bytes(&self) -> usize {
        if self.method == "PUT" { PUT_MAX_BYTES } else { CONTENT_MAX_BYTES }
    }
}

/// Why a request is rejected. The connection is closed after the response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RequestError {
    /// It is not valid HTTP.
    #[error("malformed HTTP request")]
    Malformed,
    /// Its target is neither a path nor a URL, or has an invalid escape.
    #[error("invalid request target; send a path such as /metrics, and % as %25")]
    Target,
    /// It has several `Host` fields.
    #[error("more than one Host field; send one")]
    Host,
    /// The length of its body is ambiguous.
    #[error(
        "ambiguous length of the body; send either one Content-Length or Transfer-Encoding: chunked"
    )]
    Length,
    /// Its body is not in the chunked coding that its header announces.
    #[error("malformed chunk in the request body")]
    Chunk,
    /// Its header or trailer is too large.
    #[error("request header too large: at most {HEAD_MAX_BYTES} bytes and {FIELDS_MAX} fields")]
    HeadTooLong,
    /// Its body has more than so many bytes.
    #[error("request body too large: at most {0} bytes for this request")]
    ContentTooLong(usize),
    /// Its transfer coding is not supported.
    #[error("unsupported transfer coding; use chunked, or Content-Length")]
    TransferCoding,
    /// Its major version is not supported.
    #[error("unsupported HTTP version; use HTTP/1.0 or HTTP/1.1")]
    Version,
}

impl RequestError {
    /// The status code of the response.
    pub fn status(self) -> u16 {
        match self {
            RequestError::Malformed
            | RequestError::Target
            | RequestError::Host
            | RequestError::Length
            | RequestError::Chunk => 400,
            RequestError::ContentTooLong(_) => 413,
            RequestError::HeadTooLong => 431,
            RequestError::TransferCoding => 501,
            RequestError::Version => 505,
        }
    }
}
