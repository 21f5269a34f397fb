//! One replica on its owner: starts, restarts, drains and stops its program.

use alloc::rc::Rc;

use base::limits::{SCHED_BACKOFF_MAX_MS, SCHED_BACKOFF_MIN_MS, SCHED_BACKOFF_RESET_MS};
use base::{Duration, Instant, Prng};

use super::back_off;
use crate::output::Outbox;
use crate::planted::Bug;
use crate::spec::{Policy, RestartPolicy};
use crate::state::{Ending, Exit, Observation, Phase, Replica, Revision};
use crate::{Epoch, Output, ReplicaId};

const BACKOFF_MIN: Duration = Duration::from_millis(SCHED_BACKOFF_MIN_MS);
const BACKOFF_MAX: Duration = Duration::from_millis(SCHED_BACKOFF_MAX_MS);
const BACKOFF_RESET: Duration = Duration::from_millis(SCHED_BACKOFF_RESET_MS);

/// What a node tells about a program that it was asked to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// It runs. Without a health check, that makes it healthy.
    Started,
    /// It passes its health check.
    Healthy,
    /// It fails its health check. It is not restarted for that.
    Unhealthy,
    /// It was asked to drain, and has no connections any more.
    Drained,
    /// It has ended with this code.
    Exited(u32),
    /// It has trapped, or could not be started.
    Trapped,
    /// This node has its complete state, which is the last that the source has had.
    Received,
    /// Its migration from or to this node cannot go on.
    MigrationFailed(Ending),
}

