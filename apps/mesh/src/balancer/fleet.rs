//! The instances of a service, and the settings by which they are chosen.

use alloc::vec::Vec;
use core::ops::Index;

use base::limits::MESH_SERVICE_INSTANCES_MAX;
use base::{Duration, Instant, NodeId};

use super::attempt::Lease;
use super::endpoint::{Distance, Endpoint};
use super::set::Set;
use crate::config::{
    Breaker, HashTable, HealthStatus, InstanceKey, Labels, LoadBalancingPolicy, Name, Registered,
    ServiceInstance, TrafficPolicy,
};

/// Slow start raises a weight in so many steps. Effective weights are multiplied by it, to stay integers.
pub(super) const RAMP_STEPS: u32 = 20;

/// The step at which slow start begins: a tenth.
const RAMP_FLOOR: u32 = RAMP_STEPS / 10;

/// Where a node is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Locality {
    /// The node. It determines its subset.
    pub node: NodeId,
    /// Its region.
    pub region: Option<Name>,
    /// Its zone.
    pub zone: Option<Name>,
}

/// The part of a [`TrafficPolicy`] that concerns the balancer.
#[derive(Debug)]
pub(super) struct Settings {
    pub balancing: LoadBalancingPolicy,
    pub hash_table: HashTable,
    pub hash_load_percent: u16,
    pub slow_start_ms: u32,
    pub panic_percent: u8,
    pub subset_size: u16,
    pub requests_max: u32,
    pub is_checked: bool,
    pub breaker: Breaker,
}

impl Settings {
    fn new(policy: &TrafficPolicy) -> Settings {
        // Consistent hashing must not depend on what differs between nodes.
        let is_hashed = policy.balancing == LoadBalancingPolicy::ConsistentHash;
        Settings {
            balancing: policy.balancing,
            hash_table: policy.hash_table,
            hash_load_percent: policy.hash_load_percent,
            slow_start_ms: if is_hashed { 0 } else { policy.slow_start_ms },
            panic_percent: policy.panic_percent,
            subset_size: if is_hashed { 0 } else { policy.subset_size },
            requests_max: policy.requests_max,
            is_checked: policy.check.enabled,
            breaker: policy.breaker.clone(),
        }
    }

    pub fn is_hashed(&self) -> bool {
        self.balancing == LoadBalancingPolicy::ConsistentHash
    }
}

#[derive(Debug)]
#[repr(C)]
pub(super) struct Fleet {
    /// In the order of their IDs, so that an index means the same on all nodes.
    pub endpoints: Vec<Endpoint>,
    /// Instances that are no longer registered, and still have attempts in progress.
    pub removed: Vec<Endpoint>,
    pub settings: Settings,
    /// `None` before the first update.
    pub node: Option<NodeId>,
    /// The instances in slow start, and since when.
    warming: Vec<(InstanceKey, Instant)>,
}

impl Index<u8> for Fleet {
    type Output = Endpoint;

    fn index(&self, index: u8) -> &Endpoint {
        &self.endpoints[usize::from(index)]
    }
}

impl Fleet {
    pub fn new() -> Fleet {
        Fleet {
            settings: Settings::new(&TrafficPolicy::default()),
            node: None,
            endpoints: Vec::new(),
            removed: Vec::new(),
            warming: Vec::new(),
        }
    }

    pub fn update(
        &mut self,
        locality: &Locality,
        policy: &TrafficPolicy,
        instances: &[&Registered],
        now: Instant,
    ) {
        let have_checks_ended = self.settings.is_checked && !policy.check.enabled;
        self.settings = Settings::new(policy);
        let is_first = self.node.replace(locality.node).is_none();
        let mut old = core::mem::replace(&mut self.endpoints, Vec::with_capacity(instances.len()));
        old.append(&mut self.removed);
        for registered in instances {
            let distance = self.distance(locality, &registered.instance);
            let mut endpoint = Endpoint::new(registered, distance, now);
            let known = old.iter().position(|old| old.key == endpoint.key);
            if !is_first && known.is_none_or(|known| old[known].weight == 0) {
                self.start_warming(endpoint.key, now);
            }
            if let Some(known) = known {
                endpoint = endpoint.inherit(old.swap_remove(known));
            }
            if have_checks_ended {
                endpoint.health = HealthStatus::Healthy;
            }
            self.endpoints.push(endpoint);
        }
        self.removed = old;
        self.forget_drained();
        self.warming.retain(|&(key, _)| self.endpoints.iter().any(|endpoint| endpoint.key == key));
    }

    /// Forgets the removed instances whose attempts have ended.
    #[cold]
    pub fn forget_drained(&mut self) {
        self.removed.retain(|endpoint| endpoint.in_progress > 0);
        self.removed.shrink_to_fit();
    }

