//! Why a member rejects a request of its caller. A rejected request has changed nothing.

use core::fmt;

use base::{NodeId, limits};

/// Why a proposal is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposeError {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The command exceeds the maximum size.
    TooLarge,
    /// Too many proposals are not committed yet: retry later.
    Busy,
    /// The log on disk is full.
    LogFull,
    /// Leadership is being transferred: retry soon, at the next leader.
    Transferring {
        /// The next leader.
        to: NodeId,
    },
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotLeader { leader: Some(leader) } => {
                write!(f, "not the leader, ask node {leader}")
            }
            ProposeError::NotLeader { leader: None } => {
                f.write_str("no leader is known; retry after the election")
            }
            ProposeError::TooLarge => f.write_str("the command is too large"),
            ProposeError::Busy => f.write_str("too many uncommitted commands; retry later"),
            ProposeError::LogFull => {
                f.write_str("the log on disk is full; retry after the next snapshot")
            }
            ProposeError::Transferring { to } => {
                write!(f, "leadership is being transferred to node {to}; retry there")
            }
        }
    }
}

impl core::error::Error for ProposeError {}

/// Why a read is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// No leader is known.
    NoLeader,
    /// Too many reads are pending.
    Busy,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReadError::NoLeader => "no leader is known; retry after the election",
            ReadError::Busy => "too many pending reads; retry later",
        })
    }
}

impl core::error::Error for ReadError {}

/// Why a membership change is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeError {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred.
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// The leader has not committed an entry in its term yet: retry soon.
    TooEarly,
    /// Another change is in progress: retry soon.
    InProgress,
    /// The change has no effect.
    Nothing,
    /// The node is not a member, or not of the kind that the change applies to.
    Unknown(NodeId),
    /// The node is already a member.
    AlreadyMember(NodeId),
    /// The node was removed from the group; IDs are not reused.
    UsedBefore(NodeId),
    /// The learner lacks too many entries.
    NotCaughtUp(NodeId),
    /// The change would remove the last voter.
    LastVoter,
    /// The group would exceed its maximum size.
    TooMany,
    /// No quorum of the current voters, or none of the future ones, has answered the roll call yet.
    NoQuorum,
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeError::NotLeader { leader: Some(leader) } => {
                write!(f, "not the leader, ask node {leader}")
            }
            ChangeError::NotLeader { leader: None } => {
                f.write_str("no leader is known; retry after the election")
            }
            ChangeError::Transferring { to } => {
                write!(f, "leadership is being transferred to node {to}; retry there")
            }
            ChangeError::TooEarly => {
                f.write_str("the leader has not committed an entry in its term yet; retry soon")
            }
            ChangeError::InProgress => {
                f.write_str("another membership change is in progress; retry when it finishes")
            }
            ChangeError::Nothing => f.write_str("the change would have no effect"),
            ChangeError::Unknown(id) => {
                write!(f, "node {id} is not a member that this change applies to")
            }
            ChangeError::AlreadyMember(id) => write!(f, "node {id} is already a member"),
            ChangeError::UsedBefore(id) => {
                write!(f, "node {id} was removed, and its ID cannot be reused; choose another")
            }
            ChangeError::NotCaughtUp(id) => {
                write!(f, "learner {id} has not caught up with the log; retry later")
            }
            ChangeError::NoQuorum => f.write_str("too few voters answer to commit the change"),
            ChangeError::LastVoter => f.write_str("the last voter cannot be removed"),
            ChangeError::TooMany => {
                write!(f, "a cluster has at most {} members", limits::CLUSTER_NODES_MAX)
            }
        }
    }
}

impl core::error::Error for ChangeError {}

/// Why leadership is not transferred.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferError {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// A transfer is already in progress.
    InProgress {
        /// Its target.
        to: NodeId,
    },
    /// The target is this node, which already leads.
    AlreadyLeads,
    /// The target is not a voter, so it cannot lead.
    NotAVoter(NodeId),
    /// No other voter has responded recently.
    NobodyElse,
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TransferError::NotLeader { leader: Some(leader) } => {
                write!(f, "not the leader, ask node {leader}")
            }
            TransferError::NotLeader { leader: None } => {
                f.write_str("no leader is known; retry after the election")
            }
            TransferError::InProgress { to } => {
                write!(f, "a leadership transfer to node {to} is already in progress")
            }
            TransferError::AlreadyLeads => f.write_str("this node is already the leader"),
            TransferError::NotAVoter(id) => write!(f, "node {id} is not a voter"),
            TransferError::NobodyElse => f.write_str("no other voter is reachable"),
        }
    }
}

impl core::error::Error for TransferError {}
