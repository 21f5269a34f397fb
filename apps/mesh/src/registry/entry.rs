//! What the registry knows about one name: a service, a route table, a canary release and a region, each
//! optional.
//!
//! Settings are kept with their compact JSON, so that saving them is a copy and their size is known.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::{Region, Registered, Release, RouteTable, TrafficPolicy};

/// Identifies one registration of an instance with a TTL. Each registration through the log starts a new
/// lease, so the expiry of an earlier one cannot remove the instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LeaseId(pub(super) u32);

/// A service in the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Service {
    /// Its settings.
    pub policy: Arc<TrafficPolicy>,
    /// Its instances, in the order of their IDs.
    pub instances: Vec<Registered>,
    /// The version of the registry in which the policy or an instance last changed.
    pub version: u64,
    pub(super) policy_json: Arc<str>,
    /// The lease of each instance, at the same index. It ends with the last lease, so most are empty.
    pub(super) leases: Vec<Option<LeaseId>>,
}

impl Service {
    pub(super) fn new(version: u64) -> Service {
        Service {
            policy: Arc::default(),
            instances: Vec::new(),
            version,
            policy_json: "{}".into(),
            leases: Vec::new(),
        }
    }

    /// The instance with this ID.
    pub fn instance(&self, id: &str) -> Option<&Registered> {
        self.position(id).ok().map(|index| &self.instances[index])
    }

    pub(super) fn position(&self, id: &str) -> Result<usize, usize> {
        self.instances.binary_search_by(|registered| registered.id.as_str().cmp(id))
    }

    /// Adds an instance, or replaces the one with its ID.
    pub(super) fn put(&mut self, registered: Registered, lease: Option<LeaseId>) {
        self.leases.resize(self.instances.len(), None);
        match self.position(registered.id.as_str()) {
            Ok(index) => {
                self.instances[index] = registered;
                self.leases[index] = lease;
            }
            Err(index) => {
                self.instances.insert(index, registered);
                self.leases.insert(index, lease);
            }
        }
    }

    pub(super) fn remove(&mut self, index: usize) {
        self.instances.remove(index);
        if index < self.leases.len() {
            self.leases.remove(index);
        }
    }

    /// Frees spare capacity.
    pub(super) fn shrink(&mut self) {
        self.leases
            .truncate(self.leases.iter().rposition(Option::is_some).map_or(0, |last| last + 1));
        self.leases.shrink_to_fit();
        self.instances.shrink_to_fit();
    }

    /// The instances with their leases.
    pub(super) fn leased(&self) -> impl Iterator<Item = (&Registered, Option<LeaseId>)> {
        self.instances.iter().zip(self.leases.iter().copied().chain(core::iter::repeat(None)))
    }
}

/// A route table in the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The table.
    pub table: Arc<RouteTable>,
    /// The version of the registry in which it last changed.
    pub version: u64,
    pub(super) json: Arc<str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StoredRelease {
    pub(super) release: Release,
    pub(super) canary_json: Arc<str>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Entry {
    pub(super) service: Option<Box<Service>>,
    pub(super) route: Option<Route>,
    pub(super) release: Option<Box<StoredRelease>>,
    pub(super) region: Option<Arc<Region>>,
}

impl Entry {
    pub(super) const EMPTY: Entry =
        Entry { service: None, route: None, release: None, region: None };

    pub(super) fn is_empty(&self) -> bool {
        self.service.is_none()
            && self.route.is_none()
            && self.release.is_none()
            && self.region.is_none()
    }

    pub(super) fn port(&self) -> Option<u16> {
        self.service.as_ref()?.policy.port
    }

    pub(super) fn policy(&self) -> Option<&TrafficPolicy> {
        self.service.as_ref().map(|service| &*service.policy)
    }

    pub(super) fn instances(&self) -> &[Registered] {
        self.service.as_ref().map_or(&[], |service| &service.instances)
    }

    pub(super) fn instance(&self, id: &str) -> Option<&Registered> {
        self.service.as_ref()?.instance(id)
    }

    pub(super) fn table(&self) -> Option<&RouteTable> {
        self.route.as_ref().map(|route| &*route.table)
    }

    pub(super) fn region(&self) -> Option<&Region> {
        self.region.as_deref()
    }

    pub(super) fn release(&self) -> Option<&Release> {
        self.release.as_ref().map(|stored| &stored.release)
    }
}
