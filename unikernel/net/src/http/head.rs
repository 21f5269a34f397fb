//! The request line and the header fields.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use http1::text::members;
use http1::{Decoder, Invalid, Persistence, RequestLine, Role, Section, Version};

use super::parser::Rules;
use super::{BodyRule, Request, RequestError};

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
    pub(super) decoder: Decoder,
    pub(super) rule: BodyRule,
    /// Whether the client waits for permission to send the body.
    pub(super) expects_continue: bool,
}

/// Parses a complete header.
pub(super) fn parse(mut block: &[u8], rules: Rules) -> Result<Head, RequestError> {
    let RequestLine { method, target, version } = RequestLine::take(&mut block, Role::Endpoint)?;
    let text = |bytes| str::from_utf8(bytes).map_err(|_| RequestError::Malformed);
    let (method, target) = (text(method)?, text(target)?);
    // RFC 9112 demands that a request of HTTP/1.1 has a `Host`. Clients of earlier releases send none, and
    // every host has the same pages.
    let section = Section::parse(block, Role::Endpoint, block.len())?;
    let (path, query) = split_target(method, target).ok_or(RequestError::Target)?;
    let request = Request {
        method: method.to_string(),
        path,
        query,
        fields: kept_fields(section.host, &section.fields),
        keep_alive: section.persistence(version) == Persistence::KeepAlive,
        ..Request::default()
    };
    let mut expectations = section.fields.all("expect").flat_map(members);
    let expects_continue = version != Version::Http10
        && expectations.any(|it| it.eq_ignore_ascii_case(b"100-continue"));
    let usual = BodyRule { max_bytes: request.content_max_bytes(), is_in_parts: false };
    let rule = rules(&request).unwrap_or(usual);
    Ok(Head { request, decoder: Decoder::new(section.framing(version)?), rule, expects_continue })
}

/// The fields for the services of a node.
pub(super) fn kept_fields(host: Option<&[u8]>, fields: &http1::Fields) -> Vec<(String, String)> {
    let all = host.map(|host| ("host", host)).into_iter().chain(fields.iter());
    all.filter(|(name, _)| KEPT.iter().any(|start| name.starts_with(start)))
        .map(|(name, value)| (name.into(), String::from_utf8_lossy(value).into_owned()))
        .collect()
}

impl From<Invalid> for RequestError {
    fn from(invalid: Invalid) -> RequestError {
        match invalid {
            Invalid::TOO_LARGE => RequestError::HeadTooLong,
            Invalid::HOST => RequestError::Host,
            Invalid::LENGTH => RequestError::Length,
            Invalid::CODING => RequestError::TransferCoding,
            Invalid::VERSION => RequestError::Version,
            // Only the lines of a chunked body must end with CR LF.
            Invalid::LINE_END => RequestError::Chunk,
            _ => RequestError::Malformed,
        }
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
