//! The replicated state, without anything that belongs to the nodes of one cluster.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow};
use base::LogIndex;
use bytes::Bytes;
use containers_service::{REPLICA_NETWORK, SCHEDULE};
use crypto::Digest;
use kv::KvMachine;
use kv::machine::{SnapshotPart, States};
use mesh::registry::{Command, Registry};
use mesh_service::REGISTRY;
use node::offline::Replay;
use sched::state::Capacities;
use store::SNAPSHOT_BLOCK_BYTES;

use crate::manifest::{Contents, INDEX_GAP};

/// What the audit trail records about a restore in place.
#[derive(Clone, Debug)]
pub struct Occasion {
    /// The name of the user who restores.
    pub actor: String,
    /// What is restored, in one line.
    pub text: String,
    /// The date, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// The store, the registry of the mesh, and the containers.
#[derive(Debug)]
pub struct State {
    machine: KvMachine,
    /// The saved states of all services.
    states: States,
    registry: Registry,
    schedule: sched::state::State,
    security: security::State,
    /// What was left out, because only the cluster that the state comes from may have it.
    own: Own,
}

/// The credentials and the audit trail of a cluster, with nothing left out.
#[derive(Debug, Default)]
struct Own {
    security: security::State,
    mesh_token: Option<mesh::federation::Token>,
}

impl State {
    pub(crate) fn of(replay: Replay) -> anyhow::Result<State> {
        let (mut machine, mut states) = replay.finish().map_err(anyhow::Error::msg)?;
        machine.forget_sessions();
        machine.forget_history();
        let mut registry = Registry::new();
        let mut schedule = sched::state::State::new(Capacities::NODE);
        let mut security = security::State::default();
        let mut own = Own::default();
        for (id, saved) in &mut states {
            if *id == REGISTRY {
                registry.restore(saved).context("the registry")?;
                own.mesh_token = registry.token();
                registry.forget_token();
                forget_replicas(&mut registry)?;
                *saved = registry.save().into();
            } else if *id == SCHEDULE {
                schedule.restore(saved).context("the containers")?;
                schedule.forget_nodes();
                *saved = schedule.save().into();
            } else if *id == security_service::MACHINE.0 {
                security = security::State::restore(saved).context("the users")?;
                own.security = security.clone();
                // The new cluster has other members, and another ledger.
                security.members = Default::default();
                security.trail.anchor = Default::default();
                *saved = security.save().into();
            }
        }
        Ok(State { machine, states, registry, schedule, security, own })
    }

    /// The store.
    pub fn store(&self) -> &KvMachine {
        &self.machine
    }

    /// The registry of the mesh.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Containers, and the catalogue of images.
    pub fn schedule(&self) -> &sched::state::State {
        &self.schedule
    }

    /// Users, secrets and certificates.
    pub fn security(&self) -> &security::State {
        &self.security
    }

    /// Whether it must only leave the cluster encrypted, and needs its master key to be restored.
    pub fn is_confidential(&self) -> bool {
        let security::State { policy, secrets, certificates, .. } = &self.security;
        policy.is_locked() || !secrets.is_empty() || !certificates.is_empty()
    }

    /// Locks the cluster at this date, in milliseconds since 1970. One that has never had users has no such
    /// state, and is locked by its settings.
    pub(crate) fn lock(&mut self, unix_ms: u64) -> anyhow::Result<()> {
        let found = self
            .states
            .iter_mut()
            .find(|(id, it)| *id == security_service::MACHINE.0 && !it.is_empty());
        if let Some((_, saved)) = found {
            let change =
                security::Change { actor: "restore".into(), action: security::Action::Lock(true) };
            self.security.apply(&change, unix_ms)?;
            *saved = self.security.save().into();
        }
        Ok(())
    }

    fn set_security(&mut self, security: security::State) {
        self.set_saved(security_service::MACHINE.0, security.save());
        self.security = security;
    }

    fn set_saved(&mut self, machine: u16, saved: Vec<u8>) {
        match self.states.iter_mut().find(|(id, _)| *id == machine) {
            Some((_, known)) => *known = saved.into(),
            None => self.states.push((machine, saved.into())),
        }
    }

