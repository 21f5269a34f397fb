//! What the connections report about themselves.

use traffic::views::StackCounters;

/// Statistics of client connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientCounts {
    /// Connections that the node has accepted.
    pub(crate) connections: usize,
    /// Connections that the node has opened.
    pub(crate) outgoing: usize,
    /// The memory of the connections and their buffers.
    pub(crate) connection_bytes: usize,
    /// Connections that were closed because there were too many.
    pub(crate) rejected: u64,
    /// Size of unsent responses to HTTP clients.
    pub(crate) http_bytes: usize,
    /// Streams of events.
    pub(crate) http_streams: usize,
    pub(crate) http_answered: u64,
    pub(crate) http_refused: u64,
    /// The statistics of etcd; `None` before the first etcd client.
    pub(crate) etcd: Option<etcd::Counts>,
    pub(crate) tls: TlsCounts,
    /// The counters of the network stack on each NIC, if the node has that NIC.
    pub(crate) stacks: StackCounters,
}

/// The handshakes of TLS.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TlsCounts {
    pub(crate) established: u64,
    pub(crate) failed: u64,
}
