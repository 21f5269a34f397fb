//! The messages between detectors. Each is a tag, fixed fields, and a list that fills the rest.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use base::NodeId;
use base::codec::{Codec, Custom, DecodeError, List, OneOf, choice, record};
use base::limits::{CLUSTER_NODES_MAX, MESH_HEALTH_ITEMS_MAX, MESH_HEALTH_MESSAGE_MAX_BYTES};

use super::Reason;
use super::fitness::Role;
use meshconfig::{HealthStatus, InstanceKey};

const PAGE_HEADER_BYTES: usize = 17;
const VOTE_BYTES: usize = 8;
const _: () = assert!(
    PAGE_HEADER_BYTES + MESH_HEALTH_ITEMS_MAX * VOTE_BYTES <= MESH_HEALTH_MESSAGE_MAX_BYTES
);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportKind {
    Heartbeat,
    Ping,
    Pong,
}

/// Why an instance should be probed at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// Live traffic has failed.
    Suspicion,
    /// A witness has seen a failure, or cannot probe.
    Doubt,
    /// A witness has seen an instance work, against which the receiver votes.
    Recovery,
}

/// In the order of their codes.
pub const CAUSES: [Cause; 3] = [Cause::Suspicion, Cause::Doubt, Cause::Recovery];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    pub key: InstanceKey,
    pub cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Vote {
    pub key: InstanceKey,
    pub status: HealthStatus,
    pub reason: Option<Reason>,
}

/// A `digest` is that of all votes of the sender.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A sign of life, with the members that the sender has lost.
    Report { kind: ReportKind, role: Role, digest: u64, down: Vec<NodeId> },
    /// Asks for probes.
    Check(Vec<Request>),
    /// Votes that have changed, if any: the news can also be the role.
    Votes { role: Role, digest: u64, votes: Vec<Vote> },
    /// Asks for a page that starts at this key.
    Fetch { first: InstanceKey },
    /// All votes against instances in a range of keys, in order.
    Page { digest: u64, keys: RangeInclusive<InstanceKey>, votes: Vec<Vote> },
}

choice!(Message {
    1 => Report { role, digest, down as NODES; kind: ReportKind::Heartbeat },
    2 => Report { role, digest, down as NODES; kind: ReportKind::Ping },
    3 => Report { role, digest, down as NODES; kind: ReportKind::Pong },
    4 => Check(requests as ITEMS),
    5 => Votes { role, digest, votes as ITEMS },
    6 => Fetch { first },
    7 => Page { digest, keys as RANGE, votes as ITEMS },
});
record!(Role { is_starved, is_sole_judge });
record!(Request { key, cause as OneOf(&CAUSES) });
record!(Vote { key, status as StatusFormat, reason as REASON });
choice!(HealthStatus as StatusFormat { 0 => Healthy, 1 => Degraded, 2 => Unhealthy });

const NODES: List = List::Rest(CLUSTER_NODES_MAX);
const ITEMS: List = List::Rest(MESH_HEALTH_ITEMS_MAX);
const RANGE: Custom<RangeInclusive<InstanceKey>> = Custom {
    write: |writer, keys| (*keys.start(), *keys.end()).write(writer),
    read: |reader| Ok(InstanceKey::read(reader)?..=InstanceKey::read(reader)?),
};
/// Every reason has room for a status code, so that all votes have the same size.
const REASON: Custom<Option<Reason>> = Custom {
    write: |writer, reason| {
        let (tag, code) = match *reason {
            None => (0, 0),
            Some(Reason::Refused) => (1, 0),
            Some(Reason::Timeout) => (2, 0),
            Some(Reason::Status(code)) => (3, code),
            Some(Reason::WrongIdentity) => (4, 0),
            Some(Reason::BadResponse) => (5, 0),
            Some(Reason::GrpcStatus(code)) => (6, code.into()),
            Some(Reason::NotServing) => (7, 0),
        };
        writer.u8(tag).u16(code);
    },
    read: |reader| match (reader.u8()?, reader.u16()?) {
        (0, 0) => Ok(None),
        (1, 0) => Ok(Some(Reason::Refused)),
        (2, 0) => Ok(Some(Reason::Timeout)),
        (3, code) => Ok(Some(Reason::Status(code))),
        (4, 0) => Ok(Some(Reason::WrongIdentity)),
        (5, 0) => Ok(Some(Reason::BadResponse)),
        (6, code @ ..256) => Ok(Some(Reason::GrpcStatus(code as u8))),
        (7, 0) => Ok(Some(Reason::NotServing)),
        _ => Err(DecodeError),
    },
};

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        self.to_bytes()
    }

    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        Message::from_bytes(bytes)
    }
}
