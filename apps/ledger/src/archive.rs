//! The records of the entry log on a node's disk: all decisions, with their certificates.
//!
//! | kind | bytes |
//! |---|---|
//! | 1, decided | a batch and its certificate, in the encoding used between replicas |
//! | 2, executed | the same, for a batch of which every request was executed |
//! | 3, checkpoint | the certificate of a checkpoint, whose state includes the head of the hash chain |
//! | 4, state | such a certificate and the state, which replaces decisions that the node has missed |
//! | 5, void | the index of a damaged record (8 bytes) that is no longer needed |
//! | 6, pruned | the summary of the first blocks, which replaces them, and the signatures of a quorum |

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Reader, Writer};
use bft::QuorumCertificate;
use bytes::Bytes;

use crate::decision::Decision;
use crate::pruning::Pruned;

const DECIDED: u8 = 1;
const EXECUTED: u8 = 2;
const CHECKPOINT: u8 = 3;
const STATE: u8 = 4;
const VOID: u8 = 5;
const PRUNED: u8 = 6;

/// A record of the entry log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Archived {
    /// A decision that was executed.
    Decision {
        /// The batch and its certificate.
        decision: Decision,
        /// Whether every request in it was valid and new, so that a node that trusts its own disk need not
        /// verify their signatures again.
        is_clean: bool,
    },
    /// The certificate of a checkpoint.
    Checkpoint(Arc<QuorumCertificate>),
    /// A state that was fetched from another node.
    State {
        /// The certificate of its checkpoint.
        certificate: Arc<QuorumCertificate>,
        /// The state, as encoded by [`crate::Ledger::snapshot`].
        state: Bytes,
    },
    /// The record with this index is damaged, and the log is complete without it.
    Void(u64),
    /// The first blocks are in an archive.
    Pruned(Arc<Pruned>),
}

impl Archived {
    /// The record's kind and encoding.
    pub fn encode(&self) -> (u8, Bytes) {
        let mut bytes = Vec::new();
        let kind = match self {
            Archived::Decision { decision, is_clean } => {
                return (if *is_clean { EXECUTED } else { DECIDED }, decision.encode());
            }
            Archived::Checkpoint(certificate) => {
                certificate.encode(&mut Writer::new(&mut bytes));
                CHECKPOINT
            }
            Archived::State { certificate, state } => {
                let mut writer = Writer::new(&mut bytes);
                certificate.encode(&mut writer);
                writer.bytes(state);
                STATE
            }
            Archived::Void(record) => {
                Writer::new(&mut bytes).u64(*record);
                VOID
            }
            Archived::Pruned(pruned) => return (PRUNED, pruned.to_bytes().into()),
        };
        (kind, bytes.into())
    }

    /// Decodes a record. No signatures are verified.
    ///
    /// # Errors
    /// If the record is invalid.
    pub fn decode(kind: u8, bytes: &Bytes) -> Result<Archived, DecodeError> {
        let mut reader = Reader::new(bytes);
        match kind {
            DECIDED | EXECUTED => {
                let decision = Decision::decode(bytes)?;
                Ok(Archived::Decision { decision, is_clean: kind == EXECUTED })
            }
            CHECKPOINT => {
                let certificate = Arc::new(QuorumCertificate::decode(&mut reader)?);
                reader.finish()?;
                Ok(Archived::Checkpoint(certificate))
            }
            STATE => {
                let certificate = Arc::new(QuorumCertificate::decode(&mut reader)?);
                let state = bytes.slice_ref(reader.rest());
                Ok(Archived::State { certificate, state })
            }
            VOID => {
                reader.u64().and_then(|record| reader.finish().map(|()| Archived::Void(record)))
            }
            PRUNED => Codec::from_bytes(bytes).map(Archived::Pruned),
            _ => Err(DecodeError),
        }
    }
}
