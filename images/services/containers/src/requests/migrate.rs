//! A request to migrate a replica, which is answered when the migration has ended.

use base::{Duration, Instant};
use sched::state::{self, Command, Ending, Measurement, Move, State};
use sched::{Epoch, NodeKey, ReplicaId, explain};
use service::{ErrorCode, RequestId, Response, ServiceError};
use shell::{Record, Value};

use super::owners::NO_REPLICA;
use super::{NO_CONTAINER, Pending};
use crate::Containers;
use crate::arguments::Parameters;
use crate::migration::preparation_max;
use crate::outbox::Awaited;
use crate::request::{NO_NODE, Request};

/// How long a request waits, counted from the latest end of the preparation. A node that is cut off would
/// never learn how the migration ends.
const ENDS_WITHIN: Duration = Duration::from_secs(90);
/// How long a request waits for the figures. They follow the commit, unless the source is lost.
const MEASURED_WITHIN: Duration = Duration::from_secs(1);
const UNKNOWN: Response = Response::error(
    ErrorCode::Unknown,
    "the migration has begun, but this node has not learnt its end; see 'schedule migration'",
);

/// A migration that the log has begun.
#[derive(Clone, Copy)]
struct Begun {
    epoch: Epoch,
    /// When to respond at the latest.
    deadline: Instant,
}

/// What a request knows of its migration.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    begun: Option<Begun>,
    /// Whether the replica has moved, so that the request only waits for the figures.
    has_moved: bool,
    image_bytes: u32,
}

impl Wait {
    fn new(state: &State, id: &ReplicaId) -> Wait {
        let image = state.replica(id).and_then(|replica| {
            let revision = state.containers().get(&id.container)?.revision(replica.revision)?;
            state.images().get(&revision.digest)
        });
        Wait { begun: None, has_moved: false, image_bytes: image.map_or(0, |it| it.size_bytes) }
    }

    pub(super) fn begun(self, effect: state::Effect, now: Instant) -> Wait {
        let state::Effect::Migrating { epoch } = effect else {
            unreachable!("it is that of Migrate")
        };
        let deadline = now + preparation_max(self.image_bytes) + ENDS_WITHIN;
        Wait { begun: Some(Begun { epoch, deadline }), ..self }
    }

    fn end<'a>(&self, state: &'a State) -> Option<&'a Move> {
        let epoch = self.begun?.epoch;
        state.history().iter().find(|it| it.epoch == epoch && it.to.is_some())
    }

    /// When to look at the migration again.
    fn due(&self, state: &State) -> Option<Instant> {
        let Begun { epoch, deadline } = self.begun?;
        let waits = match self.end(state) {
            Some(end) => self.has_moved && end.measurement.is_none(),
            None => state.nodes().values().any(|node| node.arrivals.contains_key(&epoch)),
        };
        Some(if waits { deadline } else { Instant::ORIGIN })
    }

    /// Returns the response, unless the request goes on waiting.
    fn advance(&mut self, state: &State, now: Instant) -> Option<Response> {
        self.due(state).filter(|due| *due <= now)?;
        let Some(end) = self.end(state) else { return Some(UNKNOWN) };
        if end.ending == Ending::Moved && end.measurement.is_none() && !self.has_moved {
            self.begun = Some(Begun { epoch: end.epoch, deadline: now + MEASURED_WITHIN });
            self.has_moved = true;
            return None;
        }
        Some(describe(end))
    }
}

impl Containers {
    /// Chooses the replica and its target, now that this node has caught up with the log.
    pub(super) fn request_migration(
        &mut self,
        id: RequestId,
        request: &Request,
    ) -> Result<(), ServiceError> {
        let name = request.name()?;
        let Parameters { is_dry_run, replica: number, node, .. } = request.parameters;
        let state = self.scheduler.state();
        let replicas = state.containers().get(&name).ok_or(NO_CONTAINER)?.replicas.iter();
        let wanted = replicas.filter(|(own, _)| number == 0 || u64::from(**own) == number);
        let target =
            (node > 0).then(|| node.try_into().map(NodeKey)).transpose().map_err(|_| NO_NODE)?;
        // Without a number, it is the first that can migrate there.
        let rank = |it: &state::Replica| (state.hindrance(it).is_some(), Some(it.node) == target);
        let (&number, found) = wanted.min_by_key(|(_, it)| rank(it)).ok_or(NO_REPLICA)?;
        let replica = ReplicaId { container: name, number };
        let to = explain::migration_target(state, &replica, target).map_err(|problem| {
            ServiceError::of(
                ErrorCode::Conflict,
                format_args!("{replica} cannot migrate: {problem}"),
            )
        })?;
        let heading = heading(&replica, found.node, to.node.into());
        if is_dry_run {
            self.outbox
                .respond(id, Response::from(heading.with("result", "moved").with("dry_run", true)));
        } else {
            self.pending.insert(id, Pending::Migration(Wait::new(state, &replica)));
            self.outbox.propose(Awaited::Request(id), Command::Migrate { replica, to }.encode());
        }
        Ok(())
    }

    /// When to call [`Containers::answer_migrations`].
    pub(crate) fn answers_due(&self) -> Option<Instant> {
        let due = |pending: &Pending| match pending {
            Pending::Migration(wait) => wait.due(self.scheduler.state()),
            _ => None,
        };
        self.pending.values().filter_map(due).min()
    }

