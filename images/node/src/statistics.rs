//! What the machine and the connections report about themselves.

use base::Duration;
use traffic::views::StackCounters;

/// Statistics of the machine, for reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MachineReport {
    /// Heap memory in use.
    pub heap_bytes: u64,
    /// Highest heap usage so far.
    pub heap_peak_bytes: u64,
    /// Heap size.
    pub heap_capacity_bytes: u64,
    /// How long the first processor has waited for the lock of the heap.
    pub heap_wait: Duration,
    /// How many allocations have bypassed the heap, because a processor stood still with its lock.
    pub heap_standby_allocations: u64,
    /// Number of interrupts from devices.
    pub device_interrupts: u64,
    /// Number of interrupts from the timer.
    pub timer_interrupts: u64,
}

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
