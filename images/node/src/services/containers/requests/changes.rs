//! The commands that requests stand for, and what they would do.

use alloc::vec::Vec;

use sched::spec::{Group, ImageReference, Settings, Specification};
use sched::state::{Command, Effect, State};
use sched::{Node, explain};
use shell::Record;

use super::super::arguments::{self, invalid};
use super::super::outbox::Awaited;
use super::super::{Containers, instances, views};
use super::{Pending, refused, report};
use crate::service::{ErrorCode, Request, RequestId, Response, ServiceError};

const TOO_FEW_NODES: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "too few nodes have joined the scheduler for a dry run; they do with the first image, group or setting",
);

/// The command of a request, if it follows from the request alone.
pub(super) fn command(request: &Request) -> Result<Option<Command>, ServiceError> {
    let (name, body) = (|| arguments::name(request), arguments::body(request));
    Ok(Some(match request.command {
        "image.delete" => Command::DeleteImage { name: name()? },
        "container.delete" => Command::DeleteContainer { name: name()? },
        "container.put" if matches!(arguments::numbers(request), [0, 1..=u64::MAX]) => {
            return Err(invalid("image_bytes needs dry_run=true"));
        }
        "container.put" => Command::PutContainer {
            name: name()?,
            specification: Specification::parse(&body).map_err(invalid)?,
        },
        "group.delete" => Command::DeleteGroup { name: name()? },
        "group.put" => {
            Command::PutGroup { name: name()?, group: Group::parse(&body).map_err(invalid)? }
        }
        "settings.put" => Command::Configure { settings: Settings::parse(&body).map_err(invalid)? },
        "drain.put" | "drain.delete" => Command::Cordon {
            node: arguments::node(request)?,
            is_cordoned: request.command == "drain.put",
        },
        _ => return Ok(None),
    }))
}

impl Containers {
    pub(super) fn change(&mut self, id: RequestId, command: Command) {
        // The last replica does this as well, but there may be none.
        if let Command::DeleteContainer { name } = &command
            && let Some(container) = self.scheduler.state().containers().get(name)
        {
            instances::delete_services(name, &container.target().template.ports, &mut self.outbox);
        }
        self.pending.insert(id, Pending::Change);
        self.outbox.propose(Awaited::Request(id), command.encode());
    }
}

pub(super) fn dry_run(
    state: &State,
    request: &Request,
    command: &Command,
) -> Result<Response, ServiceError> {
    let (subject, run) = match (command, arguments::numbers(request)) {
        (Command::PutContainer { name, specification }, [_, bytes @ (1..)]) => (
            Some(name),
            explain::dry_run(&with_image(state, &specification.image, bytes)?, command),
        ),
        (Command::PutContainer { name, .. }, _) => (Some(name), explain::dry_run(state, command)),
        _ => (None, explain::dry_run(state, command)),
    };
    let result = describe(run.outcome.clone().map_err(refused)?);
    Ok(report(views::explanations::dry_run(result, state, subject, &run)))
}

/// A copy of the state in which an image has been uploaded.
fn with_image(state: &State, image: &ImageReference, bytes: u64) -> Result<State, ServiceError> {
    let ImageReference::Pinned { name: Some(name), digest } = image.clone() else {
        return Err(invalid("with image_bytes, the image must be NAME@sha256:HEX"));
    };
    let mut copy = state.clone();
    let size_bytes = bytes.try_into().unwrap_or(u32::MAX);
    copy.suppose(&Command::PutImage { name, digest, size_bytes, members: 1 }).map_err(refused)?;
    for (&node, &Node { session, .. }) in state.nodes() {
        if copy.resolve(image).is_none() {
            let (view, images) = (copy.index(), [(digest, true)].into());
            // That of a node that is down is refused.
            _ = copy.suppose(&Command::Report {
                node,
                session,
                view,
                replicas: Vec::new(),
                images,
            });
        }
    }
    copy.resolve(image).map(|_| copy).ok_or(TOO_FEW_NODES)
}

pub(super) fn describe(effect: Effect) -> Record {
    let result = |word: &'static str| Record::default().with("result", word);
    match effect {
        Effect::Updating { revision } => result("updating").with("revision", revision),
        Effect::Created => result("created"),
        Effect::Updated => result("updated"),
        Effect::Deleted => result("deleted"),
        _ => result("unchanged"),
    }
}
