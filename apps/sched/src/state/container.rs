//! A container with its revisions and replicas.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::LogIndex;
use base::codec::{choice, record};
use crypto::Digest;

use super::capacities::{CONTAINER_BYTES, TIMETABLE_BYTES};
use super::{Exit, Failure, Former, Migration, Timetable, Vacancy};
use crate::encoding::encoded_bytes;
use crate::spec::{ImageReference, Policy, Specification, Template};
use crate::{Epoch, GpuSet, Name, NodeKey};

/// A program that the cluster keeps running in a number of replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Container {
    /// How many replicas it has, and how they are replaced.
    pub policy: Policy,
    /// The revision that stays if an update fails.
    pub stable: u32,
    /// The update in progress.
    pub update: Option<Update>,
    /// Why the last update has failed, until another revision is put.
    pub failure: Option<Failure>,
    /// Whether it only waits for its replicas to drain.
    pub is_deleted: bool,
    /// The replicas that have been placed, by number. Pending ones are not stored. They are boxed because a
    /// tree reserves space for eleven values, and most containers have one or two.
    pub replicas: BTreeMap<u16, Box<Replica>>,
    /// The stable one, that of the update, and those that still have replicas, in ascending order.
    pub revisions: Vec<Rc<Revision>>,
    pub(super) last_revision: u32,
    /// The last command that may have made a plan for it wrong.
    pub(super) changed: LogIndex,
    /// The replica that has made its last update fail, or else the last one that was replaced.
    pub previous: Option<Former>,
    /// The first revision that has waited for connections, or 0.
    pub(super) listens_since: u32,
    pub(crate) vacancies: Vec<Vacancy>,
    /// Invariant: set exactly if it is not deleted and has a schedule. Such a container has no update.
    pub timetable: Option<Timetable>,
}

record!(Container {
    policy, stable, update, failure, is_deleted, replicas, revisions, last_revision, changed;
    previous, listens_since, vacancies, timetable
});

/// What the replicas of a container run. It never changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revision {
    /// From 1 on.
    pub number: u32,
    /// The image.
    pub digest: Digest,
    /// Its size.
    pub image_bytes: u32,
    /// Its [`super::Image::code_bytes`].
    pub code_bytes: u32,
    /// The name by which the user has chosen it.
    pub image_name: Option<Name>,
    /// Everything else.
    pub template: Template,
}

record!(Revision { number, digest, image_bytes, image_name, template; code_bytes });

impl Revision {
    /// Whether both run the same program in the same way.
    pub(super) fn is_like(&self, other: &Revision) -> bool {
        self.digest == other.digest && self.template == other.template
    }

    /// A reference that leads to its image, whatever happens to the name.
    pub fn image(&self) -> ImageReference {
        ImageReference::Pinned { name: self.image_name.clone(), digest: self.digest }
    }

    /// The partition of its replica with this number among so many, from 0 on.
    pub fn partition(&self, number: u16, partitions: u16) -> u16 {
        self.template.constraints.partition.unwrap_or(number).saturating_sub(1) % partitions.max(1)
    }
}

/// A rolling update in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Update {
    /// The new revision.
    pub revision: u32,
    /// The most of its replicas that have been ready at once. One that comes and goes is no progress.
    pub ready_max: u16,
    /// The cluster's clock when it began or last made progress.
    pub progress_ms: u64,
}

record!(Update { revision, ready_max, progress_ms });

/// A node, and GPUs of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spot {
    /// The node.
    pub node: NodeKey,
    /// As many as the replica asks for.
    pub gpus: GpuSet,
}

record!(Spot { node, gpus });

/// A replica that has been placed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replica {
    /// Its owner, or the node on which it has ended.
    pub node: NodeKey,
    /// Its GPUs there.
    pub gpus: GpuSet,
    /// Identifies this ownership.
    pub epoch: Epoch,
    /// Its first epoch, which identifies it wherever it migrates.
    pub origin: Epoch,
    /// What it runs.
    pub revision: u32,
    /// What it does.
    pub phase: Phase,
    /// How often its program was started again, here or as the replicas that it has replaced.
    pub restarts: u32,
    /// How its program has last ended.
    pub last_exit: Option<Exit>,
    /// When the log has learnt of that, or 0 if that is not known.
    pub last_exit_unix_seconds: u32,
    /// How often its program has failed since it was placed, or was last ready.
    pub crashes: u8,
    /// Its owner restarts it when this changes.
    pub restart_requests: u8,
    /// The cluster's clock when it was placed, or its last migration has ended.
    pub settled_ms: u64,
    /// How many of its migrations have failed in a row, unless a node was lost.
    pub failures: u16,
    /// Its migration in progress.
    pub migration: Option<Migration>,
}

