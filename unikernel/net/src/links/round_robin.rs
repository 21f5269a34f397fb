//! Serves the peers in turn, and keeps their deadlines.
//!
//! A follower talks to one of its peers, so only the links that are in use are visited.

use alloc::vec::Vec;

use base::{Instant, NodeId};
use pool::Frame;
use wire::sealed::TRAILER_BYTES;
use wire::{Kind, Lane};

use super::encryption::Fate;
use super::peer::Peer;
use super::{Links, Urgency, frame};

/// Which links need attention.
#[derive(Debug, Default)]
pub(super) struct RoundRobin {
    /// In ascending order. The other peers have neither a frame to send nor a deadline.
    busy: Vec<NodeId>,
    /// The peer that was served last; the next frame comes from a later one, so that a busy peer does not
    /// delay others.
    last_served: Option<NodeId>,
    /// Set if there is no frame to send.
    rest: Option<Idle>,
}

/// There is nothing to send or to do before a deadline, if there is one.
#[derive(Clone, Copy, Debug)]
struct Idle {
    until: Option<Instant>,
}

/// A frame that can be sent.
#[derive(Clone, Copy)]
enum Ready {
    /// One of a handshake, or a sign of life.
    Signal,
    Envelope {
        id: NodeId,
        is_sealed: bool,
    },
}

impl Idle {
    fn lasts(self, now: Instant) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

impl RoundRobin {
    /// Something has changed for this peer.
    pub(super) fn wake(&mut self, id: NodeId) {
        self.rest = None;
        if let Err(index) = self.busy.binary_search(&id) {
            self.busy.insert(index, id);
        }
    }
}

impl Links {
    /// Something may have changed for any peer.
    pub(super) fn wake_all(&mut self) {
        self.round_robin.busy = self.peers.keys().copied().collect();
        self.round_robin.rest = None;
    }

    /// The next frame to send, or `None` if there is none, or no free buffer.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<(Urgency, Frame)> {
        if self.round_robin.rest.is_some_and(|rest| rest.lasts(now)) {
            return None;
        }
        if self.is_disconnected {
            self.lose_frames(now);
        }
        let next = self.next_ready(now, Peer::has_frame);
        if next.is_none() {
            self.round_robin
                .busy
                .retain(|id| self.peers.get(id).and_then(Peer::poll_timeout).is_some());
            self.round_robin.rest = Some(Idle { until: self.next_deadline() });
        }
        self.serve(next?, now)
    }

    /// Like [`Links::poll_transmit`], but without bulk traffic, for when its queue is full.
    pub fn poll_urgent(&mut self, now: Instant) -> Option<(Urgency, Frame)> {
        if self.is_disconnected || self.round_robin.rest.is_some_and(|rest| rest.lasts(now)) {
            return self.poll_transmit(now);
        }
        let next = self.next_ready(now, Peer::has_urgent_frame);
        self.serve(next?, now)
    }

    /// What can be sent next. Frames for which there is no session are lost here; the windows of the lanes
    /// bound their number.
    fn next_ready(&mut self, now: Instant, has_frame: fn(&Peer, Instant) -> bool) -> Option<Ready> {
        while !self.has_signal() {
            let id = self.next_to_serve(now, has_frame)?;
            match self.fate(id, now) {
                Fate::Waits => {}
                Fate::Lost => drop(self.peers.get_mut(&id)?.next_frame(
                    &self.config,
                    id,
                    &mut self.quiet_pings,
                    now,
                )?),
                fate => return Some(Ready::Envelope { id, is_sealed: fate == Fate::Sealed }),
            }
        }
        Some(Ready::Signal)
    }

    fn serve(&mut self, ready: Ready, now: Instant) -> Option<(Urgency, Frame)> {
        let Some(frame) = self.pool.allocate_frame() else {
            self.counters.pool_empty += 1;
            return None;
        };
        self.counters.sent += 1;
        let Ready::Envelope { id, is_sealed } = ready else {
            return Some((Urgency::Datagram, self.write_signal(frame)?));
        };
        let peer = self.peers.get_mut(&id)?;
        self.round_robin.last_served = Some(id);
        let (repr, content) = peer.next_frame(&self.config, id, &mut self.quiet_pings, now)?;
        let urgency = match (repr.kind, repr.lane) {
            (Kind::Datagram { .. }, _) => Urgency::Datagram,
            (Kind::Acknowledgement { .. }, _) => Urgency::Acknowledgement,
            (Kind::Data { .. }, Lane::Urgent) => Urgency::Urgent,
            (Kind::Data { .. }, Lane::Bulk) => Urgency::Bulk,
        };
        peer.sent.count(content.len() + if is_sealed { TRAILER_BYTES } else { 0 });
        self.pool.count_copied(content.len());
        let frame = match is_sealed {
            true => self.seal(frame, &repr, &content),
            false => frame::build(frame, &repr, &content),
        };
        Some((urgency, frame))
    }

    /// Whether a frame waits for a buffer or for queue space; valid after [`Links::poll_transmit`] or
    /// [`Links::poll_urgent`] has returned `None`.
    pub fn is_starved(&self) -> bool {
        self.round_robin.rest.is_none()
    }

    /// The next peer with a frame, in turn.
    pub(super) fn next_to_serve(
        &self,
        now: Instant,
        has_frame: fn(&Peer, Instant) -> bool,
    ) -> Option<NodeId> {
        let RoundRobin { busy, last_served, .. } = &self.round_robin;
        let (before, behind) = busy.split_at(busy.partition_point(|id| Some(*id) <= *last_served));
        let is_ready = |id: &NodeId| self.peers.get(id).is_some_and(|peer| has_frame(peer, now));
        behind.iter().chain(before).copied().find(is_ready)
    }

    /// Call this when the deadline from [`Links::poll_timeout`] has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.round_robin.rest.is_some_and(|rest| rest.lasts(now)) {
            return;
        }
        self.round_robin.rest = None;
        while let Some(guest) = self.guests.take_silent(now) {
            self.forget(guest);
        }
        self.repeat_handshakes(now);
        for id in &self.round_robin.busy {
            let Some(peer) = self.peers.get_mut(id) else { continue };
            let mtu = peer.mtu();
            peer.handle_timeout(&mut self.quiet_pings, now);
            if peer.mtu() != mtu {
                self.resized.insert(*id);
            }
        }
    }

    /// When [`Links::handle_timeout`] must be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.round_robin.rest.map_or_else(|| self.next_deadline(), |rest| rest.until)
    }

    fn next_deadline(&self) -> Option<Instant> {
        let peers =
            self.round_robin.busy.iter().filter_map(|id| self.peers.get(id)?.poll_timeout()).min();
        Instant::earliest([
            peers,
            self.guests.poll_timeout(),
            self.encryption.as_ref().and_then(|it| it.due),
        ])
    }

    pub(super) fn check_round_robin(&self) {
        let is_busy = |id| self.round_robin.busy.binary_search(id).is_ok();
        for (id, peer) in self.peers.iter().filter(|(id, _)| !is_busy(*id)) {
            let is_idle = peer.poll_timeout().is_none() && !peer.has_frame(Instant::ORIGIN);
            assert!(is_idle, "the link to node {id} is forgotten");
        }
        if let Some(rest) = self.round_robin.rest {
            assert_eq!(rest.until, self.next_deadline(), "no deadline is missed");
        }
    }
}
