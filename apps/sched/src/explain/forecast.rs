//! Dry runs: what would follow from a command.

use alloc::vec::Vec;

use base::LogIndex;
use base::limits::SCHED_SLICE_WORK_MAX;

use crate::controller::pass::Pass;
use crate::controller::slice::Slice;
use crate::state::{Command, Outcome, Pending, State, Step};
use crate::{Name, NodeKey, ReplicaId, status};

/// A dry run ends after so much work.
const WORK_MAX: usize = 32 * SCHED_SLICE_WORK_MAX;

/// What would follow from a command, if all programs became healthy and all migrations succeeded at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DryRun {
    /// The result of the command. If it is refused, the lists are empty.
    pub outcome: Outcome,
    /// What the controller would do, including what is due anyway, but for copies of images and
    /// defragmentation.
    pub steps: Vec<Step>,
    /// The containers that would lack replicas then: how many, and why.
    pub pending: Vec<(Name, u16, Option<Pending>)>,
    /// The replicas that would stay on nodes that are being drained.
    pub stranded: Vec<ReplicaId>,
    /// Whether the controller would be at rest then. Otherwise the rest was too much work.
    pub is_complete: bool,
}

/// Tries a command on a copy of the state.
pub fn dry_run(state: &State, command: &Command) -> DryRun {
    let mut state = state.clone();
    let outcome = state.suppose(command);
    let (steps, pending, stranded) = Default::default();
    let mut run = DryRun { outcome, steps, pending, stranded, is_complete: true };
    if run.outcome.is_ok() {
        run.is_complete = run_ahead(&mut state, &mut run.steps);
        let waiting = status::containers(&state).filter(|container| container.unplaced > 0);
        run.pending = waiting.map(|it| (it.name, it.unplaced, it.pending)).collect();
        let cordoned = state.nodes().values().filter(|node| node.is_cordoned);
        run.stranded = cordoned.flat_map(|node| node.replicas.values().cloned()).collect();
    }
    run
}

/// Returns whether the planner has come to rest.
fn run_ahead(state: &mut State, steps: &mut Vec<Step>) -> bool {
    // This is refused unless the cluster has never had a controller.
    _ = state.suppose(&Command::Lead { node: NodeKey(0), boot: 0, previous: LogIndex(0) });
    let (since, mut work) = (state.last_epoch(), 0);
    loop {
        let (mut pass, before) = (Pass::new(true), steps.len());
        while !pass.is_over() {
            let mut slice = Slice::new(state, state.clock_ms());
            pass.advance(state, &mut slice);
            work += slice.work + state.origins().len();
            steps.extend_from_slice(&slice.steps);
            let is_refused =
                !slice.steps.is_empty() && !state.suppose_plan(slice.steps, slice.is_atomic);
            if is_refused || work >= WORK_MAX {
                return false;
            }
        }
        if !state.suppose_progress(since) && steps.len() == before {
            return true;
        }
    }
}