    /// Drops all that only the master key opens, so that another key will do. Returns what that was, in
    /// words.
    pub(crate) fn forget_master_key(&mut self) -> Vec<String> {
        let mut security = self.security.clone();
        let secrets = security.secrets.drain(..).map(|it| format!("the secret '{}'", it.name));
        let certificates =
            security.certificates.drain(..).map(|it| format!("the certificate '{}'", it.name));
        let account = security.additions.acme.account.take().map(|_| "the ACME account".into());
        let dropped = secrets.chain(certificates).chain(account).collect();
        security.additions.by_address.clear();
        security.authorities = security::Authorities::default();
        self.set_security(security);
        dropped
    }

    /// Makes this the state at `index` of the cluster whose state is `present`. That cluster keeps its
    /// settings, its credentials and its audit trail, which gets a record of the occasion.
    pub(crate) fn succeed(
        &mut self,
        present: &State,
        index: LogIndex,
        occasion: &Occasion,
    ) -> anyhow::Result<()> {
        self.machine.apply_settings(index, present.machine.settings());
        self.machine.forget_history();
        let mut security = present.own.security.clone();
        let Occasion { actor, text, unix_ms } = occasion;
        let is_repeated = present.index().0.is_multiple_of(INDEX_GAP)
            && security.trail.records.last().is_some_and(|last| last.text == *text);
        if !is_repeated {
            security.trail.append(*unix_ms, actor, text.clone());
        }
        self.set_security(security);
        if let Some(token) = present.own.mesh_token {
            let command = Command::SetToken { token }.encode();
            self.registry.apply(&command).map_err(|refusal| anyhow!("{refusal:?}"))?;
            self.set_saved(REGISTRY, self.registry.save());
        }
        Ok(())
    }

    /// The last entry of the log that it includes.
    pub fn index(&self) -> LogIndex {
        self.machine.applied()
    }

    /// The images that have a name or a container, with their names. Uploads in progress were not
    /// acknowledged.
    pub fn images(&self) -> BTreeMap<Digest, Vec<String>> {
        let used = self.schedule.images().iter().filter(|(_, image)| image.users > 0);
        let mut images: BTreeMap<_, _> = used.map(|(digest, _)| (*digest, Vec::new())).collect();
        for (name, entry) in self.schedule.image_names() {
            if let Some(digest) = entry.current {
                images.entry(digest).or_default().push(name.as_str().to_owned());
            }
        }
        images
    }

    /// The memory that the keys and values take in a node, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        self.machine.memory_bytes() as u64
    }

    pub(crate) fn contents(&self) -> Contents {
        let containers = self.schedule.containers().values();
        Contents {
            index: self.index().0,
            keys: self.machine.len() as u64,
            expiring_keys: self.machine.deadlines() as u64,
            memory_bytes: self.memory_bytes(),
            services: self.registry.services().count() as u64,
            instances: self.registry.instance_count() as u64,
            routes: self.registry.routes().count() as u64,
            containers: containers.filter(|container| !container.is_deleted).count() as u64,
        }
    }

    /// Moves on to a later index, as if the entries up to it were empty.
    pub(crate) fn skip_to(&mut self, index: LogIndex) {
        if index > self.index() {
            self.machine.skip(index);
            self.machine.forget_history();
        }
    }

    /// The parts of a snapshot, for a cluster with these encoded members.
    pub(crate) fn snapshot(&mut self, members: &[u8]) -> impl Iterator<Item = Bytes> + use<'_> {
        self.machine.begin_snapshot(members, &self.states);
        std::iter::from_fn(|| match self.machine.snapshot_part(SNAPSHOT_BLOCK_BYTES) {
            SnapshotPart::Bytes(bytes) => Some(bytes),
            SnapshotPart::End | SnapshotPart::Lost => None,
        })
    }
}

/// Removes the instances that stand for replicas of containers. Until their TTL ends, they would get the
/// requests for their successors.
fn forget_replicas(registry: &mut Registry) -> anyhow::Result<()> {
    let mut commands = Vec::new();
    for (name, service) in registry.services() {
        for registered in &service.instances {
            let network =
                registered.instance.address.fixed().map(|it| it.socket().ip().octets()[0]);
            if network == Some(REPLICA_NETWORK) && registered.instance.ttl_seconds.is_some() {
                let service = name.clone();
                let id = registered.id.clone();
                commands.push(Command::DeleteInstance { service, id });
            }
        }
    }
    for command in commands {
        registry.apply(&command.encode()).map_err(|refusal| anyhow!("{refusal:?}"))?;
    }
    Ok(())
}
