//! What the commands and routes for containers ask for.

/// The operation of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// Show what this node knows. That also works without a majority.
    Status,
    /// Show a part of the scheduler's state, once this node has caught up with the log.
    Query(Query),
    /// Propose a command that follows from the request alone.
    Change(Change),
    /// Begin, end or show the draining of a node.
    Drain(Drain),
    /// Take a part of an image.
    PutImage,
    /// Return a block of an image from this node's disk.
    ReadBlock,
    /// Return the next part of a replica's snapshot.
    Snapshot,
    /// Return the log of a replica.
    Logs,
    /// Return what a replica uses.
    Usage,
    /// Move a running replica to another node.
    Migrate,
}

/// What a query shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Query {
    /// The replicas of one container, or of all.
    Replicas,
    /// The specification of a container.
    Container,
    /// Why the replicas of a container wait, or are where they are.
    Explanation,
    /// The current and the previous revisions of a container.
    Revisions,
    Group,
    Groups,
    Images,
    Migrations,
    Nodes,
    Settings,
}

/// What a change does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    PutContainer,
    DeleteContainer,
    Scale,
    Restart,
    RollBack,
    DeleteImage,
    PutGroup,
    DeleteGroup,
    PutSettings,
}

/// What a request does about the draining of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Drain {
    Begin,
    Undo,
    Show,
}

/// A command of the shell whose words have to be translated into the request of a route.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ShellOperation {
    Migrate,
    Restart,
    RollBack,
    Scale,
    Drain,
}

impl Operation {
    /// Whether the operation changes the container that the request names, or shows what that container
    /// knows. The caller then needs all rights of the container's user.
    pub(crate) fn is_guarded(self) -> bool {
        match self {
            Operation::Change(change) => matches!(
                change,
                Change::PutContainer
                    | Change::DeleteContainer
                    | Change::Scale
                    | Change::Restart
                    | Change::RollBack
            ),
            Operation::Query(query) => query == Query::Container,
            Operation::Snapshot | Operation::Logs | Operation::Migrate => true,
            Operation::Status
            | Operation::Usage
            | Operation::Drain(_)
            | Operation::PutImage
            | Operation::ReadBlock => false,
        }
    }
}
