//! Limits of the mesh's proxy.

/// Maximum size of the head of a request or a response, and of its trailer fields, by default.
pub const PROXY_HEAD_MAX_BYTES: usize = 16 * 1_024;

/// Maximum number of fields in a head or a trailer.
pub const PROXY_FIELDS_MAX: usize = 100;

/// A request body up to this size is kept, so that the request can be retried, hedged or mirrored.
pub const PROXY_REPLAY_MAX_BYTES: usize = 64 * 1_024;

/// Maximum number of options in the `Connection` fields of a message.
pub const PROXY_CONNECTION_OPTIONS_MAX: usize = 16;

/// Maximum size of the extensions of one chunk.
pub const PROXY_CHUNK_EXTENSION_MAX_BYTES: usize = 1_024;

/// Maximum number of informational (1xx) responses to one attempt.
pub const PROXY_INTERIM_RESPONSES_MAX: usize = 16;

/// A request that has passed through this many nodes is in a loop.
pub const PROXY_HOPS_MAX: usize = 8;

/// Maximum number of connections of clients. Further ones are reset.
pub const PROXY_CLIENTS_MAX: usize = 4_096;

/// Maximum number of idle connections to one instance.
pub const PROXY_IDLE_PER_TARGET_MAX: usize = 128;

/// Maximum number of idle connections to all instances.
pub const PROXY_IDLE_MAX: usize = 512;

/// How much of a body is passed on before other requests get their turn.
pub const PROXY_PORTION_MAX_BYTES: usize = 16 * 1_024;

/// The longest time for the head of a request or a TLS ClientHello, from its first byte.
pub const PROXY_HEAD_TIMEOUT_MS: u64 = 10_000;

/// A client's connection without a request is closed after this time.
pub const PROXY_CLIENT_IDLE_MS: u64 = 60_000;

/// An idle connection to an instance is closed after this time, before Node.js (5 s) would close it.
pub const PROXY_INSTANCE_IDLE_MS: u64 = 4_000;

/// How long a peer has to take the last bytes of a connection and close its side, before it is reset.
pub const PROXY_LINGER_MS: u64 = 30_000;

/// How long the head of a short response waits for the body, so that a crash between them can be retried.
pub const PROXY_HOLD_MS: u64 = 100;

/// So many clients may wait for a response after closing their side. Further ones are asked at once whether
/// they are still there.
pub const PROXY_HALF_CLOSED_MAX: usize = 32;

/// A client that has closed its side is asked that after this much silence. If it cannot be asked, it has
/// left.
pub const PROXY_DEPARTURE_MS: u64 = 2_000;

/// A relayed connection without an idle timeout may be silent for this long once one side has closed.
pub const PROXY_HALF_CLOSED_RELAY_MS: u64 = 300_000;

/// Maximum number of streams on a client's connection. Clients wait silently at this limit, so it is beyond
/// what memory allows on most nodes.
pub const PROXY_STREAMS_MAX: usize = 10_000;

/// A service gets more of a resource while it has less than this multiple of what is left.
pub const PROXY_SHARE_FACTOR: usize = 7;

/// When memory is short, a client that has kept buffers waiting for this time is dropped.
pub const PROXY_SLOW_CLIENT_MS: u64 = 500;

/// How long a request in HTTP/1 waits unread for memory, before it is refused.
pub const PROXY_ADMISSION_WAIT_MS: u64 = 2_000;

/// While requests wait, the proxy looks this often for room that others have freed, and for slow clients.
pub const PROXY_QUEUE_RETRY_MS: u64 = 50;

/// A waiting attempt may overtake those that came this much earlier, if a connection to its instance is idle.
pub const PROXY_OVERTAKE_MS: u64 = 100;

/// With this many connections to instances, waiting attempts leave an idle one to health checks.
pub const PROXY_SPARE_FROM_CONNECTIONS: usize = 8;
