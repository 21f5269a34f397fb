//! Messages of the admission service, and their encoding.

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Optional, choice, record};
use base::{LogIndex, Term};
use net::links::Life;

use super::evidence::{History, LifeFormat, Record};

/// A message. Those that decide about a start are datagrams, which reach any start of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Introduces the sender's present start.
    Hello(Hello),
    /// The answer to a hello of a start that lacks something.
    Rejection {
        /// The start that is rejected.
        to: Life,
        /// The sender's record, which the history of the start does not contain.
        record: Record,
    },
    /// How far the sender has come.
    Progress(Record),
    /// A follower has taken this entry of its log for the leader's.
    Assumed(Fingerprint),
    /// The leader's entry with this index and term is another one.
    Differs(Fingerprint),
    /// This start of the sender has an empty disk, and waits for the founding.
    Unfounded(Life),
    /// The cluster is founded, and the sender has accepted this start of the receiver.
    Founded(Life),
}

/// The introduction of a start, or the answer to another node's introduction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The starts of the sender's disk. Invariant: there is at least one.
    pub history: History,
    /// The start of the receiver whose hello is accepted hereby. Without one, this asks for an answer.
    pub answers: Option<Life>,
    /// The record for which the sender is rejected, if it is.
    pub lacks: Option<Record>,
}

/// Identifies the content of an entry of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint {
    /// The index of the entry.
    pub index: LogIndex,
    /// The term of the entry.
    pub term: Term,
    /// The CRC-32C of the entry's kind and payload.
    pub checksum: u32,
}

choice!(Message {
    1 => Hello(hello),
    2 => Rejection { to as LifeFormat, record },
    3 => Progress(record),
    4 => Assumed(entry),
    5 => Differs(entry),
    6 => Unfounded(life as LifeFormat),
    7 => Founded(life as LifeFormat),
});
record!(Hello { history, answers as Optional(LifeFormat), lacks } if History::latest(&history).is_some());
record!(Fingerprint { index, term, checksum });

impl Message {
    /// Whether the message must pass between starts that have not admitted each other.
    pub(crate) fn is_datagram(&self) -> bool {
        matches!(
            self,
            Message::Hello(_)
                | Message::Rejection { .. }
                | Message::Unfounded(_)
                | Message::Founded(_)
        )
    }

    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        self.to_bytes()
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid message.
    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        Message::from_bytes(bytes)
    }
}
