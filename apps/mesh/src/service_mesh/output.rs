//! What the mesh asks of its node, and what it tells operators.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use base::NodeId;
use proxy::{Plan, RequestHead};

use super::Request;
use crate::config::{Address, HealthStatus, Name, NamedAddress, Phase};
use crate::federation::RegionState;
use crate::registry::{Renewal, Verdict};
use crate::{balancer, detector};

/// Something for the node to do.
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Output {
    /// Send a message to the mesh of another node. It may be lost.
    Send { to: NodeId, message: Vec<u8> },
    /// Propose a command of the registry. It is repeated if it has no effect.
    Propose(Vec<u8>),
    /// Let the proxy make this request, which is a health check or a poll of another region. It may have a
    /// [body](Request::take_body).
    Probe { request: Box<Request>, head: Option<RequestHead>, plan: Plan },
    /// An instance at this address is gone: close the idle connections to it.
    Disconnect(Address),
    /// Resolve the [current names](super::ServiceMesh::dns_names), and pass on what is known about them.
    NamesChanged,
    /// An address of this name has failed, and may be out of date.
    ResolveAgain(Arc<NamedAddress>),
    /// The data plane has caught up with the registry, after a change.
    Synchronized,
    /// The renewal with this token has ended.
    Renewed { token: u64, renewal: Renewal },
    /// The removal with this token has ended.
    Drained { token: u64, verdict: Verdict },
    /// Something has happened to this service, host name or region.
    Event(Name, Event),
}

/// A change that operators should hear of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The checks of the instance with this ID have a new verdict.
    Health(Name, HealthStatus, Option<detector::Reason>),
    /// The breaker of the instance with this ID has changed its state.
    Breaker(Name, balancer::Reason),
    /// Too few instances are available.
    PanicStarted,
    /// Enough are available again.
    PanicEnded,
    /// This node, as the leader, has decided that a release moves on, for this reason.
    Canary(Phase, String),
    /// The region is now in this state.
    Region(RegionState),
}

impl Event {
    /// Whether things have got worse.
    pub fn is_warning(&self) -> bool {
        match self {
            Event::Health(_, status, _) => *status != HealthStatus::Healthy,
            Event::Breaker(_, reason) => reason.state() == balancer::BreakerState::Open,
            Event::Region(state) => *state != RegionState::Fresh,
            Event::PanicStarted | Event::Canary(Phase::RolledBack, _) => true,
            Event::PanicEnded | Event::Canary(..) => false,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Health(id, HealthStatus::Unhealthy, Some(reason)) => {
                write!(f, "instance {id} is unhealthy: {reason}")
            }
            Event::Health(id, status, _) => write!(f, "instance {id} is {}", status.name()),
            Event::Breaker(id, reason) => {
                write!(
                    f,
                    "the breaker of instance {id} is {} ({})",
                    reason.state().name(),
                    reason.name()
                )
            }
            Event::PanicStarted => {
                f.write_str("panic: too few instances are available, so others get traffic")
            }
            Event::Region(state) => write!(f, "the region is {}", state.name()),
            Event::PanicEnded => f.write_str("enough instances are available again"),
            Event::Canary(Phase::Step(step), reason) => {
                write!(f, "the canary goes on to step {}: {reason}", step + 1)
            }
            Event::Canary(Phase::Promoted, reason) => write!(f, "the canary is promoted: {reason}"),
            Event::Canary(Phase::RolledBack, reason) => {
                write!(f, "the canary is rolled back: {reason}")
            }
        }
    }
}
