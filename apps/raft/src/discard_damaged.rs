//! Discards damaged entries that were provably never committed.
//!
//! Members with damaged entries that were never committed could wait for each other for ever: each denies its
//! vote to candidates that lack what it may have acknowledged, and none can lead itself. So they determine
//! together which of these entries are **void**: proven not to be committed by anybody who counts what this
//! member has acknowledged. (This corresponds to a *nack* in viewstamped replication; in "Protocol-aware
//! recovery" the leader decides.)
//!
//! Let e be the first damaged entry of this member, found in term t: the member has not acknowledged e in any
//! term after t, and never will while e is damaged. A peer **denies** e if its log has another entry in that
//! place, or none, and it states the term in which that was so, once that term is on its disk. e is void when
//! a quorum has denied it, each member in a term after t:
//!
//! 1. Suppose that a leader of a term u <= t commits e, or has committed it, and counts the acknowledgement
//!    of this member. It needs a quorum that has e in term u. Two quorums intersect, so one member of it
//!    denies e in a later term.
//! 2. Either that member acknowledged e in term u before, and has lost it since. But a log is only truncated
//!    where a later leader's differs, which is never the case for a committed entry (leader completeness), or
//!    here, by this very rule.
//! 3. Or it is yet to acknowledge e in term u. But it is in a later term, and does not.
//!
//! The quorum is one of the configuration in effect before e. The leader may use the next one, if that is e
//! or comes after it, but none beyond that, because each waits until the previous one is committed, and e
//! with it. Quorums of adjacent configurations intersect, too.
//!
//! The acknowledgement of this member is never needed, so an unreachable disk that may hold a copy is no
//! obstacle: should it come back, and its entry be committed in a later term, nobody counts for that what
//! this member acknowledged until t. If no quorum denies e, it may be committed, and is kept.
//!
//! The peers enter later terms when somebody starts an election. So a member that could not get a copy from
//! any peer starts one in spite of its damage. If it is elected it asks again, and steps down with the
//! answers. It never truncates its log as a leader or candidate, because votes were given to the log as it
//! was.

use alloc::collections::BTreeSet;

use base::limits::REPAIR_ROUND_MS;
use base::{Duration, LogIndex, NodeId};

use crate::config::Mutant;
use crate::node::{RaftNode, Role};
use crate::output::{Event, StepDown};

impl RaftNode {
    /// Truncates the log at the first damaged entry, if that is void. While there is a leader, the leader
    /// decides what the log contains.
    pub(crate) fn discard_damaged(&mut self) {
        let Some((index, deniers)) = self.damage.deniers() else { return };
        let is_led = matches!(self.role, Role::Follower { leader: Some(_) });
        if is_led || index <= self.commit || !self.is_denied(index, deniers) {
            return;
        }
        self.counters.entries_void += self.log.last_index().0 + 1 - index.0;
        self.note(Event::Discarded { index });
        match &self.role {
            Role::Leader(_) => self.resign(StepDown::Damaged, self.now),
            Role::Candidate(..) | Role::PreCandidate(_) | Role::Follower { .. } => {
                self.step_down(StepDown::Damaged, self.now);
            }
        }
        self.cut(index);
    }

    /// Whether the peers that deny the entry are a quorum of the configuration before it.
    fn is_denied(&self, index: LogIndex, deniers: &BTreeSet<NodeId>) -> bool {
        if self.config.has_bug(Mutant::LetsGoOnOneDenial) {
            return self.damage.is_denied_at_all(index);
        }
        let before = index.previous().and_then(|before| self.membership.exactly_at(before));
        before.is_some_and(|before| before.quorum().has(|id| deniers.contains(&id)))
    }

    /// Whether this member may start an election in spite of its damage: no peer supplied the entry, and
    /// answers in a later term may decide whether it is void.
    pub(crate) fn may_campaign_to_decide(&self) -> bool {
        let is_open = self.damage.first().is_some_and(|index| index > self.commit);
        is_open && self.damage.is_undecided() && self.now >= self.decide_after
    }

    /// This member led, and the damaged entry is still undecided: others get a chance.
    pub(crate) fn note_undecided(&mut self) {
        self.decide_after = self.now + Duration::from_millis(2 * REPAIR_ROUND_MS);
    }
}
