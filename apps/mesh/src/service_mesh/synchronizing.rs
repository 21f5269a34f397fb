//! Brings the data plane up to date with the registry.

use alloc::vec::Vec;

use base::{Duration, Instant};

use super::directing::Limits;
use super::hosts::Slot;
use super::{Event, Output, ServiceMesh};
use crate::balancer;
use crate::config::{Address, InstanceKey, LoadBalancingPolicy, Name, TrafficPolicy};

/// This many names are updated at a time, so that a large manifest does not delay heartbeats.
const NAMES_AT_ONCE_MAX: u32 = 8;
/// The time that other work gets between two batches of names.
const PAUSE: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Synchronizer {
    /// Whether the registry may have changed.
    pub(super) is_behind: bool,
    /// The data plane has all changes up to this version.
    pub(super) version: u64,
    resume_at: Instant,
}

impl Synchronizer {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.is_behind.then_some(self.resume_at)
    }
}

impl ServiceMesh {
    pub(super) fn synchronize(&mut self, now: Instant) {
        if self.synchronizer.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        self.update_some(now);
        if core::mem::take(&mut self.resolutions.have_names_changed) {
            self.outputs.push_back(Output::NamesChanged);
        }
    }

    fn update_some(&mut self, now: Instant) {
        for _ in 0..NAMES_AT_ONCE_MAX {
            let Some(name) = self.registry.poll_changed() else {
                self.synchronizer.is_behind = false;
                if self.resolutions.wait_until.is_some() {
                    return;
                }
                self.synchronizer.version = self.registry.version();
                self.outdate_shards();
                return self.outputs.push_back(Output::Synchronized);
            };
            self.update(&name, now);
        }
        self.synchronizer.resume_at = now + PAUSE;
    }

    pub(super) fn update(&mut self, name: &Name, now: Instant) {
        self.outdate_name(name);
        let registry = &self.registry;
        let text = name.as_str();
        let service = registry.service(text);
        let route = registry.route(text);
        let release = registry.release(text);
        let default = TrafficPolicy::default();
        let policy = service.map_or(&default, |service| &service.policy);
        let instances = service.map_or(&[][..], |service| &service.instances);
        let slot = self.hosts.find_or_insert(name, self.prng.next_u64());
        let host = &mut self.hosts[slot];
        host.callers = (!policy.callers.is_empty()).then(|| policy.callers.clone().into());
        host.callee = super::callee_for(name, policy);
        host.terminates_tls =
            policy.terminate_tls || route.is_some_and(|it| it.table.terminate_tls);
        let (instances, is_awaited) = &self.resolutions.update(name, instances, now);
        host.awaits_names = *is_awaited && !host.balancer.is_unused();
        if host.awaits_names {
            // The instances so far serve until the answer makes the name change again.
            return;
        }
        let is_gone = |address: &Address| {
            *address != Address::UNRESOLVED
                && instances.iter().all(|it| it.instance.address.fixed() != Some(*address))
        };
        let gone: Vec<_> =
            host.balancer.endpoints(now).map(|it| it.address).filter(is_gone).collect();
        host.balancer.update(&self.locality, policy, instances, now);
        host.router.update(self.locality.node, route.map(|route| &route.table), release, now);
        let is_hashed = policy.balancing == LoadBalancingPolicy::ConsistentHash;
        host.protocol = service.map(|service| service.policy.protocol);
        host.hash_key = is_hashed.then(|| policy.hash_key.clone());
        host.limits = Limits::of(policy);
        host.has_table = route.is_some();
        host.is_public = route.is_some_and(|it| it.table.public);
        host.allows_http = route.is_some_and(|it| it.table.allow_http);
        host.is_registered = service.is_some() || route.is_some() || release.is_some();
        let is_original = self.journal.is_none();
        if is_original {
            self.detector.update(name, &policy.check, instances, now);
            self.leases.handle_change(now, name, registry);
            self.canaries.update(name, release, now);
        }
        self.outputs.extend(gone.into_iter().map(Output::Disconnect));
        self.collect_events(slot, now);
        self.hosts.remove_if_unused(slot);
        if is_original && self.federation.update(name, self.registry.region(text), now) {
            self.outdate_regions();
            self.forget_remote_hosts();
        }
    }

    /// Passes on what a balancer has to tell.
    pub(super) fn collect_events(&mut self, slot: Slot, now: Instant) {
        while let Some(event) = self.hosts[slot].balancer.poll_event() {
            let event = match event {
                balancer::Event::Breaker { key, reason } => {
                    self.id_of(slot, key, now).map(|id| Event::Breaker(id, reason))
                }
                balancer::Event::PanicStarted => Some(Event::PanicStarted),
                balancer::Event::PanicEnded => Some(Event::PanicEnded),
            };
            let name = self.hosts[slot].name.clone();
            self.outdate_name(&name);
            self.outputs.extend(event.map(|event| Output::Event(name, event)));
        }
    }

    pub(super) fn id_of(&self, slot: Slot, key: InstanceKey, now: Instant) -> Option<Name> {
        self.hosts[slot].balancer.endpoints(now).find(|it| it.key == key).map(|it| it.id.clone())
    }
}
