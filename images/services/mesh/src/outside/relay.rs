//! Moves the bytes of an established call. They wait in the buffers of its two connections, and nowhere else.

use alloc::vec::Vec;

use base::limits::PROXY_PORTION_MAX_BYTES;
use base::{Duration, Instant};
use service::{StreamId, Streams};

/// After the program has closed its side, the call ends if no bytes move for this long.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(300);

/// The indices of the sides, and of the directions that begin at them.
const CLIENT: usize = 0;
const SERVER: usize = 1;

pub(super) struct Relay {
    /// For each direction, whether its end was passed on.
    has_ended: [bool; 2],
    pub(super) is_server_closed: bool,
    moved_at: Instant,
}

impl Relay {
    pub(super) fn new(now: Instant) -> Relay {
        Relay { has_ended: [false; 2], is_server_closed: false, moved_at: now }
    }

    /// Moves a portion in each direction. Returns when the next turn is due, or `None` if the call is over.
    pub(super) fn advance(
        &mut self,
        sides: [StreamId; 2],
        is_client_closed: bool,
        streams: &mut dyn Streams,
        now: Instant,
    ) -> Option<Option<Instant>> {
        let mut has_moved = false;
        for (from, is_closed) in [(CLIENT, is_client_closed), (SERVER, self.is_server_closed)] {
            let to = 1 - from;
            if is_closed {
                // A connection that was not reset is gone only after both directions have ended.
                let mut other = streams.get(sides[to]);
                if self.has_ended[to] {
                    other.close()
                } else {
                    other.abort()
                }
                return None;
            }
            has_moved |= move_portion(sides[from], sides[to], streams);
            if !self.has_ended[from] && streams.is_finished(sides[from]) {
                self.has_ended[from] = true;
                streams.get(sides[to]).half_close();
            }
        }
        if has_moved {
            self.moved_at = now;
        }
        let deadline = self.has_ended[CLIENT].then_some(self.moved_at + HALF_CLOSED_MAX);
        if self.has_ended == [true; 2] {
            None
        } else if deadline.is_some_and(|it| it <= now) {
            sides.into_iter().for_each(|id| streams.get(id).abort());
            None
        } else {
            Some(if has_moved { Some(now) } else { deadline })
        }
    }
}

/// Returns whether any bytes have moved. Only those that the other connection takes are consumed.
fn move_portion(from: StreamId, to: StreamId, streams: &mut dyn Streams) -> bool {
    let limit = streams.portion(to).min(PROXY_PORTION_MAX_BYTES);
    let mut portion = Vec::new();
    streams.get(from).receive(|bytes| {
        portion.extend_from_slice(&bytes[..limit.min(bytes.len())]);
        0
    });
    let sent = if portion.is_empty() { 0 } else { streams.get(to).send(&portion) };
    if sent > 0 {
        streams.get(from).receive(|_| sent);
    }
    sent > 0
}
