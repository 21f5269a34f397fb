//! Binary encoding of messages: a tag, then the fields in order, little-endian. Decoding checks the limits,
//! but does not verify any signature.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits;
use bytes::Bytes;
use crypto::{Digest, Signature};

use crate::batch::Batch;
use crate::certificate::{sequence, view};
use crate::change::{NewView, ViewChange, proof, proofs};
use crate::message::{Message, Vote};
use crate::numbers::{PhaseState, VoterSet};

/// The tag of each message. A tag is never reused for another message.
mod tag {
    pub(super) const REQUEST: u8 = 1;
    pub(super) const PRE_PREPARE: u8 = 2;
    pub(super) const VOTE: u8 = 3;
    pub(super) const CERTIFICATE: u8 = 4;
    pub(super) const LEAVING: u8 = 5;
    pub(super) const VIEW_CHANGE: u8 = 6;
    pub(super) const NEW_VIEW: u8 = 7;
    pub(super) const STATUS: u8 = 8;
    pub(super) const FETCH: u8 = 9;
    pub(super) const COMMITTED: u8 = 10;
    pub(super) const FETCH_BATCH: u8 = 11;
    pub(super) const BATCH: u8 = 12;
    pub(super) const FETCH_STATE: u8 = 13;
    pub(super) const STATE: u8 = 14;
    pub(super) const ASK_POSITION: u8 = 15;
    pub(super) const POSITION: u8 = 16;
    pub(super) const ASK_VOUCH: u8 = 17;
    pub(super) const VOUCH: u8 = 18;
    pub(super) const VOUCHED: u8 = 19;
}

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
            Message::Vote(vote) => {
                writer.u8(tag::VOTE).u8(vote.phase.number());
                writer.u64(vote.view.0).u64(vote.sequence.0);
                vote.digest.encode(writer);
                vote.signature.encode(writer);
            }
            Message::Certificate(certificate) => certificate.encode(writer.u8(tag::CERTIFICATE)),
            Message::Leaving { view, content, signature } => {
                content.encode(writer.u8(tag::LEAVING).u64(view.0));
                signature.encode(writer);
            }
            Message::ViewChange { change, proofs } => {
                change.encode(writer.u8(tag::VIEW_CHANGE));
                writer.u16(u16::try_from(proofs.len()).expect("the window is below 2^16"));
                proofs.iter().for_each(|proof| proof.encode(writer));
            }
            Message::NewView(new_view) => new_view.encode(writer.u8(tag::NEW_VIEW)),
            Message::Status { view, is_active, executed } => {
                _ = writer.u8(tag::STATUS).u64(view.0).bool(*is_active).u64(executed.0)
            }
            Message::AskVouch { identities } => {
                encode_bundle(identities, Digest::encode, writer.u8(tag::ASK_VOUCH))
            }
            Message::Vouch { identities, signature } => {
                encode_bundle(identities, Digest::encode, writer.u8(tag::VOUCH));
                signature.encode(writer);
            }
            Message::Vouched { certificates, signers, signatures } => {
                encode_bundle(
                    certificates,
                    |it, writer| it.encode(writer),
                    writer.u8(tag::VOUCHED).u32(signers.0),
                );
                signatures.iter().for_each(|signature| signature.encode(writer));
            }
            Message::Fetch { from } => _ = writer.u8(tag::FETCH).u64(from.0),
            Message::Committed { batch, certificate } => {
                certificate.encode(writer.u8(tag::COMMITTED));
                batch.encode(writer);
            }
            Message::FetchBatch { sequence, digest } => {
                digest.encode(writer.u8(tag::FETCH_BATCH).u64(sequence.0));
            }
            Message::Batch { sequence, batch } => {
                batch.encode(writer.u8(tag::BATCH).u64(sequence.0));
            }
            Message::FetchState { sequence, offset } => {
                _ = writer.u8(tag::FETCH_STATE).u64(sequence.0).u64(*offset)
            }
            Message::State { sequence, total_bytes, offset, bytes } => {
                writer.u8(tag::STATE).u64(sequence.0).u64(*total_bytes).u64(*offset);
                writer.length_prefixed(bytes);
            }
            Message::AskPosition => _ = writer.u8(tag::ASK_POSITION),
            Message::Position { view, certificate } => {
                writer.u8(tag::POSITION).u64(view.0).bool(certificate.is_some());
                if let Some(certificate) = certificate {
                    certificate.encode(writer);
                }
            }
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
                view: view(reader)?,
                sequence: sequence(reader)?,
                signature: Signature::decode(reader)?,
                batch: Batch::decode(reader, bytes)?,
            },
            tag::VOTE => Message::Vote(decode_vote(reader)?),
            tag::CERTIFICATE => Message::Certificate(proof(reader)?),
            tag::LEAVING => Message::Leaving {
                view: view(reader)?,
                content: Digest::decode(reader)?,
                signature: Signature::decode(reader)?,
            },
            tag::VIEW_CHANGE => Message::ViewChange {
                change: Box::new(ViewChange::decode(reader)?),
                proofs: proofs(reader)?,
            },
            tag::NEW_VIEW => Message::NewView(Arc::new(NewView::decode(reader)?)),
            tag::STATUS => Message::Status {
                view: view(reader)?,
                is_active: reader.bool()?,
                executed: sequence(reader)?,
            },
            tag::ASK_VOUCH => {
                Message::AskVouch { identities: decode_bundle(Digest::decode, reader)? }
            }
            tag::VOUCH => Message::Vouch {
                identities: decode_bundle(Digest::decode, reader)?,
                signature: Signature::decode(reader)?,
            },
            tag::VOUCHED => decode_vouched(reader)?,
            other => decode_transfer(other, reader, bytes)?,
        };
        whole.finish()?;
        Ok(message)
    }
}

