//! Flow control and statistics of the network cards.

use base::{Duration, Instant};
use service::Card;

use super::Node;
use crate::traffic::CardReport;

impl Node {
    /// Sets how many frames a card accepts now. Further frames are queued by priority. Without a call, there
    /// is no limit.
    pub fn handle_room(&mut self, card: Card, frames: usize) {
        self.traffic.set_room(card, frames);
    }

    /// Whether frames are queued until this card accepts more.
    pub fn is_congested(&self, card: Card) -> bool {
        self.traffic.is_congested(card)
    }

    /// Number of frames that the links have accepted from other nodes.
    pub fn frames_from_peers(&self) -> u64 {
        self.replica.member().map_or(0, |member| member.links.counters().received)
    }

    /// Updates the statistics of a card, for reports.
    pub fn handle_card(&mut self, card: Card, report: CardReport, now: Instant) {
        self.traffic.handle_card(card, report, now);
    }

    /// Records how many frames an iteration of the event loop has processed, and how long it took. Long
    /// iterations are a sign of overload.
    pub fn handle_turn(&mut self, frames: u64, span: Duration) {
        self.replica.note_delay(span, self.called);
        self.traffic.handle_turn(frames, span);
    }

    /// Fetches outgoing frames from the links, as many as the queues accept.
    pub(super) fn fetch_from_links(&mut self, now: Instant) {
        let replica = &mut self.replica;
        self.traffic.fetch_from_links(|has_room| replica.poll_transmit(has_room, now), now);
    }

    /// Tells the network stacks how many frames they may produce.
    pub(super) fn tell_stacks_of_room(&mut self) {
        self.clients.set_room(|card, origin| self.traffic.room(card, origin));
    }

    /// Fetches all frames from the network stacks, which respect the limits that they were told.
    pub(super) fn fetch_from_stacks(&mut self, now: Instant) {
        while let Some((card, frame)) = self.clients.poll_transmit() {
            if !self.replica.member().is_some_and(|member| member.links.blocks(&frame)) {
                self.traffic.send_of_stack(card, frame, now);
            }
        }
    }
}
