//! Slows down a peer in HTTP/2 whose data piles up while memory is short.
//!
//! Unlike in HTTP/1, a body that cannot be passed on must be read, because other streams follow it. So the
//! windows get narrow first. Data that is already on its way stays in the network if necessary, which also
//! holds up the connection's other streams. That is done sooner to a client, which only delays itself, than
//! to an instance, whose connection many clients share.

use base::limits::PROXY_SLOW_CLIENT_MS;
use base::{Duration, Instant};

use super::Io;
use crate::memory::Level;
use crate::schedule::{NEVER, Task};

/// Windows stay narrow at least this long, and a peer that is held up is looked at this often.
const INTERVAL: Duration = Duration::from_millis(PROXY_SLOW_CLIENT_MS);

/// Less data than this is no reason to narrow the windows.
const BACKLOG_BYTES: usize = 2 * 1_024;

pub(super) struct Throttle {
    narrow_until: Instant,
    held_since: Instant,
}

impl Throttle {
    pub(super) const OPEN: Throttle = Throttle { narrow_until: NEVER, held_since: NEVER };

    /// Decides how much the codec reads next.
    #[inline]
    pub(super) fn before_receiving(
        &mut self,
        codec: &mut http2::Connection,
        is_client: bool,
        io: &Io,
    ) {
        if codec.buffered_bytes() >= BACKLOG_BYTES && io.memory.exceeds(Level::Narrowing) {
            self.narrow_until = io.now + INTERVAL;
            codec.set_narrow(true);
        } else if io.now >= self.narrow_until {
            self.narrow_until = NEVER;
            codec.set_narrow(false);
        }
        if codec.buffered_bytes() < BACKLOG_BYTES {
            self.held_since = NEVER;
        }
        let level = match is_client {
            true if io.now.since(self.held_since) < INTERVAL => Level::DelayingClients,
            true => Level::HoldingClients,
            false => Level::HoldingInstances,
        };
        codec.set_holding(io.memory.exceeds(level));
    }

    /// Keeps streams going whose neighbours have filled the window, as far as memory allows. Returns whether
    /// there is something new to send.
    #[inline]
    pub(super) fn after_receiving(
        &mut self,
        codec: &mut http2::Connection,
        task: Task,
        io: &mut Io,
    ) -> bool {
        let (is_held, is_starving) = (codec.is_held(), codec.is_starving());
        if is_held {
            self.held_since = self.held_since.min(io.now);
        }
        if is_held || is_starving {
            io.schedule.wake_by(task, io.now + INTERVAL);
        }
        let widens = is_starving && !io.memory.exceeds(Level::HoldingInstances);
        if widens {
            codec.widen();
        }
        widens
    }
}
