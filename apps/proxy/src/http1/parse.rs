//! Reads heads and trailers. Both are blocks of lines that end with an empty line.

use alloc::string::String;
use alloc::vec::Vec;

use base::limits::{PROXY_CONNECTION_OPTIONS_MAX, PROXY_FIELDS_MAX};

use super::Decoder;
use crate::message::{
    Framing, Invalid, Request, Response, Version, is_authority, is_target, status_allows_body,
};
use crate::text::{find_byte, members, parse_decimal, split_at_byte};
use crate::{Fields, RequestHead, ResponseHead};

/// Room for the fields that the proxy and its director add to a request.
const ADDED_FIELDS_BYTES: usize = 192;

const BAD_LINE_END: Invalid = Invalid::bad("A line ends without CR: end all lines with CR LF.");
const BAD_START: Invalid =
    Invalid::bad("The first line is not valid: send METHOD TARGET HTTP/1.1.");
const BAD_TARGET: Invalid = Invalid::bad("The target is not valid: send a path or an http:// URL.");
const BAD_FIELD: Invalid = Invalid::bad("A field is not valid: send NAME: VALUE on one line.");
const BAD_HOST: Invalid = Invalid::bad("Host is missing, repeated or not valid: send exactly one.");
const BAD_LENGTH: Invalid = Invalid::bad(
    "The length of the body is unclear: send one Content-Length, or chunks in HTTP/1.1.",
);
const BAD_CODING: Invalid =
    Invalid { status: 501, text: "The transfer coding is not supported: use only chunked." };
const BAD_VERSION: Invalid = Invalid {
    status: 505,
    text: "The version is not supported: use HTTP/1.0, HTTP/1.1 or HTTP/2.",
};

/// Whether a connection can carry another message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Persistence {
    KeepAlive,
    Close,
}

/// How many of `bytes` complete the block that has begun with `earlier`, if it ends in them.
pub(crate) fn find_block_end(earlier: &[u8], bytes: &[u8]) -> Result<Option<usize>, Invalid> {
    let before = |position: usize, distance: usize| match position.checked_sub(distance) {
        Some(index) => Some(bytes[index]),
        None => (earlier.len() + position).checked_sub(distance).map(|index| earlier[index]),
    };
    let mut start = 0;
    while let Some(offset) = find_byte(&bytes[start..], b'\n') {
        let position = start + offset;
        if before(position, 1) != Some(b'\r') {
            return Err(BAD_LINE_END);
        }
        start = position + 1;
        if matches!(before(position, 2), None | Some(b'\n')) {
            return Ok(Some(start));
        }
    }
    Ok(None)
}

/// Takes the next line of a block, unless it is the empty one.
fn take_line<'a>(block: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (line, rest) = split_at_byte(block, b'\n')?;
    *block = rest;
    line.strip_suffix(b"\r").filter(|line| !line.is_empty())
}

/// The fields of a block, with those about the connection and the framing set apart.
#[derive(Default)]
struct Section<'a> {
    fields: Fields,
    host: Option<&'a [u8]>,
    length: Option<u64>,
    is_chunked: bool,
    upgrade: Option<&'a [u8]>,
    accepts_trailers: bool,
    wants_close: bool,
    wants_keep_alive: bool,
    wants_upgrade: bool,
    /// The other options of `Connection`, which name hop-by-hop fields.
    options: Vec<&'a [u8]>,
}