fn decode_transfer(
    tag: u8,
    reader: &mut Reader<'_>,
    bytes: &Bytes,
) -> Result<Message, DecodeError> {
    Ok(match tag {
        tag::FETCH => Message::Fetch { from: sequence(reader)? },
        tag::COMMITTED => {
            Message::Committed { certificate: proof(reader)?, batch: Batch::decode(reader, bytes)? }
        }
        tag::FETCH_BATCH => {
            Message::FetchBatch { sequence: sequence(reader)?, digest: Digest::decode(reader)? }
        }
        tag::BATCH => {
            Message::Batch { sequence: sequence(reader)?, batch: Batch::decode(reader, bytes)? }
        }
        tag::FETCH_STATE => {
            Message::FetchState { sequence: sequence(reader)?, offset: reader.u64()? }
        }
        tag::STATE => decode_state(reader, bytes)?,
        tag::ASK_POSITION => Message::AskPosition,
        tag::POSITION => Message::Position {
            view: view(reader)?,
            certificate: if reader.bool()? { Some(proof(reader)?) } else { None },
        },
        _ => return Err(DecodeError),
    })
}

fn encode_bundle<T>(items: &[T], encode: impl Fn(&T, &mut Writer<'_>), writer: &mut Writer<'_>) {
    writer.u8(u8::try_from(items.len()).expect("a bundle is short"));
    items.iter().for_each(|item| encode(item, writer));
}

fn decode_bundle<T>(
    decode: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
    reader: &mut Reader<'_>,
) -> Result<Vec<T>, DecodeError> {
    let count = usize::from(reader.u8()?);
    ensure((1..=limits::BFT_VOUCHED_MAX).contains(&count))?;
    (0..count).map(|_| decode(reader)).collect()
}

fn decode_vouched(reader: &mut Reader<'_>) -> Result<Message, DecodeError> {
    let (signers, certificates) = (VoterSet(reader.u32()?), decode_bundle(proof, reader)?);
    let signatures = signers.iter().map(|_| Signature::decode(reader)).collect::<Result<_, _>>()?;
    Ok(Message::Vouched { certificates, signers, signatures })
}

fn decode_vote(reader: &mut Reader<'_>) -> Result<Vote, DecodeError> {
    let phase = PhaseState::from_number(reader.u8()?).ok_or(DecodeError)?;
    ensure(phase != PhaseState::PrePrepare)?;
    Ok(Vote {
        phase,
        view: view(reader)?,
        sequence: sequence(reader)?,
        digest: Digest::decode(reader)?,
        signature: Signature::decode(reader)?,
    })
}

fn decode_state(reader: &mut Reader<'_>, bytes: &Bytes) -> Result<Message, DecodeError> {
    let sequence = sequence(reader)?;
    let (total_bytes, offset) = (reader.u64()?, reader.u64()?);
    let part = bytes.slice_ref(reader.length_prefixed(limits::SNAPSHOT_PART_MAX_BYTES)?);
    let end = offset.checked_add(part.len() as u64).ok_or(DecodeError)?;
    ensure(!part.is_empty() && end <= total_bytes)?;
    Ok(Message::State { sequence, total_bytes, offset, bytes: part })
}

#[cfg(test)]
mod tests;
