//! What the state machine reports of the entries that it applies.

use alloc::sync::Arc;

use acl::{Grant, Policy};
use base::LogIndex;

use super::{Answer, KvMachine, RequestId, States};
use crate::command::Write;
use crate::resp::Reply;

/// A snapshot that was restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The last log entry that the snapshot includes.
    pub applied: LogIndex,
    /// The states of other state machines after that entry.
    pub states: States,
}

/// The result of applying an entry.
#[derive(PartialEq, Eq, Debug)]
pub struct Applied {
    /// The ID of the write. `None` for a clock tick or a malformed entry.
    pub request: Option<RequestId>,
    /// What the state machine did.
    pub outcome: Outcome,
}

impl Applied {
    pub(super) const TICK: Applied = Applied { request: None, outcome: Outcome::Ticked };
}

/// What the state machine did with an entry.
#[derive(PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The write was executed with this answer, which must be released.
    Executed(Answer),
    /// The write was executed before, with this reply.
    Repeated(Reply),
    /// The write was executed before, but its reply was not kept; or its origin has abandoned it.
    Forgotten,
    /// The write was not executed, because the preceding write of its client was not executed yet.
    OutOfOrder,
    /// The entry only advanced the clock.
    Ticked,
    /// The format of the entry is unknown. Every node skips it.
    Malformed,
}

/// What another state machine makes of its command.
#[derive(Debug)]
pub enum Decision {
    /// The state machine has executed the command, with this reply.
    Reply(Reply),
    /// The state machine has executed the command, with this reply, and this is the policy from now on.
    Policy(Reply, Arc<Policy>),
    /// The command is this write to the store.
    Write(Grant, Write),
    /// This function executes the command on the store.
    Execute(fn(&mut KvMachine, &[u8]) -> Reply),
}

impl From<Reply> for Decision {
    fn from(reply: Reply) -> Decision {
        Decision::Reply(reply)
    }
}

/// Event counters of the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Writes executed.
    pub executed: u64,
    /// Writes that were executed before.
    pub repeated: u64,
    /// Writes that were not executed because a preceding one was missing.
    pub out_of_order: u64,
    /// Malformed entries.
    pub malformed: u64,
    /// Expired keys that were removed.
    pub expired: u64,
    /// Writes rejected for lack of memory.
    pub out_of_memory: u64,
}