impl<'a> Section<'a> {
    fn parse(mut lines: &'a [u8], capacity_bytes: usize) -> Result<Section<'a>, Invalid> {
        let mut section =
            Section { fields: Fields::with_capacity(capacity_bytes), ..Section::default() };
        let mut count = 0;
        while let Some(line) = take_line(&mut lines) {
            count += 1;
            if count > PROXY_FIELDS_MAX {
                return Err(Invalid::TOO_LARGE);
            }
            // A folded line and a space before the colon both make the name invalid.
            let (name, value) = split_at_byte(line, b':').ok_or(BAD_FIELD)?;
            if !Fields::is_name(name) || !Fields::is_value(value) {
                return Err(BAD_FIELD);
            }
            section.add(name, value.trim_ascii())?;
        }
        for option in &section.options {
            section.fields.remove(str::from_utf8(option).unwrap_or_default());
        }
        Ok(section)
    }

    fn add(&mut self, name: &[u8], value: &'a [u8]) -> Result<(), Invalid> {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is("host") {
            if self.host.replace(value).is_some() {
                return Err(BAD_HOST);
            }
        } else if is("content-length") {
            let length = parse_decimal(value).ok_or(BAD_LENGTH)?;
            if self.length.replace(length).is_some_and(|earlier| earlier != length) {
                return Err(BAD_LENGTH);
            }
        } else if is("transfer-encoding") {
            if self.is_chunked {
                return Err(BAD_LENGTH);
            }
            if !value.eq_ignore_ascii_case(b"chunked") {
                return Err(BAD_CODING);
            }
            self.is_chunked = true;
        } else if is("connection") {
            return members(value).try_for_each(|option| self.add_option(option));
        } else if is("upgrade") {
            self.upgrade = Some(value);
        } else if is("te") {
            self.accepts_trailers |=
                members(value).any(|coding| coding.eq_ignore_ascii_case(b"trailers"));
        } else if !(is("keep-alive")
            || is("proxy-connection")
            || is("proxy-authorization")
            || is("proxy-authenticate"))
        {
            self.fields.add_parts(name, &[value]);
        }
        Ok(())
    }

    fn add_option(&mut self, option: &'a [u8]) -> Result<(), Invalid> {
        if option.eq_ignore_ascii_case(b"keep-alive") {
            self.wants_keep_alive = true;
        } else if option.eq_ignore_ascii_case(b"close") {
            self.wants_close = true;
        } else if option.eq_ignore_ascii_case(b"upgrade") {
            self.wants_upgrade = true;
        } else if self.options.len() < PROXY_CONNECTION_OPTIONS_MAX {
            self.options.push(option);
        } else {
            return Err(Invalid::TOO_LARGE);
        }
        Ok(())
    }

    fn check_framing(&self, version: Version) -> Result<(), Invalid> {
        let is_ambiguous = self.is_chunked && (self.length.is_some() || version == Version::Http10);
        if is_ambiguous { Err(BAD_LENGTH) } else { Ok(()) }
    }

    fn persistence(&self, version: Version) -> Persistence {
        if self.wants_close || (version == Version::Http10 && !self.wants_keep_alive) {
            Persistence::Close
        } else {
            Persistence::KeepAlive
        }
    }
}

fn parse_version(version: &[u8]) -> Result<Version, Invalid> {
    match version.strip_prefix(b"HTTP/") {
        Some(b"1.0") => Ok(Version::Http10),
        Some([b'1', b'.', b'1'..=b'9']) => Ok(Version::Http11),
        Some([b'0'..=b'9', b'.', b'0'..=b'9']) => Err(BAD_VERSION),
        _ => Err(BAD_START),
    }
}

/// The authority that a target contains, if any, and its path and query.
fn parse_target<'a>(method: &[u8], target: &'a [u8]) -> Option<(Option<&'a [u8]>, String)> {
    if method == b"CONNECT" {
        let (host, port) = str::from_utf8(target).ok()?.rsplit_once(':')?;
        let is_valid = !host.is_empty() && u16::try_from(parse_decimal(port.as_bytes())?).is_ok();
        return is_valid.then(|| (Some(target), String::new()));
    }
    if target.starts_with(b"/") || (target == b"*" && method == b"OPTIONS") {
        return Some((None, str::from_utf8(target).ok()?.into()));
    }
    let (scheme, rest) = target.split_at_checked("http://".len())?;
    let (authority, path) =
        rest.split_at(rest.iter().take_while(|byte| !b"/?".contains(byte)).count());
    let root = if path.starts_with(b"/") { "" } else { "/" };
    let path = String::from(root) + str::from_utf8(path).ok()?;
    (scheme.eq_ignore_ascii_case(b"http://") && !authority.is_empty())
        .then_some((Some(authority), path))
}

