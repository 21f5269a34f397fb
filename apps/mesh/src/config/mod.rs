//! What users register: services, instances, routes and canaries, with their JSON form.
//!
//! Fields that are left out have their default, and unknown fields are errors.

mod compact;
mod error;
mod manifest;
mod name_map;
mod parse;
mod records;
mod region;
mod route;
mod service;
mod syntax;
#[cfg(test)]
mod tests;
mod validate_route;
mod validate_service;
mod values;

pub use base::Name;
pub(crate) use compact::compact_field;
pub use compact::to_tree;
pub use error::ConfigError;
pub use manifest::Manifest;
pub use name_map::NameMap;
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
pub use values::{Address, Labels};
