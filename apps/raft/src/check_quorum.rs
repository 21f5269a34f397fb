//! CheckQuorum: a leader steps down one longest election timeout after it last heard from a majority, or
//! later under overload (`backoff`).
//!
//! Only silence that says something about the followers counts. A leader that was not running has sent no
//! heartbeats and has not read the answers to earlier ones, so that time is left out. And a follower whose
//! answers wait for its disk sends a sign of life instead.

use base::{Duration, Instant, NodeId};

use crate::message::Message;
use crate::node::{RaftNode, Role};

/// The round of a heartbeat answer that only shows that its sender is there. Real rounds start at 1.
pub(crate) const NO_ROUND: u64 = 0;

impl RaftNode {
    /// Moves the deadline of this leader according to what it has heard. Returns false if it has passed.
    ///
    /// This is done for every heartbeat instead of every answer, which is early enough and much cheaper.
    pub(crate) fn renew_quorum(&mut self, now: Instant) -> bool {
        let own = self.config.id;
        let quorum = self.membership.current().quorum();
        let Role::Leader(leadership) = &mut self.role else { return false };
        let late = now.since(leadership.heartbeat_due);
        let absent = if late > self.config.heartbeat { late } else { Duration::ZERO };
        for (_, peer) in leadership.followers.iter_mut() {
            peer.silent_since =
                Some(peer.silent_since.map_or(now, |since| now.min(since + absent)));
        }
        let heard = quorum.reached(|id| match leadership.followers.get(id) {
            Some(peer) => peer.silent_since,
            None => (id == own).then_some(now),
        });
        let Some(heard) = heard.flatten() else { return false };
        let silence = leadership
            .majority_heard
            .replace(heard)
            .map_or(Duration::ZERO, |before| heard.since(before));
        self.note_delay(silence - self.config.heartbeat, now);
        let deadline = heard + self.config.election_timeout_max + self.backoff.extra();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.quorum_deadline = deadline;
        }
        now < deadline
    }

    /// Answers a heartbeat. The answer follows those to earlier messages, which wait for the disk. If that is
    /// slow, the leader is told that this follower is there, until the disk counts as stalled.
    pub(crate) fn answer_heartbeat(&mut self, leader: NodeId, round: u64, now: Instant) {
        let (term, is_bound) = (self.hard_state.term, self.config.lease_reads);
        let reply = Message::HeartbeatReply { term, round, is_bound };
        self.persistence.withhold(leader, reply, &self.log);
        let is_slow = |issued| now.since(issued) >= self.config.heartbeat;
        if self.persistence.oldest_write().is_some_and(is_slow) && !self.is_disk_stalled(now) {
            // It promises nothing, so not even the term has to be durable.
            self.send(leader, Message::HeartbeatReply { term, round: NO_ROUND, is_bound: false });
        }
    }
}
