//! What the machine and the connections report about themselves.

use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use histogram::Durations;
use net::links::Links;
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

/// What only the metrics on the etcd port show of the network.
#[derive(Debug, Default)]
pub(crate) struct EtcdTraffic {
    /// Bytes from clients, without the overhead of TLS.
    pub(crate) received_bytes: u64,
    /// Bytes to clients, without the overhead of TLS.
    pub(crate) sent_bytes: u64,
    pub(crate) peers: Vec<PeerSamples>,
}

/// What the scrapes so far have seen of the link to another node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerSamples {
    pub(crate) id: NodeId,
    pub(crate) round_trips: Durations,
    /// Frames that were sent while the node should have answered heartbeats, and did not.
    pub(crate) unanswered: u64,
    /// All frames that had been sent at the last scrape.
    sent: u64,
}

impl EtcdTraffic {
    /// A link counts as silent after this time.
    const SILENT_AFTER: Duration = Duration::from_secs(5);

    /// Samples the links. Doing so for each scrape costs nothing on nodes that nobody scrapes.
    pub(crate) fn sample(&mut self, links: &Links, is_leader: bool, now: Instant) {
        let before = core::mem::take(&mut self.peers);
        for (id, link) in links.status(now) {
            let sent = link.sent.frames;
            let new = PeerSamples { id, round_trips: Durations::default(), unanswered: 0, sent };
            let mut peer = before.iter().copied().find(|it| it.id == id).unwrap_or(new);
            let is_silent = link.silent.is_none_or(|silent| silent >= Self::SILENT_AFTER);
            match link.rtt {
                // Followers have nothing to say to each other.
                _ if is_silent && is_leader => peer.unanswered += sent.saturating_sub(peer.sent),
                // etcd, too, records the smoothed value.
                Some(rtt) if !is_silent => peer.round_trips.record(rtt.as_nanos()),
                _ => {}
            }
            self.peers.push(PeerSamples { sent, ..peer });
        }
    }
}
