//! Whether a member keeps pace with its group, for reports about its health.
//!
//! Heartbeats do not tell a follower whether the leader hears it, nor how far it is behind: the commit index
//! in them ends where its own log ends. So it asks, with a probe: a read index request with a reserved
//! context. No read relies on the answer, so it needs no round of heartbeats. The first one is sent at once,
//! and later ones with the next heartbeat, which wakes the follower anyway. A leader of an older version
//! treats it as any other request, which only costs more.

use base::{Duration, Instant, LogIndex, NodeId};

use crate::message::Message;
use crate::node::{RaftNode, Role};

/// The context of probes. No read may use it.
pub const PROBE: u64 = u64::MAX;

/// How many entries after the commit index are examined to find large ones.
const NEXT_ENTRIES: u64 = 64;

/// The results of probes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Probes {
    /// Number of answers.
    pub answered: u64,
    /// Number of probes since the last answer.
    pub unanswered: u32,
    /// The highest commit index in any answer.
    pub commit: LogIndex,
}

/// A snapshot that is being received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Download {
    /// Its last entry.
    pub index: LogIndex,
    /// Number of bytes that the caller has stored.
    pub stored_bytes: u64,
    /// Whether the caller has yet to store or install something.
    pub waits_for_caller: bool,
}

/// What shows whether a member keeps pace. Unlike a [`crate::Status`], it is cheap to get.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pace {
    /// See [`RaftNode::probe_leader`].
    pub probes: Probes,
    /// Age of the oldest pending disk write.
    pub disk_busy: Duration,
    /// Whether the log on the disk is full.
    pub is_log_full: bool,
    /// The snapshot that is being received.
    pub download: Option<Download>,
    /// Number of received snapshots that the caller has refused.
    pub snapshots_refused: u64,
}

impl RaftNode {
    /// Asks the leader for its commit index, if this member follows one. The result appears in
    /// [`RaftNode::pace`].
    pub fn probe_leader(&mut self) {
        let Role::Follower { leader: Some(leader) } = self.role else { return };
        self.probes.unanswered = self.probes.unanswered.saturating_add(1);
        // It does not wait for the disk, so that a stalled disk is not mistaken for a broken network.
        self.send(leader, Message::ReadIndex { term: self.hard_state.term, context: PROBE });
    }

    pub(crate) fn answer_probe(&mut self, from: NodeId) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(progress) = leadership.followers.get_mut(from)
            && core::mem::replace(&mut progress.has_probed, true)
        {
            progress.is_probing = true;
            return;
        }
        let term = self.hard_state.term;
        let index = self.is_leader().then_some(self.commit);
        self.send(from, Message::ReadIndexReply { term, context: PROBE, index });
    }

    pub(crate) fn handle_probe_answer(&mut self, index: Option<LogIndex>) {
        let Some(index) = index else { return };
        let Probes { answered, commit, .. } = self.probes;
        self.probes = Probes { answered: answered + 1, unanswered: 0, commit: commit.max(index) };
    }

    /// The size of the next few entries in this member's log that are not known to be committed, in bytes.
    pub fn next_uncommitted_bytes(&self) -> usize {
        let next = (1..=NEXT_ENTRIES).map(|offset| LogIndex(self.commit_index().0 + offset));
        next.map_while(|index| Some(self.log.entry_in_memory(index)?.weight())).sum()
    }

    /// What shows whether this member keeps pace.
    pub fn pace(&self, now: Instant) -> Pace {
        Pace {
            probes: self.probes,
            disk_busy: self.persistence.oldest_write().map_or(Duration::ZERO, |at| now.since(at)),
            is_log_full: self.room.is_full(),
            download: self.receiving.as_ref().map(|receiving| receiving.download()),
            snapshots_refused: self.counters.snapshots_refused,
        }
    }
}
