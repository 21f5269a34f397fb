//! Limits of the mesh's proxy.

/// Maximum size of the head of a request or a response, and of its trailer fields.
pub const PROXY_HEAD_MAX_BYTES: usize = 16 * 1_024;

/// Maximum number of fields in a head or a trailer.
pub const PROXY_FIELDS_MAX: usize = 100;

/// A request body up to this size is kept, so that the request can be retried, hedged or mirrored.
pub const PROXY_REPLAY_MAX_BYTES: usize = 64 * 1_024;
