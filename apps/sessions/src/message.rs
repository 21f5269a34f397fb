//! Messages between coordinators: writes that are forwarded to the leader, and their rejection.
//!
//! ```text
//! request   1  request…                                  (as in an entry, without the timestamp)
//! refused   2  epoch:8  sequence:8  refusal:1
//! request   3  prefix:4  request…                        (for a named state machine)
//! ```

use alloc::vec::Vec;

use base::NodeId;
use base::codec::{DecodeError, Reader, Writer};
use bytes::Bytes;

use crate::entry::{PREFIX_BYTES, Request, RequestId, StateMachine};

const REQUEST: u8 = 1;
const REFUSED: u8 = 2;
const NAMED_REQUEST: u8 = 3;

/// Why an attempt to propose a request was rejected. It certainly did not add the request to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposalError {
    /// The node is not the leader.
    NotLeader,
    /// The leader has too many pending entries, or cannot propose this kind of request yet.
    Busy,
    /// The log on the leader's disk is full.
    LogFull,
    /// The request is too large for an entry.
    TooLarge,
    /// The leader has not received the previous write.
    OutOfOrder,
}

/// A message between coordinators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Asks the leader to propose a write.
    Request {
        /// The state machine that executes the write.
        machine: StateMachine,
        /// The write.
        request: Request,
        /// The encoded form of `request`, which is copied to the entry.
        encoded: Bytes,
    },
    /// A write of the recipient was rejected.
    Refused {
        /// The epoch of the recipient.
        epoch: u64,
        /// The sequence number of the write.
        sequence: u64,
        /// The reason.
        refusal: ProposalError,
    },
}

impl Message {
    /// Encodes the message that forwards a request, which is already encoded.
    pub(crate) fn request(machine: StateMachine, encoded: &[u8]) -> Vec<u8> {
        match machine {
            StateMachine::Default => {
                let mut bytes = Vec::with_capacity(1 + encoded.len());
                Writer::new(&mut bytes).u8(REQUEST).bytes(encoded);
                bytes
            }
            StateMachine::Named(prefix) => {
                let mut bytes = Vec::with_capacity(1 + PREFIX_BYTES + encoded.len());
                Writer::new(&mut bytes).u8(NAMED_REQUEST).bytes(&prefix).bytes(encoded);
                bytes
            }
        }
    }

    /// Encodes the message that rejects a request.
    pub(crate) fn refused(epoch: u64, sequence: u64, refusal: ProposalError) -> Vec<u8> {
        let mut bytes = Vec::new();
        let code = match refusal {
            ProposalError::NotLeader => 1,
            ProposalError::Busy => 2,
            ProposalError::LogFull => 3,
            ProposalError::TooLarge => 4,
            ProposalError::OutOfOrder => 5,
        };
        Writer::new(&mut bytes).u8(REFUSED).u64(epoch).u64(sequence).u8(code);
        bytes
    }

    /// Decodes `bytes` as one message from this node. The message shares their memory.
    ///
    /// # Errors
    /// If the bytes are not a valid message, or if they contain a request of another node.
    pub fn decode(from: NodeId, bytes: &Bytes) -> Result<Message, DecodeError> {
        let mut reader = Reader::new(bytes);
        let machine = match reader.u8()? {
            REQUEST => StateMachine::Default,
            NAMED_REQUEST => {
                let prefix = reader.bytes(PREFIX_BYTES)?;
                StateMachine::Named(prefix.try_into().map_err(|_| DecodeError)?)
            }
            REFUSED => return Message::decode_refused(reader),
            _ => return Err(DecodeError),
        };
        let encoded = bytes.slice_ref(reader.rest());
        let request = Request::decode(&encoded)?;
        let is_from_origin = request.id.origin == from;
        is_from_origin.then_some(Message::Request { machine, request, encoded }).ok_or(DecodeError)
    }

    /// The write that an encoded message forwards, without decoding the rest.
    pub fn request_id(bytes: &[u8]) -> Option<RequestId> {
        let mut reader = Reader::new(match bytes {
            [REQUEST, request @ ..] => request,
            [NAMED_REQUEST, rest @ ..] => rest.get(PREFIX_BYTES..)?,
            _ => return None,
        });
        Some(RequestId {
            origin: reader.node_id().ok()?,
            epoch: reader.u64().ok()?,
            sequence: reader.u64().ok()?,
        })
    }

    fn decode_refused(mut reader: Reader<'_>) -> Result<Message, DecodeError> {
        let (epoch, sequence) = (reader.u64()?, reader.u64()?);
        let refusal = match reader.u8()? {
            1 => ProposalError::NotLeader,
            2 => ProposalError::Busy,
            3 => ProposalError::LogFull,
            4 => ProposalError::TooLarge,
            5 => ProposalError::OutOfOrder,
            _ => return Err(DecodeError),
        };
        reader.finish()?;
        Ok(Message::Refused { epoch, sequence, refusal })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    #[test]
    fn messages_are_read_back() {
        let id = RequestId { origin: node(3), epoch: 2, sequence: 9 };
        let mut encoded = Vec::new();
        Request::encode(id, 8, 7, b"command", &mut encoded);
        let encoded = Bytes::from(encoded);
        let command = Bytes::from_static(b"command");
        let request = Request { id, after: 8, low_water: 7, command };
        for (machine, front) in [
            (StateMachine::Default, &b"\x01"[..]),
            (StateMachine::Named(*b"name"), &b"\x03name"[..]),
        ] {
            let bytes = Bytes::from(Message::request(machine, &encoded));
            assert_eq!(bytes, [front, &encoded].concat());
            assert_eq!(Message::request_id(&bytes), Some(id));
            let (request, encoded) = (request.clone(), encoded.clone());
            let expected = Message::Request { machine, request, encoded };
            assert_eq!(Message::decode(node(3), &bytes), Ok(expected));
            assert_eq!(Message::decode(node(2), &bytes), Err(DecodeError));
        }
        for refusal in [
            ProposalError::NotLeader,
            ProposalError::Busy,
            ProposalError::LogFull,
            ProposalError::TooLarge,
            ProposalError::OutOfOrder,
        ] {
            let bytes = Bytes::from(Message::refused(2, 9, refusal));
            let expected = Message::Refused { epoch: 2, sequence: 9, refusal };
            assert_eq!(Message::decode(node(3), &bytes), Ok(expected));
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..80),
            tag in 0u8..5,
        ) {
            if let Some(first) = bytes.first_mut() {
                *first = tag;
            }
            let _ = Message::decode(node(1), &Bytes::from(bytes));
        }
    }
}
