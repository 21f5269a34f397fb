//! Commands and reads of the services' state machines, and their TCP connections.

use core::net::SocketAddr;

use base::Instant;
use bytes::Bytes;
use raft::NamedCommand;
use service::{
    Definition, ErrorCode, Outcome, RequestId, SECURITY_MACHINE, ServiceError, StateMachine, Ticket,
};
use sessions::{Completion, Coordinator, Draft, WriteError};

use super::Node;
use super::held::HeldCommand;
use crate::clients::Clients;
use crate::services::SERVICES;
use crate::state::Serving;

/// The stream of the reads for changes that the node holds. The streams below it are those of services.
const HELD_CHANGES: u64 = SERVICES.len() as u64;

const NOT_ALL: ServiceError = ServiceError::new(
    ErrorCode::Busy,
    "not all members of the cluster support this yet: try again when all run the new image",
);
const NO_MAJORITY: ServiceError =
    ServiceError::new(ErrorCode::Unavailable, "no majority of the cluster responds");

impl Node {
    /// Submits a command of a service's state machine to the log.
    pub(crate) fn propose_for(
        &mut self,
        service: &'static Definition,
        ticket: Ticket,
        command: Bytes,
        now: Instant,
    ) {
        let command = HeldCommand { service, ticket, bytes: command };
        let must_wait = self.state.is_serving() && !command.is_enabled_by(self.state.version());
        let unheld = if must_wait { self.held.push(command, now).err() } else { Some(command) };
        if let Some(command) = unheld {
            self.submit_for(&command, now);
        }
    }

    /// Why the cluster's version does not allow a command.
    fn refusal_of(&mut self, command: &HeldCommand, version: u32) -> Option<ServiceError> {
        if !command.is_enabled_by(version) {
            return Some(NOT_ALL);
        }
        let machine: &dyn StateMachine = match command.machine().id == SECURITY_MACHINE.id {
            true => &self.security,
            false => self.services.get_mut(command.service)?.state_machine()?,
        };
        let feature = machine.unsupported(&command.bytes, version)?;
        let advice = "try again when all run the new image";
        Some(ServiceError::of(
            ErrorCode::Busy,
            format_args!("not all members of the cluster support {feature}: {advice}"),
        ))
    }

    fn submit_for(&mut self, command: &HeldCommand, now: Instant) {
        let HeldCommand { service, ticket, ref bytes } = *command;
        if self.state.is_serving()
            && let Some(error) = self.refusal_of(command, self.state.version())
        {
            return self.end_if_failed(service, ticket, Err(error), now);
        }
        let prefix = NamedCommand::header(command.machine().id);
        let draft = Draft::from(&bytes[..]);
        let own = coordinator_ticket(service, ticket);
        let result = self.state.submit(|it| it.submit_named_command(prefix, own, draft, now));
        self.end_if_failed(service, ticket, result, now);
    }

    /// Submits a linearizable read of a service's state machine.
    pub(super) fn read_for(&mut self, service: &'static Definition, ticket: Ticket, now: Instant) {
        let own = coordinator_ticket(service, ticket);
        let result = self.state.submit(|it| it.submit_named_read(own, now));
        self.end_if_failed(service, ticket, result, now);
    }

    /// Submits the linearizable read for which a change is [held](Node::hold_change).
    pub(super) fn read_for_change(
        &mut self,
        id: RequestId,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let ticket = sessions::Ticket { stream: HELD_CHANGES, number: id.0 };
        self.state.submit(|it| it.submit_named_read(ticket, now))
    }

    /// Opens a TCP connection for a service.
    #[inline(never)]
    pub(super) fn connect_for(
        &mut self,
        service: &'static Definition,
        ticket: Ticket,
        to: SocketAddr,
        now: Instant,
    ) {
        let connecting = self.clients.connect(service, ticket, to);
        self.end_if_failed(service, ticket, connecting, now);
    }

    fn end_if_failed(
        &mut self,
        service: &'static Definition,
        ticket: Ticket,
        submitted: Result<(), ServiceError>,
        now: Instant,
    ) {
        if let Err(error) = submitted {
            self.services.handle_outcome(service, ticket, Outcome::Failed(error), now);
        }
    }

    /// Submits the commands that need not be held any longer, and passes finished commands and reads to their
    /// services.
    pub(super) fn finish_proposals(&mut self, now: Instant) {
        while let Some(command) = self.held.pop(self.state.version(), now) {
            self.submit_for(&command, now);
        }
        while let Some((ticket, completion)) =
            self.state.coordinator_mut().and_then(Coordinator::poll_completion)
        {
            if Clients::own(ticket) {
                if let Some(Serving { kv, coordinator }) = self.state.serving_mut() {
                    self.clients.handle_completion(ticket, completion, kv, coordinator, now);
                }
                self.has_moved = true;
                continue;
            }
            if ticket.stream == HELD_CHANGES {
                let has_caught_up = completion == Completion::Readable;
                self.release_change(RequestId(ticket.number), has_caught_up, now);
                continue;
            }
            let outcome = outcome_of(completion);
            let index = usize::try_from(ticket.stream).expect("it is a place in a list");
            self.services.handle_outcome(SERVICES[index], Ticket(ticket.number), outcome, now);
        }
    }
}

/// A service's ticket as the coordinator knows it: the stream is the service's place in the list.
fn coordinator_ticket(service: &Definition, Ticket(number): Ticket) -> sessions::Ticket<u64> {
    let index = SERVICES.iter().position(|other| *other == service);
    sessions::Ticket { stream: index.expect("a running service is in the list") as u64, number }
}

fn outcome_of(completion: Completion) -> Outcome {
    let error = match completion {
        Completion::Applied(result) => return Outcome::Applied(result),
        Completion::Delegated(reply) => return super::executing::outcome_of(reply),
        Completion::Readable => return Outcome::Readable,
        Completion::ReadFailed => return Outcome::Failed(NO_MAJORITY),
        Completion::Failed(error) => error,
    };
    let (code, text) = match error {
        WriteError::NotExecuted => {
            (ErrorCode::Busy, "not executed: no majority of the cluster responded in time")
        }
        WriteError::LogFull => (ErrorCode::Full, "the replicated log is full"),
        WriteError::TooLarge => (ErrorCode::TooLarge, "the command is too large"),
        WriteError::Unknown => {
            (ErrorCode::Unknown, "no answer in time: the command may or may not be executed")
        }
        WriteError::ReplyLost => {
            (ErrorCode::Repeated, "the command was executed, but its result is not known any more")
        }
    };
    Outcome::Failed(ServiceError::new(code, text))
}

#[cfg(test)]
mod tests {
    use mesh::registry::Command;

    use super::*;
    use crate::tests::world::World;

    #[test]
    fn only_new_settings_wait_for_the_last_old_member() {
        let mut world = World::start();
        let mut refusal = |name, version| {
            let command = Command::DeleteRoute { name: base::Name::of_host(name).unwrap() };
            let service = &mesh_service::DEFINITION;
            let bytes = command.encode().into();
            world
                .node_mut(1)
                .refusal_of(&HeldCommand { service, ticket: Ticket(0), bytes }, version)
        };
        assert_eq!([refusal("shop", 5), refusal("shop.example.com", 6)], [None, None]);
        let error = format!("{:?}", refusal("shop.example.com", 5));
        assert!(
            error.contains("not all members of the cluster support full host names"),
            "{error}"
        );
    }
}
