//! What a command would lead to. That can take a second without KVM, so an iteration of the event loop does
//! one slice.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use sched::explain::Forecast;
use sched::spec::ImageReference;
use sched::state::{Command, State};
use sched::{Name, Node};
use service::{Effect, ErrorCode, RequestId, Response, ServiceError, invalid};

use super::{changes, refused};
use crate::arguments::Parameters;
use crate::request::Request;
use crate::{Containers, programs, views};

const TOO_FEW_NODES: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "too few nodes have joined the scheduler for a dry run; they do with the first image, group or setting",
);

/// A request that waits for its dry run.
struct Queued {
    id: RequestId,
    request: Request,
}

/// A dry run that has begun.
struct Running {
    forecast: Box<Forecast>,
    /// The container that the command changes, if any.
    subject: Option<Name>,
}

/// The dry runs of all requests. They take turns, because each needs a copy of the state.
#[derive(Default)]
pub(crate) struct DryRuns {
    queue: VecDeque<Queued>,
    /// Invariant: it belongs to the first request in the queue.
    current: Option<Running>,
}

impl DryRuns {
    pub(crate) fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn cancel(&mut self, id: RequestId) {
        if self.queue.front().is_some_and(|first| first.id == id) {
            self.current = None;
        }
        self.queue.retain(|other| other.id != id);
    }
}

impl Containers {
    pub(super) fn queue_dry_run(&mut self, id: RequestId, request: &Request) {
        self.dry_runs.queue.push_back(Queued { id, request: request.clone() });
        self.outbox.effects.push_back(Effect::Defer(id));
    }

    pub(crate) fn advance_dry_run(&mut self) {
        let state = self.scheduler.state();
        let DryRuns { queue, current } = &mut self.dry_runs;
        let Some(Queued { id, request }) = queue.front() else { return };
        let result = match current.take_if(|it| !it.forecast.advance()) {
            Some(Running { forecast, subject }) => {
                let run = forecast.finish();
                let result = run.outcome.clone().map(changes::describe).map_err(refused);
                result.map(|it| {
                    Response::from(views::explanations::dry_run(it, state, subject.as_ref(), &run))
                })
            }
            None if current.is_some() => return,
            None => match begin(state, request, self.memory.program_bytes) {
                Ok(begun) => {
                    *current = Some(begun);
                    return;
                }
                Err(error) => Err(error),
            },
        };
        let id = *id;
        queue.pop_front();
        self.outbox.respond(id, result.unwrap_or_else(Response::Error));
    }
}

fn begin(state: &State, request: &Request, budget_bytes: usize) -> Result<Running, ServiceError> {
    let command =
        changes::command(request)?.ok_or_else(|| invalid("this request changes nothing"))?;
    let Parameters { image_bytes, translated_bytes, .. } = request.parameters;
    let (copy, subject) = match &command {
        Command::PutContainer { name, specification } if image_bytes > 0 => {
            let translated = translated_bytes.min(u32::MAX.into()) as usize;
            let code_bytes = programs::bytes_to_borrow(translated, budget_bytes);
            (with_image(state, &specification.image, image_bytes, code_bytes)?, Some(name.clone()))
        }
        Command::PutContainer { name, .. }
        | Command::Scale { name, .. }
        | Command::RollBack { name, .. }
        | Command::Restart { name, .. } => (state.clone(), Some(name.clone())),
        _ => (state.clone(), None),
    };
    Ok(Running { forecast: Box::new(Forecast::new(copy, &command)), subject })
}

/// A copy of the state in which an image has been uploaded.
fn with_image(
    state: &State,
    image: &ImageReference,
    bytes: u64,
    code_bytes: u32,
) -> Result<State, ServiceError> {
    let ImageReference::Pinned { name: Some(name), digest } = image.clone() else {
        return Err(invalid("with image_bytes, the image must be NAME@sha256:HEX"));
    };
    let mut copy = state.clone();
    let size_bytes = bytes.try_into().unwrap_or(u32::MAX);
    copy.suppose(&Command::put_image(name, digest, size_bytes, 1, code_bytes)).map_err(refused)?;
    for (&node, &Node { session, .. }) in state.nodes() {
        if copy.resolve(image).is_none() {
            let view = copy.index();
            let images = [(digest, true)].into();
            // The report of a node that is down is refused.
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

#[cfg(test)]
mod tests {
    use sched::state::Capacities;
    use sched::{NodeKey, Profile, ResourceRequirement};

    use super::*;
    use crate::operation::{Change, Operation};

    #[test]
    fn the_code_of_a_supposed_image_needs_room() {
        let mut room = ResourceRequirement::new(1_000, 8 << 20, 1 << 40);
        room.storage_bytes = 1 << 30;
        let node = NodeKey(1);
        let previous = base::LogIndex(0);
        let mut state = State::new(Capacities::NODE);
        let profile = Profile::of(room).into();
        state.suppose(&Command::Join { node, boot: 1, previous, profile }).unwrap();
        state.suppose(&Command::Lead { node, boot: 1, previous }).unwrap();
        let steps = |translated_bytes| {
            let body = alloc::format!(r#"{{"image": "a@sha256:{:064}"}}"#, 1).into();
            let request = Request {
                operation: Operation::Change(Change::PutContainer),
                subject: "a".into(),
                body,
                part: net::http::BodyPart { connection: 0, offset: 0, is_last: true },
                parameters: Parameters {
                    is_dry_run: true,
                    image_bytes: 9,
                    translated_bytes,
                    ..Parameters::default()
                },
                caller: service::Caller::SYSTEM,
            };
            let mut forecast = begin(&state, &request, 1 << 20).unwrap().forecast;
            while forecast.advance() {}
            forecast.finish().steps.len()
        };
        assert_eq!([0, 4 << 20, 8 << 20, u64::MAX].map(steps), [1, 1, 0, 0]);
    }
}
