//! `MoveLeader`: asks the node to transfer its leadership, and waits until the target leads.

use base::{Instant, NodeId};
use etcdapi::move_leader_request::TARGET_ID;

use super::Server;
use super::turn::{Stop, Turn};
use crate::error::Error;
use crate::request::Fields;

/// A call of `MoveLeader`.
pub(super) struct Handover {
    target: NodeId,
    /// When the call fails. `None` until the node has been asked.
    deadline: Option<Instant>,
}

impl Handover {
    pub(super) fn new(turn: &Turn<'_>, request: &[u8]) -> Result<Handover, Error> {
        Error::NotLeader.unless(turn.facts.leader == Some(turn.facts.node))?;
        let id = Fields::of(request).bits(TARGET_ID);
        let mut voters = turn.host.members().into_iter().filter(|it| !it.is_learner);
        let target = voters.find(|it| u64::from(it.id.get()) == id).ok_or(Error::BadTransferee)?.id;
        Ok(Handover { target, deadline: None })
    }

    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        if turn.facts.leader == Some(self.target) {
            turn.send(turn.header(turn.revision()));
            return Ok(());
        }
        match self.deadline {
            Some(deadline) => Error::TransferTimedOut.unless(turn.now < deadline)?,
            None => {
                turn.log.transfer = Some(self.target);
                self.deadline = Some(turn.now + turn.coordinator.patience().timeout());
            }
        }
        Err(turn.retry())
    }
}

impl Server {
    /// The node to which a client wants this one to transfer its leadership.
    #[inline]
    pub fn poll_transfer(&mut self) -> Option<NodeId> {
        self.log.transfer.take()
    }
}
