//! Requests for what only the owner of a replica knows, and the messages that fetch it.
//!
//! A message has its kind, the ID of its request, the replica's first epoch and an offset in its log (u64
//! each). The kind is twice the number of the [`Subject`], plus one for an answer. An answer has the offset
//! of its first byte, and ends with its content.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use base::NodeId;
use base::codec::{DecodeError, Reader, Writer};
use net::http;
use sched::Epoch;
use service::{ErrorCode, RequestId, Response, ServiceError};
use shell::{Record, Report};

use super::{NO_CONTAINER, Pending};
use crate::arguments::Parameters;
use crate::operation::Operation;
use crate::outbox::Topic;
use crate::request::Request;
use crate::{Containers, views};

pub(super) const NO_REPLICA: ServiceError =
    ServiceError::new(ErrorCode::Absent, "no such replica: it has no node yet, or does not exist");
const NO_PREVIOUS: ServiceError = ServiceError::new(
    ErrorCode::Absent,
    "no such previous replica: only the last is kept, and restarts on one node share a log",
);
const TOO_OLD: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "the cluster still has the formats of release 0.3.0: finish its upgrade, or ask the replica's node",
);

/// What is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    /// The log as it was written. Release 0.3.0 knows no other subject.
    Bytes,
    /// The lines of the log, as JSON.
    Lines,
    /// What the replica uses, as JSON.
    Usage,
}

/// A question, or with `content` its answer.
pub(crate) struct Inquiry {
    subject: Subject,
    request: RequestId,
    origin: Epoch,
    offset: u64,
    content: Option<Vec<u8>>,
}

impl Inquiry {
    fn encode(&self) -> Vec<u8> {
        let mut message = Vec::new();
        let mut writer = Writer::new(&mut message);
        writer.u8(2 * self.subject as u8 + u8::from(self.content.is_some()));
        writer.u64(self.request.0).u64(self.origin.0).u64(self.offset);
        writer.bytes(self.content.as_deref().unwrap_or_default());
        message
    }

    pub(crate) fn decode(message: &[u8]) -> Result<Inquiry, DecodeError> {
        let mut reader = Reader::new(message);
        let kind = reader.u8()?;
        let subjects = [Subject::Bytes, Subject::Lines, Subject::Usage];
        let subject = *subjects.get(usize::from(kind / 2)).ok_or(DecodeError)?;
        let request = RequestId(reader.u64()?);
        let origin = Epoch(reader.u64()?);
        let offset = reader.u64()?;
        let content = (kind % 2 == 1).then(|| reader.rest().to_vec());
        reader.finish().map(|()| Inquiry { subject, request, origin, offset, content })
    }

    /// The answer as an HTTP response. The program chooses the bytes, so browsers must not guess their type.
    fn into_response(self) -> Response {
        let Inquiry { subject, origin: Epoch(epoch), offset, content, .. } = self;
        let content = content.unwrap_or_default();
        if subject != Subject::Bytes {
            return Response::Json(content.into());
        }
        let fields = format!(
            "Coterie-Epoch: {epoch}\r\nCoterie-Offset: {offset}\r\nX-Content-Type-Options: nosniff\r\n"
        );
        let fields = fields.into();
        Response::Http(Box::new(http::Response {
            content,
            fields,
            ..http::Response::text(200, "")
        }))
    }
}

fn json(record: Record) -> Vec<u8> {
    Report::Record(record).to_json().into()
}

impl Containers {
    /// Answers a request for the log or the usage of a replica, or asks its owner.
    pub(super) fn ask_owner(
        &mut self,
        id: RequestId,
        request: &Request,
    ) -> Result<(), ServiceError> {
        let name = request.name()?;
        let Parameters { replica: number, from: offset, is_previous, wants_lines, .. } =
            request.parameters;
        let container = self.scheduler.state().containers().get(&name).ok_or(NO_CONTAINER)?;
        let is_meant = |own: u16| number == 0 || u64::from(own) == number;
        let (node, origin) = if is_previous {
            let found = container.failed_replica().or(container.previous);
            found
                .filter(|it| is_meant(it.number))
                .map(|it| (it.node, it.origin))
                .ok_or(NO_PREVIOUS)?
        } else {
            let found = container.replicas.iter().find(|(own, _)| is_meant(**own));
            found.map(|(_, it)| (it.node, it.origin)).ok_or(NO_REPLICA)?
        };
        let subject = match request.operation {
            Operation::Usage => Subject::Usage,
            _ if wants_lines => Subject::Lines,
            _ => Subject::Bytes,
        };
        let question = Inquiry { subject, request: id, origin, offset, content: None };
        match NodeId::new(node.0).filter(|owner| *owner != self.id) {
            Some(_) if subject != Subject::Bytes && !self.runs.allows_pools => return Err(TOO_OLD),
            Some(owner) => {
                self.pending.insert(id, Pending::Owner(owner));
                self.outbox.send(owner, Topic::Inquiries, &question.encode());
            }
            None => self.outbox.respond(id, self.answer(&question).into_response()),
        }
        Ok(())
    }

    pub(crate) fn handle_inquiry(&mut self, from: NodeId, inquiry: Inquiry) {
        let id = inquiry.request;
        if inquiry.content.is_none() {
            self.outbox.send(from, Topic::Inquiries, &self.answer(&inquiry).encode());
        } else if matches!(self.pending.get(&id), Some(Pending::Owner(owner)) if *owner == from) {
            self.pending.remove(&id);
            self.outbox.respond(id, inquiry.into_response());
        }
    }

    fn answer(&self, question: &Inquiry) -> Inquiry {
        let Inquiry { subject, origin, offset, .. } = *question;
        let (offset, content) = match subject {
            Subject::Bytes => self.logs.bytes(origin, offset),
            Subject::Lines => (offset, json(self.logs.lines(origin, offset))),
            Subject::Usage => {
                let run = self.runs.all().find(|run| run.assignment.origin == origin);
                (0, json(views::usage(origin, run)))
            }
        };
        Inquiry { offset, content: Some(content), ..*question }
    }
}
