//! Leadership transfer (thesis, section 3.10): the leader stops accepting commands, sends the next leader the
//! rest of its log, and tells it to start an election immediately. The other members would deny their votes,
//! because they hear from a leader; the vote request says that the leader itself wants the election.

use base::{Instant, NodeId};

use crate::errors::TransferError;
use crate::message::Message;
use crate::node::{RaftNode, Role};
use crate::output::{Event, StepDown};
use crate::progress::Progress;

/// A leadership transfer in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Transfer {
    /// The next leader.
    pub(crate) to: NodeId,
    /// When the transfer is given up, and the leader continues.
    pub(crate) deadline: Instant,
}

impl RaftNode {
    /// Transfers leadership to `to`, or to the follower with the most complete log, and returns the target.
    /// Proposals are rejected until that node leads, or until one election timeout has passed.
    ///
    /// # Errors
    /// If the transfer is rejected; then nothing has changed.
    pub fn transfer_leadership(
        &mut self,
        to: Option<NodeId>,
        now: Instant,
    ) -> Result<NodeId, TransferError> {
        let Role::Leader(leadership) = &self.role else {
            return Err(TransferError::NotLeader { leader: self.leader() });
        };
        if let Some(to) = leadership.transferring_to() {
            return Err(TransferError::InProgress { to });
        }
        let to = match to {
            Some(to) if to == self.config.id => return Err(TransferError::AlreadyLeads),
            Some(to) if !self.membership.current().voters.contains(&to) => {
                return Err(TransferError::NotAVoter(to));
            }
            Some(to) => to,
            None => self.most_advanced_follower(now).ok_or(TransferError::NobodyElse)?,
        };
        self.note_time(now);
        self.start_transfer(to, now);
        Ok(to)
    }

    pub(crate) fn start_transfer(&mut self, to: NodeId, now: Instant) {
        let deadline = now + self.config.election_timeout_max + self.election_allowance();
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.transfer = Some(Transfer { to, deadline });
        self.counters.transfers += 1;
        self.note(Event::Transferring { term: self.hard_state.term, to });
        self.push_transfer(to);
    }

    /// The voter with the most complete log among those that responded recently.
    pub(crate) fn most_advanced_follower(&self, now: Instant) -> Option<NodeId> {
        let Role::Leader(leadership) = &self.role else { return None };
        let timeout = self.config.election_timeout_max;
        let is_near = |progress: &Progress| {
            progress.last_heard.is_some_and(|heard| now.since(heard) < timeout)
        };
        let voters = &self.membership.current().voters;
        let near = leadership.followers.iter().filter(|(id, p)| voters.contains(id) && is_near(p));
        // The first one if several are equal.
        near.rev().max_by_key(|(_, progress)| progress.match_index).map(|(id, _)| id)
    }

    /// A follower has responded: if it is the target of the transfer and has the complete log, it is told to
    /// start an election. This is repeated for each response, because the message may have been lost.
    pub(crate) fn push_transfer(&mut self, from: NodeId) {
        let term = self.hard_state.term;
        let Role::Leader(leadership) = &mut self.role else { return };
        let matched = leadership.followers.get(from).map(|progress| progress.match_index);
        let is_ready = matched == Some(self.log.last_index());
        if leadership.transferring_to() == Some(from) && is_ready {
            leadership.lease.give_up();
            self.send(from, Message::TimeoutNow { term });
        }
    }

    /// The transfer has timed out.
    pub(crate) fn expire_transfer(&mut self, now: Instant) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(transfer) = leadership.transfer.take_if(|transfer| now >= transfer.deadline)
        else {
            return;
        };
        self.counters.transfers_failed += 1;
        self.note(Event::TransferFailed { term: self.hard_state.term, to: transfer.to });
        if !self.is_voter(self.config.id) {
            // It was removed, and cannot continue as the leader.
            self.step_down(StepDown::Removed, now);
        }
    }

    /// Steps down for a reason of its own, and names a successor so that no follower has to wait for a
    /// timeout.
    pub(crate) fn resign(&mut self, reason: StepDown, now: Instant) {
        if reason == StepDown::DiskStalled {
            self.counters.disk_stalls += 1;
        }
        let term = self.hard_state.term;
        if let Some(next) = self.most_advanced_follower(now) {
            self.send(next, Message::TimeoutNow { term });
        }
        self.step_down(reason, now);
    }

    /// The leader wants this member to start an election.
    pub(crate) fn campaign_at_once(&mut self, now: Instant) {
        let is_unfit =
            self.is_disk_stalled(now) || self.installing().is_some() || !self.is_fit_to_lead();
        if !self.may_campaign() || is_unfit || self.is_far_behind(now) {
            self.counters.campaigns_withheld += 1;
            return;
        }
        self.fail_reads();
        self.campaign(true, now);
    }
}