    fn distance(&self, locality: &Locality, instance: &ServiceInstance) -> Distance {
        let is_in_zone = instance.zone.is_some() && instance.zone == locality.zone;
        match (&locality.region, &instance.region) {
            (Some(own), Some(other)) if own != other => Distance::Elsewhere,
            _ if is_in_zone && !self.settings.is_hashed() => Distance::Zone,
            _ => Distance::Region,
        }
    }

    pub fn indices(&self) -> impl Iterator<Item = u8> + use<> {
        (0..self.endpoints.len()).map(|index| index as u8)
    }

    /// The instances with a weight that have this metadata.
    pub fn matching(&self, include: &Labels, exclude: &Labels) -> Set {
        let matches = |&index: &u8| {
            let Endpoint { weight, metadata, .. } = &self[index];
            *weight > 0
                && metadata.includes(include)
                && (exclude.is_empty() || !metadata.includes(exclude))
        };
        self.indices().filter(matches).collect()
    }

    /// Whether too few of these instances are available.
    pub fn is_in_panic(&self, instances: &Set) -> bool {
        let available = instances.filter(&|index| self[index].is_available()).len();
        let wanted = instances.len() * u32::from(self.settings.panic_percent.min(100));
        !instances.is_empty() && (available == 0 || available * 100 < wanted)
    }

    /// The time until the trial of an instance. There is none while the checks say that it would fail.
    pub fn trial_in(&self, index: u8, now: Instant) -> Option<Duration> {
        let endpoint = &self[index];
        let wait = endpoint.breaker.trial_in(&self.settings.breaker, now);
        wait.filter(|_| endpoint.health != HealthStatus::Unhealthy)
    }

    /// The instance of a lease, even if it was removed, and the rules for its breaker.
    #[inline]
    pub fn find(&mut self, lease: &Lease) -> Option<(&mut Endpoint, &Breaker)> {
        let is_leased = |endpoint: &Endpoint| endpoint.key == lease.key;
        let endpoint = if self.endpoints.get(usize::from(lease.index)).is_some_and(is_leased) {
            &mut self.endpoints[usize::from(lease.index)]
        } else {
            self.endpoints
                .iter_mut()
                .chain(&mut self.removed)
                .find(|endpoint| is_leased(endpoint))?
        };
        Some((endpoint, &self.settings.breaker))
    }

    pub fn start_warming(&mut self, key: InstanceKey, now: Instant) {
        if self.settings.slow_start_ms > 0 {
            self.warming.retain(|&(other, _)| other != key);
            self.warming.push((key, now));
        }
    }

    /// Forgets the slow starts that are over.
    pub fn end_warming(&mut self, now: Instant) {
        let span = Duration::from_millis(self.settings.slow_start_ms.into());
        self.warming.retain(|&(_, since)| now.since(since) < span);
        self.warming.shrink_to_fit();
    }

    /// When an effective weight may have changed.
    pub fn next_ramp_step(&self, now: Instant) -> Option<Instant> {
        let step_ms = self.settings.slow_start_ms.div_ceil(RAMP_STEPS);
        (!self.warming.is_empty()).then(|| now + Duration::from_millis(step_ms.into()))
    }

    /// How many of [`RAMP_STEPS`] parts of its weight an instance has.
    pub fn ramp(&self, index: u8, now: Instant) -> u32 {
        let warming = self.warming.iter().find(|&&(key, _)| key == self[index].key);
        let Some(&(_, since)) = warming else { return RAMP_STEPS };
        let progress = now.since(since).as_millis() * u64::from(RAMP_STEPS);
        let step = progress.checked_div(self.settings.slow_start_ms.into()).unwrap_or(u64::MAX);
        step.clamp(RAMP_FLOOR.into(), RAMP_STEPS.into()) as u32
    }

    /// The weight that the policy uses, times [`RAMP_STEPS`].
    pub fn effective_weight(&self, index: u8, now: Instant) -> u32 {
        let weight = match self.settings.balancing {
            LoadBalancingPolicy::RoundRobin => self[index].weight.min(1),
            _ => self[index].weight,
        };
        u32::from(weight) * self.ramp(index, now)
    }

    pub fn heap_bytes(&self) -> usize {
        (self.endpoints.capacity() + self.removed.capacity()) * size_of::<Endpoint>()
            + self.warming.capacity() * size_of::<(InstanceKey, Instant)>()
    }
}

/// The instances in the order of their IDs, without repeated keys and within the limit.
pub(super) fn in_order(instances: &[Registered]) -> Vec<&Registered> {
    let mut sorted: Vec<&Registered> = Vec::new();
    for registered in instances.iter().take(MESH_SERVICE_INSTANCES_MAX) {
        if sorted.iter().all(|other| other.key != registered.key) {
            sorted.insert(sorted.partition_point(|other| other.id < registered.id), registered);
        }
    }
    sorted
}
