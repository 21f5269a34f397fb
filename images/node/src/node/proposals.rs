//! Commands and reads of the services' state machines, and their TCP connections.

use core::net::SocketAddr;

use base::Instant;
use bytes::Bytes;
use kv::service::{Completion, Ticket as Submitted, WriteError};
use kv::{KvService, Reply};
use raft::NamedCommand;
use sessions::Draft;

use super::Node;
use super::held::HeldCommand;
use crate::service::{Definition, ErrorCode, Outcome, ServiceError, Ticket};
use crate::services::SERVICES;

const BUSY: ServiceError =
    ServiceError::new(ErrorCode::Busy, "too many commands are in progress: try again later");
const READING_DISK: ServiceError =
    ServiceError::new(ErrorCode::Busy, "this node is still reading its disk");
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
        let unheld = match self.state.serving() {
            Some(kv) if !command.is_enabled_by(kv.machine().settings().version) => {
                self.held.push(command, now).err()
            }
            _ => Some(command),
        };
        if let Some(command) = unheld {
            self.submit_for(&command, now);
        }
    }

    fn submit_for(&mut self, command: &HeldCommand, now: Instant) {
        let HeldCommand { service, ticket, ref bytes } = *command;
        let submitted = match self.state.serving_mut() {
            None => Err(READING_DISK),
            Some(kv) if !command.is_enabled_by(kv.machine().settings().version) => Err(NOT_ALL),
            Some(kv) => {
                let prefix = NamedCommand::header(command.machine().id);
                kv.submit_command(prefix, submitted(service, ticket), Draft::from(&bytes[..]), now)
                    .map_err(|_| BUSY)
            }
        };
        self.end_if_failed(service, ticket, submitted, now);
    }

    /// Submits a linearizable read of a service's state machine.
    pub(super) fn read_for(&mut self, service: &'static Definition, ticket: Ticket, now: Instant) {
        let submitted = match self.state.serving_mut() {
            None => Err(READING_DISK),
            Some(kv) => kv.submit_read(submitted(service, ticket), now).map_err(|_| BUSY),
        };
        self.end_if_failed(service, ticket, submitted, now);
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
        self.has_moved = true;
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
        while let Some(command) = self.held.pop(self.state.machine().settings().version, now) {
            self.submit_for(&command, now);
        }
        while let Some(completion) = self.state.serving_mut().and_then(KvService::poll_completion) {
            let (ticket, outcome) = match completion {
                Completion::Command { ticket, result } => (ticket, outcome_of(result)),
                Completion::ReadReady { ticket } => (ticket, Outcome::Readable),
                Completion::ReadFailed { ticket } => (ticket, Outcome::Failed(NO_MAJORITY)),
            };
            let place = usize::try_from(ticket.stream).expect("it is a place in a list");
            self.services.handle_outcome(SERVICES[place], Ticket(ticket.number), outcome, now);
        }
    }
}

/// The ticket for the log, where the service's place in the list stands for it.
fn submitted(service: &Definition, Ticket(number): Ticket) -> Submitted {
    let place = SERVICES.iter().position(|other| *other == service);
    Submitted { stream: place.expect("a running service is in the list") as u64, number }
}

fn outcome_of(result: Result<Reply, WriteError>) -> Outcome {
    let error = match result {
        Ok(Reply::Bulk(result)) => return Outcome::Applied(result),
        Ok(reply) => return super::executing::outcome_of(reply),
        Err(error) => error,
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
