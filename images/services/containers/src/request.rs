//! A request with its arguments, in the same form from HTTP and from the shell.

use alloc::format;
use alloc::string::String;

use base::NodeId;
use base::codec::Codec;
use bytes::Bytes;
use crypto::Digest;
use net::http::BodyPart;
use sched::spec::ImageReference;
use sched::{Name, NodeKey};
use service::{Caller, ErrorCode, ServiceError, invalid};

use crate::arguments::Parameters;
use crate::operation::{Change, Drain, Operation, ShellOperation};

pub(crate) const NO_NODE: ServiceError =
    ServiceError::new(ErrorCode::Invalid, "nodes have numbers from 1 to 254");

/// A request to the service.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) operation: Operation,
    /// What the request is about: a name, the number of a node, or a digest. It may be empty or invalid.
    pub(crate) subject: Bytes,
    pub(crate) body: Bytes,
    /// Which part of the client's body `body` is.
    pub(crate) part: BodyPart,
    pub(crate) parameters: Parameters,
    pub(crate) caller: Caller,
}

impl Request {
    /// Takes the request of a route or of a shell command; `None` if the words of the command are wrong.
    pub(crate) fn parse(request: service::Request) -> Option<Request> {
        if request.operation.is::<ShellOperation>() {
            return Request::of_shell(request.into_typed());
        }
        let request = request.into_typed::<Operation>();
        let word = |index: usize| request.arguments.get(index).cloned().unwrap_or_default();
        Some(Request {
            operation: request.operation,
            subject: word(0),
            body: word(1),
            part: request.body_part(),
            // The reports of the shell have at most a name.
            parameters: Parameters::from_bytes(&word(2)).unwrap_or_default(),
            caller: request.caller,
        })
    }

    fn of_shell(request: service::Request<ShellOperation>) -> Option<Request> {
        let first = str::from_utf8(request.arguments.first()?).ok()?;
        let second = request.arguments.get(1).map(|word| str::from_utf8(word)).transpose().ok()?;
        let number =
            |word: Option<&str>| word.map_or(Some(0), |it| it.parse().ok().filter(|it| *it > 0));
        let (name, replica) =
            first.split_once('/').map_or((first, None), |(name, it)| (name, Some(it)));
        let mut parameters = Parameters::default();
        let mut body = Bytes::new();
        let (operation, subject) = match (request.operation, second) {
            (ShellOperation::Migrate, node) => {
                parameters.replica = number(replica)?;
                parameters.node = number(node)?;
                (Operation::Migrate, name)
            }
            (ShellOperation::Restart, _) => {
                parameters.replica = number(replica)?;
                (Operation::Change(Change::Restart), name)
            }
            (ShellOperation::RollBack, revision) => {
                parameters.revision = number(revision)?;
                (Operation::Change(Change::RollBack), first)
            }
            (ShellOperation::Scale, count) => {
                body = format!(r#"{{"replicas":{}}}"#, count?.parse::<u16>().ok()?).into();
                (Operation::Change(Change::Scale), first)
            }
            (ShellOperation::Drain, None) => (Operation::Drain(Drain::Begin), first),
            (ShellOperation::Drain, Some("status")) => (Operation::Drain(Drain::Show), first),
            (ShellOperation::Drain, Some("undo")) => (Operation::Drain(Drain::Undo), first),
            (ShellOperation::Drain, Some(_)) => return None,
        };
        let subject = Bytes::copy_from_slice(subject.as_bytes());
        let part = request.body_part();
        Some(Request { operation, subject, body, part, parameters, caller: request.caller })
    }

    /// The subject as the name of a container, an image or a group.
    pub(crate) fn name(&self) -> Result<Name, ServiceError> {
        let name = String::from_utf8_lossy(&self.subject).parse();
        name.map_err(|problem| invalid(format_args!("name: {problem}")))
    }

    /// The subject as a name, unless the request has no subject.
    pub(crate) fn optional_name(&self) -> Result<Option<Name>, ServiceError> {
        (!self.subject.is_empty()).then(|| self.name()).transpose()
    }

    /// The subject as the number of a node.
    pub(crate) fn node(&self) -> Result<NodeKey, ServiceError> {
        let id = String::from_utf8_lossy(&self.subject).parse::<NodeId>();
        id.map(NodeKey::from).map_err(|_| NO_NODE)
    }

    /// The subject as the digest of an image.
    pub(crate) fn digest(&self) -> Result<Digest, ServiceError> {
        match String::from_utf8_lossy(&self.subject).parse() {
            Ok(ImageReference::Pinned { digest, .. }) => Ok(digest),
            _ => Err(invalid("a digest is sha256: and 64 hexadecimal digits")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_the_shell_become_requests() {
        let translate = |operation, words: &str| {
            let arguments = words.split(' ').map(|word| word.to_owned().into()).collect();
            let request =
                Request::of_shell(service::Request::new(operation, arguments, Caller::SYSTEM))?;
            Some((request.operation, request.subject, request.parameters))
        };
        let expected = |operation, subject: &'static str, replica, node| {
            Some((operation, subject.into(), Parameters { replica, node, ..Default::default() }))
        };
        let (restart, scale) =
            (Operation::Change(Change::Restart), Operation::Change(Change::Scale));
        for (operation, words, request) in [
            (ShellOperation::Migrate, "web/2 3", expected(Operation::Migrate, "web", 2, 3)),
            (ShellOperation::Migrate, "web", expected(Operation::Migrate, "web", 0, 0)),
            (ShellOperation::Restart, "web/2", expected(restart, "web", 2, 0)),
            (ShellOperation::Scale, "web 0", expected(scale, "web", 0, 0)),
            (ShellOperation::Drain, "2 undo", expected(Operation::Drain(Drain::Undo), "2", 0, 0)),
            (ShellOperation::Migrate, "web/0", None),
            (ShellOperation::Migrate, "web x", None),
            (ShellOperation::Drain, "2 now", None),
            (ShellOperation::Scale, "web 65536", None),
        ] {
            assert_eq!(translate(operation, words), request, "{operation:?} {words}");
        }
    }
}
