//! What users register in the mesh: services, instances, routes and canaries, with their JSON form.
//!
//! Fields that are left out have their default, and unknown fields are errors. The crate `mesh` exports
//! this one as `mesh::config`.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod callers;
mod compact;
mod error;
mod hosts;
mod location;
mod manifest;
mod parse;
mod records;
mod region;
mod route;
mod service;
mod syntax;
#[cfg(test)]
mod tests;
mod timeouts;
mod validate_route;
mod validate_service;
mod values;

pub use base::Name;
pub use callers::{Admission, Callers};
pub use compact::{compact_field, to_tree};
pub use error::ConfigError;
pub use hosts::{HOST_MAX_BYTES, parse_host};
pub use location::{Location, NamedAddress};
pub use manifest::Manifest;
pub use parse::in_plain_words;
pub use records::{InstanceKey, Registered, Release};
pub use region::Region;
pub use route::{
    Backend, Canary, Destination, FieldChanges, Match, Mirror, PathMatch, Phase, RateLimit,
    Redirect, Retries, Rewrite, RouteTable, Rule, Scope, Step, Trial,
};
pub use service::{
    Breaker, HashTable, HealthCheck, HealthStatus, LoadBalancingPolicy, Protocol, RequestKey,
    ServiceInstance, TrafficPolicy,
};
pub use timeouts::Timeouts;
pub use values::{Address, Labels};
