//! The request line and the header fields.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::parser::Rules;
use super::{BodyRule, FIELDS_MAX, Request, RequestError};

/// Fields whose names start like this are passed on.
const KEPT: [&str; 14] = [
    "coterie-",
    "if-",
    "range",
    "content-range",
    "content-type",
    "content-encoding",
    "accept",
    "trace",
    "baggage",
    "authorization",
    "host",
    "origin",
    "sec-fetch-",
    "user-agent",
];

/// The header of a request.
pub(super) struct Head {
    /// The request, without its body.
    pub(super) request: Request,
    pub(super) body: Body,
    pub(super) rule: BodyRule,
    /// Whether the client waits for permission to send the body.
    pub(super) expects_continue: bool,
}

/// How the end of the body is found.
pub(super) enum Body {
    /// It has this many bytes.
    Length(usize),
    /// It is in the chunked transfer coding.
    Chunked,
}

/// Parses a header; `None` if it is incomplete.
pub(super) fn parse(bytes: &[u8], rules: Rules) -> Result<Option<Head>, RequestError> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut head = httparse::Request::new(&mut fields);
    match head.parse(bytes) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(httparse::Error::TooManyHeaders) => return Err(RequestError::HeadTooLong),
        Err(httparse::Error::Version) => return Err(RequestError::Version),
        Err(_) => return Err(RequestError::Malformed),
    }
    let (Some(method), Some(target)) = (head.method, head.path) else {
        return Err(RequestError::Malformed);
    };
    let (fields, is_old) = (Fields(head.headers), head.version == Some(0));
    let (path, query) = split_target(method, target).ok_or(RequestError::Target)?;
    // RFC 9112 also demands that a request of HTTP/1.1 has a `Host`. Clients of earlier releases send none,
    // and every host has the same pages.
    if fields.values("host").count() > 1 {
        return Err(RequestError::Host);
    }
    let request = Request {
        method: method.to_string(),
        path,
        query,
        content: Bytes::new(),
        part: None,
        fields: fields.own(),
        keep_alive: !fields.lists("connection", "close")
            && (!is_old || fields.lists("connection", "keep-alive")),
    };
    let expects_continue = !is_old && fields.lists("expect", "100-continue");
    let usual = BodyRule { max_bytes: request.content_max_bytes(), is_in_parts: false };
    let rule = rules(&request).unwrap_or(usual);
    let body = fields.body(is_old, rule.max_bytes)?;
    Ok(Some(Head { request, body, rule, expects_continue }))
}

/// The header fields of a request.
pub(super) struct Fields<'a>(pub(super) &'a [httparse::Header<'a>]);

impl<'a> Fields<'a> {
    /// The values of all fields with this name.
    pub(super) fn values(&self, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
        let fields = self.0.iter().filter(move |field| field.name.eq_ignore_ascii_case(name));
        fields.map(|field| field.value)
    }

    /// The elements of a list, which may be spread over several fields.
    fn elements(&self, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
        let elements = self.values(name).flat_map(|value| value.split(|byte| *byte == b','));
        elements.map(<[u8]>::trim_ascii).filter(|element| !element.is_empty())
    }

    /// Whether a list has this element, in any letter case.
    pub(super) fn lists(&self, name: &'static str, element: &str) -> bool {
        self.elements(name).any(|other| other.eq_ignore_ascii_case(element.as_bytes()))
    }

    /// The fields for the services of a node.
    fn own(&self) -> Vec<(String, String)> {
        let own = self.0.iter().filter_map(|field| {
            let name = field.name.to_ascii_lowercase();
            let is_kept = KEPT.iter().any(|start| name.starts_with(start));
            is_kept.then(|| (name, String::from_utf8_lossy(field.value.trim_ascii()).into_owned()))
        });
        own.collect()
    }

    /// How the end of the body is found. What two recipients could understand differently is an error,
    /// because it allows request smuggling (RFC 9112, section 6.3).
    pub(super) fn body(&self, is_old: bool, max_bytes: usize) -> Result<Body, RequestError> {
        let mut lengths = self.values("content-length");
        let (length, has_more) = (lengths.next(), lengths.next().is_some());
        if self.values("transfer-encoding").next().is_some() {
            if length.is_some() || is_old {
                return Err(RequestError::Length);
            }
            let is_chunked = self.lists("transfer-encoding", "chunked")
                && self.elements("transfer-encoding").count() == 1;
            return if is_chunked { Ok(Body::Chunked) } else { Err(RequestError::TransferCoding) };
        }
        let digits = length.unwrap_or(b"0");
        if has_more || digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return Err(RequestError::Length);
        }
        let length = core::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
        let length = length.filter(|length| *length <= max_bytes);
        length.map(Body::Length).ok_or(RequestError::ContentTooLong(max_bytes))
    }
}

/// Splits a request target into its decoded path and its query; `None` if it is invalid.
pub(super) fn split_target(method: &str, target: &str) -> Option<(String, Option<String>)> {
    let (path, query) = match target.split_once('?') {
        Some((path, query)) => (path, Some(query.to_string())),
        None => (target, None),
    };
    let path = without_origin(path)?;
    let is_valid = path.starts_with('/') || (target == "*" && method == "OPTIONS");
    Some((is_valid.then(|| decode(path))??, query))
}

/// The path of a URL; other targets remain as they are.
fn without_origin(target: &str) -> Option<&str> {
    let Some((scheme, rest)) = target.split_once("://") else { return Some(target) };
    if !["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)) {
        return Some(target);
    }
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (!host.is_empty()).then_some(if path.is_empty() { "/" } else { path })
}

/// Decodes percent-encoding, once; `None` if an escape is invalid, or the result is not UTF-8.
pub(super) fn decode(path: &str) -> Option<String> {
    let mut parts = path.split('%');
    let mut decoded = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        // Numbers may have a sign, escapes may not.
        let is_escape = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        decoded.push(u8::from_str_radix(digits, 16).ok().filter(|_| is_escape)?);
        decoded.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(decoded).ok()
}
