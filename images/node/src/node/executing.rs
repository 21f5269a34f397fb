//! Executes commands of the store for services, and for a program that uses the node as a library.

use alloc::vec::Vec;

use acl::Grant;
use base::{Instant, LogIndex};
use bytes::Bytes;
use kv::Reply;
use kv::command::Command;
use kv::service::{ClientId, Observer, Token};
use service::{Definition, Outcome, RequestId, ServiceError, Ticket};

use super::{Node, Requester};
use crate::output::{self, Output};
use crate::services;
use crate::state::Serving;

const READING_DISK: Reply = Reply::error("CLUSTERDOWN this node is still reading its disk");
/// The reply to a command whose client the store has removed.
pub(super) const EVICTED: Reply = Reply::error(
    "TIMEOUT the node is out of memory for clients: the command may or may not have been executed",
);

/// Who gets the reply to a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Issuer {
    /// The caller of [`Node::execute`].
    Caller(Token),
    /// The service of this request.
    Request(RequestId),
    /// This service, with its ticket.
    Service { service: &'static Definition, ticket: Ticket },
}

impl Node {
    /// Executes a command with all rights. The reply is an output with the returned ID.
    pub fn execute(&mut self, words: Vec<Bytes>, now: Instant) -> output::RequestId {
        self.execute_as(acl::Login::SYSTEM, words, now)
    }

    /// Executes a command with the rights of a login, whose keys are checked.
    pub fn execute_as(
        &mut self,
        login: acl::Login,
        words: Vec<Bytes>,
        now: Instant,
    ) -> output::RequestId {
        let grant = acl::Grant { login, revision: self.security().policy.revision() };
        self.note_time(now);
        self.pending = super::Pending::Anything;
        self.renew_facts(now);
        let client = self.open_client(now);
        let spec = words.first().and_then(|name| kv::command::find(name, &services::REDIS));
        let token =
            spec.map_or(Token::NONE, |spec| self.observer.received(client, spec, &words[1..]));
        self.executing.insert(client, Issuer::Caller(token));
        match Command::parse_among(&words, &services::REDIS) {
            Ok(command) => self.submit(client, grant, command, token, now),
            Err(error) => self.finish_executing(client, error.reply(), now),
        }
        output::RequestId(client.0)
    }

    /// Executes a command for a request, in place of its previous one.
    pub(super) fn execute_for(&mut self, id: RequestId, command: Command, now: Instant) {
        let Some(pending) = self.waiting.get_mut(id) else { return };
        let (token, grant) = (Token(pending.span.0), pending.caller.grant);
        // The memory of the body passes to the write, without a moment in which another client could take it.
        let account = match (&pending.requester, &command) {
            (Requester::Page(socket), Command::Write(_)) => {
                // The reply is lost with the connection, so the request must end with it.
                self.clients.watch(*socket, id);
                self.clients.account(*socket)
            }
            _ => None,
        };
        let client = account.unwrap_or_else(|| self.open_client(now));
        if let Some(previous) = self.waiting.get_mut(id).and_then(|it| it.executor.replace(client))
        {
            self.stop_executing(previous, now);
        }
        self.executing.insert(client, Issuer::Request(id));
        self.submit(client, grant, command, token, now);
    }

    /// Executes a command for a service.
    pub(super) fn execute_alone(
        &mut self,
        service: &'static Definition,
        ticket: Ticket,
        grant: Grant,
        command: Command,
        now: Instant,
    ) {
        let client = self.open_client(now);
        self.executing.insert(client, Issuer::Service { service, ticket });
        self.submit(client, grant, command, Token::NONE, now);
    }

    fn open_client(&mut self, now: Instant) -> ClientId {
        let client = self.clients.next_id();
        if let Some(kv) = self.state.store_mut() {
            kv.open_internal(client, now);
        }
        client
    }

    fn submit(
        &mut self,
        client: ClientId,
        grant: Grant,
        command: Command,
        token: Token,
        now: Instant,
    ) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else {
            return self.finish_executing(client, READING_DISK, now);
        };
        kv.handle_input_buffered(client, 0, now);
        if kv.submit_as(client, grant, command, token, coordinator, now).is_err() {
            self.finish_executing(client, EVICTED, now);
        }
    }

    /// Passes a reply to whoever waits for it.
    pub(super) fn finish_executing(&mut self, client: ClientId, reply: Reply, now: Instant) {
        match self.stop_executing(client, now) {
            Some(Issuer::Caller(token)) => {
                match &reply {
                    Reply::Error(error) => self.observer.failed(token, LogIndex(0), error),
                    _ => self.observer.succeeded(token, LogIndex(0)),
                }
                self.outputs.push_back(Output::Answer(output::RequestId(client.0), reply))
            }
            Some(Issuer::Request(id)) => {
                let Some(pending) = self.waiting.get_mut(id) else { return };
                self.services.handle_outcome(pending.service, Ticket(id.0), outcome_of(reply), now);
            }
            Some(Issuer::Service { service, ticket }) => {
                self.services.handle_outcome(service, ticket, outcome_of(reply), now);
            }
            None => {}
        }
    }

    /// Forgets the command of a client, and the client unless it belongs to a connection.
    pub(super) fn stop_executing(&mut self, client: ClientId, now: Instant) -> Option<Issuer> {
        let issuer = self.executing.remove(&client)?;
        if let Some(kv) = self.state.store_mut().filter(|_| !self.clients.contains(client)) {
            kv.close(client, now);
        }
        Some(issuer)
    }
}

pub(super) fn outcome_of(reply: Reply) -> Outcome {
    match reply {
        Reply::Error(error) => Outcome::Failed(ServiceError::of_redis(&error)),
        reply => Outcome::Executed(reply),
    }
}
