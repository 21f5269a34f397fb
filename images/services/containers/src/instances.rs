//! Registers the listeners of replicas in the mesh. They have a TTL, so they also end with their owner.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::{Duration, Instant};
use mesh_service::{Call, InstanceName};
use sched::state::{Command, Revision, State};
use sched::{Epoch, Name, ReplicaId};

use super::addresses;
use super::assignment::Assignment;
use super::ids::Listener;
use super::outbox::{Awaited, Outbox};
use super::runs::RunningReplica;

const TTL_SECONDS: u32 = 15;
const RENEW_AFTER: Duration = Duration::from_secs(TTL_SECONDS as u64 / 3);
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// A listener as the mesh knows it.
struct Instance {
    service: Name,
    /// Neither the ID nor `origin` changes when the replica migrates, so the mesh does not notice a
    /// migration.
    id: Name,
    origin: Epoch,
    /// When to register or renew the instance.
    due: Instant,
    /// Whether the replica's log says that the mesh has no room for it.
    is_refused: bool,
}

/// The instances of this node.
#[derive(Default)]
pub(super) struct Instances {
    instances: BTreeMap<Listener, Instance>,
    /// Invariant: each instance is here with its `due`, and nothing else.
    timers: BTreeSet<(Instant, Listener)>,
}

impl Instances {
    pub(super) fn register(&mut self, run: &RunningReplica, now: Instant) {
        let Assignment { replica, epoch, origin, revision, .. } = &run.assignment;
        for (number, service) in services(&replica.container, &revision.template.ports) {
            let id = instance_id(replica, *origin);
            let origin = *origin;
            let listener = Listener { epoch: *epoch, number };
            self.take(listener);
            self.instances
                .insert(listener, Instance { service, id, origin, due: now, is_refused: false });
            self.timers.insert((now, listener));
        }
    }

    fn take(&mut self, listener: Listener) -> Option<Instance> {
        let instance = self.instances.remove(&listener)?;
        self.timers.remove(&(instance.due, listener));
        Some(instance)
    }

    /// Stops renewing the instances of a run, and returns them.
    fn take_all(&mut self, run: &RunningReplica) -> Vec<Instance> {
        let numbers = 0..run.assignment.revision.template.ports.len() as u8;
        numbers
            .filter_map(|number| self.take(Listener { epoch: run.assignment.epoch, number }))
            .collect()
    }

    /// Leaves the instances of a run to its next owner.
    pub(super) fn forget(&mut self, run: &RunningReplica) {
        self.take_all(run);
    }

    /// Removes the instances of a run, and returns how many outcomes follow.
    pub(super) fn remove(
        &mut self,
        run: &RunningReplica,
        awaited: Awaited,
        outbox: &mut Outbox,
    ) -> usize {
        let instances = self.take_all(run);
        for Instance { service, id, .. } in &instances {
            outbox.call(
                awaited,
                Call::Drain(InstanceName { service: service.clone(), id: id.clone() }),
            );
        }
        instances.len()
    }

    /// Removes the instances of a run that keeps failing its check, and registers them when it passes again.
    pub(super) fn follow_check(
        &mut self,
        run: &mut RunningReplica,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        if run.check.keeps_failing() {
            run.check.is_withdrawn |= self.remove(run, Awaited::Nothing, outbox) > 0;
        } else if core::mem::take(&mut run.check.is_withdrawn) && run.ending.is_none() {
            self.register(run, now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Registers or renews one instance, if that is due.
    pub(super) fn handle_timeout(&mut self, outbox: &mut Outbox, now: Instant) {
        let Some(&(_, listener)) = self.timers.first().filter(|(due, _)| *due <= now) else {
            return;
        };
        let Instance { service, id, origin, .. } = &self.instances[&listener];
        let address = addresses::of(*origin, listener.number);
        let name = InstanceName { service: service.clone(), id: id.clone() };
        let call = Call::Register { name, address, ttl_seconds: TTL_SECONDS };
        outbox.call(Awaited::Registration(listener), call);
        self.postpone(listener, now + RENEW_AFTER);
    }

    pub(super) fn handle_failure(&mut self, listener: Listener, now: Instant) {
        self.postpone(listener, now + RETRY_AFTER);
    }

    /// The mesh is full. Returns whether that is news.
    pub(super) fn handle_refusal(&mut self, listener: Listener) -> bool {
        let instance = self.instances.get_mut(&listener);
        instance.is_some_and(|it| !core::mem::replace(&mut it.is_refused, true))
    }

    fn postpone(&mut self, listener: Listener, due: Instant) {
        if let Some(instance) = self.instances.get_mut(&listener) {
            self.timers.remove(&(core::mem::replace(&mut instance.due, due), listener));
            self.timers.insert((due, listener));
        }
    }
}

fn instance_id(replica: &ReplicaId, origin: Epoch) -> Name {
    format!("{}-{}", replica.number, origin.0).parse().expect("two numbers and a hyphen are a name")
}

/// The replicas that would be lost if a command ends sessions.
///
/// Their owners cannot remove their instances. Until the TTL does, a node that has just started would spend
/// the tries of its first requests on them.
pub(super) struct AffectedReplicas(Vec<AffectedReplica>);

struct AffectedReplica {
    id: ReplicaId,
    /// The first epoch of the replica.
    origin: Epoch,
    revision: Rc<Revision>,
}

impl AffectedReplicas {
    pub(super) fn of(state: &State, command: &[u8]) -> AffectedReplicas {
        let nodes = match Command::decode(command) {
            Ok(Command::Join { node, .. }) => Vec::from([node]),
            Ok(Command::Expire { sessions, .. }) => {
                sessions.iter().map(|(node, _)| *node).collect()
            }
            _ => Vec::new(),
        };
        let mut replicas = Vec::new();
        for allocation in
            nodes.iter().filter_map(|node| state.room().host(*node)).flat_map(|it| &it.allocations)
        {
            if let Some(replica) = state.replica(&allocation.id) {
                replicas.push(AffectedReplica {
                    id: allocation.id.clone(),
                    origin: replica.origin,
                    revision: allocation.revision.clone(),
                });
            }
        }
        AffectedReplicas(replicas)
    }

    /// Removes the instances of the replicas that the state after the command lacks.
    pub(super) fn remove_lost(self, state: &State, outbox: &mut Outbox) {
        for AffectedReplica { id: replica, origin, revision } in
            self.0.iter().filter(|it| !state.origins().contains_key(&it.origin))
        {
            let id = instance_id(replica, *origin);
            for (_, service) in services(&replica.container, &revision.template.ports) {
                outbox
                    .call(Awaited::Nothing, Call::Remove(InstanceName { service, id: id.clone() }));
            }
        }
    }
}

/// The number and the service of each listener. The first belongs to the service with the container's name,
/// and others to `NAME-PORT`.
fn services(container: &Name, ports: &[u16]) -> impl Iterator<Item = (u8, Name)> {
    (0..).zip(ports).filter_map(move |(listener, port)| match listener {
        0 => Some((0, container.clone())),
        _ => Some((listener, format!("{container}-{port}").parse().ok()?)),
    })
}

/// Deletes the services of a deleted container, unless they have instances or settings. Otherwise they would
/// fill the mesh.
pub(super) fn delete_services(container: &Name, ports: &[u16], outbox: &mut Outbox) {
    for (_, service) in services(container, ports) {
        outbox.call(Awaited::Nothing, Call::DeleteIfUnused(service));
    }
}
