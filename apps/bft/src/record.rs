//! The signing record: what a replica must never forget. A vote is sent only when the record that it depends
//! on is on the disk.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use bytes::Bytes;
use crypto::{Digest, Signature};

use crate::batch::Batch;
use crate::certificate::{self, QuorumCertificate};
use crate::change::{NewView, ViewChange, proof};
use crate::numbers::{Sequence, ViewNumber};

/// An entry of the signing record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// The replica accepts this proposal, and no other one for this sequence number in this view. Written
    /// before its prepare, or, by the primary, before the proposal itself.
    Accepted {
        /// The view.
        view: ViewNumber,
        /// The sequence number.
        sequence: Sequence,
        /// The batch, which must be available when it is decided.
        batch: Batch,
        /// The primary's signature.
        signature: Signature,
    },
    /// A quorum has accepted the proposal. Written before the commit, and reported in the next view change.
    Prepared(Arc<QuorumCertificate>),
    /// The batch is decided. No vote depends on this record, but others may request the decision.
    Committed(Arc<QuorumCertificate>),
    /// The state after executing everything up to here.
    Checkpoint {
        /// The sequence number.
        sequence: Sequence,
        /// The digest of the state.
        digest: Digest,
    },
    /// A checkpoint is stable: records of sequence numbers up to it may be deleted, except for the latest
    /// view.
    Stable(Arc<QuorumCertificate>),
    /// The replica has left all views before that one.
    Left(Box<ViewChange>),
    /// The replica has entered this view.
    Entered(Arc<NewView>),
}

mod tag {
    pub(super) const ACCEPTED: u8 = 1;
    pub(super) const PREPARED: u8 = 2;
    pub(super) const COMMITTED: u8 = 3;
    pub(super) const CHECKPOINT: u8 = 4;
    pub(super) const STABLE: u8 = 5;
    pub(super) const LEFT: u8 = 6;
    pub(super) const ENTERED: u8 = 7;
}

impl Record {
    /// Encodes the record.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut writer = Writer::new(bytes);
        match self {
            Record::Accepted { view, sequence, batch, signature } => {
                writer.u8(tag::ACCEPTED).u64(view.0).u64(sequence.0);
                signature.encode(&mut writer);
                batch.encode(&mut writer);
            }
            Record::Prepared(certificate) => certificate.encode(writer.u8(tag::PREPARED)),
            Record::Committed(certificate) => certificate.encode(writer.u8(tag::COMMITTED)),
            Record::Checkpoint { sequence, digest } => {
                digest.encode(writer.u8(tag::CHECKPOINT).u64(sequence.0));
            }
            Record::Stable(certificate) => certificate.encode(writer.u8(tag::STABLE)),
            Record::Left(change) => change.encode(writer.u8(tag::LEFT)),
            Record::Entered(new_view) => new_view.encode(writer.u8(tag::ENTERED)),
        }
    }

    /// Decodes a record; requests are slices of `bytes`.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid record.
    pub fn decode(bytes: &Bytes) -> Result<Record, DecodeError> {
        let mut reader = Reader::new(bytes);
        let reader = &mut reader;
        let record = match reader.u8()? {
            tag::ACCEPTED => Record::Accepted {
                view: certificate::view(reader)?,
                sequence: certificate::sequence(reader)?,
                signature: Signature::decode(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            tag::PREPARED => Record::Prepared(proof(reader)?),
            tag::COMMITTED => Record::Committed(proof(reader)?),
            tag::CHECKPOINT => Record::Checkpoint {
                sequence: certificate::sequence(reader)?,
                digest: Digest::decode(reader)?,
            },
            tag::STABLE => Record::Stable(proof(reader)?),
            tag::LEFT => Record::Left(Box::new(ViewChange::decode(reader)?)),
            tag::ENTERED => Record::Entered(Arc::new(NewView::decode(reader)?)),
            _ => return Err(DecodeError),
        };
        reader.clone().finish()?;
        Ok(record)
    }
}
