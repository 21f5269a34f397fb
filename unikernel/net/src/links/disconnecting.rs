//! A node that is disconnected on purpose drops its traffic with other nodes, as a broken network would.

use base::Instant;

use super::{Links, Peer, frame};
use crate::addresses::node_of_mac;

impl Links {
    /// Begins or ends dropping all frames to and from other nodes.
    pub fn set_disconnected(&mut self, is_disconnected: bool) {
        self.is_disconnected = is_disconnected;
    }

    /// Whether frames to and from other nodes are dropped.
    pub fn is_disconnected(&self) -> bool {
        self.is_disconnected
    }

    /// Whether an outgoing frame of another protocol, such as TCP, must be dropped.
    pub fn blocks(&self, frame: &[u8]) -> bool {
        self.is_disconnected && self.is_peer(frame)
    }

    /// Whether a received frame is from another node.
    pub(super) fn is_from_node(&self, frame: &pool::Frame) -> bool {
        frame::content_of(frame).is_some() || frame.get(6..).is_some_and(|from| self.is_peer(from))
    }

    /// Whether these bytes begin with the MAC address of a peer or guest.
    fn is_peer(&self, bytes: &[u8]) -> bool {
        let node = bytes.first_chunk().copied().and_then(node_of_mac);
        node.is_some_and(|node| self.peers.contains_key(&node))
    }

    /// Loses all frames that are ready. The windows of the lanes bound their number.
    pub(super) fn lose_frames(&mut self, now: Instant) {
        while let Some(id) = self.next_to_serve(now, Peer::has_frame)
            && let Some(peer) = self.peers.get_mut(&id)
            && peer.next_frame(&self.config, id, &mut self.quiet_pings, now).is_some()
        {}
    }
}
