//! Decides which connections have large buffers.
//!
//! There is memory for many more connections with small buffers than with large ones. A connection gets large
//! ones when it has much to receive or to send, if necessary from a connection that has not needed them for a
//! while. If all are busy, it goes on with its small buffers, which is only slower.

use base::Duration;

use super::connection::{Buffers, Connection, SMALL_BYTES};
use super::{ConnectionId, HostStack};

/// A connection keeps its large buffers for at least this long after it has needed them.
pub(super) const BUSY_FOR: Duration = Duration::from_millis(500);
/// Number of connections that are examined in one search for unused buffers.
const CANDIDATES: usize = 4;
/// During a handshake, buffers cannot be taken back. So only this many of a burst of clients get large ones.
const HANDSHAKES_MAX: usize = 16;

impl HostStack {
    /// The buffers of a new connection. While there are few connections, none has to change its buffers.
    pub(super) fn initial_buffers(&self) -> Buffers {
        let is_quiet = self.accepting.len() < HANDSHAKES_MAX;
        if is_quiet && self.large.len() < self.capacity.large / 2 {
            Buffers::Large
        } else {
            Buffers::Small
        }
    }

    /// A connection is about to receive or send this many bytes at once. Returns whether it has just got
    /// large buffers.
    pub(super) fn note_demand(&mut self, id: ConnectionId, bytes: usize) -> bool {
        if bytes < SMALL_BYTES {
            return false;
        }
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        connection.busy_until = self.now + BUSY_FOR;
        let has_grown = connection.buffers == Buffers::Small
            && self.make_room_for_large()
            && self.transplant(id, Buffers::Large).is_some();
        if has_grown {
            self.large.push_back(id);
        }
        has_grown
    }

    /// Returns whether another connection may have large buffers.
    fn make_room_for_large(&mut self) -> bool {
        let now = self.now;
        self.reclaim(self.capacity.large.saturating_sub(1), |it| it.busy_until <= now);
        self.large.len() < self.capacity.large
    }

    /// Takes large buffers from a few connections for which `may_lose` holds, until `keep` are left.
    pub(super) fn reclaim(&mut self, keep: usize, may_lose: impl Fn(&Connection) -> bool) {
        for _ in 0..CANDIDATES {
            if self.large.len() <= keep {
                break;
            }
            let Some(id) = self.large.pop_front() else { break };
            if !may_lose(&self.connections[&id]) || self.transplant(id, Buffers::Small).is_none() {
                self.large.push_back(id);
            }
        }
    }
}
