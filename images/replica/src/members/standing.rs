//! What a node is to its cluster.

/// The role of a node in the cluster, as far as it knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// A voter.
    Voter,
    /// It receives the log, and becomes a voter when it has caught up.
    Learner,
    /// It is not a member yet.
    Joining,
    /// It was removed permanently.
    Removed,
    /// The members refuse it, because it has lost state.
    Rejected,
}

impl Standing {
    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Standing::Voter => "voter",
            Standing::Learner => "learner",
            Standing::Joining => "joining",
            Standing::Removed => "removed",
            Standing::Rejected => "rejected",
        }
    }
}
