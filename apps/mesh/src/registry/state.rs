//! The state of the registry: reading it, and applying commands to it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;

use super::edit::Edit;
use super::entry::{Entry, StoredRelease};
use super::interner::Interner;
use super::usage::{Resource, SHARED_OVERHEAD_BYTES, Usage};
use super::{Applied, Command, Effect, LeaseId, Refusal, RefusalKind, Route, Service};
use crate::config::{Manifest, Name, Region, Registered, Release, ServiceInstance};
use crate::federation::Token;

/// The replicated numbers that only grow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counters {
    pub(super) version: u64,
    /// The number of instance keys that have been handed out.
    pub(super) keys: u32,
    /// The number of leases that have been handed out.
    pub(super) leases: u32,
}

/// An entry on its way to a shard.
pub(crate) struct SharedEntry(Entry);

/// All services, instances, route tables and canary releases. Every node has a copy.
#[derive(Debug, Default)]
pub struct Registry {
    pub(super) entries: BTreeMap<Name, Entry>,
    pub(super) counters: Counters,
    pub(super) token: Option<Token>,
    pub(super) usage: Usage,
    pub(super) interner: Interner,
    pub(super) changed: BTreeSet<Name>,
}

impl Registry {
    /// An empty registry, at version 0.
    pub fn new() -> Registry {
        Registry::default()
    }

    /// The number of commands that have changed it.
    pub fn version(&self) -> u64 {
        self.counters.version
    }

    pub(super) fn entry(&self, name: &str) -> &Entry {
        self.entries.get(name).unwrap_or(const { &Entry::EMPTY })
    }

