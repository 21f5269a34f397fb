//! What the detector and its caller tell each other.

use alloc::vec::Vec;

use base::{Instant, NodeId};

use meshconfig::{HealthStatus, InstanceKey, Name};

/// Identifies a probe in flight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub u32);

/// Why a probe has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Reason {
    /// The connection was refused or reset.
    #[error("connection refused")]
    Refused,
    /// There was no answer in time.
    #[error("timeout")]
    Timeout,
    /// The response had this status.
    #[error("status {0}")]
    Status(u16),
    /// Another instance has answered.
    #[error("another instance answered")]
    WrongIdentity,
    /// The response was malformed.
    #[error("malformed response")]
    BadResponse,
    /// The gRPC call has ended with this status.
    #[error("gRPC status {0}{hint}", hint = match .0 {
        5 => ": it does not know check.grpc_service",
        12 => ": it does not implement grpc.health.v1",
        _ => "",
    })]
    GrpcStatus(u8),
    /// Its answer was not `SERVING`.
    #[error("not serving")]
    NotServing,
}

/// How a probe has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeResult {
    /// The instance works.
    Passed,
    /// It works, but asks for less traffic.
    Degraded,
    /// It does not work, as far as this node can tell.
    Failed(Reason),
    /// This node had no room for the probe.
    NotRun,
}

/// Something for the caller to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Run the check of an instance, and report its result exactly once, within the check's timeout.
    Probe {
        /// What to report the result with.
        ticket: Ticket,
        /// The service of the instance.
        service: Name,
        /// The instance.
        key: InstanceKey,
    },
    /// Send a message to the detector of another node. It may be lost.
    Send {
        /// The node.
        to: NodeId,
        /// At most [`base::limits::MESH_HEALTH_MESSAGE_MAX_BYTES`].
        message: Vec<u8>,
    },
    /// The status of an instance has changed.
    Changed {
        /// The service of the instance.
        service: Name,
        /// The instance.
        key: InstanceKey,
        /// Its new status.
        status: HealthStatus,
    },
}

/// What a node knows about the health of an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InstanceHealth {
    /// The result of the vote.
    pub status: HealthStatus,
    /// When this node has learned of the status or the instance, rounded down to a tick.
    pub since: Instant,
    /// The last failure that this node has seen or heard of. It remains after a recovery.
    pub reason: Option<Reason>,
    /// The node that checks the instance.
    pub checker: NodeId,
    /// The number of live nodes that find it degraded or unhealthy.
    pub votes: u32,
    /// Whether it is healthy in spite of a vote, or this node is about to change its own vote.
    pub is_in_doubt: bool,
}

/// What has happened on a node since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Probes that were started.
    pub probes: u64,
    /// Probes that have failed, without the discarded ones.
    pub probes_failed: u64,
    /// Timeouts that were discarded because this node was paused or starved.
    pub timeouts_discarded: u64,
    /// Failures of live traffic that have led to a check.
    pub suspicions: u64,
    /// How often this node has asked the other witnesses.
    pub doubts: u64,
    /// Changes of the status of an instance.
    pub changes: u64,
    /// Requests for the votes of a peer, after a wrong digest.
    pub repairs: u64,
    /// How often a peer has stopped answering.
    pub peers_lost: u64,
}
