//! Optional lease reads, which need no round trip (thesis, section 6.4.1): a leader that a majority has
//! answered cannot be replaced before those members may vote for another.
//!
//! This relies on clocks that run at nearly the same speed and keep running while their machines are paused,
//! and on all of the following (pitfall 25):
//! - Only members that have the option enabled, too, and say so in every answer count: no others keep the
//!   promise. (A member that is restarted without it, in less than an election timeout after it was stopped
//!   with it, does not keep it either: disable the option only while all members are stopped.)
//! - The lease starts when the heartbeat was sent, not when it was answered, and is shorter than the
//!   followers' promise by the maximum clock drift.
//! - A new leader has no lease. One that has told another member to start an election has none for the rest
//!   of its term: that message may arrive late, and its receiver is elected in spite of all promises.
//! - When the clock jumps, or when the caller was silent for a while, earlier heartbeats no longer count.
//! - A follower keeps its promise whatever term it is in, whatever it is told about the leader, and after a
//!   restart.

use alloc::collections::VecDeque;

use base::{Duration, Instant, limits};

use crate::config::Mutant;
use crate::node::{RaftNode, Role};

/// A leader's lease.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lease {
    /// Heartbeat rounds without a majority of answers, and when they were sent; ascending.
    rounds: VecDeque<(u64, Instant)>,
    /// The latest start of the lease that a majority has confirmed.
    began: Option<Instant>,
    /// This leader has told another member to start an election.
    is_given_up: bool,
}

impl Lease {
    /// The heartbeats of this round are being sent.
    pub(crate) fn note_sent(&mut self, round: u64, now: Instant) {
        if self.rounds.len() == limits::LEASE_ROUNDS_REMEMBERED {
            self.rounds.pop_front();
        }
        self.rounds.push_back((round, now));
    }

    /// A majority has answered this round, or a later one. Returns whether that extends the lease.
    pub(crate) fn note_answered(&mut self, round: u64) -> bool {
        let before = self.began;
        while let Some((_, sent)) = self.rounds.pop_front_if(|(number, _)| *number <= round) {
            self.began = Some(sent);
        }
        self.began != before
    }

    /// Invalidates everything sent before.
    pub(crate) fn forget(&mut self) {
        self.rounds.clear();
        self.began = None;
    }

    /// Ends the lease for the rest of this term.
    pub(crate) fn give_up(&mut self) {
        self.forget();
        self.is_given_up = true;
    }

    fn holds(&self, span: Duration, now: Instant) -> bool {
        !self.is_given_up && self.began.is_some_and(|began| now.since(began) < span)
    }
}

impl RaftNode {
    /// Whether this leader may answer reads without a round trip.
    pub(crate) fn has_lease(&self, now: Instant) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let is_reckless = self.config.has_bug(Mutant::LeaseWithoutDriftMargin);
        let margin = if is_reckless { Duration::ZERO } else { self.config.lease_drift_max };
        let span = self.config.election_timeout_min - margin;
        self.config.lease_reads
            && leadership.transfer.is_none()
            && self.commit >= leadership.first_own
            && leadership.lease.holds(span, now)
    }

    /// Extends the lease if a majority of followers has answered a later round.
    pub(crate) fn extend_lease(&mut self) {
        if !self.config.lease_reads {
            return;
        }
        let own = self.config.id;
        let quorum = self.membership.current().quorum();
        let Role::Leader(leadership) = &mut self.role else { return };
        let answered = |id| match leadership.followers.get(id) {
            Some(progress) => progress.bound_round,
            None if id == own => leadership.round,
            None => 0,
        };
        let Some(round) = quorum.reached(answered) else { return };
        let is_longer = leadership.lease.note_answered(round);
        if is_longer && self.config.has_bug(Mutant::LeaseKeptAcrossPause) {
            leadership.lease.began = Some(self.now);
        }
    }

    /// Updates the time. After a gap between two calls this machine may have been paused, with or without its
    /// clock: a leader must confirm its lease again.
    pub(crate) fn note_time(&mut self, now: Instant) {
        let gap = Duration::from_millis(limits::CALL_GAP_MAX_MS);
        if now.since(self.now) > gap {
            self.forget_lease();
        }
        self.backoff.note_time(now);
        self.now = now;
    }

    /// The clock may have missed some time: heartbeats that were sent before now no longer give a lease.
    pub fn forget_lease(&mut self) {
        if self.config.has_bug(Mutant::LeaseKeptAcrossPause) {
            return;
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.lease.forget();
        }
    }

    /// The caller has detected a clock jump or a pause of this machine, so the latest measurements of time
    /// cannot be relied upon. A leader's lease ends. A follower's promise starts again, and so does its
    /// election timeout. The latter happens only once until a leader is heard: a machine that is always late
    /// must start an election at some point.
    pub fn handle_time_jump(&mut self, now: Instant) {
        self.counters.time_jumps += 1;
        self.forget_lease();
        self.now = now;
        match self.role {
            Role::Leader(_) => return,
            Role::Follower { .. } | Role::PreCandidate(_) | Role::Candidate(..) => {}
        }
        self.started = now;
        self.heartbeats.wait_anew(now);
        let was_put_off = self.put_off.is_some_and(|at| self.leader_heard <= Some(at));
        if !was_put_off {
            self.put_off = Some(now);
            self.draw_election_deadline(now);
        }
    }

    /// Whether a leader may rely on a promise of this member not to vote for another, made now or before its
    /// last restart.
    pub(crate) fn is_bound_by_lease(&self, now: Instant) -> bool {
        let is_recent = |at: Instant| now.since(at) < self.config.election_timeout_min;
        self.config.lease_reads
            && (is_recent(self.started) || self.leader_heard.is_some_and(is_recent))
    }
}
