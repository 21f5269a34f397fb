//! Why a member rejects a request of its caller. A rejected request has changed nothing.

use core::fmt;

use base::{NodeId, limits};

/// Why a proposal is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader.
    #[error(fmt = not_leader)]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The command exceeds the maximum size.
    #[error("the command is too large")]
    TooLarge,
    /// Too many proposals are not committed yet: retry later.
    #[error("too many uncommitted commands; retry later")]
    Busy,
    /// The log on disk is full.
    #[error("the log on disk is full; retry after the next snapshot")]
    LogFull,
    /// Leadership is being transferred: retry soon, at the next leader.
    #[error("leadership is being transferred to node {to}; retry there")]
    Transferring {
        /// The next leader.
        to: NodeId,
    },
}

/// Why a read is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// No leader is known.
    #[error("no leader is known; retry after the election")]
    NoLeader,
    /// Too many reads are pending.
    #[error("too many pending reads; retry later")]
    Busy,
}

/// Why a membership change is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeError {
    /// This member is not the leader.
    #[error(fmt = not_leader)]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred.
    #[error("leadership is being transferred to node {to}; retry there")]
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// The leader has not committed an entry in its term yet: retry soon.
    #[error("the leader has not committed an entry in its term yet; retry soon")]
    TooEarly,
    /// Another change is in progress: retry soon.
    #[error("another membership change is in progress; retry when it finishes")]
    InProgress,
    /// The change has no effect.
    #[error("the change would have no effect")]
    Nothing,
    /// The node is not a member, or not of the kind that the change applies to.
    #[error("node {0} is not a member that this change applies to")]
    Unknown(NodeId),
    /// The node is already a member.
    #[error("node {0} is already a member")]
    AlreadyMember(NodeId),
    /// The node was removed from the group; IDs are not reused.
    #[error("node {0} was removed, and its ID cannot be reused; choose another")]
    UsedBefore(NodeId),
    /// The learner lacks too many entries.
    #[error("learner {0} has not caught up with the log; retry later")]
    NotCaughtUp(NodeId),
    /// The change would remove the last voter.
    #[error("the last voter cannot be removed")]
    LastVoter,
    /// The group would exceed its maximum size.
    #[error("a cluster has at most {} members", limits::CLUSTER_NODES_MAX)]
    TooMany,
    /// No quorum of the current voters, or none of the future ones, has answered the roll call yet.
    #[error("too few voters answer to commit the change")]
    NoQuorum,
}

/// Why leadership is not transferred.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransferError {
    /// This member is not the leader.
    #[error(fmt = not_leader)]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// A transfer is already in progress.
    #[error("a leadership transfer to node {to} is already in progress")]
    InProgress {
        /// Its target.
        to: NodeId,
    },
    /// The target is this node, which already leads.
    #[error("this node is already the leader")]
    AlreadyLeads,
    /// The target is not a voter, so it cannot lead.
    #[error("node {0} is not a voter")]
    NotAVoter(NodeId),
    /// No other voter has responded recently.
    #[error("no other voter is reachable")]
    NobodyElse,
}

fn not_leader(leader: &Option<NodeId>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match leader {
        Some(leader) => write!(f, "not the leader, ask node {leader}"),
        None => f.write_str("no leader is known; retry after the election"),
    }
}
