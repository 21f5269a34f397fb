//! How much data a node can offer to hold.

use base::limits;
use keyspace::{CELL_BYTES, CONTENT_BYTES};
pub use kvproto::{APPLICATIONS_VERSION, TYPES_VERSION};
use sessions::Settings;

/// The first version with [`Settings`]. Later versions add state machines.
pub const VERSION: u32 = 1;
/// Sessions take at most one part in this many of a snapshot.
const SESSIONS_SHARE: u64 = 8;
/// Sessions take at most this many bytes of a snapshot.
const SESSIONS_MAX_BYTES: u64 =
    (limits::CLUSTER_NODES_MAX * (limits::KV_SESSION_REPLIES_MAX_BYTES + 16 * 1024)) as u64;

/// The settings that a node supports with this much memory for data and this maximum size of a snapshot.
pub fn supported_settings(version: u32, data_bytes: u64, snapshot_max_bytes: u64) -> Settings {
    let sessions = (snapshot_max_bytes / SESSIONS_SHARE).min(SESSIONS_MAX_BYTES);
    let cells = (snapshot_max_bytes - sessions) / CONTENT_BYTES as u64;
    let store_bytes = data_bytes.min(cells * CELL_BYTES as u64);
    Settings { version, store_bytes }
}
