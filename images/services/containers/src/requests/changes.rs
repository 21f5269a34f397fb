//! The commands that requests stand for.

use sched::spec::{Group, Settings, Specification};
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
