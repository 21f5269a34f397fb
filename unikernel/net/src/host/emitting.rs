//! Lets the connections that have something to do send their frames.

use base::Instant;
use smoltcp::socket::tcp::State;
use smoltcp::time::Instant as SmolInstant;

use super::closing::Ending;
use super::{ConnectionId, HostStack, OUTGOING, Port, datagrams, dhcp, smol_instant};
use crate::packet;

/// Further visits per port and call, for connections that have more than one frame to send.
const REVISITS_MAX: usize = 16;

impl HostStack {
    /// Emits frames, one for each connection in turn. No received frames are processed, so a caller that has
    /// visited all connections knows that there is nothing new at any of them, except for events from
    /// [`HostStack::poll_event`].
    pub fn flush(&mut self, now: Instant) {
        while let Some((due, id)) = self.timers.first().copied().filter(|(due, _)| *due <= now) {
            self.timers.remove(&(due, id));
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.handle_timer(due, now);
            } else if id == dhcp::TIMER {
                self.run_dhcp(now);
            }
            self.activate(id);
        }
        for port in 0..self.ports.len() {
            for _ in 0..self.ports[port].queue.len() + REVISITS_MAX {
                let Port { room: 1.., queue, .. } = &mut self.ports[port] else { break };
                let Some(id) = queue.pop_front() else { break };
                match id {
                    datagrams::TURN => drop(self.emit_datagram(now)),
                    _ => self.visit(id, now),
                }
            }
        }
    }

    /// Takes the queued segments from this one on out of the room of their ports. Otherwise many resets or
    /// answers to probes would push data out of the caller's queue.
    #[inline(never)]
    pub(super) fn charge_replies(&mut self, first: usize) {
        for segment in
            self.device.outgoing.range(first..).filter_map(|it| packet::tcp_segment(&it.frame))
        {
            let is_sender = |it: &&mut Port| [segment.remote.port, OUTGOING].contains(&it.number);
            if let Some(port) = self.ports.iter_mut().find(is_sender) {
                port.room = port.room.saturating_sub(1);
            }
        }
    }

    /// Lets a connection emit a frame, and determines when it is to be visited next.
    fn visit(&mut self, id: ConnectionId, now: Instant) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.is_queued = false;
        if connection.ending == Ending::Kept {
            if !connection.keep_remainder() {
                self.remove(id);
            }
            return;
        }
        let at = smol_instant(now);
        let port = &mut self.ports[connection.port];
        let made = self.device.give_room(port.room);
        self.interface.poll_egress(at, &mut self.device, &mut connection.sockets);
        port.room -= self.device.outgoing.len() - made;
        if let Some(made) = self.device.outgoing.get_mut(made) {
            match packet::tcp_segment(&made.frame) {
                Some(segment) => connection.translate_outgoing(&mut made.frame, &segment),
                None => drop(self.unresolved.insert(id)),
            }
        } else if !self.unresolved.is_empty() {
            // smoltcp asks for an address once, and silently puts other connections off for a second.
            self.unresolved.insert(id);
        }
        if connection.socket().state() == State::TimeWait && connection.keep_remainder() {
            return;
        }
        let deadline = connection.deadline(now);
        if connection.is_over() || deadline.is_some_and(|deadline| deadline <= now) {
            return self.remove(id);
        }
        let due = self.interface.poll_at(at, &connection.sockets).map(own_instant);
        match deadline.filter(|deadline| due.is_none_or(|due| *deadline < due)).or(due) {
            Some(due) if due <= now => {
                connection.is_queued = true;
                port.queue.push_back(id);
            }
            // Nearly every segment postpones the deadline. One needless visit is cheaper than moving the
            // timer each time.
            Some(due) if connection.due.is_none_or(|before| due < before) => {
                if let Some(before) = connection.due.replace(due) {
                    self.timers.remove(&(before, id));
                }
                self.timers.insert((due, id));
            }
            Some(_) | None => {}
        }
    }
}

pub(super) fn own_instant(at: SmolInstant) -> Instant {
    Instant::from_nanos(u64::try_from(at.total_micros()).unwrap_or(0).saturating_mul(1_000))
}
