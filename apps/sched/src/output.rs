//! What a scheduler asks its node to do, and the pace at which it proposes commands.

use alloc::collections::VecDeque;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::{Duration, Instant};
use crypto::Digest;

use crate::message::Message;
use crate::state::{Command, Exit, Revision};
use crate::status::Counters;
use crate::{Epoch, NodeKey, ReplicaId, encoding};

/// The wait after a proposal has failed.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Identifies a proposal or a read until its outcome. Tickets count up from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub u64);

/// An action that can be carried out immediately.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Output {
    /// Send a message to the scheduler of another node. It may be lost, delayed or duplicated.
    Send { to: NodeKey, message: Vec<u8> },
    /// Append a command to the log. [`crate::Scheduler::handle_outcome`] must follow.
    Propose { ticket: Ticket, command: Vec<u8> },
    /// Wait until everything that was committed until now is applied here. An outcome must follow.
    Read { ticket: Ticket },
    /// Start a program, whose image is stored here, and tell [`crate::Scheduler::handle_event`] about it.
    Start { replica: ReplicaId, epoch: Epoch, origin: Epoch, revision: Rc<Revision> },
    /// Copy a running program to another node, where it has the epoch `next`. From the moment at which its
    /// state is fixed, it must have no effect here. `Stay` or `Stop` follows.
    Emigrate { epoch: Epoch, next: Epoch, to: NodeKey },
    /// Its migration has failed for good, so it goes on here.
    Stay { epoch: Epoch },
    /// Receive a program, whose image is stored here, and tell when its state is complete. It must have no
    /// effect before `Resume`. `Stop` follows, before or after that.
    Receive {
        replica: ReplicaId,
        epoch: Epoch,
        origin: Epoch,
        revision: Rc<Revision>,
        from: NodeKey,
    },
    /// This node owns the program that it has received.
    Resume { epoch: Epoch },
    /// Register it in the mesh: it listens and is healthy, for the first time since its start or adoption.
    Register { replica: ReplicaId, epoch: Epoch },
    /// Remove it from the mesh, and tell when its connections have ended.
    Drain { replica: ReplicaId, epoch: Epoch },
    /// Discard it at once, remove it from the mesh, and tell nothing more about it. Every `Start` is followed
    /// by one `Stop`, even if the program has ended by itself. There is a `reason` if the scheduler ends a
    /// program that is still wanted.
    Stop { replica: ReplicaId, epoch: Epoch, reason: Option<Exit> },
    /// Fetch, verify and store an image. [`crate::Scheduler::handle_image`] must follow.
    FetchImage { digest: Digest, size_bytes: u32, from: NodeKey },
    /// Delete the copy of an image.
    DeleteImage { digest: Digest },
}

/// Collects what the controller and the agent want done, and when they want to be called again.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) counters: Counters,
    pub(crate) wake: Option<Instant>,
    last_ticket: u64,
}

impl Outbox {
    pub(crate) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn send(&mut self, to: NodeKey, message: Message) {
        self.push(Output::Send { to, message: encoding::encode(&message) });
    }

    pub(crate) fn next_ticket(&self) -> Ticket {
        Ticket(self.last_ticket + 1)
    }

    pub(crate) fn take_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    /// Whether `deadline` has come. If not, there will be another call when it has.
    pub(crate) fn is_due(&mut self, deadline: Instant, now: Instant) -> bool {
        if deadline > now {
            self.wake = Instant::earliest([self.wake, Some(deadline)]);
        }
        deadline <= now
    }
}

/// Proposes one command at a time. Nothing is repeated blindly: the next command follows from the state.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    in_flight: Option<Ticket>,
    not_before: Instant,
}

impl Proposer {
    pub(crate) fn is_ready(&self, outbox: &mut Outbox, now: Instant) -> bool {
        self.in_flight.is_none() && outbox.is_due(self.not_before, now)
    }

    /// The next command will not be proposed before `not_before`.
    pub(crate) fn propose(&mut self, command: &Command, not_before: Instant, outbox: &mut Outbox) {
        let ticket = outbox.take_ticket();
        *self = Proposer { in_flight: Some(ticket), not_before };
        outbox.counters.proposals += 1;
        outbox.push(Output::Propose { ticket, command: command.encode() });
    }

    /// Returns whether the ticket was that of its command.
    pub(crate) fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) -> bool {
        let is_own = self.in_flight.take_if(|awaited| *awaited == ticket).is_some();
        if is_own && !is_done {
            self.not_before = self.not_before.max(now + RETRY_AFTER);
        }
        is_own
    }
}
