//! The signing record: what a replica must never forget. A vote is sent only when the record that it depends
//! on is on the disk.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Format, Reader, Writer, choice};
use bytes::Bytes;
use crypto::{Digest, Signature};

use crate::batch::Batch;
use crate::certificate::QuorumCertificate;
use crate::change::{NewView, ViewChange};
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
    /// What the caller may keep of [`Record::Accepted`] once it has stored the decision of that number.
    Voted {
        /// The view.
        view: ViewNumber,
        /// The sequence number.
        sequence: Sequence,
        /// The digest of the batch.
        digest: Digest,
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

/// The tag of the record whose batch shares the buffer that it is read from.
const ACCEPTED: u8 = 1;

choice!(Record as Plain {
    2 => Prepared(certificate),
    3 => Committed(certificate),
    4 => Checkpoint { sequence, digest },
    5 => Stable(certificate),
    6 => Left(change),
    7 => Entered(new_view),
    8 => Voted { view, sequence, digest, signature },
} except Accepted);

impl Record {
    /// Encodes the record.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut writer = Writer::new(bytes);
        match self {
            Record::Accepted { view, sequence, batch, signature } => {
                writer.u8(ACCEPTED).u64(view.0).u64(sequence.0);
                signature.encode(&mut writer);
                batch.encode(&mut writer);
            }
            _ => Plain.write(&mut writer, self),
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
            ACCEPTED => Record::Accepted {
                view: ViewNumber::read(reader)?,
                sequence: Sequence::read(reader)?,
                signature: Signature::decode(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            _ => return Plain.decode(bytes),
        };
        reader.clone().finish()?;
        Ok(record)
    }
}
