//! Which nodes are alive.
//!
//! A node believes only its own pings. It pings a peer when it has a reason to: the heartbeats of a neighbour
//! stop, a report disagrees about the peer, or it is the peer's turn. Whoever is the first to lose a peer
//! pings everybody. This *roll call* spreads the news, and finds all the nodes that are gone with it.

use alloc::vec::Vec;

use base::{Duration, NodeId, limits};

use super::fitness::UNFIT_TICKS;
use super::message::{Message, ReportKind};
use super::peers::{SELF, Slot, bit, slots};
use super::{Detector, TICK_MS};

/// The number of ticks between two heartbeats.
const HEARTBEAT_TICKS: u32 = 2;

/// A neighbour that has been silent for so many ticks is pinged.
const SILENCE_TICKS: u8 = 3;

/// A peer is lost after so many unanswered pings, one in each tick, and the ticks of a round trip.
const PINGS_MAX: u8 = 3;

/// The number of ticks between two pings of peers in turn, and the least between two roll calls.
const ROUND_TICKS: u32 = 8;

/// The votes of a lost peer linger for so many ticks, in which new witnesses replace them.
const LINGER_TICKS: u8 = 32;

#[derive(Default)]
pub struct RollCall {
    is_wanted: bool,
    /// The first tick in which there may be another one.
    allowed_from: u32,
    /// The peers that are pinged on this node's own initiative, so that their loss would be news.
    unreported: u64,
    /// How many ticks the distance adds to the wait for a pong.
    far_ticks: u8,
}

impl Detector {
    /// Sets the round trip to the farthest peer, which is zero on a LAN.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        let ms = round_trip.as_millis().min(limits::ROUND_TRIP_MAX_MS);
        self.roll_call.far_ticks = ms.div_ceil(TICK_MS.into()) as u8;
    }

    /// Starts an attempt to reach each of these peers, unless one is under way.
    pub(super) fn ping(&mut self, peers: u64) {
        let mut receivers = 0;
        for slot in slots(peers & self.peers.members & !bit(SELF)) {
            if self.peers.all[slot].pings == 0 {
                self.peers.all[slot].pings = 1;
                receivers |= bit(slot);
            }
        }
        self.report(receivers, ReportKind::Ping);
    }

    fn report(&mut self, receivers: u64, kind: ReportKind) {
        if receivers != 0 {
            let down = slots(self.peers.members & !self.peers.live);
            let down: Vec<NodeId> = down.map(|slot| self.id_of(slot)).collect();
            self.send(
                receivers,
                &Message::Report { kind, role: self.role(), digest: self.digest(), down },
            );
        }
    }

    pub(super) fn handle_report(&mut self, from: Slot, kind: ReportKind, down: &[NodeId]) {
        self.peers.all[from].silence = 0;
        match kind {
            ReportKind::Heartbeat => {}
            ReportKind::Ping => self.report(bit(from), ReportKind::Pong),
            ReportKind::Pong => self.handle_pong(from),
        }
        let down = self.peers.set_of(down);
        if self.peers.live & bit(from) == 0 {
            // Only a pong shows that messages travel in both directions.
            self.ping(bit(from));
        } else if down & bit(SELF) != 0 {
            self.roll_call.is_wanted = true;
        } else {
            let disputed = slots(down ^ (self.peers.members & !self.peers.live));
            let silent = disputed.filter(|&slot| self.peers.all[slot].silence >= SILENCE_TICKS);
            self.ping(silent.fold(0, |set, slot| set | bit(slot)));
        }
    }

    fn handle_pong(&mut self, from: Slot) {
        self.peers.all[from].pings = 0;
        self.roll_call.unreported &= !bit(from);
        if self.peers.live & bit(from) == 0 {
            self.peers.live |= bit(from);
            self.peers.lingering &= !bit(from);
            self.peers.returning |= bit(from);
            self.peers.all[from].warm_up = UNFIT_TICKS;
            self.start_review();
        }
    }

    pub(super) fn tick_liveness(&mut self) {
        let (watched, watchers) = self.peers.neighbours();
        let mut unanswered = 0;
        let mut silent = 0;
        for slot in slots(self.peers.members & !bit(SELF)) {
            self.tick_grace(slot);
            let peer = &mut self.peers.all[slot];
            peer.silence = peer.silence.saturating_add(1);
            if self.peers.live & bit(slot) == 0 {
                peer.pings = 0;
            } else if peer.pings >= PINGS_MAX + self.roll_call.far_ticks {
                self.roll_call.is_wanted |= (watched | self.roll_call.unreported) & bit(slot) != 0;
                self.lose(slot);
            } else if peer.pings > 0 {
                peer.pings += 1;
                unanswered |= bit(slot);
            } else if peer.silence > SILENCE_TICKS {
                silent |= bit(slot);
            }
        }
        self.report(unanswered, ReportKind::Ping);
        self.ping(silent & watched);
        self.call_roll();
        if self.ticks_handled.is_multiple_of(HEARTBEAT_TICKS) {
            self.report(watchers, ReportKind::Heartbeat);
        }
    }

    /// Pings everybody if there is a reason to, or else one peer in each round.
    fn call_roll(&mut self) {
        let others = self.peers.members & !bit(SELF);
        let mut called = 0;
        if self.roll_call.is_wanted && self.tick >= self.roll_call.allowed_from {
            self.roll_call.is_wanted = false;
            self.roll_call.allowed_from = self.tick + ROUND_TICKS;
            called = others;
        } else if others != 0 && self.ticks_handled.is_multiple_of(ROUND_TICKS) {
            let turn = self.ticks_handled / ROUND_TICKS + u32::from(self.id_of(SELF).get());
            called = slots(others).nth((turn % others.count_ones()) as usize).map_or(0, bit);
        }
        self.roll_call.unreported |= called & self.peers.live;
        self.ping(called);
    }

    fn lose(&mut self, slot: Slot) {
        self.counters.peers_lost += 1;
        self.peers.all[slot].pings = 0;
        self.peers.all[slot].linger = LINGER_TICKS;
        self.peers.live &= !bit(slot);
        self.peers.lingering |= bit(slot);
        self.roll_call.unreported &= !bit(slot);
        self.start_review();
    }

    fn tick_grace(&mut self, slot: Slot) {
        let peer = &mut self.peers.all[slot];
        peer.warm_up = peer.warm_up.saturating_sub(1);
        if peer.warm_up == 0 {
            self.peers.returning &= !bit(slot);
        }
        peer.linger = peer.linger.saturating_sub(1);
        if peer.linger == 0 && self.peers.lingering & bit(slot) != 0 {
            self.peers.lingering &= !bit(slot);
            if peer.counted != 0 {
                self.start_review();
            }
        }
    }
}
