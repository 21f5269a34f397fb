//! Decides how healthy the node is, for `raft status`, the health pages and the metrics.
//!
//! A single moment does not show that: a busy node is always a few entries behind, and a short election is
//! normal. So a [`Monitor`] observes the [`Facts`] over time, and [`Monitor::health`] decides.

use alloc::format;
use alloc::string::String;

use crate::members::Standing;
use base::{Duration, Instant, LogIndex, NodeId, Term, limits};
use raft::{DamageStatus, Pace};

/// Interval of observations, and of probes while the leader does not answer them.
pub const OBSERVE_EVERY: Duration = Duration::from_millis(100);
/// Interval of probes while the leader answers.
const PROBE_EVERY: Duration = Duration::from_millis(500);
/// A node is not heard if this many probes in a row have no answer.
const UNANSWERED_MAX: u32 = 15;
/// A node that has lost its leader is isolated if there is no new one within this time.
const ELECTION_WITHIN: Duration = Duration::from_millis(2 * limits::ELECTION_TIMEOUT_MAX_MS);
/// A node that has read its disk is isolated if it does not reach a leader within this time.
const START_WITHIN: Duration = Duration::from_secs(3);
/// A node is behind if it needs longer than this to apply what is committed.
const BEHIND_AFTER: Duration = Duration::from_secs(2);
/// A node that is behind has caught up when it needs less than this to apply what is committed.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);
/// A node is stuck if a disk write takes this long.
const DISK_STUCK_AFTER: Duration = Duration::from_secs(5);
/// A node is stuck if it is behind and makes no progress for this long.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// After this many snapshots have failed in a row, work on another one no longer counts as progress.
const SNAPSHOT_FAILURES_MAX: u64 = 3;
/// A longer time between two observations means that the machine was paused.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// The state of a node's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The node has no problem.
    Healthy,
    /// The node reads its disk, or has only just done so.
    Starting,
    /// The node is not a member yet.
    Joining,
    /// The node cannot communicate with a leader that has a majority.
    Isolated,
    /// The node is behind, and makes progress.
    CatchingUp,
    /// The node is unable to catch up.
    Stuck,
    /// The node has lost state, and the members refuse it.
    Rejected,
    /// The node is no longer a member.
    Removed,
}

impl State {
    /// All states.
    pub const ALL: [State; 8] = [
        State::Healthy,
        State::Starting,
        State::Joining,
        State::Isolated,
        State::CatchingUp,
        State::Stuck,
        State::Rejected,
        State::Removed,
    ];

    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            State::Healthy => "healthy",
            State::Starting => "starting",
            State::Joining => "joining",
            State::Isolated => "isolated",
            State::CatchingUp => "catching_up",
            State::Stuck => "stuck",
            State::Rejected => "rejected",
            State::Removed => "removed",
        }
    }
}

/// The health of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Health {
    /// The summary.
    pub state: State,
    /// Why the node is not healthy.
    pub reason: Option<String>,
    /// False if only a restart or a replacement of this node helps.
    pub is_live: bool,
}

impl Health {
    const GOOD: Health = Health { state: State::Healthy, reason: None, is_live: true };

    /// The health of a node that is reading its disk.
    pub fn reading_disk() -> Health {
        Health::waiting(State::Starting, "this node is reading its disk")
    }

    /// The health of a founder that waits with an empty disk.
    pub fn unfounded(reason: &crate::admission::Unfounded) -> Health {
        Health::waiting(State::Starting, format!("{reason}"))
    }

    /// The health of a node that drops its traffic with the others.
    pub fn disconnected() -> Health {
        let reason = "this node was disconnected on purpose; 'links set up' in its shell ends that";
        Health::waiting(State::Isolated, reason)
    }

    /// A problem that passes, or whose cause is elsewhere.
    fn waiting(state: State, reason: impl Into<String>) -> Health {
        Health { state, reason: Some(reason.into()), is_live: true }
    }

    /// A problem of this node itself that does not pass.
    fn broken(state: State, reason: impl Into<String>) -> Health {
        Health { state, reason: Some(reason.into()), is_live: false }
    }
}

/// What a node that has read its disk knows about itself at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// Whether the node is a member.
    pub standing: Standing,
    /// The leader that the node knows.
    pub leader: Option<NodeId>,
    /// Whether that is the node itself.
    pub is_leader: bool,
    /// The current term.
    pub term: Term,
    /// The end of its log.
    pub last_index: LogIndex,
    /// The node's own commit index, which ends where its log ends.
    pub commit: LogIndex,
    /// The last entry that it has applied.
    pub applied: LogIndex,
    /// How its disk, its downloads and its probes get on.
    pub pace: Pace,
    /// The round trip to the farthest member; zero on a LAN.
    pub round_trip: Duration,
    /// What its disk has lost.
    pub damage: DamageStatus,
    /// Whether the state has no memory for the next entry, or the next part of a snapshot.
    pub lacks_memory: bool,
    /// Whether it is writing a snapshot.
    pub is_taking_snapshot: bool,
    /// How many of its snapshots it has given up.
    pub snapshots_abandoned: u64,
    /// How much of a snapshot on its disk has been restored.
    pub restored_bytes: u64,
}

