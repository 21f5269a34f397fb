//! Arguments that the commands for several kinds of collections have.

use core::ops::Range;

use bytes::Bytes;

use crate::command::{CommandError, integer};
use crate::resp::parse_i64;

/// The first and the last position of a range.
pub fn positions(args: &[Bytes]) -> Result<[i64; 2], CommandError> {
    Ok([integer(&args[0])?, integer(&args[1])?])
}

/// The places between two positions, both included. Negative ones count from the end.
pub fn between([first, last]: [i64; 2], length: usize) -> Range<usize> {
    let absolute = |position: i64| if position < 0 { position + length as i64 } else { position };
    let end = absolute(last).saturating_add(1).clamp(0, length as i64);
    absolute(first).clamp(0, end) as usize..end as usize
}

/// What `whole` has of a part that is counted from its beginning, or from its end.
pub fn part(whole: Range<usize>, part: Range<usize>, is_reversed: bool) -> Range<usize> {
    let (start, end) = (part.start.min(whole.len()), part.end.min(whole.len()));
    if is_reversed {
        whole.end - end..whole.end - start
    } else {
        whole.start + start..whole.start + end
    }
}

/// An integer of at least `min`. Anything else gets the error with this text.
#[inline(never)]
pub fn at_least(min: usize, word: &[u8], error: &'static str) -> Result<usize, CommandError> {
    let number = parse_i64(word).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number >= min).ok_or(CommandError::Other(error))
}

/// How many elements to take.
pub fn quantity(word: &[u8]) -> Result<usize, CommandError> {
    at_least(0, word, "ERR value is out of range, must be positive")
}

/// How many keys follow.
pub fn key_count(word: &[u8]) -> Result<usize, CommandError> {
    at_least(1, word, "ERR numkeys should be greater than 0")
}

/// An integer whose sign can be changed.
pub fn signed(word: &Bytes) -> Result<i64, CommandError> {
    Some(integer(word)?).filter(|number| *number != i64::MIN).ok_or(CommandError::Other(
        "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
    ))
}
