//! Makes room for new clients by disconnecting those that have no request.

use base::limits::{PROXY_CLIENT_IDLE_MS, PROXY_CLIENTS_MAX, PROXY_LINGER_MS};
use base::{Duration, Instant};

use super::{Connection, Connections, Io, Phase};

/// The node is crowded while it has room for fewer clients.
const SPARE_CLIENTS: usize = 8;

/// How many connections are looked at in one call.
const CANDIDATES: usize = 128;

/// A client that has been idle for less is probably about to send its next request.
const SILENCE: Duration = Duration::from_secs(2);

impl Connections {
    /// Disconnects idle clients if the network has little `room` for more. Returns how many clients the node
    /// can have in all.
    pub(crate) fn relieve_crowding(&mut self, room: usize, io: &mut Io) -> usize {
        let limit = self.clients.saturating_add(room).min(PROXY_CLIENTS_MAX);
        let is_crowded = |clients: usize| clients > 0 && clients + SPARE_CLIENTS > limit;
        for _ in 0..CANDIDATES {
            if !is_crowded(self.clients) {
                break;
            }
            self.candidate = self.table.after(self.candidate);
            if self.table.get(self.candidate).is_some_and(|it| it.is_dispensable(io.now)) {
                self.remove(self.candidate, io);
            }
        }
        self.is_crowded = is_crowded(self.clients);
        limit
    }
}

impl Connection {
    fn is_dispensable(&self, now: Instant) -> bool {
        let timeout_ms = match &self.phase {
            _ if !self.is_client() || self.socket.has_backlog() => return false,
            Phase::Sniffing | Phase::Idle => PROXY_CLIENT_IDLE_MS,
            Phase::Multiplexed(multiplexed) if multiplexed.is_unused() => PROXY_CLIENT_IDLE_MS,
            Phase::Closing => PROXY_LINGER_MS,
            _ => return false,
        };
        self.deadline + SILENCE <= now + Duration::from_millis(timeout_ms)
    }
}
