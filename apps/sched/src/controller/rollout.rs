//! Brings the replicas of one container to the wanted number and revision.
//!
//! Scaling, takeover, update and rollback are the same thing: add replicas of the target revision, and
//! drain the others as soon as they are not needed to keep the wanted number ready.

use alloc::vec::Vec;

use super::planner::Slice;
use crate::planted::Bug;
use crate::state::{Cause, Container, Pending, Phase, Replica, Step};
use crate::{Name, ReplicaId};

pub(super) fn plan(name: &Name, container: &Container, slice: &mut Slice) {
    slice.work += 1 + container.replicas.len();
    let mut rollout = Rollout::of(name, container);
    rollout.drain_surplus(slice);
    let pending = rollout.place_missing(slice);
    if pending.is_some() {
        rollout.make_room(slice);
    }
    rollout.conclude_update(pending, slice);
}

struct Rollout<'a> {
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
    fn of(name: &'a Name, container: &'a Container) -> Rollout<'a> {
        let (wanted, target) = (container.policy.replicas.into(), container.target().number);
        let (mut new, mut old) = (Vec::new(), Vec::new());
        for rank in [(true, true), (true, false), (false, true), (false, false)] {
            for (&number, replica) in &container.replicas {
                let is_stable = replica.revision == container.stable;
                if replica.phase != Phase::Draining && (replica.phase.is_ready(), is_stable) == rank
                {
                    let list = if replica.revision == target { &mut new } else { &mut old };
                    list.push((number, replica));
                }
            }
        }
        let is_draining = new.len() + old.len() < container.replicas.len();
        Rollout { name, container, wanted, new, old, is_draining }
    }

    fn id(&self, number: u16) -> ReplicaId {
        ReplicaId { container: self.name.clone(), number }
    }

    fn drain(&mut self, number: u16, slice: &mut Slice) {
        self.is_draining = true;
        slice.push(Step::Drain { replica: self.id(number) });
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

    /// Returns why a replica that is due could not be placed.
    fn place_missing(&self, slice: &mut Slice) -> Option<Pending> {
        let allowed = self.wanted + usize::from(self.container.policy.surge);
        let due =
            self.wanted.min(allowed.saturating_sub(self.old.len())).saturating_sub(self.new.len());
        let free = (1..=u16::MAX).filter(|number| !self.container.replicas.contains_key(number));
        for number in free.take(due) {
            if slice.is_full() {
                break;
            }
            match slice.room.take(
                &self.id(number),
                self.container.target(),
                self.container.policy.strategy,
                &mut slice.work,
            ) {
                Ok(spot) => slice.push(Step::Place { replica: self.id(number), spot }),
                Err(pending) => return Some(pending),
            }
        }
        None
    }

    /// An old replica that serves nobody must not keep out the revision that may repair it.
    fn make_room(&mut self, slice: &mut Slice) {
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

    fn conclude_update(&self, pending: Option<Pending>, slice: &mut Slice) {
        let Some(deadline_ms) = self.container.deadline_ms() else { return };
        let container = self.name.clone();
        if self.container.ready() >= self.container.policy.replicas {
            slice.push(Step::Promote { container });
        } else if !self.is_draining
            && slice.has_passed(deadline_ms)
            && !Bug::NoRollback.is_planted()
            && let Some(cause) = self.cause(pending)
        {
            slice.push(Step::RollBack { container, cause });
        }
    }

    /// `None` if nothing is wrong with the new revision so far: its next replica is about to be placed.
    fn cause(&self, pending: Option<Pending>) -> Option<Cause> {
        let Some((_, late)) = self.new.iter().find(|(_, replica)| !replica.phase.is_ready()) else {
            return pending.map(|pending| Cause::Unplaced { pending });
        };
        Some(match (late.last_exit, late.phase) {
            (Some(exit), _) => Cause::Ended { exit },
            (None, Phase::Starting) => Cause::NotStarted,
            (None, _) => Cause::Unhealthy,
        })
    }
}
