//! URLs, requests and responses. Each request has a connection of its own.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::Host;
use http1::{Decoder, Fields, LineEnd, Role};

const URL_MAX_BYTES: usize = 512;
/// Maximum size of a response, with its head. A chain of certificates has about 3 KiB.
const RESPONSE_MAX_BYTES: usize = 32 * 1_024;

/// A URL with the scheme `https`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Url {
    /// The server.
    pub host: Host,
    /// Its port.
    pub port: u16,
    /// Invariant: printable ASCII without spaces, quotes and backslashes, so it needs no escapes in JSON.
    text: String,
}

impl Url {
    /// Parses a URL; `None` unless it is a plain one of HTTPS, with at most 512 bytes.
    pub fn parse(text: &str) -> Option<Url> {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"\\#".contains(&byte);
        if text.len() > URL_MAX_BYTES || !text.bytes().all(is_plain) {
            return None;
        }
        let (authority, _) = split(text)?;
        let (host, port) = authority.split_once(':').unwrap_or((authority, "443"));
        let port = port.parse().ok().filter(|port| *port != 0)?;
        Some(Url { host: Host::parse(host)?, port, text: text.into() })
    }

    /// The URL as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

/// The authority of a URL, and what follows the slash behind that.
fn split(url: &str) -> Option<(&str, &str)> {
    let rest = url.strip_prefix("https://")?;
    Some(rest.split_once('/').unwrap_or((rest, "")))
}

/// A request to an authority.
#[derive(Debug)]
pub struct Request {
    /// Where it goes.
    pub url: Url,
    /// The whole request in HTTP/1.1.
    pub text: String,
}

impl Request {
    /// A `POST` with this body, or else a `GET`.
    pub(crate) fn new(url: &Url, body: Option<&str>) -> Request {
        let (authority, path) = split(&url.text).unwrap_or_default();
        let head = format!(
            "/{path} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: coterie\r\nConnection: close\r\n"
        );
        let text = match body {
            Some(body) => format!(
                "POST {head}Content-Type: application/jose+json\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            ),
            None => format!("GET {head}\r\n"),
        };
        Request { url: url.clone(), text }
    }
}

/// A response, or as much of it as has arrived.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The header fields.
    pub fields: Fields,
    /// The body.
    pub body: Vec<u8>,
}

impl Response {
    /// The value of a header field, if it is text.
    pub fn field(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.fields.get(name)?).ok()
    }
}

/// Reads one response.
#[derive(Debug, Default)]
pub struct Reader {
    head: Vec<u8>,
    /// Set once the head is complete.
    response: Option<(Response, Decoder)>,
    received_bytes: usize,
}

impl Reader {
    /// Takes the next bytes. Those after the end of the response are ignored.
    ///
    /// # Errors
    /// If the response is invalid or too large.
    pub fn receive(&mut self, mut bytes: &[u8]) -> Result<(), &'static str> {
        const INVALID: &str = "the response is not valid HTTP";
        self.received_bytes += bytes.len();
        if self.received_bytes > RESPONSE_MAX_BYTES {
            return Err("the response has more than 32 KiB");
        }
        while self.response.is_none() && !bytes.is_empty() {
            let end =
                http1::find_block_end(&self.head, bytes, LineEnd::CrLf).map_err(|_| INVALID)?;
            self.head.extend_from_slice(
                bytes.split_off(..end.unwrap_or(bytes.len())).unwrap_or_default(),
            );
            if end.is_some() {
                let block = core::mem::take(&mut self.head);
                let (parsed, decoder, _) =
                    http1::parse_response(&block, Role::Proxy).ok_or(INVALID)?;
                let http1::ResponseHead { status, fields } = parsed.head;
                let response = Response { status, fields, body: Vec::new() };
                self.response = (status >= 200).then_some((response, decoder));
            }
        }
        let Some((response, decoder)) = &mut self.response else { return Ok(()) };
        decoder.decode(bytes, &mut response.body, RESPONSE_MAX_BYTES, Role::Proxy);
        if *decoder == Decoder::Invalid { Err(INVALID) } else { Ok(()) }
    }

    /// The response, as soon as its head is complete.
    pub fn head(&self) -> Option<&Response> {
        self.response.as_ref().map(|(response, _)| response)
    }

    /// The response, if it is complete. `has_ended` says whether the server has closed its side.
    pub fn complete(&self, has_ended: bool) -> Option<&Response> {
        match self.response.as_ref()? {
            (response, Decoder::Done | Decoder::Trailers) => Some(response),
            (response, Decoder::UntilClose) if has_ended => Some(response),
            _ => None,
        }
    }
}
