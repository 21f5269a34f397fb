//! Carries the messages and outputs of the mesh's parts. The first byte of a message names its part.

use alloc::vec::Vec;

use base::codec::DecodeError;
use base::{Instant, NodeId};

use super::hosts::Slot;
use super::{Event, Host, Output, ServiceMesh, shards};
use crate::config::{HealthStatus, InstanceKey, Name};
use crate::registry::{Command, LeaseOutput, RemovalOutput};
use crate::{canary, detector, routing};

const DETECTOR: u8 = 1;
const LEASES: u8 = 2;
const REMOVALS: u8 = 3;
const CANARIES: u8 = 4;
const DEMAND: u8 = 5;

fn send(part: u8, to: NodeId, mut message: Vec<u8>) -> Output {
    message.insert(0, part);
    Output::Send { to, message }
}

impl ServiceMesh {
    /// Handles a message from the mesh of another node.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        message: &[u8],
        now: Instant,
    ) -> Result<(), DecodeError> {
        match message.split_first().ok_or(DecodeError)? {
            (&DETECTOR, message) => self.detector.handle_message(from, message, now)?,
            (&LEASES, message) => self.leases.handle_message(now, from, message),
            (&REMOVALS, message) => self.removals.handle_message(now, from, message),
            (&CANARIES, message) => self.canaries.handle_message(from, message, now)?,
            (&DEMAND, message) => {
                if let Some(slot) =
                    self.hosts.find(routing::demand_host(message).ok_or(DecodeError)?)
                {
                    self.hosts[slot].router.handle_demand(from, message, now)?;
                }
            }
            _ => return Err(DecodeError),
        }
        Ok(())
    }

    /// Makes sure that the demand for a host's rate limits is reported, if it has any.
    #[inline]
    pub(super) fn watch_demand(&mut self, slot: Slot) {
        let Host { name, router, .. } = &self.hosts[slot];
        if router.poll_timeout().is_some() && !self.reporting.contains(name) {
            self.reporting.push(name.clone());
        }
    }

    pub(super) fn report_demand(&mut self, now: Instant) {
        self.reporting.retain(|name| {
            let Some(slot) = self.hosts.find(name.as_str()) else { return false };
            let router = &mut self.hosts[slot].router;
            if let Some(message) = router.poll_demand(now) {
                self.outputs
                    .extend(self.peers.iter().map(|peer| send(DEMAND, *peer, message.clone())));
            }
            router.poll_timeout().is_some()
        });
    }

    pub(super) fn collect_outputs(&mut self, now: Instant) {
        while let Some(output) = self.detector.poll_output() {
            match output {
                detector::Output::Probe { ticket, service, key } => {
                    self.start_probe(ticket, &service, key, now)
                }
                detector::Output::Send { to, message } => {
                    self.outputs.push_back(send(DETECTOR, to, message))
                }
                detector::Output::Changed { service, key, status } => {
                    self.set_health(service, key, status, now)
                }
            }
        }
        while let Some(output) = self.leases.poll_output() {
            self.outputs.push_back(match output {
                LeaseOutput::Send { to, message } => send(LEASES, to, message),
                LeaseOutput::Propose(command) => Output::Propose(command),
                LeaseOutput::Done { token, renewal } => Output::Renewed { token, renewal },
            });
        }
        while let Some(output) = self.canaries.poll_output() {
            match output {
                canary::Output::Send { to, message } => {
                    self.outputs.push_back(send(CANARIES, to, message))
                }
                canary::Output::Advance { name, started, from, to, reason } => {
                    self.outputs
                        .push_back(Output::Event(name.clone(), Event::Canary(to, reason.clone())));
                    let command = Command::AdvanceCanary { name, started, from, to, reason };
                    self.outputs.push_back(Output::Propose(command.encode()));
                }
            }
        }
        self.collect_polls();
        self.collect_removals(now);
    }

    fn collect_removals(&mut self, now: Instant) {
        if self.removals.has_questions() {
            let (version, hosts, followers) = (self.oldest_version(), &self.hosts, &self.followers);
            self.removals.handle_progress(now, version, &|service, id| {
                let count =
                    |host: &Host| host.balancer.in_progress_on_removed(id.map(Name::as_str));
                let known = match service {
                    Some(name) => hosts.find(name.as_str()).map_or(0, |slot| count(&hosts[slot])),
                    None => hosts.iter().map(count).sum(),
                };
                // That includes the attempts of shards, unless their instance was gone when they were
                // reported.
                known.max(shards::draining(followers, service, id))
            });
        }
        while let Some(output) = self.removals.poll_output() {
            self.outputs.push_back(match output {
                RemovalOutput::Send { to, message } => send(REMOVALS, to, message),
                RemovalOutput::Done { token, verdict } => Output::Drained { token, verdict },
            });
        }
    }

    fn set_health(&mut self, service: Name, key: InstanceKey, status: HealthStatus, now: Instant) {
        let Some(slot) = self.hosts.find(service.as_str()) else { return };
        self.hosts[slot].balancer.set_health(key, status, now);
        self.outdate_name(&service);
        let reason = self.detector.status(key).and_then(|health| health.reason);
        let event = self.id_of(slot, key, now).map(|id| Event::Health(id, status, reason));
        self.outputs.extend(event.map(|event| Output::Event(service, event)));
        self.collect_events(slot, now);
    }
}
