//! The rules for handshakes of TLS, which are the same on every processor.

use alloc::format;
use alloc::string::String;
use core::fmt::Display;

use base::Duration;
use net::host::{ConnectionId, HostStack};

/// How many steps of handshakes one iteration of an event loop runs.
pub const STEPS_PER_TURN: usize = 2;
/// A handshake that takes longer is ended.
pub const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The cause of such an end.
pub const TOO_SLOW: &str = "TLS: the peer has not finished in time";
/// When connections have waited this long for memory, the session with the most memory is closed.
pub const STARVING_MAX: Duration = Duration::from_secs(1);
/// While connections still wait for memory after that, a further session is closed at this interval.
pub const EVICT_EVERY: Duration = Duration::from_millis(10);
/// A TLS record with the fatal alert `internal_error`, for a client that gets no session.
pub const NO_TLS: &[u8] = &[21, 3, 3, 0, 2, 2, 80];

/// Why a client has got no session.
pub fn why_not_served(has_key: bool) -> &'static str {
    match has_key {
        true => "TLS: the first message is invalid, or asks the mesh for a name of the nodes",
        false => "TLS: this node was started without its link key",
    }
}

/// The line of the log for a handshake that has failed.
#[cold]
pub fn failure(stack: &HostStack, id: ConnectionId, cause: &dyn Display) -> String {
    match stack.remote(id) {
        Some(peer) => format!("a handshake with {} has failed: {cause}", peer.ip()),
        None => format!("a handshake has failed: {cause}"),
    }
}
