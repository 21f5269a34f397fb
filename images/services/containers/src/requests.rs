//! The requests of clients: changes go through the log, and queries wait until this node has caught up.

mod changes;
mod drain;
mod dry_runs;
mod migrate;
mod owners;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Instant, NodeId};
use bytes::Bytes;
use crypto::Digest;
use net::http;
use sched::state::{self, Command, Refusal, RefusalKind, Upload};
use sched::{Name, explain, status};
use service::{Effect, ErrorCode, Outcome, RequestId, Response, ServiceError};
use shell::Record;

use super::outbox::Awaited;
use super::uploads::Stored;
use super::{Containers, views};
use crate::operation::{Change, Operation, Query};
use crate::request::Request;
pub(super) use dry_runs::DryRuns;
pub(super) use owners::Inquiry;

const NO_CONTAINER: ServiceError = ServiceError::new(ErrorCode::Absent, "no such container");
const NO_GROUP: ServiceError = ServiceError::new(ErrorCode::Absent, "no such group");
const TOO_SMALL: ServiceError = ServiceError::new(
    ErrorCode::Full,
    "this node has too little memory for containers: give it at least 48 MiB ('coterie up --memory')",
);
const NO_PARTITION: ServiceError = ServiceError::new(
    ErrorCode::Full,
    "this node's disk has no room for images yet: double its size ('coterie up --disk-size')",
);
const NO_BLOCK: ServiceError = ServiceError::new(
    ErrorCode::Absent,
    "this node has no copy of that image, or it has no such block",
);
const NOT_COPIED: Response = Response::error(
    ErrorCode::Unknown,
    "too few nodes have stored the image in time, or its name was changed meanwhile; see 'schedule status'",
);

/// What a request waits for.
pub(super) enum Pending {
    /// The request waits until this node has caught up with the log.
    Query(Box<Request>),
    /// The result of the request's command.
    Change,
    /// The result of the command that names an image, and then the copies of the image.
    Image { name: Name, digest: Digest, is_applied: bool },
    /// The result of the command that begins a migration, and then the end of the migration.
    Migration(migrate::Wait),
    /// The result of a command with an extension, and what to propose if the cluster does not have that.
    Attempt { fallback: Vec<u8>, then: Box<Pending> },
    /// The answer of this other node, which owns a replica.
    Owner(NodeId),
    /// This read of a block of an image.
    Block(blobs::Id),
}

impl Containers {
    pub(super) fn begin_request(
        &mut self,
        id: RequestId,
        request: service::Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let Some(request) = Request::parse(request) else {
            self.outbox.respond(id, Response::Usage);
            return Ok(());
        };
        self.check_caller(&request)?;
        match request.operation {
            Operation::Status => self.outbox.respond(id, views::status(self, now).into()),
            Operation::PutImage if self.memory.shared_bytes == 0 => return Err(TOO_SMALL),
            Operation::PutImage if !self.has_partition => return Err(NO_PARTITION),
            Operation::PutImage => self.uploads.handle_part(id, &request, &mut self.outbox)?,
            Operation::ReadBlock => self.read_block(id, &request)?,
            Operation::Snapshot => self.take_snapshot(id, request, now)?,
            // Only a read tells which revision it means.
            Operation::Change(Change::RollBack) => self.catch_up(id, request),
            Operation::Change(_) => self.begin_change(id, request)?,
            // A node that has not joined is a special case of draining, which only a read can tell.
            Operation::Drain(_) => {
                changes::command(&request)?;
                self.catch_up(id, request);
            }
            Operation::Query(_) | Operation::Logs | Operation::Usage | Operation::Migrate => {
                self.catch_up(id, request)
            }
        }
        Ok(())
    }

    fn begin_change(&mut self, id: RequestId, request: Request) -> Result<(), ServiceError> {
        let command = changes::command(&request)?.expect("a change has a command");
        if let Command::PutContainer { specification, .. } = &command {
            self.identities.check_new(&specification.template, &request.caller)?;
        }
        match request.parameters.is_dry_run {
            true => self.catch_up(id, request),
            false => self.change(id, command),
        }
        Ok(())
    }

    /// Lets a request wait until this node has caught up with the log.
    fn catch_up(&mut self, id: RequestId, request: Request) {
        self.pending.insert(id, Pending::Query(request.into()));
        self.outbox.ask(Awaited::Request(id), Effect::Read);
    }

    /// Proposes the name of an image that is on this node's disk.
    pub(super) fn name_image(&mut self, stored: Stored, digest: Digest) {
        let Stored { id, name, size_bytes, code_bytes } = stored;
        let pending = Pending::Image { name: name.clone(), digest, is_applied: false };
        let members = self.peers.len() as u16 + 1;
        let command = Command::put_image(name, digest, size_bytes, members, code_bytes);
        if code_bytes as usize <= self.memory.program_bytes {
            self.propose_with_fallback(id, &command, pending);
        } else {
            self.propose(id, &command, pending);
        }
    }

    pub(super) fn continue_request(
        &mut self,
        id: RequestId,
        outcome: Outcome,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let response = match (self.pending.remove(&id), outcome) {
            (None, _) => return Ok(()),
            (Some(Pending::Attempt { fallback, then }), outcome) => {
                self.pending.insert(id, *then);
                if !matches!(&outcome, Outcome::Failed(error) if error.code() == ErrorCode::Busy) {
                    return self.continue_request(id, outcome, now);
                }
                self.outbox.propose(Awaited::Request(id), fallback);
                return Ok(());
            }
            (_, Outcome::Failed(error)) => return Err(error),
            (Some(Pending::Query(request)), _) => return self.handle_read(id, &request, now),
            (Some(Pending::Migration(wait)), Outcome::Applied(result)) => {
                self.pending.insert(id, Pending::Migration(wait.begun(effect_of(&result)?, now)));
                self.outbox.effects.push_back(Effect::Defer(id));
                return Ok(());
            }
            (Some(Pending::Image { name, digest, .. }), Outcome::Applied(result)) => {
                effect_of(&result)?;
                self.pending.insert(id, Pending::Image { name, digest, is_applied: true });
                self.is_state_changed = true;
                return Ok(());
            }
            (_, Outcome::Applied(result)) => Response::from(changes::describe(effect_of(&result)?)),
            _ => unreachable!("it has only asked for a read or a command"),
        };
        self.outbox.respond(id, response);
        Ok(())
    }

