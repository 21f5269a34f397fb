//! What the metrics on the etcd port say about the network.

use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use histogram::Durations;
use net::links::Links;

/// What only the metrics on the etcd port show of the network.
#[derive(Debug, Default)]
pub struct EtcdTraffic {
    /// Bytes from clients, without the overhead of TLS.
    pub received_bytes: u64,
    /// Bytes to clients, without the overhead of TLS.
    pub sent_bytes: u64,
    /// The links to the other nodes.
    pub peers: Vec<PeerSamples>,
}

/// What the scrapes so far have seen of the link to another node.
#[derive(Clone, Copy, Debug)]
pub struct PeerSamples {
    /// The other node.
    pub id: NodeId,
    /// The round trip at each scrape.
    pub round_trips: Durations,
    /// Frames that were sent while the node should have answered heartbeats, and did not.
    pub unanswered: u64,
    /// All frames that had been sent at the last scrape.
    sent: u64,
}

impl EtcdTraffic {
    /// A link counts as silent after this time.
    const SILENT_AFTER: Duration = Duration::from_secs(5);

    /// Samples the links. Doing so for each scrape costs nothing on nodes that nobody scrapes.
    pub fn sample(&mut self, links: &Links, is_leader: bool, now: Instant) {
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
