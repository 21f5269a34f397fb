//! Plain data for the shell, HTTP and metrics.

use alloc::vec::Vec;

use base::Duration;

use crate::controller::admission::Numbers;
use crate::controller::placement::Draft;
use crate::explain::Shortage;
use crate::spec::ImageReference;
use crate::state::{Container, Failure, Former, Pending, Replica, State, Timetable};
use crate::{Name, ReplicaId};

/// The scheduler of one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// Whether it grants leases and makes plans.
    pub is_controller: bool,
    /// For how long it may run containers without another renewal.
    pub lease_left: Duration,
    /// The number of programs that it has started and not stopped.
    pub programs: usize,
    /// What it has done.
    pub counters: Counters,
}

/// What has happened on one node since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Programs that were started, or started again.
    pub starts: u64,
    /// Programs that have trapped, or exited with a code other than 0.
    pub failures: u64,
    /// Attempts to fetch an image.
    pub fetches: u64,
    /// Times that its lease has run out.
    pub lapses: u64,
    /// Commands that it has proposed.
    pub proposals: u64,
    /// Expiries of leases that it has proposed as the leader.
    pub expiries: u64,
    /// Slices in which it has planned as the leader.
    pub slices: u64,
    /// Steps of any leader's plans that were out of date when they were applied.
    pub skipped_steps: u64,
    /// Messages that it could not read.
    pub malformed_messages: u64,
}

/// A container in one word.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// All wanted replicas are healthy, or have succeeded.
    Ready,
    /// Some are not.
    Incomplete,
    /// An update is in progress.
    Updating,
    /// It is deleted, and its replicas drain.
    Deleting,
    /// It has a schedule, and waits for its next time. Its latest run, if any, has succeeded.
    Scheduled,
}

impl Condition {
    /// The word for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Condition::Ready => "ready",
            Condition::Incomplete => "incomplete",
            Condition::Updating => "updating",
            Condition::Deleting => "deleting",
            Condition::Scheduled => "scheduled",
        }
    }
}

/// A container, as any node can tell from its copy of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerStatus {
    /// Its name.
    pub name: Name,
    /// The number of the container's target revision.
    pub revision: u32,
    /// The image of the target revision.
    pub image: ImageReference,
    /// How it is doing.
    pub condition: Condition,
    /// The number of replicas that the container should have.
    pub wanted: u16,
    /// The number of replicas of the target revision that are ready.
    pub ready: u16,
    /// The number of replicas that have no node yet.
    pub unplaced: u16,
    /// Why the next of those cannot get one.
    pub pending: Option<Pending>,
    /// What it lacks.
    pub shortage: Option<Shortage>,
    /// Why its last update was rolled back.
    pub failure: Option<Failure>,
    /// See [`Container::failed_replica`].
    pub failed_replica: Option<Former>,
    /// When it runs, if it has a schedule.
    pub timetable: Option<Timetable>,
    /// Its replicas of all revisions.
    pub replicas: Vec<(ReplicaId, Replica)>,
}

/// All containers, in the order of their names.
pub fn containers(state: &State) -> impl Iterator<Item = ContainerStatus> {
    let room = Draft::of(state);
    state.containers().iter().map(move |(name, container)| describe(state, name, container, &room))
}

/// The container with this name.
pub fn container(state: &State, name: &str) -> Option<ContainerStatus> {
    let (name, container) = state.containers().get_key_value(name)?;
    Some(describe(state, name, container, &Draft::of(state)))
}

fn describe(state: &State, name: &Name, container: &Container, room: &Draft) -> ContainerStatus {
    let target = container.target();
    let wanted = container.wanted();
    let ready = container.ready();
    let unplaced = container.unplaced();
    let next =
        (unplaced > 0).then(|| Numbers::new(state.room(), name, container, &[]).next()).flatten();
    let pending = |next| {
        let lack = || state.lack_of_members(target).map(|(_, missing)| Pending::Gang { missing });
        room.obstacle(next, target).or_else(lack)
    };
    let condition = match container.update {
        _ if container.is_deleted => Condition::Deleting,
        Some(_) => Condition::Updating,
        None if container.timetable.is_some_and(|it| it.lost > 0) => Condition::Incomplete,
        None if ready >= wanted && container.timetable.is_some() && !container.is_busy() => {
            Condition::Scheduled
        }
        None if ready >= wanted => Condition::Ready,
        None => Condition::Incomplete,
    };
    let id = |number| ReplicaId { container: name.clone(), number };
    ContainerStatus {
        name: name.clone(),
        revision: target.number,
        image: target.image(),
        condition,
        wanted,
        ready,
        unplaced,
        pending: next.as_ref().and_then(pending),
        shortage: next.as_ref().and_then(|next| Shortage::of(state, next, container)),
        failed_replica: container.failed_replica(),
        failure: container.failure,
        timetable: container.timetable,
        replicas: container.replicas.iter().map(|(number, it)| (id(*number), **it)).collect(),
    }
}
