//! Brings the replicas of one container to the wanted number and revision.
//!
//! Scaling, takeover, update and rollback are the same thing: add replicas of the target revision, and
//! drain the others as soon as they are not needed to keep the wanted number ready.

use alloc::vec::Vec;

use base::limits::SCHED_BATCH_MAX;

use super::slice::Slice;
use crate::planted::Bug;
use crate::state::{Cause, Container, Pending, Phase, Replica, State, Step, transfer_ms};
use crate::{Name, ReplicaId};

/// Drains what is not needed, and ends an update. Returns whether replicas are due; then the update is left
/// to the task that places them.
pub(super) fn survey(state: &State, name: &Name, container: &Container, slice: &mut Slice) -> bool {
    slice.work += 1 + container.replicas.len();
    let mut rollout = Rollout::of(state, name, container);
    rollout.drain_surplus(slice);
    rollout.drop_reservations(slice);
    if rollout.due() == 0 {
        rollout.conclude_update(None, slice);
    }
    if is_time_to_launch(state, container, slice) {
        slice.push(Step::Launch { container: name.clone() });
    }
    rollout.due() > 0
}

/// A run that is due while the previous one goes on waits for the end of that.
fn is_time_to_launch(state: &State, container: &Container, slice: &mut Slice) -> bool {
    let Some(timetable) = container.timetable.filter(|_| container.policy.replicas > 0) else {
        return false;
    };
    timetable.is_misplanned(state.unix_seconds_at(slice.clock_ms))
        || !container.is_busy() && slice.has_passed(state.clock_ms_at(timetable.next_unix_seconds))
}

/// The replicas of a container that are not draining, without its reservations.
pub(crate) struct Rollout<'a> {
    name: &'a Name,
    container: &'a Container,
    wanted: usize,
    /// The replicas of the target revision, and those of others. The last of each is the first to go.
    new: Vec<(u16, &'a Replica)>,
    old: Vec<(u16, &'a Replica)>,
    /// Whether a replica drains, or is about to.
    is_draining: bool,
}

impl<'a> Rollout<'a> {
    pub(crate) fn of(state: &State, name: &'a Name, container: &'a Container) -> Rollout<'a> {
        let wanted = container.wanted().into();
        let target = container.target().number;
        let mut keys = Vec::new();
        let mut is_draining = false;
        for (&number, replica) in &container.replicas {
            is_draining |= replica.phase == Phase::Draining;
            if !matches!(replica.phase, Phase::Draining | Phase::Reserved)
                && !container.is_of_earlier_run(replica)
            {
                let is_cordoned = state.nodes().get(&replica.node).is_some_and(|it| it.is_cordoned);
                let flaws = [
                    !replica.phase.is_ready(),
                    replica.revision != container.stable,
                    replica.phase == Phase::Nominated,
                    is_cordoned || replica.migration.is_some(),
                ];
                let rank = flaws.into_iter().fold(0, |rank, flaw| rank << 1 | u64::from(flaw));
                keys.push(rank << 16 | u64::from(number));
            }
        }
        keys.sort_unstable();
        let replicas = keys.iter().map(|key| (*key as u16, &*container.replicas[&(*key as u16)]));
        let (new, old) = replicas.partition(|(_, replica)| replica.revision == target);
        Rollout { name, container, wanted, new, old, is_draining }
    }

    /// The number of replicas that are to be placed now.
    pub(crate) fn due(&self) -> usize {
        let allowed = self.wanted + usize::from(self.container.policy.surge);
        self.wanted.min(allowed.saturating_sub(self.old.len())).saturating_sub(self.new.len())
    }

    fn id(&self, number: u16) -> ReplicaId {
        ReplicaId { container: self.name.clone(), number }
    }

    fn drain(&mut self, number: u16, slice: &mut Slice) {
        self.is_draining = true;
        self.remove(number, slice);
    }

    fn remove(&self, number: u16, slice: &mut Slice) {
        if slice.steps.len() < SCHED_BATCH_MAX {
            slice.stop(&self.id(number), &self.container.replicas[&number], None);
        }
    }

    /// Drops the reservations that are too many, or are for another revision.
    fn drop_reservations(&self, slice: &mut Slice) {
        let mut left = self.container.policy.reserved;
        let replicas = self.container.replicas.iter().rev();
        for (&number, replica) in replicas.filter(|(_, it)| it.phase == Phase::Reserved) {
            if replica.revision == self.container.target().number && left > 0 {
                left -= 1;
            } else {
                self.remove(number, slice);
            }
        }
    }

    fn drain_surplus(&mut self, slice: &mut Slice) {
        while self.new.len() > self.wanted
            && let Some((number, _)) = self.new.pop()
        {
            self.drain(number, slice);
        }
        let counts = |new: &Replica| new.phase.is_ready() || Bug::DrainBeforeHealthy.is_planted();
        let ready = self.new.iter().filter(|(_, replica)| counts(replica)).count();
        let needed =
            self.wanted.saturating_sub(ready + usize::from(self.container.policy.unavailable));
        while let Some(&(number, replica)) = self.old.last() {
            let is_given_up =
                replica.revision != self.container.stable && !replica.phase.is_ready();
            if self.old.len() <= needed && !is_given_up {
                break;
            }
            self.old.pop();
            self.drain(number, slice);
        }
    }

    /// An old replica that serves nobody must not keep out the revision that may repair it.
    pub(super) fn make_room(&mut self, slice: &mut Slice) {
        // Without a check, a replica serves from its start, before it counts as ready.
        let serves = |replica: &Replica| {
            let revision = self.container.revision(replica.revision);
            replica.phase.is_ready()
                || replica.phase == Phase::Running
                    && revision.is_some_and(|it| it.template.check.is_none())
        };
        if !self.is_draining
            && self.new.iter().all(|(_, replica)| replica.phase.is_ready())
            && let Some((number, _)) = self.old.pop_if(|(_, replica)| !serves(replica))
        {
            self.drain(number, slice);
        }
    }

    pub(super) fn conclude_update(&self, pending: Option<Pending>, slice: &mut Slice) {
        let Some(deadline_ms) = self.container.deadline_ms() else { return };
        let container = self.name.clone();
        let is_loading =
            self.container.laggard().is_some_and(|(_, it)| it.phase == Phase::Starting);
        let deadline_ms = deadline_ms.saturating_add(
            u64::from(is_loading) * transfer_ms(self.container.target().image_bytes),
        );
        if self.container.ready() >= self.container.policy.replicas {
            slice.push(Step::Promote { container });
        } else if (self.container.is_update_hopeless()
            || !self.is_draining && slice.has_passed(deadline_ms))
            && !Bug::NoRollback.is_planted()
            && let Some(cause) = self.cause(pending)
        {
            slice.push(Step::RollBack { container, cause });
            // Further steps for it would be about the wrong revision.
            slice.is_closed = true;
        }
    }

    /// `None` if nothing is wrong with the new revision so far: its next replica is about to be placed.
    fn cause(&self, pending: Option<Pending>) -> Option<Cause> {
        let Some((_, late)) = self.container.laggard() else {
            return pending.map(|pending| Cause::Unplaced { pending });
        };
        let target = self.container.target();
        let is_deaf = self.container.must_listen(target) && target.template.check.is_none();
        Some(match (late.last_exit.filter(|exit| exit.is_own()), late.phase) {
            (Some(exit), _) => Cause::Ended { exit },
            (None, Phase::Starting | Phase::Nominated) => Cause::NotStarted,
            (None, _) if is_deaf => Cause::NotListening,
            (None, _) => Cause::Unhealthy,
        })
    }
}
