//! The messages between replicas that are not part of consensus, whose tags are smaller.
//!
//! | tag | message | content |
//! |---|---|---|
//! | 0x80 | ask for an entry | number:8, position:8, with its certificate:1 |
//! | 0x81 | entry | number:8, found:1, the reply to the client |
//! | 0x82 | ask for blocks | the first:8, how many at most:1 |
//! | 0x83 | blocks | the first:8; then length:4 and decision of each |
//! | 0x84 | ask for the frontier | round:8 |
//! | 0x85 | frontier | round:8, the highest number that may be decided:8 |

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits;
use bytes::Bytes;

/// Such a message.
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
}

impl Exchange {
    /// Whether this is such a message, not one of consensus.
    pub fn is_one(content: &[u8]) -> bool {
        content.first().is_some_and(|tag| *tag >= 0x80)
    }

    /// Decodes a message; its parts are slices of `content`.
    ///
    /// # Errors
    /// If the bytes are not exactly one message.
    pub fn decode(content: &Bytes) -> Result<Exchange, DecodeError> {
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
        ] {
            let bytes = message.encode();
            assert!(Exchange::is_one(&bytes) && bft::Message::decode(&bytes).is_err());
            assert_eq!(Exchange::decode(&bytes), Ok(message));
            assert_eq!(Exchange::decode(&bytes.slice(..8)), Err(DecodeError));
        }
        for count in [most + 1, 10_000] {
            assert_eq!(Exchange::decode(&blocks(count).encode()), Err(DecodeError));
        }
    }
}
