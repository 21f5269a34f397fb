//! Passes over the state in slices of bounded work, and proposes the steps of each slice as one command.

use alloc::vec::Vec;
use core::ops::Bound;

use base::limits::{SCHED_BATCH_MAX, SCHED_SLICE_WORK_MAX};
use base::{Duration, Instant, LogIndex, Prng};

use super::placement::Draft;
use super::{images, rollout};
use crate::output::{Outbox, Proposer};
use crate::state::{Command, State, Step};
use crate::{Name, NodeKey, Ticket};

/// The rest of the node gets at least this much time between two slices.
const SLICE_GAP: Duration = Duration::from_millis(1);

/// The plan in the making.
#[derive(Debug)]
pub(super) struct Slice {
    pub(super) room: Draft,
    /// The number of nodes and replicas that were looked at.
    pub(super) work: usize,
    steps: Vec<Step>,
    /// An estimate of the cluster's clock. The state checks deadlines again.
    clock_ms: u64,
    next_deadline_ms: u64,
}

impl Slice {
    /// A slice without a step is never full, so that even the largest container makes progress.
    pub(super) fn is_full(&self) -> bool {
        self.steps.len() == SCHED_BATCH_MAX
            || (self.work >= SCHED_SLICE_WORK_MAX && !self.steps.is_empty())
    }

    /// A step that does not fit is found again in the next pass, which every plan leads to.
    pub(super) fn push(&mut self, step: Step) {
        if self.steps.len() < SCHED_BATCH_MAX {
            self.steps.push(step);
        }
    }

    /// Whether the cluster's clock has reached a deadline. If not, there will be a pass when it has.
    pub(super) fn has_passed(&mut self, deadline_ms: u64) -> bool {
        if deadline_ms > self.clock_ms {
            self.next_deadline_ms = self.next_deadline_ms.min(deadline_ms);
        }
        deadline_ms <= self.clock_ms
    }
}

#[derive(Debug)]
pub(super) struct Planner {
    reign: LogIndex,
    prng: Prng,
    plans: Proposer,
    /// The index and the clock of the state, and when they were first seen.
    seen: (LogIndex, u64, Instant),
    /// The last container that the pass in progress has looked at.
    cursor: Option<Name>,
    /// The cluster's clock at which another pass is needed.
    next_pass_ms: u64,
    next_slice: Instant,
}

impl Planner {
    pub(super) fn new(reign: LogIndex, prng: Prng) -> Planner {
        let (plans, seen, next_slice) = Default::default();
        Planner { reign, prng, plans, seen, cursor: None, next_pass_ms: 0, next_slice }
    }

    pub(super) fn look_again(&mut self) {
        self.next_pass_ms = 0;
    }

    pub(super) fn handle_outcome(&mut self, ticket: Ticket, is_done: bool, now: Instant) {
        self.plans.handle_outcome(ticket, is_done, now);
    }

    pub(super) fn advance(
        &mut self,
        state: &State,
        members: Option<&[NodeKey]>,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        if self.seen.0 != state.index() {
            self.seen = (state.index(), state.clock_ms(), now);
            self.look_again();
        }
        if !self.is_due(outbox, now) {
            return;
        }
        let steps = self.plan_slice(state, members, now);
        self.next_slice = now + SLICE_GAP;
        outbox.counters.slices += 1;
        if steps.is_empty() {
            // Only asks to be called for the next slice.
            self.is_due(outbox, now);
        } else {
            self.look_again();
            let plan =
                Command::Plan { reign: self.reign, view: state.index(), steps, is_atomic: false };
            self.plans.propose(&plan, now, outbox);
        }
    }

    fn is_due(&self, outbox: &mut Outbox, now: Instant) -> bool {
        let (_, clock_ms, seen_at) = self.seen;
        let at = match self.next_pass_ms {
            _ if self.cursor.is_some() => self.next_slice,
            u64::MAX => return false,
            next_ms => seen_at + Duration::from_millis(next_ms.saturating_sub(clock_ms)),
        };
        self.plans.is_ready(outbox, now) && outbox.is_due(at.max(self.next_slice), now)
    }

    fn plan_slice(
        &mut self,
        state: &State,
        members: Option<&[NodeKey]>,
        now: Instant,
    ) -> Vec<Step> {
        let (_, clock_ms, seen_at) = self.seen;
        let mut slice = Slice {
            room: Draft::of(state),
            work: 0,
            steps: Vec::new(),
            clock_ms: clock_ms.saturating_add(now.since(seen_at).as_millis()),
            next_deadline_ms: u64::MAX,
        };
        let cursor = self.cursor.take();
        if cursor.is_none() {
            self.next_pass_ms = u64::MAX;
            forget_former_members(state, members, &mut slice);
            images::plan(state, &mut self.prng, &mut slice);
        }
        let start = cursor.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for (name, container) in state.containers().range((start, Bound::Unbounded)) {
            rollout::plan(name, container, &mut slice);
            if slice.is_full() || slice.work >= SCHED_SLICE_WORK_MAX {
                self.cursor = Some(name.clone());
                break;
            }
        }
        self.next_pass_ms = self.next_pass_ms.min(slice.next_deadline_ms);
        slice.steps
    }
}

fn forget_former_members(state: &State, members: Option<&[NodeKey]>, slice: &mut Slice) {
    for (&key, node) in state.nodes() {
        if !node.is_live && members.is_some_and(|members| !members.contains(&key)) {
            slice.push(Step::Forget { node: key });
        }
    }
}
