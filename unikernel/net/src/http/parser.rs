//! The parser for the requests of a connection.

use alloc::vec::Vec;

use super::head::{self, Body, Head};
use super::{BodyPart, BodyRule, HEAD_MAX_BYTES, PART_BYTES, Request, RequestError};

/// Maximum length of the line in front of a chunk, which may have extensions.
pub(super) const CHUNK_LINE_MAX_BYTES: usize = 1024;

/// Finds the rule for the body of a request, if its route has one.
pub(super) type Rules = fn(&Request) -> Option<BodyRule>;

/// An incremental parser for the requests of a connection.
///
/// It takes one request at a time, so that later ones can stay in the receive buffer. Its memory grows with
/// what was received, not with what was announced. The result does not depend on how the bytes are split.
#[derive(Debug)]
pub struct Parser {
    rules: Rules,
    part: Part,
    /// The header or trailer received so far, or the line in front of a chunk.
    lines: Vec<u8>,
    /// Size of the header, once it is complete.
    head_bytes: usize,
    /// The request, once its header is complete.
    request: Request,
    rule: BodyRule,
    /// The body received so far …
    pub(super) content: Vec<u8>,
    /// … behind so many bytes that were handed out in parts.
    offset: usize,
    /// Whether the client waits for permission to send the body.
    expects_continue: bool,
}

/// The part of a request that is received next.
#[derive(Clone, Copy, Debug)]
enum Part {
    RequestLine,
    Fields,
    /// The rest of the body, which is not empty.
    Content(usize),
    ChunkSize,
    /// The rest of a chunk, which is not empty.
    Chunk(usize),
    ChunkEnd,
    Trailer,
}

impl Default for Parser {
    fn default() -> Parser {
        Parser::new(|_| None)
    }
}

impl Parser {
    /// A parser that asks `rules` about each request, once its header is complete.
    pub fn new(rules: fn(&Request) -> Option<BodyRule>) -> Parser {
        Parser {
            rules,
            part: Part::RequestLine,
            lines: Vec::new(),
            head_bytes: 0,
            request: Request::default(),
            rule: BodyRule { max_bytes: 0, is_in_parts: false },
            content: Vec::new(),
            offset: 0,
            expects_continue: false,
        }
    }

