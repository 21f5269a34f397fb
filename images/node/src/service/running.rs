//! The services running on a node.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use base::codec::DecodeError;
use base::{Instant, NodeId, Prng, limits};
use block::BlockCompletion;
use bytes::Bytes;
use kv::Reply;
use kv::machine::{Decision, States};
use raft::StateMachineId;
use wire::ServiceId;

use super::{
    Definition, Effect, MachineDefinition, Outcome, Position, Request, RequestId, Service, Start,
    StateMachine, Stream, StreamId, Ticket,
};
use crate::memory::MemoryPlan;
use crate::node::Hardware;
use crate::output::Stop;
use crate::services::SERVICES;
use crate::settings::Settings;
use crate::telemetry::Probe;

/// The running services, indexed as in [`SERVICES`].
pub(crate) struct Services(Vec<Option<Running>>);

/// A service, and whether it needs attention. Most turns of the event loop concern none of them, and under
/// emulation, asking each in every turn costs as much as a heartbeat does.
struct Running {
    service: Box<dyn Service>,
    /// Whether it may have effects, or another deadline: it has been called since it last had none.
    is_awake: bool,
    /// Its deadline, unless it is awake.
    due: Option<Instant>,
}

impl Running {
    fn wake(&mut self) -> &mut Box<dyn Service> {
        self.is_awake = true;
        &mut self.service
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        let effect = self.service.poll_effect(now);
        if effect.is_none() && !self.service.watches_telemetry() {
            (self.is_awake, self.due) = (false, self.service.poll_timeout());
        }
        effect
    }

    fn poll_timeout(&self) -> Option<Instant> {
        if self.is_awake { self.service.poll_timeout() } else { self.due }
    }
}

/// Only the names: the code that formats whole services would add 100 KB to the image.
impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.running().map(|(definition, _)| definition.name)).finish()
    }
}

impl Services {
    /// Starts all services that this node should run.
    ///
    /// # Errors
    /// If a service cannot run with this configuration.
    pub(crate) fn start(
        settings: &Settings,
        hardware: &mut Hardware,
        memory: &MemoryPlan,
        probe: &Probe,
        prng: &mut Prng,
    ) -> Result<Services, Stop> {
        let start = |definition: &&Definition| {
            let start = Start { settings, hardware, memory, probe, seed: prng.next_u64() };
            Ok((definition.start)(start)?.map(|service| Running {
                service,
                is_awake: true,
                due: None,
            }))
        };
        SERVICES.iter().map(start).collect::<Result<_, _>>().map(Services)
    }

    /// The running services and their definitions.
    pub(crate) fn running(&self) -> impl Iterator<Item = (&'static Definition, &dyn Service)> {
        let all = SERVICES.iter().zip(&self.0);
        all.filter_map(|(definition, service)| Some((*definition, &*service.as_ref()?.service)))
    }

    fn running_mut(&mut self) -> impl Iterator<Item = &mut Box<dyn Service>> {
        self.0.iter_mut().flatten().map(Running::wake)
    }

    /// A service, if it runs here.
    pub(crate) fn get_mut(&mut self, service: &Definition) -> Option<&mut Box<dyn Service>> {
        self.find(|definition| definition == service)
    }

    fn find(&mut self, is_it: impl Fn(&Definition) -> bool) -> Option<&mut Box<dyn Service>> {
        let place = SERVICES.iter().position(|definition| is_it(definition))?;
        self.0[place].as_mut().map(Running::wake)
    }

    /// Passes a request to a service; returns false if it does not run here.
    pub(crate) fn handle_request(
        &mut self,
        service: &Definition,
        id: RequestId,
        request: Request,
        now: Instant,
    ) -> bool {
        let found = self.get_mut(service);
        found.map(|service| service.handle_request(id, request, now)).is_some()
    }

