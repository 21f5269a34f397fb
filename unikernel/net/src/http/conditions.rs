//! Conditional requests and ranges (RFC 9110, sections 13 and 14) for values whose entity tag is a version
//! number.

use alloc::format;
use core::ops::Range;

use super::{Request, Response};

/// The answer to a `GET` of a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selection {
    /// The response. If there is a `part`, only its header.
    pub response: Response,
    /// The bytes of the value that are the body.
    pub part: Option<Range<usize>>,
}

/// The version in a strong entity tag. The quotes are optional, because shells remove them so easily.
pub fn version_of(tag: &str) -> Option<u64> {
    let tag = tag.trim_ascii();
    number(tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag))
}

impl Request {
    /// Evaluates the conditions and the range of a `GET` or `HEAD` for a value of `length` bytes.
    pub fn select(&self, version: u64, length: usize) -> Selection {
        let matches = |name, weak: &str| {
            let is_it = |tag: &str| {
                tag == "*" || version_of(tag.strip_prefix(weak).unwrap_or(tag)) == Some(version)
            };
            self.field(name).map(|list| list.split(',').map(str::trim_ascii).any(is_it))
        };
        // Browsers must not take a value for a page, and caches must ask before they use their copy.
        let mut fields = format!(
            "ETag: \"{version}\"\r\nAccept-Ranges: bytes\r\nCache-Control: no-cache\r\n\
             X-Content-Type-Options: nosniff\r\n"
        );
        let (response, part) = match self.range(version, length) {
            _ if matches("if-match", "") == Some(false) => {
                (Response::text(412, "the value has another version; see ETag"), None)
            }
            _ if matches("if-none-match", "W/") == Some(true) => (header(304), None),
            None => (header(200), Some(0..length)),
            Some(part) if part.is_empty() => {
                fields += &format!("Content-Range: bytes */{length}\r\n");
                (Response::text(416, "the range is outside of the value; see Content-Range"), None)
            }
            Some(part) => {
                fields +=
                    &format!("Content-Range: bytes {}-{}/{length}\r\n", part.start, part.end - 1);
                (header(206), Some(part))
            }
        };
        Selection { response: Response { fields: fields.into(), ..response }, part }
    }

    /// The requested bytes that exist. `None` stands for the whole value, which is also the answer to several
    /// ranges and to invalid ones.
    fn range(&self, version: u64, length: usize) -> Option<Range<usize>> {
        let is_same = self.field("if-range").is_none_or(|tag| version_of(&tag) == Some(version));
        let field = self.field("range").filter(|_| is_same && self.method == "GET")?;
        let (_, range) =
            field.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
        let length = length as u64;
        let (start, end) = match range.split_once('-')? {
            ("", suffix) => (length.saturating_sub(number(suffix)?), length),
            (first, "") => (number(first)?, length),
            (first, last) => {
                let first = number(first)?;
                (first, number(last).filter(|last| *last >= first)?.saturating_add(1))
            }
        };
        Some(start.min(length) as usize..end.min(length) as usize)
    }
}

fn header(status: u16) -> Response {
    let content_type = "application/octet-stream";
    Response { status, content_type, content: alloc::vec::Vec::new(), fields: "".into() }
}

/// A decimal number without a sign. One that is too large becomes the largest.
fn number(digits: &str) -> Option<u64> {
    let is_number = !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer for version 7 of a value of ten bytes.
    fn select(fields: &[(&str, &str)]) -> (u16, Option<Range<usize>>) {
        let fields = fields.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let selection =
            Request { method: "GET".into(), fields, ..Request::default() }.select(7, 10);
        (selection.response.status, selection.part)
    }

    #[test]
    fn ranges_are_cut_to_the_value() {
        let range = |range: &str| select(&[("range", &format!("bytes={range}"))]);
        for (text, part) in [
            ("0-0", 0..1),
            ("2-", 2..10),
            ("-3", 7..10),
            ("-11", 0..10),
            ("9-99999999999999999999", 9..10),
        ] {
            assert_eq!(range(text), (206, Some(part)), "{text}");
        }
        for text in ["10-", "10-11", "-0", "99999999999999999999-"] {
            assert_eq!(range(text), (416, None), "{text}");
        }
        for text in ["", "-", "3-2", "0-1,4-5", "+1-2", "a-b"] {
            assert_eq!(range(text), (200, Some(0..10)), "{text}");
        }
    }

    #[test]
    fn conditions_come_before_the_range() {
        for (name, value, status) in [
            ("if-match", "\"6\", \"7\"", 206),
            ("if-match", "7", 206),
            ("if-match", "*", 206),
            ("if-match", "W/\"7\"", 412),
            ("if-match", "", 412),
            ("if-none-match", "\"1\", W/\"7\"", 304),
            ("if-none-match", "*", 304),
            ("if-none-match", "\"77\"", 206),
            ("if-range", "\"7\"", 206),
            ("if-range", "\"6\"", 200),
            ("if-range", "Thu, 24 Dec 2026 10:00:00 GMT", 200),
        ] {
            assert_eq!(
                select(&[(name, value), ("range", "bytes=1-2")]).0,
                status,
                "{name}: {value}"
            );
        }
        assert_eq!(select(&[("if-match", "6"), ("if-match", "7")]).0, 200);
        assert_eq!(select(&[("if-none-match", "7"), ("if-match", "6")]).0, 412);
    }
}
