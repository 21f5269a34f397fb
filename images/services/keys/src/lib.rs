//! The key-value store for HTTP clients and the shell. Redis clients talk to `apps/kv` directly.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod arguments;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use base::Instant;
use bytes::Bytes;
use kvproto::Reply;
use kvproto::command::versions;
use kvproto::command::{Command, Read, permission_of};
use service::{
    Definition, Effect, ErrorCode, Event, Outcome, Owner, Request, RequestId, Response, Route,
    Service, ServiceError, ShellCommand, Ticket,
};
use telemetry::Page;
use wire::ServiceId;

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    shell: &[
        ShellCommand::new("kv get", "KEY", &Operation::ShellGet, "read a value")
            .needing(permission_of("get")),
        ShellCommand::new("kv set", "KEY VALUE", &Operation::ShellSet, "write a value")
            .needing(permission_of("set")),
    ],
    routes: &[
        Route::new("GET", "/v1/kv", &Operation::List, arguments::of_list)
            .needing(permission_of("scan")),
        Route::new("GET", "/v1/kv/KEY", &Operation::Read, arguments::of_read)
            .needing(permission_of("get")),
        Route::new("PUT", "/v1/kv/KEY", &Operation::Put, arguments::of_put)
            .needing(permission_of("set")),
        Route::new("DELETE", "/v1/kv/KEY", &Operation::Delete, arguments::of_delete)
            .needing(permission_of("del")),
    ],
    ..Definition::new("kv", service::Area::Members, ServiceId::KV, |_| {
        Ok(Some(Box::new(Keys::default())))
    })
};

const NO_KEY: Response = Response::Nothing("no such key");
const CONDITION_FAILED: Response = Response::error(
    ErrorCode::Precondition,
    "the condition does not hold, so nothing was changed; read the key again",
);

/// What a command or a route asks for.
#[derive(Clone, Copy, Debug)]
enum Operation {
    ShellGet,
    ShellSet,
    List,
    Read,
    Put,
    Delete,
}

#[derive(Default)]
struct Keys {
    pending: BTreeMap<RequestId, Pending>,
    /// When long polls end.
    deadlines: BTreeSet<(Instant, RequestId)>,
    effects: VecDeque<Effect>,
}

/// A request that waits for the store.
enum Pending {
    Shell,
    List { arguments: Vec<Bytes> },
    Read { key: Bytes, until: Option<Instant> },
    Put,
    Delete { is_conditional: bool },
}

/// Any read ends when this node has all earlier writes; this one is the cheapest.
const CATCH_UP: Command = Command::Read(Read::DbSize);

/// The command of the store for a request, and what to remember about it.
fn translate(
    request: Request<Operation>,
    now: Instant,
) -> Result<(Command, Pending), ServiceError> {
    Ok(match (request.operation, &request.arguments[..]) {
        (Operation::Read, [key, ..]) if !request.caller.may_read(key) => {
            return Err(service::forbidden(acl::Denied::Key));
        }
        (Operation::List, _) => (CATCH_UP, Pending::List { arguments: request.arguments }),
        (Operation::Read, [key, wait, timeout]) => {
            let (command, until) = match arguments::long_poll(wait, timeout)? {
                Some((version, span)) => (versions::wait(key.clone(), version), Some(now + span)),
                None => (CATCH_UP, None),
            };
            (command, Pending::Read { key: key.clone(), until })
        }
        (Operation::Put, [key, ttl, condition, value]) => {
            let (condition, expiry) = (arguments::condition(condition), arguments::expiry(ttl)?);
            (versions::set(key.clone(), value.clone(), condition, expiry), Pending::Put)
        }
        (Operation::Delete, [key, condition]) => {
            let command = versions::delete(key.clone(), arguments::condition(condition));
            (command, Pending::Delete { is_conditional: !condition.is_empty() })
        }
        (Operation::ShellGet, words) => (parse_as("get", words)?, Pending::Shell),
        (Operation::ShellSet, words) => (parse_as("set", words)?, Pending::Shell),
        (Operation::Read | Operation::Put | Operation::Delete, _) => {
            unreachable!("each route has a fixed number of arguments")
        }
    })
}

/// The Redis command with this name and these arguments.
fn parse_as(name: &'static str, arguments: &[Bytes]) -> Result<Command, ServiceError> {
    let words = [&[Bytes::from(name)], arguments].concat();
    Command::parse(&words).map_err(|error| match error.reply() {
        Reply::Error(error) => ServiceError::of_redis(&error),
        _ => unreachable!("the reply to an invalid command is an error"),
    })
}

impl Keys {
    fn end(&mut self, id: RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        if let Pending::Read { until: Some(until), .. } = pending {
            self.deadlines.remove(&(until, id));
        }
        Some(pending)
    }
}

impl Service for Keys {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        let (command, pending) = match translate(request.into_typed(), now) {
            Ok(translated) => translated,
            Err(error) => {
                return self.effects.push_back(Effect::Respond(id, Response::Error(error)));
            }
        };
        if let Pending::Read { until: Some(until), .. } = pending {
            self.deadlines.insert((until, id));
            self.effects.push_back(Effect::Defer(id));
        }
        self.pending.insert(id, pending);
        self.effects.push_back(Effect::Execute(Owner::Request(id), Box::new(command)));
    }

    fn handle_event(&mut self, event: Event<'_>, _: Instant) {
        if let Event::Cancelled(id) = event {
            self.end(id);
        }
    }

    fn handle_outcome(&mut self, Ticket(ticket): Ticket, outcome: Outcome, _: Instant) {
        let id = RequestId(ticket);
        let Some(pending) = self.end(id) else { return };
        let response = match (pending, outcome) {
            (_, Outcome::Failed(error)) => Response::Error(error),
            (Pending::List { arguments }, _) => Response::StoredKeys(arguments),
            (Pending::Read { key, .. }, _) => Response::Stored(key),
            (Pending::Put, Outcome::Executed(Reply::Integer(version))) => {
                Response::Version(version.cast_unsigned())
            }
            (_, Outcome::Executed(Reply::Ok | Reply::Integer(1))) => Response::Data("OK".into()),
            (_, Outcome::Executed(Reply::Bulk(value))) => Response::Data(value),
            (Pending::Put | Pending::Delete { is_conditional: true }, _) => CONDITION_FAILED,
            (Pending::Shell | Pending::Delete { is_conditional: false }, _) => NO_KEY,
        };
        self.effects.push_back(Effect::Respond(id, response));
    }

    /// A long poll ends with an ordinary read, so that a node that is cut off does not report "no change".
    fn handle_timeout(&mut self, now: Instant) {
        if let Some(&(until, id)) = self.deadlines.first()
            && until <= now
        {
            self.deadlines.pop_first();
            self.effects.push_back(Effect::Execute(Owner::Request(id), Box::new(CATCH_UP)));
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    fn poll_effect(&mut self, _: Instant) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn write_metrics(&self, page: &mut Page, _: Instant) {
        page.gauge(
            "coterie_kv_long_polls",
            "HTTP requests that wait for a change.",
            self.deadlines.len(),
        );
    }
}