    /// Tells a service that nobody waits for a response any more.
    pub(crate) fn handle_cancel(&mut self, service: &Definition, id: RequestId) {
        if let Some(service) = self.get_mut(service) {
            service.handle_cancel(id);
        }
    }

    /// The services with a state machine that the cluster uses in this version.
    pub(crate) fn machines(
        &mut self,
        version: u32,
    ) -> impl Iterator<Item = (MachineDefinition, &mut dyn StateMachine)> {
        SERVICES.iter().zip(&mut self.0).filter_map(move |(definition, service)| {
            let machine = definition.machine.filter(|machine| machine.since <= version)?;
            let service = service.as_mut().expect("a service with a state machine always runs");
            Some((
                machine,
                service.wake().state_machine().expect("its definition says that it has one"),
            ))
        })
    }

    /// Applies a committed command; `None` if this image does not have the state machine.
    pub(crate) fn apply(
        &mut self,
        id: StateMachineId,
        command: &Bytes,
        at: Position,
        store_bytes: u64,
    ) -> Option<Decision> {
        let (_, machine) = self.machines(u32::MAX).find(|(machine, _)| machine.id == id)?;
        if let Some(write) = machine.as_write(command) {
            return Some(Decision::Write(write));
        }
        machine.handle_store_bytes(store_bytes);
        Some(Reply::Bulk(machine.apply(command, at)).into())
    }

    /// The lowest limit that a state machine sets for the data of the store.
    pub(crate) fn store_bytes_max(&mut self) -> u64 {
        let limits = self.machines(u32::MAX).filter_map(|(_, machine)| machine.store_bytes_max());
        limits.min().unwrap_or(u64::MAX)
    }

    /// The states of all state machines, for a snapshot in this version.
    ///
    /// # Errors
    /// If a state is too large, so that no node could restore the snapshot.
    pub(crate) fn save(&mut self, version: u32) -> Result<States, StateTooLarge> {
        let states = self.machines(version).map(|(definition, machine)| {
            check_size(definition.id, machine.save()).map(|state| (definition.id.0, state))
        });
        states.collect()
    }

    /// Replaces the states of all state machines. One that is not in the snapshot returns to its initial
    /// state.
    ///
    /// # Errors
    /// If a state is malformed, or belongs to an unknown state machine.
    pub(crate) fn restore(&mut self, mut states: States) -> Result<(), DecodeError> {
        for (definition, machine) in self.machines(u32::MAX) {
            let place = states.iter().position(|(id, _)| *id == definition.id.0);
            let state = place.map(|place| states.swap_remove(place).1).unwrap_or_default();
            machine.restore(&state)?;
        }
        if states.is_empty() { Ok(()) } else { Err(DecodeError) }
    }

    /// Passes the outcome of an effect to its service.
    pub(crate) fn handle_outcome(
        &mut self,
        service: &Definition,
        ticket: Ticket,
        outcome: Outcome,
        now: Instant,
    ) {
        if let Some(service) = self.get_mut(service) {
            service.handle_outcome(ticket, outcome, now);
        }
    }

    /// Lets a service handle one of its TCP connections.
    pub(crate) fn handle_stream(
        &mut self,
        service: &Definition,
        stream: &mut Stream<'_>,
        now: Instant,
    ) {
        match self.get_mut(service) {
            Some(service) => service.handle_stream(stream, now),
            // It does not run here.
            None => stream.abort(),
        }
    }

    /// A TCP connection of a service is closed.
    pub(crate) fn handle_stream_closed(
        &mut self,
        service: &Definition,
        id: StreamId,
        now: Instant,
    ) {
        if let Some(service) = self.get_mut(service) {
            service.handle_stream_closed(id, now);
        }
    }

    /// Passes a message from another node to its service, or drops it if the service does not run here.
    pub(crate) fn handle_message(
        &mut self,
        to: ServiceId,
        from: NodeId,
        content: Bytes,
        now: Instant,
    ) {
        if let Some(service) = self.find(|definition| definition.messages == to) {
            service.handle_message(from, content, now);
        }
    }

