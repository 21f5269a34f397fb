//! The messages between detectors. Each is a tag, fixed fields, and a list that fills the rest.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use base::NodeId;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::{CLUSTER_NODES_MAX, MESH_HEALTH_ITEMS_MAX, MESH_HEALTH_MESSAGE_MAX_BYTES};

use super::Reason;
use super::fitness::Role;
use crate::config::{HealthStatus, InstanceKey};

const PAGE_HEADER_BYTES: usize = 17;
const VOTE_BYTES: usize = 8;
const _: () = assert!(
    PAGE_HEADER_BYTES + MESH_HEALTH_ITEMS_MAX * VOTE_BYTES <= MESH_HEALTH_MESSAGE_MAX_BYTES
);

const HEARTBEAT: u8 = 1;
const PING: u8 = 2;
const PONG: u8 = 3;
const CHECK: u8 = 4;
const VOTES: u8 = 5;
const FETCH: u8 = 6;
const PAGE: u8 = 7;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum ReportKind {
    Heartbeat = HEARTBEAT,
    Ping = PING,
    Pong = PONG,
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

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        match self {
            Message::Report { kind, role, digest, down } => {
                writer.u8(*kind as u8).bool(role.is_starved).bool(role.is_sole_judge).u64(*digest);
                for &node in down {
                    writer.node_id(node);
                }
            }
            Message::Check(requests) => {
                writer.u8(CHECK);
                for request in requests {
                    writer.u32(request.key.0).u8(request.cause as u8);
                }
            }
            Message::Votes { role, digest, votes } => write_votes(
                writer.u8(VOTES).bool(role.is_starved).bool(role.is_sole_judge).u64(*digest),
                votes,
            ),
            Message::Fetch { first } => {
                writer.u8(FETCH).u32(first.0);
            }
            Message::Page { digest, keys, votes } => {
                write_votes(
                    writer.u8(PAGE).u64(*digest).u32(keys.start().0).u32(keys.end().0),
                    votes,
                );
            }
        }
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        let mut reader = Reader::new(bytes);
        let message = match reader.u8()? {
            HEARTBEAT => read_report(&mut reader, ReportKind::Heartbeat)?,
            PING => read_report(&mut reader, ReportKind::Ping)?,
            PONG => read_report(&mut reader, ReportKind::Pong)?,
            CHECK => Message::Check(read_requests(&mut reader)?),
            VOTES => Message::Votes {
                role: read_role(&mut reader)?,
                digest: reader.u64()?,
                votes: read_votes(&mut reader)?,
            },
            FETCH => Message::Fetch { first: InstanceKey(reader.u32()?) },
            PAGE => Message::Page {
                digest: reader.u64()?,
                keys: InstanceKey(reader.u32()?)..=InstanceKey(reader.u32()?),
                votes: read_votes(&mut reader)?,
            },
            _ => return Err(DecodeError),
        };
        reader.finish().map(|()| message)
    }
}

fn read_role(reader: &mut Reader) -> Result<Role, DecodeError> {
    Ok(Role { is_starved: reader.bool()?, is_sole_judge: reader.bool()? })
}

fn read_report(reader: &mut Reader, kind: ReportKind) -> Result<Message, DecodeError> {
    let (role, digest, mut down) = (read_role(reader)?, reader.u64()?, Vec::new());
    while reader.remaining() > 0 && down.len() < CLUSTER_NODES_MAX {
        down.push(reader.node_id()?);
    }
    Ok(Message::Report { kind, role, digest, down })
}

fn read_requests(reader: &mut Reader) -> Result<Vec<Request>, DecodeError> {
    let mut requests = Vec::new();
    while reader.remaining() > 0 && requests.len() < MESH_HEALTH_ITEMS_MAX {
        let key = InstanceKey(reader.u32()?);
        let cause = *CAUSES.get(usize::from(reader.u8()?)).ok_or(DecodeError)?;
        requests.push(Request { key, cause });
    }
    Ok(requests)
}

fn write_votes(writer: &mut Writer, votes: &[Vote]) {
    for vote in votes {
        let status = match vote.status {
            HealthStatus::Healthy => 0,
            HealthStatus::Degraded => 1,
            HealthStatus::Unhealthy => 2,
        };
        let (reason, code) = match vote.reason {
            None => (0, 0),
            Some(Reason::Refused) => (1, 0),
            Some(Reason::Timeout) => (2, 0),
            Some(Reason::Status(code)) => (3, code),
            Some(Reason::WrongIdentity) => (4, 0),
            Some(Reason::BadResponse) => (5, 0),
        };
        writer.u32(vote.key.0).u8(status).u8(reason).u16(code);
    }
}

fn read_votes(reader: &mut Reader) -> Result<Vec<Vote>, DecodeError> {
    let mut votes = Vec::new();
    while reader.remaining() > 0 && votes.len() < MESH_HEALTH_ITEMS_MAX {
        let key = InstanceKey(reader.u32()?);
        let status = match reader.u8()? {
            0 => HealthStatus::Healthy,
            1 => HealthStatus::Degraded,
            2 => HealthStatus::Unhealthy,
            _ => return Err(DecodeError),
        };
        let reason = match (reader.u8()?, reader.u16()?) {
            (0, 0) => None,
            (1, 0) => Some(Reason::Refused),
            (2, 0) => Some(Reason::Timeout),
            (3, code) => Some(Reason::Status(code)),
            (4, 0) => Some(Reason::WrongIdentity),
            (5, 0) => Some(Reason::BadResponse),
            _ => return Err(DecodeError),
        };
        votes.push(Vote { key, status, reason });
    }
    Ok(votes)
}
