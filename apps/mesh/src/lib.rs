//! The control plane of the service mesh, and its decisions about each request.
//!
//! - [`config`] is what users register, and [`registry`] its replicated state machine.
//! - [`routing`] finds the rule of a request, and [`balancer`] its instance.
//! - [`detector`] checks instances, [`canary`] judges releases, and [`federation`] knows other regions.
//! - A [`ServiceMesh`] combines them on one node, and directs that node's [`proxy::Proxy`].
//!
//! The crate does no I/O, and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod balancer;
pub mod canary;
pub mod federation;
mod grpc;
pub mod registry;
pub mod routing;
mod service_mesh;

pub use config::{HealthStatus, LoadBalancingPolicy, ServiceInstance, TrafficPolicy};
pub use detector;
pub use meshconfig as config;
pub use service_mesh::{
    Attempt, Counters, Decisions, Event, Explained, FrontDoor, Host, MESH_PORT, Output,
    REPLICA_CHECK_NETWORK, REPLICA_NETWORK, Report, Request, Resolution, ServiceMesh, Update,
    callee_for, callee_of,
};
