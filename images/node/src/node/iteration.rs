//! One iteration of the event loop: does everything that the inputs since the last one lead to.

use base::Instant;
use replica::{Budget, LogOutput};
use traffic::Delay;

use super::Node;
use super::connections::Pass;
use super::console::Terminal;
use crate::output::Output;
use crate::state::Serving;

/// The parts of a node that may have work to do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Pending {
    Nothing,
    Log,
    Anything,
}

impl Node {
    /// The next output. Call this until it returns `None`, after each burst of inputs: inputs that arrive
    /// together are processed together.
    pub fn poll_output(&mut self, now: Instant) -> Option<Output> {
        if let Some(output) = self.next_output(now) {
            return Some(output);
        }
        let is_done = self.is_stopped
            || self.pending == Pending::Nothing
            || self.pending == Pending::Log && self.work_in_replica(now);
        if !is_done {
            self.work(now);
        }
        self.next_output(now)
    }

    /// The next output that needs no further work. A caller that cuts an iteration short takes these first: a
    /// leader's appends would otherwise wait until it has read the answers to the heartbeats before them.
    pub fn next_output(&mut self, now: Instant) -> Option<Output> {
        while let Some(output) = self.outputs.pop_front() {
            if !matches!(&output, Output::Disk(request) if !self.disk.admits(request)) {
                return Some(output);
            }
        }
        if self.sharded.is_some()
            && let Some(parcel) = self.poll_shards(now)
        {
            return Some(parcel);
        }
        let (nic, frame) = self.traffic.poll_transmit(now)?;
        if let Some(Delay { peer, since }) = self.traffic.take_delay() {
            self.probe.get().frame_delayed(peer, since);
        }
        // Room has become free, which a network stack may be waiting for.
        if self.clients.are_short_of_room() {
            self.pending = Pending::Anything;
        }
        Some(Output::Transmit(nic, frame))
    }

    /// Lets only the replica work. Returns false if the rest of the node is concerned.
    ///
    /// Heartbeats, appends and their disk writes are most of a follower's input, and need nothing else. A
    /// machine that was asleep has cold caches, so each part that is merely asked costs time. Parts that only
    /// watch the replica get their turn with the timekeeper's, ten times a second.
    fn work_in_replica(&mut self, now: Instant) -> bool {
        if self.is_timekeeper_due(now) || self.publishing.is_backed_up() {
            return false;
        }
        while let Some(output) = self.replica.poll_output(now) {
            let LogOutput::Disk(request) = output else {
                self.keep_time(now);
                self.take_from_replica(output, now);
                return false;
            };
            self.outputs.push_back(Output::Disk(request));
        }
        self.observe_iteration(now);
        self.fetch_from_links(now);
        self.pending = Pending::Nothing;
        !self.replica.is_starved() && !self.replica.wants_snapshot_part()
    }

    /// Carries out what the store and the coordinator ask for. The store goes first, so that its reads share
    /// one read-index round.
    #[inline]
    fn drain_state(&mut self, budget: &mut Budget, now: Instant) {
        while let Some(Serving { kv, coordinator }) = self.state.serving_mut() {
            if let Some(output) = kv.poll_output() {
                self.take_from_store(output, now);
            } else if let Some(output) = coordinator.poll_output(now) {
                self.take_from_coordinator(output, now);
            } else {
                return;
            }
            budget.spend();
        }
    }

    /// Processes all pending inputs: passes the outputs of each service to the next, until none has any left.
    #[inline(never)]
    fn work(&mut self, now: Instant) {
        self.probe.get().begin_iteration(now);
        self.keep_time(now);
        self.serve_clients(Pass::First, now);
        if self.routed.is_some() {
            self.follow_network(now);
        }
        self.advance_snapshot(now);
        self.advance_state(now);
        self.hand_over_if_leaving(now);
        self.advance_publishing(now);
        let mut budget = Budget::default();
        loop {
            self.drain_state(&mut budget, now);
            self.finish_proposals(now);
            budget.spend();
            if let Some(output) = self.replica.poll_output(now) {
                self.take_from_replica(output, now);
            } else if let Some((service, effect)) = self.services.poll_effect(now) {
                self.carry_out(service, effect, now);
            } else if !self.watch_health(now) {
                break;
            }
        }
        if self.guard.is_behind {
            self.review_guard(now);
        }
        let is_idle = !self.serve_clients(Pass::Last, now);
        self.observe_iteration(now);
        self.fetch_from_links(now);
        let is_settled = is_idle
            && !self.has_moved
            && self.leaving.is_none()
            && !self.replica.is_starved()
            && !self.has_snapshot_to_advance(now)
            && !self.has_state_to_advance();
        self.pending = if is_settled { Pending::Nothing } else { Pending::Anything };
        // Replies may have unblocked console input.
        while let Some(line) = self.console.poll_line() {
            self.execute_line(Terminal::Serial(line.source), &line.text, now);
            self.pending = Pending::Anything;
        }
        if self.sharded.is_some() {
            self.review_shards(now);
        }
        self.show_console();
        self.stop_if_left(now);
    }
}