/// A difference between a replica and its record.
pub(super) enum News {
    /// The controller or a user is waiting for it.
    Urgent(Observation),
    /// A program that is known to crash goes on doing so.
    Routine(Observation),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// For the lease or the image.
    Waiting,
    BackingOff {
        until: Instant,
    },
    Starting,
    /// Its state comes from another node, which owns it until the log says otherwise.
    Receiving {
        is_complete: bool,
    },
    Running {
        since: Instant,
        health: Health,
        is_registered: bool,
    },
    Draining {
        until: Instant,
    },
    /// For good: in a final phase, or in none after it has drained.
    Ended(Option<Phase>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Health {
    Failing,
    Since(Instant),
    /// It was healthy for long enough on the node that it came from.
    Inherited,
}

#[derive(Debug)]
pub(super) struct Run {
    id: ReplicaId,
    epoch: Epoch,
    revision: Rc<Revision>,
    stage: Stage,
    starts: u32,
    /// The number of short runs in a row.
    failures: u32,
    last_exit: Option<Exit>,
    /// The epoch of its migration to another node, as far as this one has seen the log.
    next: Option<Epoch>,
    /// Why that migration, or the one to this node, is to be given up.
    failure: Option<Ending>,
}

impl Run {
    pub(super) fn new(id: &ReplicaId, epoch: Epoch, revision: &Rc<Revision>) -> Run {
        let (id, revision) = (id.clone(), revision.clone());
        let (starts, failures, last_exit, next, failure) = Default::default();
        Run {
            id,
            epoch,
            revision,
            stage: Stage::Waiting,
            starts,
            failures,
            last_exit,
            next,
            failure,
        }
    }

    /// Whether the node has a program for it.
    pub(super) fn is_started(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Running { .. } | Stage::Draining { .. })
    }

    pub(super) fn is_migrating(&self) -> bool {
        self.next.is_some() || matches!(self.stage, Stage::Receiving { .. })
    }

    pub(super) fn discard(&mut self, outbox: &mut Outbox) {
        self.stop(Stage::Ended(None), outbox);
    }

    fn stop(&mut self, next: Stage, outbox: &mut Outbox) {
        if self.is_started() || matches!(self.stage, Stage::Receiving { .. }) {
            outbox.push(Output::Stop { replica: self.id.clone(), epoch: self.epoch });
        }
        self.stage = next;
    }

    pub(super) fn handle_event(
        &mut self,
        event: Event,
        prng: &mut Prng,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        match (event, &mut self.stage) {
            // Only a complete state commits a migration, whatever the node calls its failure.
            (Event::MigrationFailed(Ending::Moved | Ending::Evicted), _) => {
                self.handle_event(Event::MigrationFailed(Ending::Rejected), prng, outbox, now);
            }
            (Event::Started, Stage::Starting) => {
                self.stage =
                    Stage::Running { since: now, health: Health::Failing, is_registered: false };
                if self.revision.template.check.is_none() {
                    self.handle_event(Event::Healthy, prng, outbox, now);
                }
            }
            (Event::Healthy, Stage::Running { health: health @ Health::Failing, .. }) => {
                *health = Health::Since(now);
            }
            (Event::Unhealthy, Stage::Running { health, .. }) => *health = Health::Failing,
            (Event::Received, Stage::Receiving { is_complete }) => *is_complete = true,
            (Event::MigrationFailed(ending), Stage::Receiving { is_complete: false }) => {
                self.failure = Some(ending);
            }
            (Event::MigrationFailed(ending), _) if self.next.is_some() => {
                self.failure = Some(ending);
                if Bug::ResumeWithoutLog.is_planted() && self.is_started() {
                    outbox.push(Output::Stay { epoch: self.epoch });
                }
            }
            (Event::Drained | Event::Exited(_) | Event::Trapped, Stage::Draining { .. }) => {
                self.discard(outbox);
            }
            (Event::Exited(code), Stage::Starting | Stage::Running { .. }) => {
                self.handle_exit(Exit::Code { code }, prng, outbox, now);
            }
            (Event::Trapped, Stage::Starting | Stage::Running { .. }) => {
                self.handle_exit(Exit::Trap, prng, outbox, now);
            }
            _ => {}
        }
    }

    fn handle_exit(&mut self, exit: Exit, prng: &mut Prng, outbox: &mut Outbox, now: Instant) {
        let has_lasted =
            matches!(self.stage, Stage::Running { since, .. } if now.since(since) >= BACKOFF_RESET);
        self.failures = if has_lasted { 1 } else { self.failures.saturating_add(1) };
        self.last_exit = Some(exit);
        let is_success = exit == Exit::Code { code: 0 };
        outbox.counters.failures += u64::from(!is_success);
        let next = match (self.revision.template.restart, is_success) {
            (RestartPolicy::Never | RestartPolicy::OnFailure, true) => {
                Stage::Ended(Some(Phase::Succeeded))
            }
            (RestartPolicy::Never, false) => Stage::Ended(Some(Phase::Failed)),
            _ => Stage::BackingOff {
                until: now + back_off(self.failures, BACKOFF_MIN, BACKOFF_MAX, prng),
            },
        };
        self.stop(next, outbox);
    }

    pub(super) fn advance(
        &mut self,
        record: &Replica,
        policy: &Policy,
        has_lease: bool,
        has_image: bool,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        if !has_lease && self.is_started() {
            self.stop(Stage::Waiting, outbox);
        }
        if let Stage::Receiving { is_complete } = self.stage {
            if !has_lease {
                return;
            }
            self.take_over(record, is_complete, outbox, now);
        }
        self.follow_migration(record, outbox);
        if record.phase == Phase::Draining {
            return self.drain(policy, outbox, now);
        }
        if matches!(self.stage, Stage::BackingOff { until } if outbox.is_due(until, now)) {
            self.stage = Stage::Waiting;
        }
        match &mut self.stage {
            // The target may have the program's state, and be about to commit.
            Stage::Waiting if self.next.is_some() && !Bug::RestartWhileMigrating.is_planted() => {}
            Stage::Waiting if has_lease && has_image => {
                (self.stage, self.starts) = (Stage::Starting, self.starts.saturating_add(1));
                outbox.counters.starts += 1;
                let (replica, revision) = (self.id.clone(), self.revision.clone());
                let (epoch, origin) = (self.epoch, record.origin);
                outbox.push(Output::Start { replica, epoch, origin, revision });
            }
            Stage::Running {
                health: Health::Since(_) | Health::Inherited,
                is_registered: is_registered @ false,
                ..
            } if !self.revision.template.ports.is_empty() => {
                *is_registered = true;
                outbox.push(Output::Register { replica: self.id.clone(), epoch: self.epoch });
            }
            _ => {}
        }
    }

    /// Tells the node when a migration away from it begins, and when that has failed.
    fn follow_migration(&mut self, record: &Replica, outbox: &mut Outbox) {
        let epoch = self.epoch;
        if self.next != record.migration.map(|migration| migration.epoch) {
            if self.next.is_some() && self.is_started() {
                outbox.push(Output::Stay { epoch });
            }
            (self.next, self.failure) = (record.migration.map(|migration| migration.epoch), None);
            if let (Some(migration), Stage::Running { .. }) = (record.migration, self.stage) {
                outbox.push(Output::Emigrate {
                    epoch,
                    next: migration.epoch,
                    to: migration.to.node,
                });
            }
        }
        if self.next.is_some() && !matches!(self.stage, Stage::Running { .. }) {
            self.failure = Some(Ending::ProgramEnded);
        }
    }

    /// The replica is migrating to this node, and `record` is still that of its source.
    pub(super) fn await_arrival(&mut self, record: &Replica, has_image: bool, outbox: &mut Outbox) {
        if self.stage == Stage::Waiting && has_image {
            self.stage = Stage::Receiving { is_complete: false };
            let (replica, revision) = (self.id.clone(), self.revision.clone());
            let (epoch, origin, from) = (self.epoch, record.origin, record.node);
            outbox.push(Output::Receive { replica, epoch, origin, revision, from });
        }
    }

    /// What this node has to tell the log about a migration, with the epoch of that.
    pub(super) fn conclusion(&self) -> Option<(Epoch, Ending)> {
        let is_ready = matches!(self.stage, Stage::Receiving { is_complete }
            if is_complete || Bug::CommitBeforeComplete.is_planted());
        let ending = self.failure.or(is_ready.then_some(Ending::Moved))?;
        Some((self.next.unwrap_or(self.epoch), ending))
    }

    /// The log has made this node the owner of what it has received.
    fn take_over(
        &mut self,
        record: &Replica,
        is_complete: bool,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        (self.starts, self.last_exit) = (record.restarts.saturating_add(1), record.last_exit);
        if !is_complete && !Bug::CommitBeforeComplete.is_planted() {
            return self.stop(Stage::Waiting, outbox);
        }
        let template = &self.revision.template;
        let health = match record.phase {
            Phase::Running if template.check.is_some() => Health::Failing,
            Phase::Running => Health::Since(now),
            _ => Health::Inherited,
        };
        let is_registered = health != Health::Failing && !template.ports.is_empty();
        self.stage = Stage::Running { since: now, health, is_registered };
        outbox.push(Output::Resume { epoch: self.epoch });
        if is_registered {
            outbox.push(Output::Register { replica: self.id.clone(), epoch: self.epoch });
        }
    }

    fn drain(&mut self, policy: &Policy, outbox: &mut Outbox, now: Instant) {
        if let Stage::Running { is_registered: true, .. } = self.stage {
            self.stage =
                Stage::Draining { until: now + Duration::from_millis(policy.drain_ms.into()) };
            outbox.push(Output::Drain { replica: self.id.clone(), epoch: self.epoch });
        }
        if !matches!(self.stage, Stage::Draining { until } if !outbox.is_due(until, now)) {
            self.discard(outbox);
        }
    }

    pub(super) fn news(
        &self,
        record: &Replica,
        policy: &Policy,
        outbox: &mut Outbox,
        now: Instant,
    ) -> Option<News> {
        let min_healthy = Duration::from_millis(policy.min_healthy_ms.into());
        let phase = match self.stage {
            Stage::Waiting | Stage::Starting => Some(Phase::Starting),
            Stage::BackingOff { .. } => Some(Phase::BackingOff),
            Stage::Running { health: Health::Inherited, .. } => Some(Phase::Healthy),
            Stage::Running { health: Health::Since(since), .. }
                if outbox.is_due(since + min_healthy, now) =>
            {
                Some(Phase::Healthy)
            }
            Stage::Running { .. } => Some(Phase::Running),
            Stage::Receiving { .. } | Stage::Draining { .. } => return None,
            Stage::Ended(phase) => phase,
        };
        let (restarts, last_exit) = (self.starts.saturating_sub(1), self.last_exit);
        if (phase, restarts, last_exit) == (Some(record.phase), record.restarts, record.last_exit) {
            return None;
        }
        let observation = Observation { epoch: self.epoch, phase, restarts, last_exit };
        let is_routine = record.last_exit.is_some()
            && !record.phase.is_ready()
            && phase.is_some_and(|phase| !phase.is_ready() && !phase.is_final());
        Some(if is_routine { News::Routine(observation) } else { News::Urgent(observation) })
    }
}