record!(Replica {
    node, gpus, epoch, origin, revision, phase, restarts, last_exit, settled_ms, failures, migration;
    last_exit_unix_seconds, crashes, restart_requests
});

/// An update is given up when one of its replicas has failed so often without becoming ready.
const CRASHES_MAX: u8 = 3;

/// Failed migrations are forgiven after this time.
const FAILURES_COUNT_MS: u64 = 600_000;

impl Replica {
    /// Its [`Replica::failures`], unless the last of them is long ago.
    pub fn recent_failures(&self, clock_ms: u64) -> u16 {
        if clock_ms.saturating_sub(self.settled_ms) < FAILURES_COUNT_MS { self.failures } else { 0 }
    }
}

/// What a replica does, as far as the log knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Its owner has not started it, and may be fetching the image.
    Starting,
    /// It runs, but is not healthy, or not for long enough.
    Running,
    /// It is healthy.
    Healthy,
    /// Its program has ended, and will be started again.
    BackingOff,
    /// It is to finish its connections and stop.
    Draining,
    /// Its program has ended for good, with code 0.
    Succeeded,
    /// Its program has ended for good in another way.
    Failed,
    /// It starts when the replicas that it has displaced have left its node.
    Nominated,
    /// It never starts, but keeps room for one that does.
    Reserved,
}

choice!(Phase {
    0 => Starting,
    1 => Running,
    2 => Healthy,
    3 => BackingOff,
    4 => Draining,
    5 => Succeeded,
    6 => Failed,
    7 => Nominated,
    8 => Reserved,
});

impl Phase {
    /// Whether its owner is to keep its program running.
    pub fn is_active(self) -> bool {
        matches!(self, Phase::Starting | Phase::Running | Phase::Healthy | Phase::BackingOff)
    }

    /// Whether the replica has ended for good. Then it has no owner and no resources.
    pub fn is_final(self) -> bool {
        matches!(self, Phase::Succeeded | Phase::Failed)
    }

    /// Whether its owner does nothing for it but fetch the image. So it can be removed at once.
    pub fn is_dormant(self) -> bool {
        matches!(self, Phase::Nominated | Phase::Reserved)
    }

    /// Whether the replica does or has done its job, and so can replace another.
    pub fn is_ready(self) -> bool {
        matches!(self, Phase::Healthy | Phase::Succeeded)
    }

    /// The word for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Starting => "starting",
            Phase::Running => "running",
            Phase::Healthy => "healthy",
            Phase::BackingOff => "backing_off",
            Phase::Draining => "draining",
            Phase::Succeeded => "succeeded",
            Phase::Failed => "failed",
            Phase::Nominated => "nominated",
            Phase::Reserved => "reserved",
        }
    }
}

impl Container {
    /// The revision with this number, if it is still in use.
    pub fn revision(&self, number: u32) -> Option<&Rc<Revision>> {
        self.revisions.iter().find(|revision| revision.number == number)
    }

    /// The revision of new replicas: that of the update, or else the stable one.
    ///
    /// # Panics
    /// If a caller has changed the numbers in a copy of the container.
    pub fn target(&self) -> &Rc<Revision> {
        self.revision(self.target_number()).expect("the target revision is kept")
    }

    /// What a `GET` returns. Putting it changes nothing. After a rollback it has the stable revision.
    pub fn specification(&self) -> Specification {
        let target = self.target();
        Specification {
            image: target.image(),
            template: target.template.clone(),
            policy: self.policy,
        }
    }

    /// The cluster's clock at which the update is rolled back, unless it makes progress.
    pub fn deadline_ms(&self) -> Option<u64> {
        Some(self.update?.progress_ms.saturating_add(self.policy.deadline_ms.into()))
    }

