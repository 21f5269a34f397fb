//! Registers the listeners of replicas in the mesh. They have a TTL, so they also end with their node.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant, NodeId, SortedMap};
use net::addresses::cluster_ip;
use sched::{Epoch, Name};

use super::outbox::{Awaited, Outbox};
use super::runs::Run;
use crate::service::{Effect, Request};
use crate::services::mesh;

const TTL_SECONDS: u64 = 15;
const RENEW_AFTER: Duration = Duration::from_secs(TTL_SECONDS / 3);
const RETRY_AFTER: Duration = Duration::from_millis(500);

struct Instance {
    service: String,
    id: String,
    epoch: Epoch,
    due: Instant,
    /// Whether the replica's log says that the mesh has no room for it.
    is_refused: bool,
}

/// The instances of this node, by their ports.
pub(super) struct Instances {
    node: NodeId,
    instances: SortedMap<u16, Instance>,
    timers: BTreeSet<(Instant, u16)>,
}

impl Instances {
    pub(super) fn new(node: NodeId) -> Instances {
        Instances { node, instances: SortedMap::new(), timers: BTreeSet::new() }
    }

    pub(super) fn register(&mut self, run: &Run, now: Instant) {
        let (replica, declared) = (&run.order.replica, &run.order.revision.template.ports);
        for (service, port) in services(&replica.container, declared).zip(&run.ports) {
            let id = format!("{}-node{}-{port}", replica.number, self.node);
            let epoch = run.order.epoch;
            self.instances
                .insert(*port, Instance { service, id, epoch, due: now, is_refused: false });
            self.timers.insert((now, *port));
        }
    }

    /// Removes the instances of a run, and returns how many outcomes follow.
    pub(super) fn remove(&mut self, run: &Run, awaited: Awaited, outbox: &mut Outbox) -> usize {
        let mut count = 0;
        for port in &run.ports {
            let Some(instance) = self.instances.remove(port) else { continue };
            self.timers.remove(&(instance.due, *port));
            instance.call("instance.delete", String::new(), awaited, outbox);
            count += 1;
        }
        count
    }

    /// Removes the instances of a run that keeps failing its check, and registers them when it passes again.
    pub(super) fn follow_check(&mut self, run: &mut Run, outbox: &mut Outbox, now: Instant) {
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
        let Some(&(_, port)) = self.timers.first().filter(|(due, _)| *due <= now) else { return };
        let body = format!(
            r#"{{"address":"{}:{port}","ttl_seconds":{TTL_SECONDS}}}"#,
            cluster_ip(self.node)
        );
        self.instances[&port].call("instance.put", body, Awaited::Registration(port), outbox);
        self.postpone(port, now + RENEW_AFTER);
    }

    pub(super) fn handle_failure(&mut self, port: u16, now: Instant) {
        self.postpone(port, now + RETRY_AFTER);
    }

    /// The mesh is full. Returns the replica, if that is news.
    pub(super) fn handle_refusal(&mut self, port: u16) -> Option<Epoch> {
        let instance = self.instances.get_mut(&port)?;
        (!core::mem::replace(&mut instance.is_refused, true)).then_some(instance.epoch)
    }

    fn postpone(&mut self, port: u16, due: Instant) {
        if let Some(instance) = self.instances.get_mut(&port) {
            self.timers.remove(&(core::mem::replace(&mut instance.due, due), port));
            self.timers.insert((due, port));
        }
    }
}

/// The first listener belongs to the service with the container's name, and others to `NAME-PORT`.
fn services(container: &Name, ports: &[u16]) -> impl Iterator<Item = String> {
    ports.iter().enumerate().map(move |(listener, port)| match listener {
        0 => container.as_str().into(),
        _ => format!("{container}-{port}"),
    })
}

/// Deletes the services of a deleted container, unless they have instances or settings. Otherwise they would
/// fill the mesh.
pub(super) fn delete_services(container: &Name, ports: &[u16], outbox: &mut Outbox) {
    for service in services(container, ports) {
        let arguments = Vec::from([service, String::new(), String::new()].map(Into::into));
        let request = Request { command: "unused.delete", arguments };
        outbox.ask(Awaited::Nothing, |ticket| Effect::Call {
            ticket,
            service: &mesh::DEFINITION,
            request,
        });
    }
}

impl Instance {
    fn call(&self, command: &'static str, body: String, awaited: Awaited, outbox: &mut Outbox) {
        let arguments = Vec::from([self.service.clone(), self.id.clone(), body].map(Into::into));
        let request = Request { command, arguments };
        outbox.ask(awaited, |ticket| Effect::Call { ticket, service: &mesh::DEFINITION, request });
    }
}
