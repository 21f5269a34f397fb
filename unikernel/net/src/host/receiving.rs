//! Passes received frames to their connections.

use base::{Instant, limits};
use smoltcp::iface::PollIngressSingleResult;
use smoltcp::socket::tcp::State;

use super::buffers::Direction;
use super::closing::Ending;
use super::connection::ACK_DELAY;
use super::{ConnectionId, HostStack, smol_instant};
use crate::packet;

/// Maximum number of frames processed per call.
const INGRESS_MAX: usize = 64;

impl HostStack {
    /// Processes received frames. The work is bounded, and there is none if no frame was received.
    /// [`HostStack::flush`] sends the replies.
    pub fn poll(&mut self, now: Instant) {
        self.now = now;
        if !self.has_work(now) {
            return;
        }
        let at = smol_instant(now);
        self.interface.poll_maintenance(at);
        self.tell_neighbours(now);
        self.device.set_room(usize::MAX);
        let queued = self.device.outgoing.len();
        let most = queued.max(limits::STACK_FRAMES_MAX);
        for _ in 0..INGRESS_MAX {
            if !self.take_frame(now) {
                break;
            }
            self.counters.received += 1;
        }
        let excess = self.device.outgoing.len().saturating_sub(most);
        self.device.outgoing.truncate(most);
        self.counters.overrun += excess as u64;
        if self.device.outgoing.len() > queued {
            self.charge_replies(queued);
        }
    }

    /// Processes the oldest received frame; returns false if there is none.
    fn take_frame(&mut self, now: Instant) -> bool {
        let segment = self.device.received.front().and_then(|frame| packet::tcp_segment(frame));
        let id = segment.and_then(|segment| self.connection_of(&segment, now));
        if let Some((id, segment)) = id.zip(segment) {
            return self.take_segment(id, &segment);
        }
        if self.device.received.front().is_some_and(|frame| packet::is_arp(frame)) {
            self.retry_datagrams();
        } else if self.device.waiting() > 0 && self.take_datagram().is_some() {
            return true;
        } else if segment.is_none() && self.device.waiting() > 0 {
            self.note_too_big();
        }
        // There will be room when buffers have been taken back, so the client should try again.
        if segment.is_some_and(|it| it.is_opening) && self.buffer_bytes > self.capacity.buffer_bytes
        {
            return self.device.received.pop_front().is_some();
        }
        let (at, message) = (smol_instant(now), self.peek_dhcp());
        let result = self.interface.poll_ingress_single(at, &mut self.device, &mut self.no_sockets);
        if result == PollIngressSingleResult::None {
            return false;
        }
        if let Some(message) = message {
            self.follow_dhcp(&message, now);
        }
        if segment.is_none() && self.dhcp.is_some() {
            self.schedule_dhcp(now);
        }
        // It may be the address of a neighbour.
        while segment.is_none()
            && let Some(id) = self.unresolved.pop_first()
        {
            self.activate(id);
        }
        true
    }

    /// Passes the oldest received frame to its connection; returns false if it had to be dropped.
    fn take_segment(&mut self, id: ConnectionId, segment: &packet::Segment) -> bool {
        let Some(mut connection) = self.connections.get_mut(&id) else { return false };
        let mut has_grown = false;
        if connection.note_demand(Direction::Receive, segment.data_bytes, self.now) {
            has_grown = self.grow(id);
            connection = self.connections.get_mut(&id).expect("growing closes no connection");
        }
        let Some(frame) = self.device.received.front_mut() else { return false };
        if connection.translate_incoming(frame, segment) {
            self.counters.out_of_order += 1;
        }
        // Otherwise a socket that is closed after this segment was reset.
        let has_all_data = matches!(connection.socket().state(), State::LastAck | State::TimeWait);
        let at = smol_instant(self.now);
        let queued = self.device.outgoing.len();
        // The peer has filled the window, and waits to hear of the larger one; or no reply will follow.
        let is_closing = connection.ending != Ending::Open;
        connection.socket_mut().set_ack_delay((!has_grown && !is_closing).then_some(ACK_DELAY));
        let result =
            self.interface.poll_ingress_single(at, &mut self.device, &mut connection.sockets);
        if let Some(reply) = self.device.outgoing.get_mut(queued)
            && let Some(segment) = packet::tcp_segment(&reply.frame)
        {
            connection.translate_outgoing(&mut reply.frame, &segment);
            connection.restart_if_connecting(self.interface.context());
        }
        if is_closing {
            connection.wind_down();
        }
        // It has nothing more to send, so it need not wait until its port has room.
        if connection.socket().state() == State::Closed
            && connection.ending != Ending::Kept
            && !(has_all_data && connection.keep_remainder())
        {
            self.remove(id);
        } else {
            self.note_progress(id);
        }
        result != PollIngressSingleResult::None
    }
}
