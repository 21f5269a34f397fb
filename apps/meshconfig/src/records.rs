//! What the registry adds to the things that users register.

use alloc::string::String;

use base::codec::record;

use crate::{Canary, Name, Phase, ServiceInstance};

/// Identifies an instance among those of all services, on all nodes. An instance that is registered anew, or
/// changes its address, gets a new key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InstanceKey(pub u32);

record!(InstanceKey(number));

/// An instance in the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registered {
    /// Its key.
    pub key: InstanceKey,
    /// Its ID within its service.
    pub id: Name,
    /// What was registered.
    pub instance: ServiceInstance,
}

/// A canary release in the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Release {
    /// The version of the registry in which it was started.
    pub started: u64,
    /// What was asked for.
    pub canary: Canary,
    /// How far it has come.
    pub phase: Phase,
    /// The evidence for its last change of phase, as a sentence of at most 200 bytes.
    pub reason: String,
}
