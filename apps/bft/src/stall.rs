//! Leaves a view in which a proposal stays undecided.
//!
//! The primary may have decided it, and answered its client, just before it failed. Its backups then have
//! votes that bind the next view, but no pending request that would make them leave this one.
//!
//! A backup that is merely cut off must not leave, because it could not return. So it leaves only when enough
//! others for a quorum have reported that they have come no further.

use base::Instant;

use crate::numbers::{Sequence, VoterSet};
use crate::state::BftNode;

/// A time without progress, during which this replica has a proposal that is not executed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stall {
    since: Instant,
    /// The replicas that have reported no progress either, after the stall had lasted too long.
    witnesses: VoterSet,
}

impl BftNode {
    /// Handles a peer's report of what it has executed.
    pub(crate) fn watch_stall(&mut self, from: usize, executed: Sequence) {
        if !self.awaits_proposal() {
            self.stall = None;
            return;
        }
        let begun = Stall { since: self.now, witnesses: VoterSet::default() };
        let mut stall = self.stall.filter(|stall| stall.since > self.progress).unwrap_or(begun);
        // Pending requests time out earlier, and take all replicas along.
        if executed <= self.executed && self.now.since(stall.since) >= self.view_timeout().times(2)
        {
            stall.witnesses.insert(from);
        }
        self.stall = Some(stall);
        if stall.witnesses.len() + 1 >= self.quorum() {
            self.stall = None;
            self.leave_for(self.view.next());
        }
    }

    /// Whether this is a backup that has voted in this view for something that is not executed.
    fn awaits_proposal(&self) -> bool {
        let is_backup = self.is_active() && !self.leads() && self.abstention.is_none();
        let mut open = self.log.open().filter(|(sequence, _)| *sequence > self.executed);
        is_backup && open.any(|(_, entry)| entry.has_voted_in(self.view))
    }
}