impl Facts {
    /// The last entry that is known to be committed anywhere.
    fn committed(&self) -> LogIndex {
        self.commit.max(self.pace.probes.commit)
    }

    /// Whether there are entries to apply, or on a leader to commit.
    fn has_work(&self) -> bool {
        let last = if self.is_leader { self.last_index } else { self.committed() };
        self.applied < last || self.damage.state.is_some()
    }

    /// The reason for being behind that there is to report.
    fn lag(&self) -> String {
        let missing = self.committed().0.saturating_sub(self.applied.0);
        format!("this node has yet to apply {missing} committed entries")
    }
}

/// A committed entry that is not applied yet.
#[derive(Clone, Copy, Debug)]
struct Goal {
    index: LogIndex,
    /// When the node learned that the entry is committed.
    since: Instant,
}

/// What the node remembers about its health.
#[derive(Debug, Default)]
pub struct Monitor {
    /// The facts of the last observation.
    last: Option<Facts>,
    /// The time of the last observation.
    observed: Instant,
    /// The time of the first observation.
    started: Instant,
    /// The end of the last pause of the machine. Waiting is only counted from there.
    resumed: Instant,
    /// When the leader was last probed.
    probed: Instant,
    /// Whether this node leads or is answered by its leader, apart from short interruptions.
    is_connected: bool,
    was_ever_connected: bool,
    leaderless_since: Option<Instant>,
    /// Whether this node has given up leadership, and knows no successor.
    has_resigned: bool,
    /// The entry by which the lag is measured.
    goal: Option<Goal>,
    is_behind: bool,
    /// When the node last made progress, or could not be expected to.
    progressed: Instant,
    /// Snapshots that have failed on this node since an entry was applied.
    snapshots_failed: u64,
    /// Snapshots that the leader has replaced on their way, since an entry was applied.
    snapshots_replaced: u64,
    /// Whether the next observation needs a timer.
    is_timed: bool,
}

impl Monitor {
    /// Whether to observe in this iteration. As long as all is well, few iterations pay for that. A node that
    /// `is_alone` has no heartbeats to cause further iterations, so it makes up for a skipped one.
    pub fn is_due(&mut self, leader: Option<NodeId>, is_alone: bool, now: Instant) -> bool {
        self.is_timed |= is_alone;
        !self.is_connected
            || self.is_behind
            || now >= self.observed + OBSERVE_EVERY
            || self.last.as_ref().is_none_or(|last| last.leader != leader)
    }

