//! Delimits heads and trailers. Both are blocks of lines that end with an empty line.

use crate::Invalid;
use crate::text::{find_byte, split_at_byte};

/// What may end a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LineEnd {
    /// Only CR LF.
    CrLf,
    /// Also a bare LF, as typed into `nc` (RFC 9112, section 2.2).
    Any,
}

/// How many of `bytes` complete the block that has begun with `earlier`, if it ends in them.
///
/// # Errors
/// If a line ends in a way that `line_end` does not allow.
#[inline]
pub fn find_block_end(
    earlier: &[u8],
    bytes: &[u8],
    line_end: LineEnd,
) -> Result<Option<usize>, Invalid> {
    let before = |position: usize, distance: usize| match position.checked_sub(distance) {
        Some(index) => Some(bytes[index]),
        None => (earlier.len() + position).checked_sub(distance).map(|index| earlier[index]),
    };
    let mut start = 0;
    while let Some(offset) = find_byte(&bytes[start..], b'\n') {
        let position = start + offset;
        let has_cr = before(position, 1) == Some(b'\r');
        if !has_cr && line_end == LineEnd::CrLf {
            return Err(Invalid::LINE_END);
        }
        start = position + 1;
        if matches!(before(position, 1 + usize::from(has_cr)), None | Some(b'\n')) {
            return Ok(Some(start));
        }
    }
    Ok(None)
}

/// Takes the next line of a block, unless it is the empty one.
#[inline]
pub fn take_line<'a>(block: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (line, rest) = split_at_byte(block, b'\n')?;
    *block = rest;
    Some(line.strip_suffix(b"\r").unwrap_or(line)).filter(|line| !line.is_empty())
}
