//! The heads of messages, independent of the version of HTTP.

use alloc::string::String;
use alloc::vec::Vec;

use crate::text::find_byte;

/// Which bytes a token may contain.
static IS_IN_TOKEN: [bool; 256] = {
    let mut table = [false; 256];
    let mut index = 0;
    while index < table.len() {
        let byte = index as u8;
        table[index] = byte.is_ascii_alphanumeric()
            || matches!(byte, b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^'..=b'`' | b'|' | b'~');
        index += 1;
    }
    table
};

/// Header or trailer fields, in their order. Names are in lower case.
///
/// They are stored as lines of HTTP/1.1, so they take one allocation and are sent with one copy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fields(Vec<u8>);

impl Fields {
    /// No fields, with room for lines of this size.
    #[inline]
    pub fn with_capacity(bytes: usize) -> Fields {
        Fields(Vec::with_capacity(bytes))
    }

    /// Whether this is a token (RFC 9110, section 5.6.2), as the names of fields and methods must be.
    #[inline]
    pub fn is_name(name: &[u8]) -> bool {
        !name.is_empty() && name.iter().all(|byte| IS_IN_TOKEN[usize::from(*byte)])
    }

    /// Whether this may be the value of a field: it has no control characters but tabs.
    #[inline]
    pub fn is_value(value: &[u8]) -> bool {
        value.iter().all(|byte| *byte == b'\t' || !byte.is_ascii_control())
    }

    /// Adds a field. The caller has checked [`Fields::is_name`] and [`Fields::is_value`].
    #[inline]
    pub fn add(&mut self, name: &str, value: &[u8]) {
        self.add_parts(name.as_bytes(), &[value]);
    }

    /// Adds a field whose value is the concatenation of `parts`.
    #[inline]
    pub fn add_parts(&mut self, name: &[u8], parts: &[&[u8]]) {
        debug_assert!(Fields::is_name(name) && parts.iter().all(|part| Fields::is_value(part)));
        self.0.extend(name.iter().map(u8::to_ascii_lowercase));
        self.0.extend_from_slice(b": ");
        for part in parts {
            self.0.extend_from_slice(part);
        }
        self.0.extend_from_slice(b"\r\n");
    }

    /// Replaces all fields with this name by one.
    #[inline]
    pub fn set(&mut self, name: &str, value: &[u8]) {
        self.remove(name);
        self.add(name, value);
    }

    /// Removes all fields with this name.
    #[inline]
    pub fn remove(&mut self, name: &str) {
        let mut start = 0;
        while let Some((other, _, bytes)) = first(&self.0[start..]) {
            if other.eq_ignore_ascii_case(name.as_bytes()) {
                self.0.drain(start..start + bytes);
            } else {
                start += bytes;
            }
        }
    }

    /// The names and values of all fields.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> + Clone {
        self.pairs().map(|(name, value)| (str::from_utf8(name).unwrap_or_default(), value))
    }

    /// The same without the cost of checking that names are text.
    #[inline]
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let mut rest = &self.0[..];
        core::iter::from_fn(move || {
            let (name, value, bytes) = first(rest)?;
            rest = &rest[bytes..];
            Some((name, value))
        })
    }

    /// The values of all fields with this name.
    #[inline]
    pub fn all(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        self.pairs()
            .filter(move |(other, _)| other.eq_ignore_ascii_case(name.as_bytes()))
            .map(|(_, value)| value)
    }

    /// The value of the first field with this name.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        self.pairs()
            .find(|(other, _)| other.eq_ignore_ascii_case(name.as_bytes()))
            .map(|(_, value)| value)
    }

    /// The fields as lines of HTTP/1.1.
    #[inline]
    pub fn as_lines(&self) -> &[u8] {
        &self.0
    }

    /// The size of their allocation.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.0.capacity()
    }
}

/// The name, the value and the size of the first line.
#[inline]
fn first(lines: &[u8]) -> Option<(&[u8], &[u8], usize)> {
    let colon = lines.iter().position(|byte| *byte == b':')?;
    let rest = &lines[colon + 2..];
    let end = find_byte(rest, b'\r')?;
    Some((&lines[..colon], &rest[..end], colon + end + 4))
}

/// The head of a request. Its fields contain neither `Host`, nor hop-by-hop fields, nor those for framing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RequestHead {
    /// The method, such as `GET`.
    pub method: String,
    /// The host as the client has sent it, possibly with a port; empty if there is none.
    pub authority: String,
    /// The path and the query as the client has sent them, or `*`.
    pub target: String,
    /// The other fields.
    pub fields: Fields,
}

impl RequestHead {
    /// The target without its query.
    #[inline]
    pub fn path(&self) -> &str {
        self.target.split_once('?').map_or(&self.target, |(path, _)| path)
    }

    /// What follows the `?` of the target.
    #[inline]
    pub fn query(&self) -> Option<&str> {
        self.target.split_once('?').map(|(_, query)| query)
    }

    /// Whether sending the request twice has the same effect as sending it once (RFC 9110, section 9.2.2).
    #[inline]
    pub fn is_idempotent(&self) -> bool {
        matches!(self.method.as_str(), "GET" | "HEAD" | "PUT" | "DELETE" | "OPTIONS" | "TRACE")
    }
}

/// The head of a response. Its fields contain neither hop-by-hop fields nor those for framing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ResponseHead {
    /// The status code, from 100 to 999.
    pub status: u16,
    /// The fields.
    pub fields: Fields,
}
