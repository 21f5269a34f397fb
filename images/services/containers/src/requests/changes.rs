//! The commands that requests stand for.

use sched::spec::{Group, Settings, Specification, parse_scale};
use sched::state::{Command, Effect};
use service::{RequestId, ServiceError, invalid};
use shell::Record;

use super::{Pending, refused};
use crate::operation::{Change, Drain, Operation};
use crate::outbox::Awaited;
use crate::request::Request;
use crate::{Containers, instances};

/// The command of a request, if it follows from the request alone.
pub(super) fn command(request: &Request) -> Result<Option<Command>, ServiceError> {
    Ok(match request.operation {
        Operation::Change(change) => Some(command_of_change(change, request)?),
        Operation::Drain(drain @ (Drain::Begin | Drain::Undo)) => {
            Some(Command::Cordon { node: request.node()?, is_cordoned: drain == Drain::Begin })
        }
        _ => None,
    })
}

fn command_of_change(change: Change, request: &Request) -> Result<Command, ServiceError> {
    let Request { body, parameters, .. } = request;
    Ok(match change {
        Change::DeleteImage => Command::DeleteImage { name: request.name()? },
        Change::DeleteContainer => Command::DeleteContainer { name: request.name()? },
        Change::PutContainer if parameters.image_bytes > 0 && !parameters.is_dry_run => {
            return Err(invalid("image_bytes needs dry_run=true"));
        }
        Change::PutContainer => Command::PutContainer {
            name: request.name()?,
            specification: Specification::parse(body).map_err(invalid)?,
        },
        Change::Scale => {
            Command::Scale { name: request.name()?, replicas: parse_scale(body).map_err(invalid)? }
        }
        Change::Restart => {
            let number = u16::try_from(parameters.replica)
                .map_err(|_| invalid("replicas have numbers up to 65535"))?;
            Command::Restart { name: request.name()?, number: (number > 0).then_some(number) }
        }
        Change::RollBack => {
            Command::RollBack { name: request.name()?, revision: revision_of(request)? }
        }
        Change::DeleteGroup => Command::DeleteGroup { name: request.name()? },
        Change::PutGroup => {
            Command::PutGroup { name: request.name()?, group: Group::parse(body).map_err(invalid)? }
        }
        Change::PutSettings => {
            Command::Configure { settings: Settings::parse(body).map_err(invalid)? }
        }
    })
}

fn revision_of(request: &Request) -> Result<u32, ServiceError> {
    request.parameters.revision.try_into().map_err(|_| invalid("no revision has so high a number"))
}

impl Containers {
    /// Finds the revision that a rollback means, and proposes that very one.
    pub(super) fn roll_back(
        &mut self,
        id: RequestId,
        mut request: Request,
    ) -> Result<(), ServiceError> {
        let name = request.name()?;
        let number = Some(revision_of(&request)?).filter(|it| *it > 0);
        let target = self.scheduler.state().rollback_target(&name, number).map_err(refused)?;
        self.identities.check_new(&target.template, &request.caller)?;
        let revision = target.number;
        if request.parameters.is_dry_run {
            request.parameters.revision = revision.into();
            self.queue_dry_run(id, &request);
        } else {
            self.change(id, Command::RollBack { name, revision });
        }
        Ok(())
    }

    pub(super) fn change(&mut self, id: RequestId, command: Command) {
        // The last replica does this as well, but there may be none.
        if let Command::DeleteContainer { name } = &command
            && let Some(container) = self.scheduler.state().containers().get(name)
        {
            instances::delete_services(name, &container.target().template.ports, &mut self.outbox);
        }
        self.propose_with_fallback(id, &command, Pending::Change);
    }

    /// Proposes a command, and its older form if the cluster refuses it. Only a refusal tells that some
    /// members are too old for a command.
    pub(super) fn propose_with_fallback(
        &mut self,
        id: RequestId,
        command: &Command,
        mut pending: Pending,
    ) {
        if !self.scheduler.state().is_extended()
            && let Some(fallback) = command.fallback()
        {
            pending = Pending::Attempt { fallback: fallback.encode(), then: pending.into() };
        }
        self.propose(id, command, pending);
    }

    /// Proposes the command of a request, which then waits for `pending`.
    pub(super) fn propose(&mut self, id: RequestId, command: &Command, pending: Pending) {
        self.pending.insert(id, pending);
        self.outbox.propose(Awaited::Request(id), command.encode());
    }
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
