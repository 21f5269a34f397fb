//! Why a program has ended, a replica has no node, or an update has failed, in words for users.

use core::fmt;

use base::codec::{choice, record};

use crate::capacity::Obstacle;

/// How a program has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Exit {
    /// By itself, with this code.
    Code { code: u32 },
    /// With a trap. Its owner has the details.
    Trap,
    /// It has used more memory than it has asked for.
    OutOfMemory,
    /// Its owner could not start it, and has the details.
    CannotStart,
    /// It has failed `restart_after` checks in a row.
    FailedChecks,
    /// The lease of its node has run out, and was renewed later.
    LeaseLapsed,
    /// The session of its node has ended.
    NodeLost,
    /// A replica of a higher priority has needed its room.
    Preempted,
    /// Its node was drained, and it could not migrate.
    Drained,
    /// A user has restarted it.
    Operator,
}

choice!(Exit {
    0 => Code { code }, 1 => Trap, 2 => OutOfMemory, 3 => CannotStart, 4 => FailedChecks,
    5 => LeaseLapsed, 6 => NodeLost, 7 => Preempted, 8 => Drained, 9 => Operator,
});

impl Exit {
    /// Whether the program itself is the cause.
    pub fn is_own(self) -> bool {
        self.without_extensions().is_some()
    }

    /// What a state without [extensions](super::Command::extension) records for it.
    pub(crate) fn without_extensions(self) -> Option<Exit> {
        match self {
            Exit::Code { .. } => Some(self),
            Exit::Trap | Exit::OutOfMemory | Exit::CannotStart | Exit::FailedChecks => {
                Some(Exit::Trap)
            }
            Exit::LeaseLapsed
            | Exit::NodeLost
            | Exit::Preempted
            | Exit::Drained
            | Exit::Operator => None,
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Exit::Code { code } => return write!(f, "exited with code {code}"),
            Exit::Trap => "trapped",
            Exit::OutOfMemory => "ran out of memory",
            Exit::CannotStart => "could not start",
            Exit::FailedChecks => "failed its checks",
            Exit::LeaseLapsed => "lost its lease",
            Exit::NodeLost => "lost its node",
            Exit::Preempted => "was preempted",
            Exit::Drained => "was stopped for a drain",
            Exit::Operator => "was restarted on request",
        })
    }
}

/// Why a replica cannot be placed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Pending {
    /// No node has a lease.
    NoNodes,
    /// So many nodes fail each of [`Obstacle::ALL`]. A node counts for the first one that it fails.
    NoRoom { counts: [u16; Obstacle::ALL.len()] },
    /// The state holds no further replica until others have drained.
    TooManyReplicas,
    /// A group lacks so many members for its minimum, and they cannot all be placed.
    Gang { missing: u16 },
}

choice!(Pending { 0 => NoNodes, 1 => NoRoom { counts }, 2 => TooManyReplicas, 3 => Gang { missing } });

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Pending::NoNodes => f.write_str("no node is available"),
            Pending::TooManyReplicas => f.write_str("the cluster has too many replicas"),
            Pending::Gang { missing } => {
                write!(f, "its group needs room for {missing} more at once to reach members_min")
            }
            Pending::NoRoom { counts } => {
                f.write_str("no node has room")?;
                let mut separator = ':';
                for (obstacle, count) in Obstacle::ALL.iter().zip(counts).filter(|it| it.1 > 0) {
                    write!(
                        f,
                        "{separator} {count} {}",
                        obstacle.phrases()[usize::from(count > 1)]
                    )?;
                    separator = ',';
                }
                Ok(())
            }
        }
    }
}

/// What kept a new replica from becoming healthy in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Cause {
    /// It got no node.
    Unplaced { pending: Pending },
    /// Its node did not start it, usually for want of the image.
    NotStarted,
    /// Its program ended.
    Ended { exit: Exit },
    /// It ran, but did not pass its health check for long enough.
    Unhealthy,
    /// It ran, but did not wait for connections as the revisions before it did.
    NotListening,
}

choice!(Cause {
    0 => Unplaced { pending }, 1 => NotStarted, 2 => Ended { exit }, 3 => Unhealthy, 4 => NotListening,
});

/// An update that was rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The revision that was given up.
    pub revision: u32,
    /// Why.
    pub cause: Cause,
}

record!(Failure { revision, cause });

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} was rolled back: ", self.revision)?;
        match self.cause {
            Cause::Unplaced { pending: pending @ Pending::NoRoom { .. } } => {
                write!(f, "{pending}; set update.unavailable to stop old replicas first")
            }
            Cause::Unplaced { pending } => pending.fmt(f),
            Cause::NotStarted => f.write_str("a replica was not started in time"),
            Cause::Ended { exit } => write!(f, "a replica {exit}"),
            Cause::Unhealthy => f.write_str("a replica did not become healthy in time"),
            Cause::NotListening => f.write_str(
                "a replica did not accept connections; if it is no server, remove its ports",
            ),
        }
    }
}