    /// Takes bytes off the front, at most up to the end of a request. Returns how many, at least one, and the
    /// request if it is complete, or a [part](Request::part) of it.
    ///
    /// # Errors
    /// If the request is invalid. The parser cannot be used after that.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<(usize, Option<Request>), RequestError> {
        let mut taken = 0;
        while taken < bytes.len() {
            let (count, next) = self.advance(&bytes[taken..])?;
            taken += count;
            match next {
                Some(part) => self.part = part,
                None => {
                    let Parser { request, rule, content, offset, .. } =
                        core::mem::replace(self, Parser::new(self.rules));
                    let part = BodyPart { connection: 0, offset, is_last: true };
                    let part = rule.is_in_parts.then_some(part);
                    return Ok((taken, Some(Request { content: content.into(), part, ..request })));
                }
            }
            if self.content.len() == PART_BYTES && self.rule.is_in_parts {
                return Ok((taken, Some(self.take_part())));
            }
        }
        Ok((taken, None))
    }

    /// If the response to a part is final, the rest of the body is unread, so the connection has to end.
    fn take_part(&mut self) -> Request {
        let part = Some(BodyPart { connection: 0, offset: self.offset, is_last: false });
        self.offset += self.content.len();
        let content = core::mem::take(&mut self.content).into();
        Request { content, part, keep_alive: false, ..self.request.clone() }
    }

    /// Memory used by an incomplete request.
    pub fn bytes(&self) -> usize {
        self.head_bytes + self.lines.len() + self.content.len()
    }

    /// Whether the method of the current request is `HEAD`, so that even an error has no body.
    pub fn is_head(&self) -> bool {
        self.request.method == "HEAD" || self.lines.starts_with(b"HEAD ")
    }

    /// The request, still without its body, if the client waits for [`CONTINUE`](super::CONTINUE) before it
    /// sends the body. Returned only once.
    pub fn take_expectation(&mut self) -> Option<&Request> {
        core::mem::take(&mut self.expects_continue).then_some(&self.request)
    }

    /// Takes bytes of the current part. Returns how many, and the part that follows them; `None` at the end
    /// of the request.
    fn advance(&mut self, bytes: &[u8]) -> Result<(usize, Option<Part>), RequestError> {
        match self.part {
            Part::RequestLine | Part::Fields => return self.take_head(bytes),
            // The client does not wait.
            _ => self.expects_continue = false,
        }
        let (Part::Content(left) | Part::Chunk(left)) = self.part else {
            return self.take_framing(bytes);
        };
        let room = if self.rule.is_in_parts { PART_BYTES - self.content.len() } else { left };
        let (count, is_chunk) =
            (left.min(room).min(bytes.len()), matches!(self.part, Part::Chunk(_)));
        if count > self.content.spare_capacity_mut().len() {
            // Doubling would take up to twice the memory that is accounted for.
            self.content.reserve_exact(count.max(self.content.len() / 8));
        }
        self.content.extend_from_slice(&bytes[..count]);
        let next = match (left - count, is_chunk) {
            (0, true) => Some(Part::ChunkEnd),
            (0, false) => None,
            (left, true) => Some(Part::Chunk(left)),
            (left, false) => Some(Part::Content(left)),
        };
        Ok((count, next))
    }

    fn take_head(&mut self, bytes: &[u8]) -> Result<(usize, Option<Part>), RequestError> {
        // Clients of other protocols, such as TLS, may wait for an answer before they end a line.
        let is_start = self.lines.is_empty() && !matches!(bytes[0], b'\r' | b'\n');
        if is_start && !bytes[0].is_ascii_graphic() {
            return Err(RequestError::Malformed);
        }
        let (count, has_line) =
            self.take_line(bytes, HEAD_MAX_BYTES).ok_or(RequestError::HeadTooLong)?;
        if !has_line {
            return Ok((count, Some(self.part)));
        }
        let is_blank = matches!(self.last_line(), b"\r\n" | b"\n");
        let next = match self.part {
            // Empty lines in front of a request are ignored (RFC 9112, section 2.2).
            Part::RequestLine if is_blank => {
                self.lines.clear();
                Part::RequestLine
            }
            Part::Fields if is_blank => {
                let head = head::parse(&self.lines, self.rules)?.ok_or(RequestError::Malformed)?;
                return Ok((count, self.begin_body(head)));
            }
            // What is not HTTP is refused without waiting for an empty line.
            Part::RequestLine => head::parse(&self.lines, self.rules).map(|_| Part::Fields)?,
            _ => Part::Fields,
        };
        Ok((count, Some(next)))
    }

    fn begin_body(&mut self, head: Head) -> Option<Part> {
        self.head_bytes = core::mem::take(&mut self.lines).len();
        (self.request, self.rule) = (head.request, head.rule);
        let next = match head.body {
            Body::Length(0) => return None,
            Body::Length(length) => Part::Content(length),
            Body::Chunked => Part::ChunkSize,
        };
        self.expects_continue = head.expects_continue;
        Some(next)
    }

    /// Takes bytes of a chunked body that are not content (RFC 9112, section 7.1).
    fn take_framing(&mut self, bytes: &[u8]) -> Result<(usize, Option<Part>), RequestError> {
        let is_trailer = matches!(self.part, Part::Trailer);
        let (max, error) = if is_trailer {
            (HEAD_MAX_BYTES, RequestError::HeadTooLong)
        } else {
            (CHUNK_LINE_MAX_BYTES, RequestError::Chunk)
        };
        let (count, has_line) = self.take_line(bytes, max).ok_or(error)?;
        if !has_line {
            return Ok((count, Some(self.part)));
        }
        let line = self.last_line().strip_suffix(b"\r\n").ok_or(RequestError::Chunk)?;
        let next = match self.part {
            Part::Trailer if line.is_empty() => return Ok((count, None)),
            // Trailers are ignored, but a line of the next request is not one.
            Part::Trailer if line.contains(&b':') => return Ok((count, Some(Part::Trailer))),
            Part::ChunkEnd if line.is_empty() => Part::ChunkSize,
            Part::ChunkSize => match chunk_size(line).ok_or(RequestError::Chunk)? {
                0 => Part::Trailer,
                size if size > self.rule.max_bytes - self.offset - self.content.len() => {
                    return Err(RequestError::ContentTooLong(self.rule.max_bytes));
                }
                size => Part::Chunk(size),
            },
            _ => return Err(RequestError::Chunk),
        };
        self.lines.clear();
        Ok((count, Some(next)))
    }

    /// Moves bytes to `lines`, up to the end of a line. Returns how many, and whether the line is complete;
    /// `None` if `lines` would be longer than `max`.
    fn take_line(&mut self, bytes: &[u8], max: usize) -> Option<(usize, bool)> {
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let count = end.map_or(bytes.len(), |end| end + 1);
        if count > max - self.lines.len() {
            return None;
        }
        self.lines.extend_from_slice(&bytes[..count]);
        Some((count, end.is_some()))
    }

    /// The last line, which is complete.
    fn last_line(&self) -> &[u8] {
        let before = &self.lines[..self.lines.len() - 1];
        let start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        &self.lines[start..]
    }
}

/// The size in front of a chunk; `None` if the line is malformed. Extensions are ignored.
fn chunk_size(line: &[u8]) -> Option<usize> {
    let is_text = |byte: &u8| !byte.is_ascii_control() || *byte == b'\t';
    let digits = line.split(|byte| *byte == b';').next()?.trim_ascii_end();
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_hexdigit) || !line.iter().all(is_text) {
        return None;
    }
    let digits = core::str::from_utf8(digits).ok()?;
    // Digits alone are only invalid if the number is too large.
    Some(usize::from_str_radix(digits, 16).unwrap_or(usize::MAX))
}