    /// The services, in the order of their names.
    pub fn services(&self) -> impl Iterator<Item = (&Name, &Service)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name, entry.service.as_deref()?)))
    }

    /// The service with this name.
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.entry(name).service.as_deref()
    }

    /// The TCP service with this port.
    pub fn service_on_port(&self, port: u16) -> Option<(&Name, &Service)> {
        self.services().find(|(_, service)| service.policy.port == Some(port))
    }

    /// The number of instances of all services.
    pub fn instance_count(&self) -> usize {
        self.usage.get(Resource::Instances)
    }

    /// Whether any of them has a DNS name.
    pub fn has_dns_names(&self) -> bool {
        self.usage.get(Resource::NamedInstances) > 0
    }

    /// The route tables, in the order of their names.
    pub fn routes(&self) -> impl Iterator<Item = (&Name, &Route)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name, entry.route.as_ref()?)))
    }

    /// The route table for this host name.
    pub fn route(&self, name: &str) -> Option<&Route> {
        self.entry(name).route.as_ref()
    }

    /// The canary releases, in the order of their names.
    pub fn releases(&self) -> impl Iterator<Item = (&Name, &Release)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name, entry.release()?)))
    }

    /// The canary release for this host name.
    pub fn release(&self, name: &str) -> Option<&Release> {
        self.entry(name).release()
    }

    /// The other regions, in the order of their names.
    pub fn regions(&self) -> impl Iterator<Item = (&Name, &Region)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name, entry.region()?)))
    }

    /// The other region with this name.
    pub fn region(&self, name: &str) -> Option<&Region> {
        self.entry(name).region()
    }

    /// The secret by which other regions recognise this one. There is none without other regions.
    pub fn token(&self) -> Option<Token> {
        self.token
    }

    /// Forgets that secret, which must not get into a backup. The leader then proposes another one.
    pub fn forget_token(&mut self) {
        self.token = None;
    }

    /// The lease to renew in place of this registration, if the instance has a TTL and is registered with
    /// exactly these settings.
    pub fn renewable(
        &self,
        service: &str,
        id: &str,
        instance: &ServiceInstance,
    ) -> Option<LeaseId> {
        let service = self.service(service)?;
        let index = service.position(id).ok()?;
        service.leases.get(index)?.filter(|_| service.instances[index].instance == *instance)
    }

    /// Takes a name whose service, leases, route table, release or region has changed or vanished. Each name
    /// is remembered once, so call this until it returns `None` after commands and after a restore.
    pub fn poll_changed(&mut self) -> Option<Name> {
        self.changed.pop_last()
    }

    /// Lets [`Registry::poll_changed`] return a name again.
    pub(crate) fn mark_changed(&mut self, name: &Name) {
        self.changed.insert(name.clone());
    }

    /// All that is known about a name, for the registry of a shard.
    pub(crate) fn share(&self, name: &Name) -> SharedEntry {
        SharedEntry(self.entry(name.as_str()).clone())
    }

    /// Replaces what the registry of a shard knows about a name. Its own version only counts such calls.
    pub(crate) fn follow(&mut self, name: &Name, SharedEntry(entry): SharedEntry) {
        if *self.entry(name.as_str()) == entry {
            return;
        }
        self.counters.version += 1;
        match entry.is_empty() {
            true => self.entries.remove(name),
            false => self.entries.insert(name.clone(), entry),
        };
    }

    /// Replaces the token of the registry of a shard.
    pub(crate) fn follow_token(&mut self, token: Option<Token>) {
        self.token = token;
    }

    /// Executes an encoded [`Command`]. The bytes can be anything.
    ///
    /// # Errors
    /// Why it was refused.
    pub fn apply(&mut self, command: &[u8]) -> Result<Applied, Refusal> {
        let mut edit = Edit::new(self);
        let applied = self.stage(&mut edit, Command::decode(command)?)?;
        let usage = edit.check()?;
        let Edit { mut staged, counters, token, .. } = edit;
        self.counters = counters;
        self.usage = usage;
        self.token = token.filter(|_| usage.get(Resource::Regions) > 0);
        while let Some((name, mut entry)) = staged.pop_last() {
            if entry.is_empty() {
                self.entries.remove(name.as_str());
            } else {
                self.interner.compact(&mut entry);
                self.entries.insert(name.clone(), entry);
            }
            self.changed.insert(name);
        }
        Ok(applied)
    }

    fn stage(&self, edit: &mut Edit<'_>, command: Command) -> Result<Applied, Refusal> {
        let identify = |entry: &Entry, id: &Name| {
            entry.instance(id.as_str()).and_then(|it| Some((it.key, it.instance.address.fixed()?)))
        };
        let mut subject = None;
        let effect: Effect = match command {
            Command::PutService { name, policy } => edit.put_service(&name, &policy),
            Command::DeleteService { name } => edit.delete_service(&name),
            Command::DeleteUnusedService { name } => edit.delete_unused_service(&name),
            Command::PutInstance { service, id, instance } => {
                let effect = edit.put_instance(&service, &id, &instance)?;
                subject = identify(edit.entry(&service), &id);
                effect
            }
            Command::DeleteInstance { service, id } => {
                subject = identify(edit.entry(&service), &id);
                edit.delete_instance(&service, &id)
            }
            Command::PutRoute { name, table } => edit.put_route(&name, &table),
            Command::DeleteRoute { name } => edit.delete_route(&name),
            Command::StartCanary { name, canary } => edit.start_canary(&name, &canary)?,
            Command::DeleteCanary { name } => edit.delete_canary(&name),
            Command::AdvanceCanary { name, started, from, to, reason } => {
                edit.advance_canary(&name, started, from, to, reason)?
            }
            Command::PutRegion { name, region } => edit.put_region(&name, &region),
            Command::DeleteRegion { name } => edit.delete_region(&name),
            Command::SetToken { token } => edit.set_token(token),
            Command::Expire { leases } => edit.expire(&leases),
            Command::ApplyManifest { manifest, prune, expected_version } => {
                expected_version.map_or(Ok(()), |expected| self.check_version(expected))?;
                edit.apply_manifest(&manifest, prune)?
            }
        };
        Ok(Applied { version: edit.counters.version, effect, instance: subject })
    }

    fn check_version(&self, expected: u64) -> Result<(), Refusal> {
        let actual = self.version();
        if actual == expected {
            return Ok(());
        }
        let problem = format!("the registry is at version {actual}, not {expected}; compare again");
        Err(Refusal::new(RefusalKind::Conflict, "", &problem))
    }

    /// The contents as a manifest, which changes nothing if it is applied, even with pruning. Instances with
    /// a TTL are left out: they register themselves, and a file should not bring them back.
    pub fn to_manifest(&self) -> Manifest {
        let mut manifest = Manifest::default();
        for (name, entry) in &self.entries {
            if let Some(policy) = entry.policy() {
                manifest.services.insert(name.clone(), policy.clone());
            }
            for Registered { id, instance, .. } in entry.instances() {
                if instance.ttl_seconds.is_none() {
                    let instances = manifest.instances.entry(name.clone()).or_default();
                    instances.insert(id.clone(), instance.clone());
                }
            }
            if let Some(table) = entry.table() {
                manifest.routes.insert(name.clone(), table.clone());
            }
            if let Some(region) = entry.region() {
                manifest.regions.insert(name.clone(), region.clone());
            }
            if let Some(release) = entry.release() {
                manifest.canaries.insert(name.clone(), release.canary.clone());
            }
        }
        manifest
    }

    /// An estimate of its heap memory.
    pub fn memory_bytes(&self) -> usize {
        const TYPICAL_NAME_BYTES: usize = SHARED_OVERHEAD_BYTES + 12;
        const INSTANCE_BYTES: usize =
            size_of::<(Registered, Option<LeaseId>)>() + TYPICAL_NAME_BYTES;
        let settings_bytes = |(_, entry): (_, &Entry)| {
            let service = entry.service.as_ref().map(|service| {
                let policy_bytes =
                    size_of_val(&*service.policy) / Arc::strong_count(&service.policy);
                (size_of::<Service>() + policy_bytes, &service.policy_json)
            });
            let release = entry
                .release
                .as_ref()
                .map(|stored| (size_of::<StoredRelease>(), &stored.canary_json));
            let parts = service.into_iter().chain(release);
            parts.map(|(size, json)| size + SHARED_OVERHEAD_BYTES + 2 * json.len()).sum::<usize>()
        };
        self.entries.len() * (size_of::<(Name, Entry)>() + TYPICAL_NAME_BYTES)
            + self.entries.iter().map(settings_bytes).sum::<usize>()
            + self.instance_count() * INSTANCE_BYTES
            + self.usage.get(Resource::RouteMemory)
            + self.interner.memory_bytes()
    }

    /// Checks the accounting, and everything that a restore checks.
    ///
    /// # Panics
    /// If an invariant is broken.
    pub fn check_invariants(&self) {
        let saved = self.save();
        assert!(saved.len() <= self.saved_bytes(), "the saved size is underestimated");
        let mut copy = Registry::new();
        assert!(copy.restore(&saved).is_ok(), "the saved state is not valid");
        assert!(copy.entries == self.entries, "the saved state differs");
        assert!(copy.usage == self.usage, "the usage has drifted");
    }
}
