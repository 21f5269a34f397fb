//! A node asks the gateway for the host's time. The frames have the header of a notice, but are not
//! broadcast.
//!
//! ```text
//! 19  kind 2, request, or 3, reply   20  token (u64)   28  in a reply: nanoseconds since 1970 (u64)
//! ```

use core::ops::Range;

use crate::{NOTICE_BYTES, field, new_frame, of_kind};

const REQUEST: u8 = 2;
const REPLY: u8 = 3;
const TOKEN: Range<usize> = 20..28;
const TIME: Range<usize> = 28..36;

/// The content of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The token of the request.
    pub token: u64,
    /// The host's time in nanoseconds since 1970.
    pub unix_nanos: u64,
}

/// Creates a request.
pub fn request(from: [u8; 6], to: [u8; 6], token: u64) -> [u8; NOTICE_BYTES] {
    let mut frame = new_frame(&from, &to, REQUEST);
    frame[TOKEN].copy_from_slice(&token.to_le_bytes());
    frame
}

/// The reply of a station to a frame; `None` if that is not a request for it.
pub fn answer(
    station: [u8; 6],
    frame: &[u8],
    unix_nanos: impl FnOnce() -> u64,
) -> Option<[u8; NOTICE_BYTES]> {
    let request = of_kind(frame, REQUEST).filter(|frame| frame[field::DESTINATION] == station)?;
    let mut reply = new_frame(&station, &request[field::SOURCE], REPLY);
    reply[TOKEN].copy_from_slice(&request[TOKEN]);
    reply[TIME].copy_from_slice(&unix_nanos().to_le_bytes());
    Some(reply)
}

/// The content of a reply; `None` if the frame is not one.
#[inline]
pub fn parse_reply(frame: &[u8]) -> Option<Reply> {
    let frame = of_kind(frame, REPLY)?;
    let number = |range: Range<usize>| frame[range].try_into().ok().map(u64::from_le_bytes);
    Some(Reply { token: number(TOKEN)?, unix_nanos: number(TIME)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_for_the_station_is_answered() {
        let request = request([1; 6], [2; 6], 7);
        let reply = answer([2; 6], &request, || 99).unwrap();
        assert_eq!(parse_reply(&reply), Some(Reply { token: 7, unix_nanos: 99 }));
        assert_eq!(reply[..12], [[1; 6], [2; 6]].concat());
        assert_eq!([answer([3; 6], &request, || 0), answer([1; 6], &reply, || 0)], [None; 2]);
        assert_eq!([parse_reply(&request), parse_reply(&reply[..59])], [None; 2]);
    }
}
