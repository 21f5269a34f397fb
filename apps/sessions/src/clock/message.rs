//! Messages between timekeepers. They may be lost, repeated and reordered.
//!
//! ```text
//! poll    1  term:8  token:8  time_ms:8  unix_ms:8  { node:2  ahead_ms:8 }…
//! report  2  term:8  token:8  epoch:8  running_nanos:8  unix_ms:8
//! ```

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant, NodeId, Term, limits};

const POLL: u8 = 1;
const REPORT: u8 = 2;

/// A member whose wall clock disagrees with the majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Skew {
    /// The member.
    pub node: NodeId,
    /// How far its clock is ahead; negative if it is behind.
    pub ahead_ms: i64,
}

/// A message between timekeepers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClockMessage {
    /// The leader announces its time, and asks for a report.
    Poll {
        /// Its term.
        term: Term,
        /// Its monotonic clock, which the report repeats.
        token: Instant,
        /// The cluster's time, or 0 if the leader does not know it yet.
        time_ms: u64,
        /// The same as time since 1970.
        unix_ms: u64,
        /// The members whose wall clocks disagree.
        skews: Vec<Skew>,
    },
    /// The clocks of a member.
    Report {
        /// The term of the poll.
        term: Term,
        /// The token of the poll.
        token: Instant,
        /// The number of starts of the member.
        epoch: u64,
        /// How long it has run in this epoch, without pauses and jumps.
        running: Duration,
        /// Its wall clock.
        unix_ms: u64,
    },
}

impl ClockMessage {
    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(1 + 5 * 8);
        let mut writer = Writer::new(&mut bytes);
        match self {
            ClockMessage::Poll { term, token, time_ms, unix_ms, skews } => {
                writer.u8(POLL).u64(term.0).u64(token.as_nanos()).u64(*time_ms).u64(*unix_ms);
                for skew in skews {
                    writer.node_id(skew.node).u64(skew.ahead_ms.cast_unsigned());
                }
            }
            ClockMessage::Report { term, token, epoch, running, unix_ms } => {
                writer.u8(REPORT).u64(term.0).u64(token.as_nanos());
                writer.u64(*epoch).u64(running.as_nanos()).u64(*unix_ms);
            }
        }
        bytes
    }

    /// Decodes `bytes` as one message.
    ///
    /// # Errors
    /// If they are not a valid message.
    pub fn decode(bytes: &[u8]) -> Result<ClockMessage, DecodeError> {
        let mut reader = Reader::new(bytes);
        let (kind, term) = (reader.u8()?, Term(reader.u64()?));
        let token = Instant::from_nanos(reader.u64()?);
        let message = match kind {
            POLL => {
                let (time_ms, unix_ms, mut skews) = (reader.u64()?, reader.u64()?, Vec::new());
                while reader.remaining() > 0 && skews.len() < limits::CLUSTER_NODES_MAX {
                    let node = reader.node_id()?;
                    skews.push(Skew { node, ahead_ms: reader.u64()?.cast_signed() });
                }
                ClockMessage::Poll { term, token, time_ms, unix_ms, skews }
            }
            REPORT => {
                let (epoch, running) = (reader.u64()?, Duration::from_nanos(reader.u64()?));
                ClockMessage::Report { term, token, epoch, running, unix_ms: reader.u64()? }
            }
            _ => return Err(DecodeError),
        };
        reader.finish()?;
        Ok(message)
    }
}
