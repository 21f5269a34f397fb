//! Stages the changes of one command, so that it takes effect as a whole or not at all.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::limits::{MESH_ITEM_MAX_BYTES, MESH_SERVICE_INSTANCES_MAX};

use super::entry::{Entry, StoredRelease};
use super::state::Counters;
use super::usage::Usage;
use super::{Effect, LeaseId, Prune, Refusal, RefusalKind, Registry, Route, Service};
use crate::config::{
    Canary, ConfigError, InstanceKey, Manifest, Name, Phase, Region, Registered, Release,
    RouteTable, ServiceInstance, TrafficPolicy,
};
use crate::federation::Token;

/// Changed copies of some entries of a registry. Its methods take valid settings.
pub(super) struct Edit<'a> {
    base: &'a Registry,
    /// An empty entry stands for one that is deleted.
    pub(super) staged: BTreeMap<Name, Entry>,
    pub(super) counters: Counters,
    pub(super) token: Option<Token>,
}

impl<'a> Edit<'a> {
    pub(super) fn new(base: &'a Registry) -> Edit<'a> {
        Edit { base, staged: BTreeMap::new(), counters: base.counters, token: base.token }
    }

    /// The entry as it is with the changes so far.
    pub(super) fn entry(&self, name: &Name) -> &Entry {
        self.staged.get(name.as_str()).unwrap_or_else(|| self.base.entry(name.as_str()))
    }

    fn stage(&mut self, name: &Name) -> &mut Entry {
        self.staged.entry(name.clone()).or_insert_with(|| self.base.entry(name.as_str()).clone())
    }

    /// Moves on to the next version, which all changes of the edit share.
    fn change(&mut self, name: &Name) -> (&mut Entry, u64) {
        let version = self.base.version().saturating_add(1);
        self.counters.version = version;
        (self.stage(name), version)
    }

    fn change_service(&mut self, name: &Name) -> &mut Service {
        let (entry, version) = self.change(name);
        let service = entry.service.get_or_insert_with(|| Box::new(Service::new(version)));
        service.version = version;
        service
    }

    pub(super) fn put_service(&mut self, name: &Name, policy: &TrafficPolicy) -> Effect {
        let effect = effect_of_put(self.entry(name).policy().map(|old| old == policy));
        if effect != Effect::Unchanged {
            let service = self.change_service(name);
            service.policy = Arc::new(policy.clone());
            service.policy_json = policy.to_json().into();
        }
        effect
    }

    pub(super) fn delete_service(&mut self, name: &Name) -> Effect {
        if self.entry(name).service.is_none() {
            return Effect::Unchanged;
        }
        self.change(name).0.service = None;
        Effect::Deleted
    }

    pub(super) fn delete_unused_service(&mut self, name: &Name) -> Effect {
        let is_used =
            |it: &Service| !it.instances.is_empty() || *it.policy != TrafficPolicy::default();
        if self.entry(name).service.as_deref().is_some_and(is_used) {
            return Effect::Unchanged;
        }
        self.delete_service(name)
    }

    pub(super) fn put_instance(
        &mut self,
        name: &Name,
        id: &Name,
        instance: &ServiceInstance,
    ) -> Result<Effect, Refusal> {
        let old = self.entry(name).instance(id.as_str());
        let effect = effect_of_put(old.map(|old| old.instance == *instance));
        let key = match old.filter(|old| old.instance.address == instance.address) {
            Some(old) => old.key,
            None => InstanceKey(take_number(&mut self.counters.keys)?),
        };
        let lease =
            instance.ttl_seconds.map(|_| take_number(&mut self.counters.leases)).transpose()?;
        let service = match (effect, lease) {
            (Effect::Unchanged, None) => return Ok(effect),
            // Only the lease is new, which is no reason to wake those who watch versions.
            (Effect::Unchanged, Some(_)) => self.stage(name).service.as_deref_mut(),
            _ => Some(self.change_service(name)),
        };
        if let Some(service) = service {
            service.put(
                Registered { key, id: id.clone(), instance: instance.clone() },
                lease.map(LeaseId),
            );
        }
        Ok(effect)
    }

    pub(super) fn delete_instance(&mut self, name: &Name, id: &Name) -> Effect {
        let position =
            self.entry(name).service.as_ref().map(|service| service.position(id.as_str()));
        let Some(Ok(index)) = position else { return Effect::Unchanged };
        self.change_service(name).remove(index);
        Effect::Deleted
    }

    pub(super) fn expire(&mut self, leases: &[LeaseId]) -> Effect {
        let mut sorted: Vec<u32> = leases.iter().map(|lease| lease.0).collect();
        sorted.sort_unstable();
        let mut effect = Effect::Unchanged;
        for (name, service) in self.base.services() {
            for (registered, lease) in service.leased() {
                if lease.is_some_and(|lease| sorted.binary_search(&lease.0).is_ok()) {
                    effect = self.delete_instance(name, &registered.id);
                }
            }
        }
        effect
    }

    pub(super) fn put_route(&mut self, name: &Name, table: &RouteTable) -> Effect {
        let effect = effect_of_put(self.entry(name).table().map(|old| old == table));
        if effect != Effect::Unchanged {
            let (entry, version) = self.change(name);
            entry.route = Some(Route {
                table: Arc::new(table.clone()),
                version,
                json: table.to_json().into(),
            });
        }
        effect
    }

    pub(super) fn delete_route(&mut self, name: &Name) -> Effect {
        if self.entry(name).route.is_none() {
            return Effect::Unchanged;
        }
        self.change(name).0.route = None;
        Effect::Deleted
    }

    pub(super) fn put_region(&mut self, name: &Name, region: &Region) -> Effect {
        let effect = effect_of_put(self.entry(name).region().map(|old| old == region));
        if effect != Effect::Unchanged {
            self.change(name).0.region = Some(Arc::new(region.clone()));
        }
        effect
    }

    pub(super) fn delete_region(&mut self, name: &Name) -> Effect {
        if self.entry(name).region.is_none() {
            return Effect::Unchanged;
        }
        self.change(name).0.region = None;
        Effect::Deleted
    }

    /// Operators see no change, so a manifest that was compared just before still has the right version.
    pub(super) fn set_token(&mut self, token: Token) -> Effect {
        self.token.get_or_insert(token);
        Effect::Unchanged
    }

    pub(super) fn start_canary(
        &mut self,
        name: &Name,
        canary: &Canary,
    ) -> Result<Effect, ConfigError> {
        let is_running =
            |old: &Release| old.canary == *canary && matches!(old.phase, Phase::Step(_));
        let effect = effect_of_put(self.entry(name).release().map(is_running));
        if effect != Effect::Unchanged {
            canary.validate_baseline(name, self.entry(name).table())?;
            let (entry, started) = self.change(name);
            let release = Release {
                started,
                canary: canary.clone(),
                phase: Phase::Step(0),
                reason: String::new(),
            };
            entry.release =
                Some(Box::new(StoredRelease { release, canary_json: canary.to_json().into() }));
        }
        Ok(effect)
    }

    pub(super) fn delete_canary(&mut self, name: &Name) -> Effect {
        if self.entry(name).release.is_none() {
            return Effect::Unchanged;
        }
        self.change(name).0.release = None;
        Effect::Deleted
    }

    pub(super) fn advance_canary(
        &mut self,
        name: &Name,
        started: u64,
        from: Phase,
        to: Phase,
        reason: String,
    ) -> Result<Effect, Refusal> {
        let release =
            self.entry(name).release().filter(|old| (old.started, old.phase) == (started, from));
        let Some(release) = release else {
            return Err(Refusal::new(
                RefusalKind::Conflict,
                "",
                "the canary is no longer in that phase",
            ));
        };
        let is_forward = match (from, to) {
            (Phase::Step(from), Phase::Step(to)) => {
                from < to && usize::from(to) < release.canary.steps.len()
            }
            (Phase::Step(_), _) | (Phase::Promoted, Phase::RolledBack) => true,
            _ => false,
        };
        if !is_forward {
            return Err(Refusal::new(
                RefusalKind::Invalid,
                "",
                "the canary cannot move to that phase",
            ));
        }
        if let Some(stored) = &mut self.change(name).0.release {
            stored.release.phase = to;
            stored.release.reason = reason;
        }
        Ok(Effect::Updated)
    }

    pub(super) fn apply_manifest(
        &mut self,
        manifest: &Manifest,
        prune: Prune,
    ) -> Result<Effect, Refusal> {
        if prune == Prune::Yes {
            self.prune(manifest);
        }
        for (name, policy) in &manifest.services {
            self.put_service(name, policy);
        }
        for (name, instances) in &manifest.instances {
            let is_implied = !manifest.services.contains_key(name);
            if is_implied && (prune == Prune::Yes || self.entry(name).service.is_none()) {
                self.put_service(name, &TrafficPolicy::default());
            }
            for (id, instance) in instances {
                self.put_instance(name, id, instance)?;
            }
        }
        for (name, table) in &manifest.routes {
            self.put_route(name, table);
        }
        for (name, region) in &manifest.regions {
            self.put_region(name, region);
        }
        for (name, canary) in &manifest.canaries {
            if self.entry(name).release().is_none_or(|old| old.canary != *canary) {
                self.start_canary(name, canary)
                    .map_err(|error| error.within(&format!("canaries.{name}")))?;
            }
        }
        Ok(if self.counters.version == self.base.version() {
            Effect::Unchanged
        } else {
            Effect::Updated
        })
    }

    fn prune(&mut self, manifest: &Manifest) {
        for (name, entry) in &self.base.entries {
            let listed = manifest.instances.get(name.as_str());
            for Registered { id, instance, .. } in entry.instances() {
                if instance.ttl_seconds.is_none() && listed.is_none_or(|ids| !ids.contains_key(id))
                {
                    self.delete_instance(name, id);
                }
            }
            let is_named = listed.is_some() || manifest.services.contains_key(name);
            if !is_named && self.entry(name).instances().is_empty() {
                self.delete_service(name);
            }
            if !manifest.routes.contains_key(name) {
                self.delete_route(name);
            }
            if !manifest.regions.contains_key(name) {
                self.delete_region(name);
            }
            if !manifest.canaries.contains_key(name) {
                self.delete_canary(name);
            }
        }
    }

    /// Checks the state that the edit leads to, and returns its usage. Only the end counts, so a manifest may
    /// swap two ports or replace the contents of a full registry.
    pub(super) fn check(&self) -> Result<Usage, Refusal> {
        let mut usage = self.base.usage;
        for (name, entry) in &self.staged {
            check_sizes(name, entry)?;
            self.check_port(name, entry)?;
            usage =
                usage + Usage::of(name, entry) - Usage::of(name, self.base.entry(name.as_str()));
        }
        usage.check_limits()?;
        Ok(usage)
    }

    fn check_port(&self, name: &Name, entry: &Entry) -> Result<(), Refusal> {
        let is_new = entry.port() != self.base.entry(name.as_str()).port();
        let Some(port) = entry.port().filter(|_| is_new) else { return Ok(()) };
        for (other, candidate) in self.base.entries.iter().chain(self.staged.iter()) {
            if candidate.port() == Some(port)
                && other != name
                && self.entry(other).port() == Some(port)
            {
                let problem =
                    format!("{name} and {other} cannot both have the port {port}; choose another");
                return Err(Refusal::new(RefusalKind::Conflict, "port", &problem));
            }
        }
        Ok(())
    }
}

fn check_sizes(name: &Name, entry: &Entry) -> Result<(), Refusal> {
    let problem = if entry.instances().len() > MESH_SERVICE_INSTANCES_MAX {
        format!("{name} can have at most {MESH_SERVICE_INSTANCES_MAX} instances; delete some first")
    } else if entry.route.as_ref().is_some_and(|route| route.json.len() > MESH_ITEM_MAX_BYTES) {
        format!("the route table of {name} can have at most {MESH_ITEM_MAX_BYTES} bytes of JSON")
    } else {
        return Ok(());
    };
    Err(Refusal::new(RefusalKind::Full, "", &problem))
}

/// The effect of a put, given whether the old value, if there is one, equals the new one.
fn effect_of_put(old_is_equal: Option<bool>) -> Effect {
    match old_is_equal {
        None => Effect::Created,
        Some(true) => Effect::Unchanged,
        Some(false) => Effect::Updated,
    }
}

/// Takes a number that has never been used.
fn take_number(counter: &mut u32) -> Result<u32, Refusal> {
    let exhausted =
        || Refusal::new(RefusalKind::Full, "", "the cluster has used up its 2^32 registrations");
    let next = counter.checked_add(1).ok_or_else(exhausted)?;
    Ok(core::mem::replace(counter, next))
}
