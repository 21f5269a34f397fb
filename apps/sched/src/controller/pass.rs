//! One pass over the state: a survey of all containers, and then their tasks in the order of priority.

use alloc::vec::Vec;
use core::ops::Bound;

use super::slice::{Progress, Slice};
use super::{admission, moves, rollout, spreading};
use crate::resources::Load;
use crate::state::{Container, Phase, State};
use crate::{Name, NodeKey, ReplicaId, SchedulingStrategy};

/// What needs room, in the order in which it gets that within a priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Task {
    /// Places the missing replicas of a container.
    Admit,
    /// Starts a nominated replica elsewhere, if it need not wait there.
    Hasten,
    /// Takes a replica off a node that is being drained.
    Evacuate,
    /// Makes the missing reservations of a container.
    Reserve,
    /// Moves a replica that breaks a rule of a group.
    Mend,
    /// Moves a replica away from others of its container.
    Spread,
}

/// A pass in progress. The state may change between its slices, so each task looks at it afresh.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// Whether it checks the rules of groups, which is much work and never urgent.
    mends: bool,
    /// Whether it has come across a replica for which it would have done that.
    pub(super) has_put_off_mending: bool,
    /// The last container that the survey has looked at.
    cursor: Option<Name>,
    is_surveyed: bool,
    tasks: Vec<(Task, ReplicaId)>,
    /// The rank of each task in the high half, and its index in `tasks` in the low one.
    order: Vec<u64>,
    /// The number of tasks that were begun, and what has become of the last one.
    begun: usize,
    progress: Progress,
    claims: Vec<(NodeKey, Load)>,
    /// The groups whose waiting members have found no room together.
    tried: Vec<Name>,
}

impl Pass {
    pub(crate) fn new(mends: bool) -> Pass {
        Pass { mends, ..Pass::default() }
    }

    pub(crate) fn is_over(&self) -> bool {
        match self.progress {
            Progress::Done => self.is_surveyed && self.begun == self.order.len(),
            Progress::Again => false,
            Progress::Restart => true,
        }
    }

    /// Goes on to the next task, whatever the last one has asked for.
    pub(super) fn skip_task(&mut self) {
        self.progress = Progress::Done;
    }

    pub(crate) fn advance(&mut self, state: &State, slice: &mut Slice) {
        if !self.is_surveyed {
            self.survey(state, slice);
            // The tasks must see which replicas and revisions are left.
            if !self.is_surveyed || !slice.steps.is_empty() {
                return;
            }
        }
        self.claims.drain(..).for_each(|(node, load)| slice.claim(node, load));
        while !self.is_over() && !slice.is_spent() {
            self.begun += usize::from(self.progress == Progress::Done);
            let (task, id) = &self.tasks[self.order[self.begun - 1] as u32 as usize];
            slice.work += 1;
            self.progress = match (task, state.containers().get(&id.container)) {
                (_, None) => Progress::Done,
                (Task::Admit, Some(container)) => {
                    admission::admit(state, &id.container, container, &mut self.tried, slice)
                }
                (Task::Hasten, Some(container)) => admission::hasten(state, id, container, slice),
                (Task::Evacuate, Some(_)) => moves::evacuate(state, id, slice).1,
                (Task::Reserve, Some(it)) => admission::reserve(state, &id.container, it, slice),
                (Task::Mend, Some(container)) => moves::mend(state, id, container, slice),
                (Task::Spread, Some(container)) => {
                    spreading::spread(state, &id.container, container, slice);
                    Progress::Done
                }
            };
        }
        self.claims = core::mem::take(&mut slice.claims);
    }

    fn survey(&mut self, state: &State, slice: &mut Slice) {
        let cursor = self.cursor.take();
        let start = cursor.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for (name, container) in state.containers().range::<Name, _>((start, Bound::Unbounded)) {
            let has_missing = rollout::survey(state, name, container, slice);
            self.note_tasks(state, name, container, has_missing);
            if slice.is_spent() {
                return self.cursor = Some(name.clone());
            }
        }
        self.order.sort_unstable();
        self.is_surveyed = true;
    }

    fn note_tasks(&mut self, state: &State, name: &Name, container: &Container, has_missing: bool) {
        let mut note = |task: Task, number: u16| {
            // Mending takes only the room that nothing else wants.
            let urgency = if matches!(task, Task::Mend | Task::Spread) {
                0
            } else {
                container.policy.priority
            };
            let rank = u64::from(!urgency) << 16 | task as u64;
            self.order.push(rank << 32 | self.tasks.len() as u64);
            self.tasks.push((task, ReplicaId { container: name.clone(), number }));
        };
        if has_missing {
            note(Task::Admit, 0);
        }
        if container.policy.reserved > 0
            && container.reservations().count() < container.policy.reserved.into()
        {
            note(Task::Reserve, 0);
        }
        let may_move = state.settings().defragments
            && container.policy.is_movable
            && container.update.is_none();
        let may_mend = may_move && !container.target().template.constraints.groups.is_empty();
        if may_move
            && !may_mend
            && container.policy.effective_strategy() == SchedulingStrategy::Spread
        {
            if self.mends { note(Task::Spread, 0) } else { self.has_put_off_mending = true }
        }
        let mut checked = Vec::new();
        for (&number, replica) in &container.replicas {
            let is_cordoned = state.nodes().get(&replica.node).is_some_and(|it| it.is_cordoned);
            match replica.phase {
                Phase::Draining | Phase::Succeeded | Phase::Failed => {}
                _ if replica.migration.is_some() => {}
                _ if is_cordoned => note(Task::Evacuate, number),
                Phase::Nominated => note(Task::Hasten, number),
                // Its replicas on one node break the same rules.
                _ if checked.contains(&replica.node) => {}
                Phase::Running | Phase::Healthy if may_mend && self.mends => {
                    checked.push(replica.node);
                    note(Task::Mend, number);
                }
                Phase::Running | Phase::Healthy => self.has_put_off_mending |= may_mend,
                _ => {}
            }
        }
    }
}