    pub(crate) fn handle_peers(&mut self, peers: &BTreeSet<NodeId>, now: Instant) {
        self.running_mut().for_each(|service| service.handle_peers(peers, now));
    }

    pub(crate) fn handle_leader(&mut self, leader: Option<NodeId>, now: Instant) {
        self.running_mut().for_each(|service| service.handle_leader(leader, now));
    }

    #[cold]
    pub(crate) fn handle_pause(&mut self, since: Instant, now: Instant) {
        self.running_mut().for_each(|service| service.handle_pause(since, now));
    }

    pub(crate) fn handle_date(&mut self, unix_ms: u64, now: Instant) {
        for it in self.0.iter_mut().flatten() {
            it.is_awake |= it.service.handle_date(unix_ms, now);
        }
    }

    pub(crate) fn handle_permit(&mut self, permit: crate::admission::Permit) {
        self.running_mut().for_each(|service| service.handle_permit(permit));
    }

    pub(crate) fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.running_mut().for_each(|service| service.handle_peer_unreachable(peer, now));
    }

    /// Passes a disk completion to its service; returns it if it belongs to none.
    pub(crate) fn handle_completion(
        &mut self,
        mut completion: BlockCompletion,
        now: Instant,
    ) -> Result<(), BlockCompletion> {
        for running in self.0.iter_mut().flatten() {
            match running.service.handle_completion(completion, now) {
                Ok(()) => {
                    running.is_awake = true;
                    return Ok(());
                }
                Err(foreign) => completion = foreign,
            }
        }
        Err(completion)
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        let is_due = |it: &&mut Running| it.is_awake || it.due.is_some_and(|due| due <= now);
        self.0.iter_mut().flatten().filter(is_due).for_each(|it| it.wake().handle_timeout(now));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().flatten().filter_map(Running::poll_timeout).min()
    }

    /// The next effect, and the service that requested it.
    pub(crate) fn poll_effect(&mut self, now: Instant) -> Option<(&'static Definition, Effect)> {
        let mut all = SERVICES.iter().zip(&mut self.0);
        all.find_map(|(definition, service)| {
            Some((*definition, service.as_mut().filter(|it| it.is_awake)?.poll_effect(now)?))
        })
    }

    pub(crate) fn check_invariants(&self) {
        for (definition, it) in
            SERVICES.iter().zip(&self.0).filter_map(|(it, running)| Some((it, running.as_ref()?)))
        {
            it.service.check_invariants();
            assert_eq!(
                it.poll_timeout(),
                it.service.poll_timeout(),
                "the deadline of {} is known",
                definition.name
            );
        }
    }
}

/// The state of a state machine exceeds [`limits::SERVICE_STATE_MAX_BYTES`], which is a bug of its service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StateTooLarge {
    machine: StateMachineId,
    bytes: usize,
}

impl fmt::Display for StateTooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StateTooLarge { machine, bytes } = self;
        let bytes_max = limits::SERVICE_STATE_MAX_BYTES;
        write!(
            f,
            "the state of state machine {} has {bytes} bytes, more than {bytes_max}",
            machine.0
        )
    }
}

fn check_size(machine: StateMachineId, state: Bytes) -> Result<Bytes, StateTooLarge> {
    match state.len() {
        bytes if bytes > limits::SERVICE_STATE_MAX_BYTES => Err(StateTooLarge { machine, bytes }),
        _ => Ok(state),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_that_could_not_be_restored_is_not_saved() {
        const MOST: usize = limits::SERVICE_STATE_MAX_BYTES;
        let saved =
            |bytes| check_size(StateMachineId(9), vec![0; bytes].into()).map(|state| state.len());
        assert_eq!(saved(MOST), Ok(MOST));
        let error = saved(MOST + 1).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the state of state machine 9 has 393217 bytes, more than 393216"
        );
    }
}