    /// Whether this node leads or is answered by its leader, apart from short interruptions.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// When the node needs an iteration for the next observation.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.is_timed.then(|| self.observed + OBSERVE_EVERY)
    }

    /// Records the facts. Returns whether the leader should be probed now.
    #[inline(never)]
    pub fn observe(&mut self, facts: Facts, now: Instant) -> bool {
        if self.last.is_none() {
            self.started = now;
        }
        if self.last.is_none() || now.since(self.observed) > PAUSE_MIN {
            // The cluster may have gone on without this node.
            self.resumed = now;
            self.is_connected = false;
        }
        let last = self.last.replace(facts).unwrap_or(Facts { leader: None, ..facts });
        self.observed = now;
        self.observe_contact(&last, &facts, now);
        self.observe_progress(&last, &facts, now);
        self.observe_lag(&facts, now);
        self.is_timed = facts.has_work();

        let is_answered = self.is_connected && facts.pace.probes.unanswered == 0;
        let interval = if is_answered { PROBE_EVERY } else { OBSERVE_EVERY };
        // A new leader has enough to do, so a node that is in contact does not ask it out of turn.
        let is_due =
            facts.leader != last.leader && !self.is_connected || now >= self.probed + interval;
        let probes = is_due && facts.leader.is_some() && !facts.is_leader;
        if probes {
            self.probed = now;
        }
        probes
    }

    fn observe_contact(&mut self, last: &Facts, facts: &Facts, now: Instant) {
        if facts.leader.is_none() {
            let since = *self.leaderless_since.get_or_insert(now);
            // In a later term, another node has taken over.
            self.has_resigned |= last.is_leader && last.term == facts.term;
            let within = ELECTION_WITHIN + facts.round_trip.times(limits::ANSWER_ROUND_TRIPS);
            self.is_connected &= !self.has_resigned && now.since(since) < within;
        } else {
            self.leaderless_since = None;
            self.has_resigned = false;
            let probes = facts.pace.probes;
            self.is_connected |= probes.answered > last.pace.probes.answered;
            self.is_connected &= probes.unanswered < UNANSWERED_MAX;
            self.is_connected |= facts.is_leader;
        }
        self.was_ever_connected |= self.is_connected;
        if !self.is_connected {
            self.is_behind = true;
            self.goal = None;
            self.progressed = now;
        }
    }

    fn observe_progress(&mut self, last: &Facts, facts: &Facts, now: Instant) {
        if facts.applied > last.applied || !facts.has_work() {
            self.progressed = now;
            self.snapshots_failed = 0;
            self.snapshots_replaced = 0;
            return;
        }
        self.snapshots_failed +=
            facts.pace.snapshots_refused.saturating_sub(last.pace.snapshots_refused);
        self.snapshots_failed += facts.snapshots_abandoned.saturating_sub(last.snapshots_abandoned);
        if let (Some(before), Some(download)) = (last.pace.download, facts.pace.download) {
            self.snapshots_replaced += u64::from(before.index != download.index);
        }
        // A snapshot of its own frees memory and room in the log when it is finished.
        let is_working = facts.pace.download != last.pace.download
            || facts.restored_bytes != last.restored_bytes
            || facts.is_taking_snapshot;
        if is_working && self.snapshots_failed + self.snapshots_replaced < SNAPSHOT_FAILURES_MAX {
            self.progressed = now;
        }
    }

    fn observe_lag(&mut self, facts: &Facts, now: Instant) {
        if !self.is_connected {
            return;
        }
        if let Some(Goal { since, .. }) = self.goal.take_if(|goal| facts.applied >= goal.index) {
            self.is_behind &= now.since(since) >= CAUGHT_UP_WITHIN;
        }
        if facts.applied < facts.committed() {
            let Goal { since, .. } =
                *self.goal.get_or_insert(Goal { index: facts.committed(), since: now });
            self.is_behind |= now.since(since) >= BEHIND_AFTER;
        } else {
            self.is_behind = false;
        }
    }

    /// The health of the node, as of the last observation.
    pub fn health(&self, facts: &Facts) -> Health {
        let disk_busy = facts.pace.disk_busy.min(self.observed.since(self.resumed));
        if facts.standing == Standing::Removed {
            Health::broken(State::Removed, "this node was removed from the cluster")
        } else if facts.standing == Standing::Rejected {
            let reason = "the members reject this node, because its disk has lost what it had \
                          acknowledged; remove it, and add a new node";
            Health::broken(State::Rejected, reason)
        } else if disk_busy >= DISK_STUCK_AFTER {
            let seconds = disk_busy.as_millis() / 1_000;
            let reason = format!("the disk has not completed a write for {seconds} s");
            Health::broken(State::Stuck, reason)
        } else if let Some(index) = facts.damage.nowhere {
            let reason = format!("entry {index} is damaged, and no other node has an intact copy");
            Health::waiting(State::Stuck, reason)
        } else if self.observed.since(self.progressed) >= STUCK_AFTER {
            self.standstill(facts)
        } else if facts.standing == Standing::Joining {
            Health::waiting(State::Joining, "this node is not a member yet")
        } else if !self.is_connected {
            self.isolation(facts)
        } else if facts.damage.state.is_some() {
            Health::waiting(State::CatchingUp, "this node is replacing its damaged snapshot")
        } else if self.is_behind {
            Health::waiting(State::CatchingUp, facts.lag())
        } else {
            Health::GOOD
        }
    }

    /// Why the node has no contact with a leader.
    fn isolation(&self, facts: &Facts) -> Health {
        let is_new = !self.was_ever_connected && self.observed.since(self.started) < START_WITHIN;
        let reason = match facts.leader {
            Some(leader) if facts.pace.probes.unanswered >= UNANSWERED_MAX => {
                format!("this node hears the leader, node {leader}, but is not heard by it")
            }
            Some(leader) => format!("the leader, node {leader}, has not answered this node yet"),
            None if self.has_resigned => {
                "no leader is known: this node has stepped down, and no majority has elected another"
                    .into()
            }
            None => "no leader is known".into(),
        };
        Health::waiting(if is_new { State::Starting } else { State::Isolated }, reason)
    }

    /// Why the node makes no progress although it has contact.
    fn standstill(&self, facts: &Facts) -> Health {
        let seconds = self.observed.since(self.progressed).as_millis() / 1_000;
        if facts.is_leader && facts.applied == facts.commit {
            let reason =
                format!("this node leads, but no majority has stored an entry for {seconds} s");
            return Health::waiting(State::Isolated, reason);
        }
        let (cause, is_own) = if facts.lacks_memory {
            ("it has too little memory", true)
        } else if self.snapshots_failed >= SNAPSHOT_FAILURES_MAX {
            ("snapshots fail again and again", true)
        } else if self.snapshots_replaced >= SNAPSHOT_FAILURES_MAX {
            ("the leader replaces its snapshots faster than they arrive", false)
        } else if facts.pace.download.is_some_and(|download| download.waits_for_caller) {
            ("the disk does not store the leader's snapshot", true)
        } else if facts.damage.first.is_some() || facts.damage.state.is_some() {
            ("its disk is damaged, and no intact copy has arrived", false)
        } else if facts.applied < facts.commit {
            ("the disk does not deliver them", true)
        } else if facts.pace.is_log_full {
            ("the log on its disk is full", true)
        } else {
            ("they do not arrive from the leader", false)
        };
        let reason = format!("{}, and has made no progress for {seconds} s: {cause}", facts.lag());
        Health { state: State::Stuck, reason: Some(reason), is_live: !is_own }
    }
}
