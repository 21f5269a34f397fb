//! Early elections: a member whose caller reports that the link to the leader is down, or that has not heard
//! from the leader for much longer than usual (`heartbeats`), does not wait for the whole election timeout.
//!
//! It starts a pre-vote after a few milliseconds. Nothing else changes: it needs a majority of pre-votes, and
//! members that hear from the leader and have no such report reject it. So a member that is wrong, even
//! permanently, disturbs nobody else: the next message of the leader ends the suspicion, and further reports
//! are ignored for one longest election timeout.

use base::{Duration, Instant, NodeId, limits};

use crate::node::{RaftNode, Role};

/// The leader is reported unreachable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Suspicion {
    /// Whether a pre-vote was started.
    has_asked: bool,
}

impl RaftNode {
    /// The caller has found that `peer` is unreachable; it may report this repeatedly. If `peer` is the
    /// leader, this member may soon start an election, and may vote for others.
    pub fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.note_time(now);
        match &mut self.role {
            Role::Leader(leadership) => {
                if let Some(progress) = leadership.followers.get_mut(peer) {
                    progress.note_unreachable();
                }
            }
            Role::Follower { leader: Some(leader) } if *leader == peer => {
                self.suspect_leader(
                    Duration::from_millis(limits::SUSPICION_REPORTED_DELAY_MIN_MS),
                    now,
                );
            }
            Role::Follower { .. } | Role::PreCandidate(_) | Role::Candidate(..) => {}
        }
    }

    /// Starts a pre-vote after at least `delay`, in which the others come to the same conclusion.
    pub(crate) fn suspect_leader(&mut self, delay: Duration, now: Instant) {
        if self.suspicion.is_some() {
            return;
        }
        let hold_off = self.config.election_timeout_max;
        let was_wrong = self.suspicion_refuted.is_some_and(|refuted| now.since(refuted) < hold_off);
        // A leader with a lease relies on this member to wait, whatever is reported.
        if was_wrong || self.config.lease_reads {
            self.counters.suspicions_ignored += 1;
            return;
        }
        self.counters.suspicions += 1;
        self.suspicion = Some(Suspicion { has_asked: false });
        // A member that cannot start an election waits for those that can.
        if self.may_campaign() {
            self.hasten_election_deadline(delay, now);
        }
    }

    /// Records that a pre-vote was started.
    pub(crate) fn note_asking(&mut self) {
        if let Some(suspicion) = &mut self.suspicion {
            suspicion.has_asked = true;
        }
    }

    /// The leader was heard again.
    pub(crate) fn refute_suspicion(&mut self, now: Instant) {
        if self.suspicion.take().is_some_and(|suspicion| suspicion.has_asked) {
            self.counters.suspicions_refuted += 1;
            self.suspicion_refuted = Some(now);
        }
    }
}
