//! Outputs: the work that a replica gives to its caller.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use base::NodeId;
use bytes::Bytes;

use crate::batch::Batch;
use crate::certificate::QuorumCertificate;
use crate::message::Message;
use crate::numbers::{Sequence, ViewNumber};
use crate::record::Record;

/// Identifies a write to the disk. Later ones are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ticket(pub u64);

/// Records to be appended to the signing record in this order, after all writes with earlier tickets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Persist {
    /// Pass this to [`crate::BftNode::handle_persisted`].
    pub ticket: Ticket,
    /// At least one record.
    pub records: Vec<Record>,
}

/// Work for the caller. Outputs may be carried out immediately: those that depend on a write are withheld
/// until it is durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send a message, which may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Write to the disk.
    Persist(Persist),
    /// Execute a decided batch, then call [`crate::BftNode::handle_applied`]. Sequence numbers are
    /// consecutive, and each is returned once while the replica runs.
    Apply {
        /// The sequence number.
        sequence: Sequence,
        /// The batch. Null requests do nothing, and a request that was executed before must do nothing again.
        batch: Batch,
        /// The proof of the decision.
        certificate: Arc<QuorumCertificate>,
    },
    /// When everything up to here is executed, take a copy of the state, and call
    /// [`crate::BftNode::handle_checkpoint`].
    TakeCheckpoint {
        /// The sequence number of the checkpoint.
        sequence: Sequence,
    },
    /// The copy of the state at this checkpoint may be requested by others; older copies can be deleted.
    Stable {
        /// The proof that the checkpoint is stable.
        certificate: Arc<QuorumCertificate>,
    },
    /// A peer lacks a decision that this replica has executed, but cannot send: after a restart, it only has
    /// the batches that it has voted for. If the caller stores decisions, it should offer them to the peer,
    /// which can pass them to [`crate::BftNode::handle_proven`].
    OfferStored {
        /// The replica that is behind.
        peer: NodeId,
    },
    /// Read a chunk of the copy at this checkpoint, and call [`crate::BftNode::handle_state_part`]; do
    /// nothing if there is no such copy.
    ReadState {
        /// The receiver of the chunk.
        peer: NodeId,
        /// The checkpoint.
        sequence: Sequence,
        /// Offset of the chunk.
        offset: u64,
        /// Maximum size of the chunk in bytes.
        max_bytes: usize,
    },
    /// Store a chunk of a received state after the previous ones; a chunk at offset 0 starts over. After the
    /// last chunk, compare the digest of the state with that in the certificate. If they match, replace the
    /// state and call [`crate::BftNode::handle_state_installed`], otherwise call
    /// [`crate::BftNode::handle_state_refused`].
    StoreState {
        /// The checkpoint, and the digest of the whole state.
        certificate: Arc<QuorumCertificate>,
        /// Offset of the chunk.
        offset: u64,
        /// The chunk.
        bytes: Bytes,
        /// Whether it is the last one.
        is_last: bool,
    },
    /// Something happened that operators should know.
    Event(Event),
}

/// An event for operators.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// This replica has left its view.
    Leaving {
        /// The view that it moves to.
        view: ViewNumber,
    },
    /// A view has started.
    Entered {
        /// The view.
        view: ViewNumber,
        /// Its primary.
        primary: NodeId,
    },
    /// A message of this node had an invalid signature.
    BadSignature {
        /// The sender.
        from: NodeId,
    },
    /// A primary has proposed two batches for one sequence number.
    Equivocation {
        /// The primary.
        primary: NodeId,
        /// The sequence number.
        sequence: Sequence,
    },
    /// A replica has voted for a batch that this replica, as the primary, did not propose.
    FalseVote {
        /// The replica.
        from: NodeId,
        /// The sequence number.
        sequence: Sequence,
    },
    /// The state of this replica differs from that of a quorum, which it fetches.
    Diverged {
        /// The checkpoint.
        sequence: Sequence,
    },
    /// Two different batches were provably decided for one sequence number: more replicas are Byzantine than
    /// the group tolerates.
    Forked {
        /// The sequence number.
        sequence: Sequence,
    },
    /// The state at a checkpoint was fetched from another replica.
    StateInstalled {
        /// The checkpoint.
        sequence: Sequence,
    },
    /// A received state does not match the checkpoint certificate.
    StateRefused {
        /// The sender of the last chunk.
        from: NodeId,
    },
    /// For the first time, a proposal was refused for its timestamp.
    Untimely {
        /// The primary.
        primary: NodeId,
    },
    /// The signing record is damaged, so this replica signs nothing.
    Abstaining,
    /// This replica signs again: nothing can contradict what it may have signed.
    SigningAgain {
        /// Everything up to here is settled.
        sequence: Sequence,
    },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Leaving { view } => write!(f, "starting a view change to view {view}"),
            Event::Entered { view, primary } => {
                write!(f, "entered view {view}, the primary is node {primary}")
            }
            Event::BadSignature { from } => write!(f, "invalid signature from node {from}"),
            Event::Equivocation { primary, sequence } => {
                write!(
                    f,
                    "node {primary} equivocated: it proposed two batches for sequence number \
                     {sequence}"
                )
            }
            Event::FalseVote { from, sequence } => {
                write!(
                    f,
                    "node {from} voted for a batch that this primary did not propose for sequence \
                     number {sequence}"
                )
            }
            Event::Diverged { sequence } => {
                write!(
                    f,
                    "the state at checkpoint {sequence} differs from that of a quorum: fetching \
                     theirs"
                )
            }
            Event::Forked { sequence } => {
                write!(
                    f,
                    "two batches were decided for sequence number {sequence}: more replicas are \
                     faulty than the group tolerates"
                )
            }
            Event::StateInstalled { sequence } => {
                write!(f, "installed the state of checkpoint {sequence} from another replica")
            }
            Event::StateRefused { from } => {
                write!(f, "rejected the state from node {from}: it does not match the checkpoint")
            }
            Event::Untimely { primary } => {
                write!(
                    f,
                    "refused a proposal of node {primary}: it is old, or one of the clocks is wrong"
                )
            }
            Event::Abstaining => f.write_str(
                "the signing record is damaged: this replica signs nothing until the group has \
                 moved past all that it may have signed",
            ),
            Event::SigningAgain { sequence } => {
                write!(
                    f,
                    "signing again: the group has moved past all that this replica may have \
                     signed, up to sequence number {sequence}"
                )
            }
        }
    }
}
