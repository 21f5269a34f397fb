//! Binary encoding of messages: a tag, then the fields in order, little-endian. Decoding checks the limits,
//! but does not verify any signature.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{
    Codec, Custom, DecodeError, Format, List, Reader, Writer, choice, ensure, record,
};
use base::limits;
use bytes::Bytes;
use crypto::Signature;

use crate::batch::Batch;
use crate::certificate::QuorumCertificate;
use crate::change::{Claim, NewView, ViewChange};
use crate::message::{Message, Vote};
use crate::numbers::{PhaseState, Sequence, ViewNumber, VoterSet};

/// The tags of the messages that share the buffer that they are read from. [`Plain`] has the others.
mod tag {
    pub(super) const REQUEST: u8 = 1;
    pub(super) const PRE_PREPARE: u8 = 2;
    pub(super) const COMMITTED: u8 = 10;
    pub(super) const BATCH: u8 = 12;
    pub(super) const STATE: u8 = 14;
}

choice!(Message as Plain {
    3 => Vote(vote),
    4 => Certificate(certificate),
    5 => Leaving { view, content, signature },
    6 => ViewChange { change, proofs as WINDOW },
    7 => NewView(new_view),
    8 => Status { view, is_active, executed },
    9 => Fetch { from },
    11 => FetchBatch { sequence, digest },
    13 => FetchState { sequence, offset },
    15 => AskPosition,
    16 => Position { view, certificate },
    17 => AskVouch { identities as BUNDLE } if !identities.is_empty(),
    18 => Vouch { identities as BUNDLE, signature } if !identities.is_empty(),
    19 => Vouched { signers as Bits, certificates as BUNDLE, signatures as List::Exactly(signers.len()) }
        if !certificates.is_empty(),
} except Request, PrePrepare, Committed, Batch, State);

choice!(PhaseState { 1 => PrePrepare, 2 => Prepare, 3 => Commit, 4 => Checkpoint });
record!(ViewNumber(number) if number <= limits::BFT_NUMBER_MAX);
record!(Sequence(number) if number <= limits::BFT_NUMBER_MAX);
record!(VoterSet as Bits(bits));
record!(Vote { phase, view, sequence, digest, signature } if phase != PhaseState::PrePrepare);
record!(QuorumCertificate {
    phase, view, sequence, digest, signers as Bits, signatures as List::Exactly(signers.len())
});
record!(Claim { sequence, view, digest });

// The signature of these two must come last: it covers the bytes before it.
record!(ViewChange {
    view, slot as SLOT, stable, state, prepared as WINDOW, voted as WINDOW, signature
} if slot < limits::BFT_REPLICAS_MAX);
record!(NewView { view, changes as REPLICAS, stable, proofs as WINDOW, proposals as WINDOW, signature });

const WINDOW: List = List::U16(limits::BFT_WINDOW_MAX as usize);
const REPLICAS: List = List::U8(limits::BFT_REPLICAS_MAX);
const BUNDLE: List = List::U8(limits::BFT_VOUCHED_MAX);
const SLOT: Custom<usize> = Custom {
    write: |writer, slot| u8::try_from(*slot).expect("slots are below 32").write(writer),
    read: |reader| reader.u8().map(usize::from),
};

impl Message {
    /// Appends the message to `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let writer = &mut Writer::new(bytes);
        match self {
            Message::Request(request) => _ = writer.u8(tag::REQUEST).length_prefixed(request),
            Message::PrePrepare { view, sequence, batch, signature } => {
                writer.u8(tag::PRE_PREPARE).u64(view.0).u64(sequence.0);
                signature.encode(writer);
                batch.encode(writer);
            }
            Message::Committed { batch, certificate } => {
                certificate.encode(writer.u8(tag::COMMITTED));
                batch.encode(writer);
            }
            Message::Batch { sequence, batch } => {
                batch.encode(writer.u8(tag::BATCH).u64(sequence.0));
            }
            Message::State { sequence, total_bytes, offset, bytes } => {
                writer.u8(tag::STATE).u64(sequence.0).u64(*total_bytes).u64(*offset);
                writer.length_prefixed(bytes);
            }
            _ => Plain.write(writer, self),
        }
    }

    /// Decodes a message; requests are slices of `bytes`, not copies.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid message within the limits.
    pub fn decode(bytes: &Bytes) -> Result<Message, DecodeError> {
        let mut whole = Reader::new(bytes);
        let reader = &mut whole;
        let message = match reader.u8()? {
            tag::REQUEST => Message::Request(
                bytes.slice_ref(reader.length_prefixed(limits::BFT_REQUEST_MAX_BYTES)?),
            ),
            tag::PRE_PREPARE => Message::PrePrepare {
                view: ViewNumber::read(reader)?,
                sequence: Sequence::read(reader)?,
                signature: Signature::decode(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            tag::COMMITTED => Message::Committed {
                certificate: Arc::read(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            tag::BATCH => Message::Batch {
                sequence: Sequence::read(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            tag::STATE => decode_state(reader, bytes)?,
            _ => return Plain.decode(bytes),
        };
        whole.finish()?;
        Ok(message)
    }
}

fn decode_state(reader: &mut Reader<'_>, bytes: &Bytes) -> Result<Message, DecodeError> {
    let sequence = Sequence::read(reader)?;
    let (total_bytes, offset) = (reader.u64()?, reader.u64()?);
    let part = bytes.slice_ref(reader.length_prefixed(limits::SNAPSHOT_PART_MAX_BYTES)?);
    let end = offset.checked_add(part.len() as u64).ok_or(DecodeError)?;
    ensure(!part.is_empty() && end <= total_bytes)?;
    Ok(Message::State { sequence, total_bytes, offset, bytes: part })
}

#[cfg(test)]
mod tests;
