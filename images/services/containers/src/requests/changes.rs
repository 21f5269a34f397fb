//! The commands that requests stand for.

use sched::spec::{Group, Settings, Specification, parse_scale};
use sched::state::{Command, Effect};
use service::{Request, RequestId, ServiceError, invalid};
use shell::Record;

use super::Pending;
use crate::arguments;
use crate::outbox::Awaited;
use crate::{Containers, instances};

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
        "scale" => Command::Scale { name: name()?, replicas: parse_scale(&body).map_err(invalid)? },
        "restart" => {
            let [_, number] = arguments::numbers(request);
            let number =
                u16::try_from(number).map_err(|_| invalid("replicas have numbers up to 65535"))?;
            Command::Restart { name: name()?, number: (number > 0).then_some(number) }
        }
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
        self.propose(id, &command, Pending::Change, true);
    }

    /// Only a refusal tells that some members are too old for a command.
    pub(super) fn propose(
        &mut self,
        id: RequestId,
        command: &Command,
        mut pending: Pending,
        may_fall_back: bool,
    ) {
        if may_fall_back
            && !self.scheduler.state().is_extended()
            && let Some(fallback) = command.fallback()
        {
            pending = Pending::Attempt { fallback: fallback.encode(), then: pending.into() };
        }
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