    pub(crate) fn answer_migrations(&mut self, now: Instant) {
        let state = self.scheduler.state();
        let outbox = &mut self.outbox;
        self.pending.retain(|id, pending| {
            let Pending::Migration(wait) = pending else { return true };
            let Some(response) = wait.advance(state, now) else { return true };
            outbox.respond(*id, response);
            false
        });
    }
}

fn heading(replica: &ReplicaId, from: NodeKey, to: Option<NodeKey>) -> Record {
    Record::default()
        .with("replica", Value::text(replica))
        .with("from", from.0)
        .with("to", to.map(|it| it.0))
}

fn describe(Move { replica, from, to, ending, measurement, .. }: &Move) -> Response {
    let figure = |of: fn(Measurement) -> u64| measurement.map(of);
    let cause = match ending {
        Ending::Moved => {
            return Response::from(
                heading(replica, *from, *to)
                    .with("result", ending.as_str())
                    .with("rounds", figure(|it| it.rounds.into()))
                    .with("sent_bytes", figure(|it| it.sent_bytes))
                    .with("duration_us", figure(|it| it.duration_us.into()))
                    .with("pause_us", figure(|it| it.pause_us.into())),
            );
        }
        Ending::NodeLost => "one of the two nodes was lost",
        Ending::ProgramEnded | Ending::Evicted => "its program has ended, or is no longer wanted",
        Ending::TimedOut => "the target has not answered in time",
        Ending::Rejected => "the target could not restore it, and its log says why",
    };
    let text =
        format_args!("{replica} has not moved from node {from} ({}): {cause}", ending.as_str());
    Response::Error(ServiceError::of(ErrorCode::Conflict, text))
}

#[cfg(test)]
mod tests {
    use sched::packing::Rig;
    use sched::{Profile, ResourceRequirement};

    use super::*;

    const START: Instant = Instant::from_millis(1);

    /// A state in which `web/1` has begun to migrate from node 1 to node 2.
    fn begin() -> (State, Wait, Epoch) {
        let needs = ResourceRequirement::new(1, 1 << 20, 1);
        let profile = Profile::of(ResourceRequirement { storage_bytes: 1 << 20, ..needs });
        let mut rig = Rig::new(vec![profile; 2], 1);
        let container = "web".parse().unwrap();
        rig.offer(&container, Rig::specification(needs)).unwrap();
        rig.run(Duration::from_millis(1));
        let mut state = rig.state().clone();
        let replica = ReplicaId { container, number: 1 };
        let to = explain::migration_target(&state, &replica, Some(NodeKey(2))).unwrap();
        let wait = Wait::new(&state, &replica)
            .begun(state.suppose(&Command::Migrate { replica, to }).unwrap(), START);
        (state, wait, wait.begun.unwrap().epoch)
    }

    fn end(state: &mut State, epoch: Epoch, ending: Ending) {
        let node = NodeKey(2);
        let endings = vec![(epoch, ending)];
        state
            .suppose(&Command::Conclude { node, session: state.nodes()[&node].session, endings })
            .unwrap();
    }

    fn text(response: Option<Response>) -> String {
        let page = response.expect("it is time to respond").to_http();
        format!("{} {}", page.status, str::from_utf8(&page.content).unwrap().trim_end())
    }

    #[test]
    fn the_figures_are_waited_for_but_not_for_long() {
        let (mut state, mut wait, epoch) = begin();
        assert_eq!(wait.advance(&state, START), None);
        end(&mut state, epoch, Ending::Moved);
        assert_eq!(wait.advance(&state, START), None);
        assert_eq!(wait.due(&state), Some(START + MEASURED_WITHIN));
        assert!(
            text(wait.clone().advance(&state, START + MEASURED_WITHIN))
                .ends_with(r#""pause_us":null}"#)
        );
        let measurement = Measurement { rounds: 3, sent_bytes: 4, duration_us: 5, pause_us: 6 };
        state.suppose(&Command::Measure { epoch, measurement }).unwrap();
        let expected = r#"200 {"replica":"web/1","from":1,"to":2,"result":"moved","#.to_owned()
            + r#""rounds":3,"sent_bytes":4,"duration_us":5,"pause_us":6}"#;
        assert_eq!(text(wait.advance(&state, START)), expected);
    }

    #[test]
    fn the_wait_outlasts_the_preparation_of_a_large_image() {
        let (state, wait, epoch) = begin();
        assert_eq!(wait.image_bytes, state.images().values().next().unwrap().size_bytes);
        let wait = Wait { image_bytes: 128 << 20, ..wait }
            .begun(state::Effect::Migrating { epoch }, START);
        assert_eq!(wait.due(&state), Some(START + Duration::from_secs(120 + 4 * 128)));
    }

    #[test]
    fn a_failure_is_told_from_an_unknown_end() {
        let (mut state, mut wait, epoch) = begin();
        assert!(
            text(wait.advance(&state, START + Duration::from_secs(120)))
                .starts_with("503 the migration has begun")
        );
        end(&mut state, epoch, Ending::TimedOut);
        assert!(
            text(wait.advance(&state, START))
                .starts_with("409 web/1 has not moved from node 1 (timed_out)")
        );
        // So many others have ended since that it is forgotten.
        wait.begun = Some(Begun { epoch: Epoch(99), deadline: START + ENDS_WITHIN });
        assert!(text(wait.advance(&state, START)).starts_with("503"));
    }
}
