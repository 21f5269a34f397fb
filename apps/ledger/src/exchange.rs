//! The messages between the ledger services of nodes. Those of consensus have smaller tags.
//!
//! | tag | message | content |
//! |---|---|---|
//! | 0x80 | ask for an entry | number:8, position:8, with its certificate:1 |
//! | 0x81 | entry | number:8, found:1, the reply to the client |
//! | 0x82 | ask for blocks | the first:8, how many at most:1 |
//! | 0x83 | blocks | the first:8; then length:4 and decision of each |
//! | 0x84 | ask for the frontier | round:8 |
//! | 0x85 | frontier | round:8, the highest number that may be decided:8 |
//! | 0x86 | consensus | epoch:8, a message of consensus. Those of epoch 0 are sent as they are |
//! | 0x87 | following | the last executed block:8, public key:32, invitation |
//! | 0x88 | progress | the last executed block:8 |
//! | 0x89 | ask to sign a tree head | epoch:8, size:8 |
//! | 0x8a | ask to approve a change, a prefix or expiries | epoch:8, its digest, or zeros:32 |
//! | 0x8b | signature | epoch:8, the root or that digest:32, signature:64 |
//! | 0x8c | pruned | the last pruned block:8, the record that replaces those blocks |

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Reader, Writer, ensure};
use base::limits;
use bytes::Bytes;
use crypto::{Digest, KEY_BYTES, Signature};

/// A message between the ledger services of two nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the table of the module describes the fields")]
pub enum Exchange {
    /// Only releases up to 0.2.0 ask for single entries. They count equal replies.
    AskEntry {
        number: u64,
        position: u64,
        with_proof: bool,
    },
    Entry {
        number: u64,
        text: Option<Bytes>,
    },
    AskBlocks {
        first: u64,
        count: u8,
    },
    /// Encoded decisions; none if the sender lacks the first.
    Blocks {
        first: u64,
        blocks: Vec<Bytes>,
    },
    AskFrontier {
        round: u64,
    },
    Frontier {
        round: u64,
        block: u64,
    },
    Consensus {
        epoch: u64,
        message: Bytes,
    },
    /// The sender takes no part in consensus, and would like to.
    Following {
        block: u64,
        key: [u8; KEY_BYTES],
        invitation: Bytes,
    },
    Progress {
        block: u64,
    },
    AskTreeHead {
        epoch: u64,
        size: u64,
    },
    AskApproval {
        epoch: u64,
        digest: Digest,
    },
    Signature {
        epoch: u64,
        digest: Digest,
        signature: Signature,
    },
    /// The answer to a request for blocks that the sender has dropped.
    Pruned {
        block: u64,
        record: Bytes,
    },
}

impl Exchange {
    /// Decodes a message; its parts are slices of `content`.
    ///
    /// # Errors
    /// If the bytes are not exactly one message.
    pub fn decode(content: &Bytes) -> Result<Exchange, DecodeError> {
        if content.first().is_some_and(|tag| *tag < 0x80) {
            return Ok(Exchange::Consensus { epoch: 0, message: content.clone() });
        }
        let mut reader = Reader::new(content);
        let message = match (reader.u8()?, reader.u64()?) {
            (0x80, number) => {
                Exchange::AskEntry { number, position: reader.u64()?, with_proof: reader.bool()? }
            }
            (0x81, number) => Exchange::Entry {
                number,
                text: reader.bool()?.then(|| content.slice_ref(reader.rest())),
            },
            (0x82, first) => Exchange::AskBlocks { first, count: reader.u8()? },
            (0x83, first) => {
                let mut blocks = Vec::new();
                while reader.clone().finish().is_err() {
                    ensure(blocks.len() < limits::LEDGER_FETCH_MAX_BLOCKS.into())?;
                    blocks.push(content.slice_ref(reader.length_prefixed(content.len())?));
                }
                Exchange::Blocks { first, blocks }
            }
            (0x84, round) => Exchange::AskFrontier { round },
            (0x85, round) => Exchange::Frontier { round, block: reader.u64()? },
            (0x86, epoch @ 1..) => {
                Exchange::Consensus { epoch, message: content.slice_ref(reader.rest()) }
            }
            (0x87, block) => Exchange::Following {
                block,
                key: Codec::read(&mut reader)?,
                invitation: content.slice_ref(reader.rest()),
            },
            (0x88, block) => Exchange::Progress { block },
            (0x89, epoch) => Exchange::AskTreeHead { epoch, size: reader.u64()? },
            (0x8a, epoch) => Exchange::AskApproval { epoch, digest: Codec::read(&mut reader)? },
            (0x8b, epoch) => Exchange::Signature {
                epoch,
                digest: Codec::read(&mut reader)?,
                signature: Codec::read(&mut reader)?,
            },
            (0x8c, block) => Exchange::Pruned { block, record: content.slice_ref(reader.rest()) },
            _ => return Err(DecodeError),
        };
        reader.finish().map(|()| message)
    }

