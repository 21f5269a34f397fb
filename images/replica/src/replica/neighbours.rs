//! Messages between the other services of the nodes, which share the replica's links.

use base::{Instant, NodeId};
use bytes::Bytes;
use net::links::SendError;
use wire::{Lane, ServiceId, TraceContext};

use super::{Member, ReplicatedLog};

/// Messages of services up to this size are urgent: votes, certificates and small proposals.
const URGENT_MAX_BYTES: usize = 4 * 1024;

/// Messages of a service are dropped while it has queued more than this for the peer, so that slow peers
/// do not use up the memory.
const SERVICE_QUEUE_MAX_BYTES: usize = 256 * 1024;

impl ReplicatedLog {
    /// Begins or ends dropping all traffic with other nodes. Returns whether that is a change.
    pub fn set_disconnected(&mut self, is_disconnected: bool) -> bool {
        let Some(member) = &mut self.member else { return false };
        let is_change = member.links.is_disconnected() != is_disconnected;
        member.links.set_disconnected(is_disconnected);
        is_change
    }

    /// Sends a message to a peer's key-value service. Returns whether it was queued; it may still be lost.
    pub fn send_kv(
        &mut self,
        to: NodeId,
        trace: TraceContext,
        content: Bytes,
        now: Instant,
    ) -> bool {
        let Some(member) = &mut self.member else { return false };
        member.links.send(to, ServiceId::KV, Lane::Bulk, trace, content, now).is_ok()
    }

    /// Sends a message behind the entries of the log, to those nodes whose link is not backed up.
    pub fn broadcast_expendable(
        &mut self,
        service: ServiceId,
        nodes: &[NodeId],
        content: &Bytes,
        now: Instant,
    ) {
        for &to in nodes {
            self.send_for(service, to, Lane::Bulk, content.clone(), now);
        }
    }

    /// The lane for a message of a service that need not keep its order.
    pub fn lane_for(content: &[u8]) -> Lane {
        if content.len() <= URGENT_MAX_BYTES { Lane::Urgent } else { Lane::Bulk }
    }

    /// Sends a message to a service on another node. Returns whether it was dropped although that node
    /// answers; it may be lost in any case.
    pub fn send_for(
        &mut self,
        service: ServiceId,
        to: NodeId,
        lane: Lane,
        content: Bytes,
        now: Instant,
    ) -> bool {
        let Some(Member { links, .. }) = &mut self.member else { return false };
        let trace = TraceContext::default();
        let is_full = !links.has_room_for(to, service, SERVICE_QUEUE_MAX_BYTES)
            || links.send(to, service, lane, trace, content, now) == Err(SendError::QueueFull);
        if is_full {
            links.count_dropped(to);
        }
        is_full && links.backlog(to).is_some_and(|link| !link.is_silent)
    }

    /// See [`net::links::Links::limit_mtu`]. It has no effect until the disk is loaded.
    pub fn limit_mtu(&mut self, mtu: Option<u16>) {
        if let Some(member) = &mut self.member {
            member.links.limit_mtu(mtu);
        }
    }

    /// See [`net::links::Links::throttle`].
    pub fn throttle(&mut self, peer: NodeId, now: Instant) {
        if let Some(member) = &mut self.member {
            member.links.throttle(peer, now);
        }
    }

    /// Sends a message without acknowledgement or flow control, as fast as the NIC accepts it.
    pub fn send_datagram(&mut self, service: ServiceId, to: NodeId, content: Bytes) {
        let Some(member) = &mut self.member else { return };
        // The excess is dropped.
        let _ = member.links.send_datagram(to, service, TraceContext::default(), content);
    }
}
