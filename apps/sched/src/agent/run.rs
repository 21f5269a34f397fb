//! One replica on its owner: starts, restarts, drains and stops its program.

use alloc::rc::Rc;

use base::limits::{SCHED_BACKOFF_MAX_MS, SCHED_BACKOFF_MIN_MS, SCHED_BACKOFF_RESET_MS};
use base::{Duration, Instant, Prng};

use super::back_off;
use crate::output::Outbox;
use crate::spec::{Policy, RestartPolicy};
use crate::state::{Exit, Observation, Phase, Replica, Revision};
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
    Running {
        since: Instant,
        healthy_since: Option<Instant>,
        is_registered: bool,
    },
    Draining {
        until: Instant,
    },
    /// For good: in a final phase, or in none after it has drained.
    Ended(Option<Phase>),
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
}

impl Run {
    pub(super) fn new(id: &ReplicaId, epoch: Epoch, revision: &Rc<Revision>) -> Run {
        let (id, revision) = (id.clone(), revision.clone());
        Run { id, epoch, revision, stage: Stage::Waiting, starts: 0, failures: 0, last_exit: None }
    }

    /// Whether the node has a program for it.
    pub(super) fn is_started(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Running { .. } | Stage::Draining { .. })
    }

    pub(super) fn discard(&mut self, outbox: &mut Outbox) {
        self.stop(Stage::Ended(None), outbox);
    }

    fn stop(&mut self, next: Stage, outbox: &mut Outbox) {
        if self.is_started() {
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
            (Event::Started, Stage::Starting) => {
                self.stage =
                    Stage::Running { since: now, healthy_since: None, is_registered: false };
                if self.revision.template.check.is_none() {
                    self.handle_event(Event::Healthy, prng, outbox, now);
                }
            }
            (Event::Healthy, Stage::Running { healthy_since, .. }) => {
                _ = healthy_since.get_or_insert(now)
            }
            (Event::Unhealthy, Stage::Running { healthy_since, .. }) => *healthy_since = None,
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
        if record.phase == Phase::Draining {
            return self.drain(policy, outbox, now);
        }
        if matches!(self.stage, Stage::BackingOff { until } if outbox.is_due(until, now)) {
            self.stage = Stage::Waiting;
        }
        match &mut self.stage {
            Stage::Waiting if has_lease && has_image => {
                (self.stage, self.starts) = (Stage::Starting, self.starts.saturating_add(1));
                outbox.counters.starts += 1;
                let (replica, revision) = (self.id.clone(), self.revision.clone());
                outbox.push(Output::Start { replica, epoch: self.epoch, revision });
            }
            Stage::Running {
                healthy_since: Some(_), is_registered: is_registered @ false, ..
            } if !self.revision.template.ports.is_empty() => {
                *is_registered = true;
                outbox.push(Output::Register { replica: self.id.clone(), epoch: self.epoch });
            }
            _ => {}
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
            Stage::Running { healthy_since: Some(since), .. }
                if outbox.is_due(since + min_healthy, now) =>
            {
                Some(Phase::Healthy)
            }
            Stage::Running { .. } => Some(Phase::Running),
            Stage::Draining { .. } => return None,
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