    /// Encodes the message.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        match self {
            Exchange::AskEntry { number, position, with_proof } => {
                writer.u8(0x80).u64(*number).u64(*position).bool(*with_proof)
            }
            Exchange::Entry { number, text } => writer
                .u8(0x81)
                .u64(*number)
                .bool(text.is_some())
                .bytes(text.as_deref().unwrap_or_default()),
            Exchange::AskBlocks { first, count } => writer.u8(0x82).u64(*first).u8(*count),
            Exchange::Blocks { first, blocks } => blocks
                .iter()
                .fold(writer.u8(0x83).u64(*first), |writer, it| writer.length_prefixed(it)),
            Exchange::AskFrontier { round } => writer.u8(0x84).u64(*round),
            Exchange::Frontier { round, block } => writer.u8(0x85).u64(*round).u64(*block),
            Exchange::Consensus { epoch: 0, message } => return message.clone(),
            Exchange::Consensus { epoch, message } => writer.u8(0x86).u64(*epoch).bytes(message),
            Exchange::Following { block, key, invitation } => {
                writer.u8(0x87).u64(*block).bytes(key).bytes(invitation)
            }
            Exchange::Pruned { block, record } => writer.u8(0x8c).u64(*block).bytes(record),
            Exchange::Progress { block } => writer.u8(0x88).u64(*block),
            Exchange::AskTreeHead { epoch, size } => writer.u8(0x89).u64(*epoch).u64(*size),
            Exchange::AskApproval { epoch, digest } => writer.u8(0x8a).u64(*epoch).bytes(&digest.0),
            Exchange::Signature { epoch, digest, signature } => {
                writer.u8(0x8b).u64(*epoch).bytes(&digest.0).bytes(&signature.0)
            }
        };
        bytes.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_through() {
        let most = usize::from(limits::LEDGER_FETCH_MAX_BLOCKS);
        let blocks = |count| Exchange::Blocks { first: 5, blocks: vec!["block".into(); count] };
        for message in [
            Exchange::AskEntry { number: 7, position: 1 << 40, with_proof: true },
            Exchange::Entry { number: 7, text: None },
            Exchange::Entry { number: 8, text: Some("an entry".into()) },
            Exchange::Entry { number: 9, text: Some(Bytes::new()) },
            Exchange::AskBlocks { first: 5, count: 3 },
            blocks(0),
            blocks(most),
            Exchange::AskFrontier { round: 4 },
            Exchange::Frontier { round: 4, block: 9 },
            Exchange::Consensus { epoch: 1, message: "vote".into() },
            Exchange::Following { block: 3, key: [5; 32], invitation: "signed".into() },
            Exchange::Progress { block: 3 },
            Exchange::Pruned { block: 3, record: "prefix".into() },
            Exchange::AskTreeHead { epoch: 2, size: 7 },
            Exchange::AskApproval { epoch: 2, digest: Digest([1; 32]) },
            Exchange::Signature {
                epoch: 2,
                digest: Digest([1; 32]),
                signature: Signature([2; 64]),
            },
        ] {
            let bytes = message.encode();
            assert!(bft::Message::decode(&bytes).is_err());
            assert_eq!(Exchange::decode(&bytes), Ok(message));
            assert_eq!(Exchange::decode(&bytes.slice(..8)), Err(DecodeError));
        }
        for count in [most + 1, 10_000] {
            assert_eq!(Exchange::decode(&blocks(count).encode()), Err(DecodeError));
        }
    }
}