    /// Responds to the uploads whose images have enough copies, or never will.
    pub(super) fn conclude_uploads(&mut self) {
        let state = self.scheduler.state();
        let outbox = &mut self.outbox;
        self.pending.retain(|id, pending| {
            let Pending::Image { name, digest, is_applied: true } = pending else { return true };
            let response = match state.upload(name.as_str(), *digest) {
                Upload::Copying => return true,
                Upload::Accepted => Response::from(
                    Record::default()
                        .with("digest", shell::Value::text(format_args!("sha256:{digest}"))),
                ),
                Upload::Abandoned => NOT_COPIED,
            };
            outbox.respond(*id, response);
            false
        });
    }

    /// Continues a request, now that this node has caught up with the log.
    fn handle_read(
        &mut self,
        id: RequestId,
        request: &Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        self.check_caller(request)?;
        match request.operation {
            Operation::Query(query) => {
                let response = self.query(query, request.optional_name()?)?;
                self.outbox.respond(id, response);
            }
            Operation::Logs | Operation::Usage => self.ask_owner(id, request)?,
            Operation::Migrate => self.request_migration(id, request)?,
            Operation::Drain(_) => {
                self.answer_drain(id, request, changes::command(request)?, now)?
            }
            Operation::Change(Change::RollBack) => self.roll_back(id, request.clone())?,
            Operation::Change(_) => self.queue_dry_run(id, request),
            Operation::Status
            | Operation::PutImage
            | Operation::ReadBlock
            | Operation::Snapshot => {
                unreachable!("these do not wait for a read")
            }
        }
        Ok(())
    }

    fn query(&self, query: Query, name: Option<Name>) -> Result<Response, ServiceError> {
        let state = self.scheduler.state();
        Ok(Response::from(match (query, name) {
            (Query::Container, name) => {
                let container = name.and_then(|name| state.containers().get(&name));
                return Ok(Response::json(
                    &container.ok_or(NO_CONTAINER)?.specification().to_json(),
                ));
            }
            (Query::Group, name) => {
                let group = name.and_then(|name| state.group(name.as_str()));
                return Ok(Response::json(&group.ok_or(NO_GROUP)?.to_json()));
            }
            (Query::Settings, _) => return Ok(Response::json(&state.settings().to_json())),
            (Query::Explanation, name) => {
                let found = name.and_then(|name| explain::container(state, name.as_str()));
                views::explanations::container(&found.ok_or(NO_CONTAINER)?)
            }
            (Query::Revisions, name) => {
                name.and_then(|name| views::revisions::list(state, &name)).ok_or(NO_CONTAINER)?
            }
            (Query::Nodes, _) => views::nodes(state, self.id, &self.busy),
            (Query::Images, _) => views::images(state),
            (Query::Groups, _) => views::placement::groups(state),
            (Query::Migrations, _) => views::placement::migrations(state),
            (Query::Replicas, Some(name)) => {
                views::containers([status::container(state, name.as_str()).ok_or(NO_CONTAINER)?])
            }
            (Query::Replicas, None) => views::containers(status::containers(state)),
        }))
    }

    fn read_block(&mut self, id: RequestId, request: &Request) -> Result<(), ServiceError> {
        let digest = request.digest()?;
        let block = request.parameters.block.try_into().map_err(|_| NO_BLOCK)?;
        let read = self.blobs.store.read(&digest, block);
        self.pending.insert(id, Pending::Block(read.map_err(|_| NO_BLOCK)?));
        Ok(())
    }

    /// A block of an image was read, for a client or for a program that is being loaded.
    pub(super) fn handle_block(&mut self, read: blobs::Id, result: Result<Bytes, blobs::Error>) {
        let mut all = self.pending.iter();
        let Some((&id, _)) = all.find(|(_, it)| matches!(it, Pending::Block(own) if *own == read))
        else {
            return self.programs.handle_read(read, result);
        };
        self.pending.remove(&id);
        let response = match result {
            Ok(block) => binary(block.into(), String::new()),
            Err(error) => Response::Error(ServiceError::of(ErrorCode::Unavailable, error)),
        };
        self.outbox.respond(id, response);
    }
}

/// A response with bytes, and with header fields that end in CRLF.
pub(super) fn binary(content: Vec<u8>, fields: String) -> Response {
    let content_type = "application/octet-stream";
    let fields = fields.into();
    Response::Http(Box::new(http::Response { status: 200, content_type, content, fields }))
}

fn effect_of(result: &[u8]) -> Result<state::Effect, ServiceError> {
    state::decode_outcome(result).expect("this node has encoded it").map_err(refused)
}

fn refused(refusal: Refusal) -> ServiceError {
    let code = match refusal.kind {
        RefusalKind::Invalid => ErrorCode::Invalid,
        RefusalKind::Conflict => ErrorCode::Conflict,
        RefusalKind::Full => ErrorCode::Full,
        RefusalKind::Absent => ErrorCode::Absent,
    };
    ServiceError::of(code, refusal)
}