    /// The replica of the update that is furthest from being ready, with its number.
    pub(crate) fn laggard(&self) -> Option<(u16, &Replica)> {
        let revision = self.update?.revision;
        let replicas = self.replicas.iter().map(|(number, it)| (*number, &**it));
        let late = replicas.filter(|(_, it)| {
            it.revision == revision
                && !it.phase.is_ready()
                && !matches!(it.phase, Phase::Draining | Phase::Reserved)
        });
        late.min_by_key(|(_, it)| (it.phase != Phase::Failed, !it.crashes, it.phase.is_dormant()))
    }

    /// Whether waiting for the deadline of its update would be of no use.
    pub(crate) fn is_update_hopeless(&self) -> bool {
        self.laggard().is_some_and(|(_, it)| {
            it.crashes >= if it.phase == Phase::Failed { 1 } else { CRASHES_MAX }
        })
    }

    /// The replica that is failing in the update, or that has made the last one fail.
    pub fn failed_replica(&self) -> Option<Former> {
        let failing = self.laggard().filter(|(_, it)| it.crashes > 0).map(Former::of);
        failing
            .or(self.previous.filter(|it| Some(it.revision) == self.failure.map(|it| it.revision)))
    }

    /// Whether replicas of a revision are healthy only once they wait for connections. Programs have a port
    /// by default, so only one that was seen to use it makes its container a server.
    pub fn must_listen(&self, revision: &Revision) -> bool {
        (1..=revision.number).contains(&self.listens_since) && !revision.template.ports.is_empty()
    }

    /// Whether it would be news that a replica of this revision waits for connections.
    pub(crate) fn awaits_listener(&self, revision: &Revision) -> bool {
        [self.stable, self.target_number()].contains(&revision.number)
            && !revision.template.ports.is_empty()
            && !self.must_listen(revision)
    }

    pub(super) fn target_number(&self) -> u32 {
        self.update.map_or(self.stable, |update| update.revision)
    }

    /// The replicas of the target revision that are meant to stay.
    pub(crate) fn current(&self) -> impl Iterator<Item = &Replica> {
        let target = self.target_number();
        let replicas = self.replicas.values().map(Box::as_ref);
        replicas.filter(move |replica| {
            replica.revision == target
                && !matches!(replica.phase, Phase::Draining | Phase::Reserved)
        })
    }

    /// The reservations for the target revision.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &Replica> {
        let target = self.target_number();
        self.replicas
            .values()
            .map(Box::as_ref)
            .filter(move |it| it.revision == target && it.phase == Phase::Reserved)
    }

    /// How many of its ready replicas its disruption budget allows to stop.
    pub fn disruptions_left(&self) -> usize {
        let Some(budget) = self.policy.disruptions_max else { return usize::MAX };
        let ready = self.replicas.values().filter(|replica| replica.phase.is_ready()).count();
        (ready + usize::from(budget)).saturating_sub(self.policy.replicas.into())
    }

    /// How many of the wanted replicas of the target revision have no node.
    pub fn unplaced(&self) -> u16 {
        self.wanted().saturating_sub(self.current().count() as u16)
    }

    /// How many replicas of the target revision are ready.
    pub(crate) fn ready(&self) -> u16 {
        self.current().filter(|replica| replica.phase.is_ready()).count() as u16
    }

    pub(super) fn is_in_use(&self, revision: u32) -> bool {
        revision == self.stable
            || revision == self.target_number()
            || self.replicas.values().any(|replica| replica.revision == revision)
    }

    pub(super) fn drop_unused_revisions(&mut self) {
        let mut revisions = core::mem::take(&mut self.revisions);
        revisions.retain(|revision| self.is_in_use(revision.number));
        self.revisions = revisions;
    }

    /// Its share of [`super::Capacities::settings_bytes`].
    pub(super) fn settings_bytes(&self, name: &Name) -> usize {
        let revisions: usize = self.revisions.iter().map(encoded_bytes).sum();
        let has_schedule = self.revisions.iter().any(|it| it.template.schedule.is_some());
        CONTAINER_BYTES
            + name.as_str().len()
            + revisions
            + usize::from(has_schedule) * TIMETABLE_BYTES
    }
}