/// Reads a block that [`find_block_end`] has delimited. A body without a length is chunked.
pub(crate) fn parse_request(mut block: &[u8]) -> Result<(Request, Persistence), Invalid> {
    let line = take_line(&mut block).ok_or(BAD_START)?;
    let (method, rest) = split_at_byte(line, b' ').ok_or(BAD_START)?;
    let (target, version) = split_at_byte(rest, b' ').ok_or(BAD_START)?;
    if !Fields::is_name(method) || !is_target(target) {
        return Err(BAD_START);
    }
    let version = parse_version(version)?;
    let (authority, target) = parse_target(method, target).ok_or(BAD_TARGET)?;
    let mut section = Section::parse(block, block.len() + ADDED_FIELDS_BYTES)?;
    section.check_framing(version)?;
    let is_connect = method == b"CONNECT";
    let host = section
        .host
        .or((version == Version::Http10 || is_connect).then_some(b""))
        .ok_or(BAD_HOST)?;
    if !is_authority(host) || !authority.is_none_or(is_authority) {
        return Err(BAD_HOST);
    }
    let has_body = section.is_chunked || section.length.is_some_and(|length| length > 0);
    if has_body && is_connect {
        return Err(BAD_LENGTH);
    }
    if version == Version::Http10 {
        section.fields.remove("expect");
    }
    // After an upgrade to HTTP/2, further requests would reach the instance without being routed.
    let is_h2c =
        |protocol: &[u8]| protocol.get(..2).is_some_and(|start| start.eq_ignore_ascii_case(b"h2"));
    let can_upgrade = section.wants_upgrade && version == Version::Http11 && !has_body;
    let upgrade =
        section.upgrade.filter(|protocols| can_upgrade && !members(protocols).any(is_h2c));
    let persistence = if is_connect { Persistence::Close } else { section.persistence(version) };
    let text = |ascii: &[u8]| String::from(str::from_utf8(ascii).unwrap_or_default());
    let authority = text(authority.unwrap_or(host));
    let request = Request {
        head: RequestHead { method: text(method), authority, target, fields: section.fields },
        framing: Framing { length: section.length, has_body },
        version,
        upgrade: upgrade.map(Into::into),
        accepts_trailers: section.accepts_trailers,
    };
    Ok((request, persistence))
}

/// Reads a block that [`find_block_end`] has delimited, as if the request was not `HEAD`.
pub(crate) fn parse_response(mut block: &[u8]) -> Option<(Response, Decoder, Persistence)> {
    let (version, rest) = split_at_byte(take_line(&mut block)?, b' ')?;
    let version = parse_version(version).ok()?;
    let (status, reason) = rest.split_at_checked(3)?;
    let status = parse_decimal(status).filter(|status| *status >= 100)? as u16;
    if reason.first().is_some_and(|byte| *byte != b' ') {
        return None;
    }
    let section = Section::parse(block, block.len()).ok()?;
    section.check_framing(version).ok()?;
    let has_body = status_allows_body(status) && section.length != Some(0);
    let framing = Framing { length: section.length, has_body };
    let decoder = if has_body && section.length.is_none() && !section.is_chunked {
        Decoder::UntilClose
    } else {
        Decoder::new(framing)
    };
    let persistence = section.persistence(version);
    let upgrade = section.upgrade.filter(|_| status == 101).map(Into::into);
    let head = ResponseHead { status, fields: section.fields };
    Some((Response { head, framing, upgrade }, decoder, persistence))
}

/// Reads the block after the last chunk. Fields about the connection and the framing are dropped.
pub(crate) fn parse_trailers(block: &[u8]) -> Option<Fields> {
    Section::parse(block, 0).ok().map(|section| section.fields)
}
