//! Flow control and statistics of the network interfaces.

use base::{Duration, Instant};
use service::Nic;
use traffic::NicReport;

use super::Node;

impl Node {
    /// Sets how many frames a NIC accepts now. Further frames are queued by priority. Without a call, there
    /// is no limit.
    pub fn handle_room(&mut self, nic: Nic, frames: usize) {
        self.traffic.set_room(nic, frames);
    }

    /// Whether frames are queued until this NIC accepts more.
    pub fn is_congested(&self, nic: Nic) -> bool {
        self.traffic.is_congested(nic)
    }

    /// Number of frames that the links have accepted from other nodes.
    pub fn frames_from_peers(&self) -> u64 {
        self.replica.member().map_or(0, |member| member.links.counters().received)
    }

    /// Updates the statistics of a NIC, for reports.
    pub fn handle_nic(&mut self, nic: Nic, report: NicReport, now: Instant) {
        let queues =
            self.sharded.iter().flat_map(|it| it.shards.all_figures()).filter_map(|it| it.queue);
        self.traffic.handle_nic(
            nic,
            report,
            queues.fold(Default::default(), |sum, it| sum + it),
            now,
        );
    }

    /// Records how many frames an iteration of the event loop has processed, and how long it took. Long
    /// iterations are a sign of overload.
    pub fn handle_iteration(&mut self, frames: u64, span: Duration) {
        self.note_delay(span, self.called);
        self.traffic.handle_iteration(frames, span);
    }

    /// Fetches outgoing frames from the links, as many as the queues accept.
    pub(super) fn fetch_from_links(&mut self, now: Instant) {
        let replica = &mut self.replica;
        let next = |has_room| replica.poll_transmit(has_room, now);
        self.traffic.fetch_from_links(next, self.routed.as_mut().map(|it| &mut it.routes), now);
    }

    /// Tells the network stacks how many frames they may produce.
    pub(super) fn tell_stacks_of_room(&mut self) {
        self.clients.set_room(|nic, origin| self.traffic.room(nic, origin));
    }

    /// Fetches all frames from the network stacks, which respect the limits that they were told.
    pub(super) fn fetch_from_stacks(&mut self, now: Instant) {
        while let Some((nic, frame)) = self.clients.poll_transmit() {
            if !self.replica.member().is_some_and(|member| member.links.blocks(&frame)) {
                self.traffic.send_of_stack(nic, frame, now);
            }
        }
    }
}
