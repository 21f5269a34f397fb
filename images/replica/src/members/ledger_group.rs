//! The replicas of the ledger. It takes a quorum of them to replace one, so removals must leave a quorum.

use alloc::vec::Vec;

use base::NodeId;
use bft::{FaultBound, Quorums};
use raft::Configuration;

use super::message::{Delay, Reason, Verdict};

/// The replicas; none if there is no ledger, or this node has not heard of it.
#[derive(Clone, Debug, Default)]
pub struct LedgerGroup(pub Vec<NodeId>);

impl LedgerGroup {
    /// Checks that the ledger keeps a quorum of replicas that are present if a node leaves. A quorum that is
    /// lost already needs no protection.
    pub(super) fn check_removal(
        &self,
        node: NodeId,
        members: &Configuration,
        is_present: impl Fn(NodeId) -> bool,
    ) -> Result<(), Verdict> {
        let Ok(quorums) = Quorums::of(self.0.len(), FaultBound::Quarter) else { return Ok(()) };
        let left = || self.0.iter().copied().filter(|id| !members.retired.contains(id));
        let others = || left().filter(|id| *id != node);
        if left().all(|id| id != node) || left().count() < quorums.quorum() {
            Ok(())
        } else if others().count() < quorums.quorum() {
            Err(Verdict::Refused(Reason::Ledger))
        } else if others().filter(|id| is_present(*id)).count() < quorums.quorum() {
            Err(Verdict::NotYet(Delay::NoLedgerQuorum))
        } else {
            Ok(())
        }
    }
}
