//! Messages of the admission service, and their encoding.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{LogIndex, Term};
use net::links::Life;

use super::evidence::{History, Record};

/// A message. Greetings and rejections are datagrams, which reach any start of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Introduces the sender's present start.
    Hello(Hello),
    /// The answer to a greeting of a start that lacks something.
    Rejection {
        /// That start.
        to: Life,
        /// What it lacks.
        record: Record,
    },
    /// How far the sender has come.
    Progress(Record),
    /// A follower has taken this entry of its log for the leader's.
    Assumed(Fingerprint),
    /// The leader's entry with this index and term is another one.
    Differs(Fingerprint),
}

/// See [`Message::Hello`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The starts of the sender's disk; at least one.
    pub history: History,
    /// The start of the receiver whose greeting is accepted hereby. Without one, this asks for an answer.
    pub answers: Option<Life>,
    /// The record for which the sender is rejected, if it is.
    pub lacks: Option<Record>,
}

/// Identifies the content of an entry of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint {
    /// Its index.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
    /// The CRC-32C of its kind and its payload.
    pub checksum: u32,
}

const HELLO: u8 = 1;
const REJECTION: u8 = 2;
const PROGRESS: u8 = 3;
const ASSUMED: u8 = 4;
const DIFFERS: u8 = 5;

impl Message {
    /// Whether it must pass between starts that have not admitted each other.
    pub(crate) fn is_datagram(&self) -> bool {
        matches!(self, Message::Hello(_) | Message::Rejection { .. })
    }

    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        match self {
            Message::Hello(Hello { history, answers, lacks }) => {
                history.encode(writer.u8(HELLO));
                writer.bool(answers.is_some());
                answers.iter().for_each(|life| _ = writer.u32(life.epoch).u32(life.nonce));
                writer.bool(lacks.is_some());
                lacks.iter().for_each(|record| record.encode(&mut writer));
            }
            Message::Rejection { to, record } => {
                record.encode(writer.u8(REJECTION).u32(to.epoch).u32(to.nonce));
            }
            Message::Progress(record) => record.encode(writer.u8(PROGRESS)),
            Message::Assumed(entry) | Message::Differs(entry) => {
                writer.u8(if matches!(self, Message::Assumed(_)) { ASSUMED } else { DIFFERS });
                writer.log_index(entry.index).term(entry.term).u32(entry.checksum);
            }
        }
        bytes
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid message.
    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        let mut all = Reader::new(bytes);
        let reader = &mut all;
        let message = match reader.u8()? {
            HELLO => Message::Hello(greeting(reader)?),
            REJECTION => Message::Rejection { to: life(reader)?, record: Record::decode(reader)? },
            PROGRESS => Message::Progress(Record::decode(reader)?),
            ASSUMED => Message::Assumed(fingerprint(reader)?),
            DIFFERS => Message::Differs(fingerprint(reader)?),
            _ => return Err(DecodeError),
        };
        all.finish().map(|()| message)
    }
}

fn greeting(reader: &mut Reader<'_>) -> Result<Hello, DecodeError> {
    let history = History::decode(reader)?;
    history.latest().ok_or(DecodeError)?;
    let answers = if reader.bool()? { Some(life(reader)?) } else { None };
    let lacks = if reader.bool()? { Some(Record::decode(reader)?) } else { None };
    Ok(Hello { history, answers, lacks })
}

fn life(reader: &mut Reader<'_>) -> Result<Life, DecodeError> {
    Ok(Life { epoch: reader.u32()?, nonce: reader.u32()? })
}

fn fingerprint(reader: &mut Reader<'_>) -> Result<Fingerprint, DecodeError> {
    Ok(Fingerprint { index: reader.log_index()?, term: reader.term()?, checksum: reader.u32()? })
}
