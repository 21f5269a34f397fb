//! One replica on its owner: starts, restarts, drains and stops its program.

mod news;

use alloc::rc::Rc;

use base::limits::{SCHED_BACKOFF_MAX_MS, SCHED_BACKOFF_MIN_MS, SCHED_BACKOFF_RESET_MS};
use base::{Duration, Instant, Prng};
use crypto::Digest;

pub(super) use self::news::News;
use super::back_off;
use super::lease::Permit;
use crate::output::Outbox;
use crate::planted::Bug;
use crate::spec::{Policy, RestartPolicy};
use crate::state::{Container, Ending, Exit, Phase, Replica, Revision, State};
use crate::{Epoch, NodeKey, Output, ReplicaId};

const BACKOFF_MIN: Duration = Duration::from_millis(SCHED_BACKOFF_MIN_MS);
const BACKOFF_MAX: Duration = Duration::from_millis(SCHED_BACKOFF_MAX_MS);
const BACKOFF_RESET: Duration = Duration::from_millis(SCHED_BACKOFF_RESET_MS);

/// What a node tells about a program that it was asked to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// It runs. Without a check, that makes it healthy, unless it [must listen](Container::must_listen).
    Started,
    /// It waits for connections. That is told after each start, and again after a migration.
    Listening,
    /// It passes its health check.
    Healthy,
    /// It fails its health check.
    Unhealthy,
    /// It was asked to drain, and has no connections any more.
    Drained,
    /// It has ended with this code.
    Exited(u32),
    /// It has trapped.
    Trapped,
    /// Its node has ended it, or could not start it.
    Failed(Exit),
    /// This node has its complete state, which is the last that the source has had.
    Received,
    /// Its migration from or to this node cannot go on.
    MigrationFailed(Ending),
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
    origin: Epoch,
    stage: Stage,
    /// Whether this node has had its program.
    has_run: bool,
    /// Whether it has had to give up its memory, and has not started since.
    is_displaced: bool,
    /// Whether it waits for the log to say that it runs: see [`Run::guard_single_start`].
    is_announcing: bool,
    restarts: u32,
    /// Since when the current program waits for connections.
    listening: Option<Instant>,
    /// The [`Replica::restart_requests`] that it has followed, and whether it drains for the last of them.
    restart_requests: u8,
    is_restarting: bool,
    /// The number of short runs in a row.
    failures: u32,
    last_exit: Option<Exit>,
    /// The epoch of its migration to another node, as far as this one has seen the log.
    next: Option<Epoch>,
    /// Why that migration, or the one to this node, is to be given up.
    failure: Option<Ending>,
}

impl Run {
    pub(super) fn new(
        id: &ReplicaId,
        epoch: Epoch,
        record: &Replica,
        revision: &Rc<Revision>,
    ) -> Run {
        Run {
            id: id.clone(),
            epoch,
            revision: revision.clone(),
            origin: record.origin,
            stage: Stage::Waiting,
            has_run: false,
            is_displaced: false,
            is_announcing: false,
            restarts: record.restarts,
            listening: None,
            // A request may have come before this node has seen the replica.
            restart_requests: if epoch == record.origin { 0 } else { record.restart_requests },
            is_restarting: false,
            failures: 0,
            last_exit: record.last_exit,
            next: None,
            failure: None,
        }
    }

    pub(super) fn digest(&self) -> &Digest {
        &self.revision.digest
    }

    /// Whether it goes on without a lease.
    pub(super) fn keeps_running(&self) -> bool {
        self.has_run
            && !self.is_displaced
            && (self.revision.template.keeps_running() || Bug::EveryReplicaKept.is_planted())
    }

    /// From now on it holds no memory without a lease.
    pub(super) fn displace(&mut self, outbox: &mut Outbox) {
        self.is_displaced = true;
        if let Stage::Receiving { .. } = self.stage {
            self.stop(Stage::Waiting, None, outbox);
            self.failure = Some(Ending::NodeLost);
        }
    }

    /// The session of its node has ended, and has taken it out of the mesh. Returns whether it goes on.
    pub(super) fn outlasts_session(&mut self, state: &State, node: NodeKey) -> bool {
        if let Stage::Running { is_registered, .. } = &mut self.stage {
            *is_registered = false;
        }
        self.keeps_running()
            && (state.is_vacant(node, &self.id, self.epoch) || state.is_owner(node, self.epoch))
    }

    /// Whether the node has a program for it.
    pub(super) fn is_started(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Running { .. } | Stage::Draining { .. })
    }

    pub(super) fn is_migrating(&self) -> bool {
        self.next.is_some() || matches!(self.stage, Stage::Receiving { .. })
    }

    pub(super) fn discard(&mut self, reason: Option<Exit>, outbox: &mut Outbox) {
        self.stop(Stage::Ended(None), reason, outbox);
    }

    fn stop(&mut self, next: Stage, reason: Option<Exit>, outbox: &mut Outbox) {
        if self.is_started() || matches!(self.stage, Stage::Receiving { .. }) {
            outbox.push(Output::Stop { replica: self.id.clone(), epoch: self.epoch, reason });
        }
        self.stage = next;
        self.last_exit = reason.or(self.last_exit);
        self.listening = None;
        self.is_restarting = false;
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
            (Event::Listening, Stage::Starting | Stage::Running { .. }) => {
                _ = self.listening.get_or_insert(now)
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
            (
                Event::Drained | Event::Exited(_) | Event::Trapped | Event::Failed(_),
                Stage::Draining { .. },
            ) => self.finish_draining(outbox),
            (Event::Exited(code), Stage::Starting | Stage::Running { .. }) => {
                self.handle_exit(Exit::Code { code }, prng, outbox, now);
            }
            (Event::Trapped, Stage::Starting | Stage::Running { .. }) => {
                self.handle_exit(Exit::Trap, prng, outbox, now);
            }
            (Event::Failed(exit), Stage::Starting | Stage::Running { .. }) => {
                self.handle_exit(exit, prng, outbox, now);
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
        self.stop(next, None, outbox);
    }

    pub(super) fn advance(
        &mut self,
        record: &Replica,
        container: &Container,
        permit: Permit,
        has_image: bool,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        let has_lease = permit == Permit::Run;
        if permit == Permit::Stop && self.is_started() && !self.keeps_running() {
            self.stop(Stage::Waiting, Some(Exit::LeaseLapsed), outbox);
        }
        if let Stage::Receiving { is_complete } = self.stage {
            if !has_lease {
                return;
            }
            self.take_over(record, container, is_complete, outbox, now);
        }
        // The report of a program's final end may be on its way, and would end the epoch.
        if core::mem::replace(&mut self.restart_requests, record.restart_requests)
            != record.restart_requests
            && !matches!(self.stage, Stage::Ended(_))
        {
            self.is_restarting = true;
            self.failures = 0;
            // Users wait for the count, which a first start does not raise.
            self.restarts = self.restarts.saturating_add((!self.has_run).into());
        }
        if self.is_restarting {
            self.drain(&container.policy, outbox, now);
        }
        self.follow_migration(record, outbox);
        if record.phase == Phase::Draining {
            return self.drain(&container.policy, outbox, now);
        }
        let is_ready = (has_lease || self.keeps_running()) && has_image;
        let may_start = self.guard_single_start(record, is_ready);
        self.start_if_due(may_start, outbox, now);
        if has_lease {
            self.register(outbox);
        }
    }

    /// Returns whether a replica that is ready may start. One that starts only once waits until the log says
    /// that it runs. If its node is lost, the log then tells for certain whether it can have started.
    fn guard_single_start(&mut self, record: &Replica, is_ready: bool) -> bool {
        if !self.revision.template.starts_once() || self.stage != Stage::Waiting {
            return is_ready;
        }
        if self.has_run || self.epoch != self.origin {
            self.stage = Stage::Ended(Some(Phase::Failed));
        }
        self.is_announcing |= is_ready;
        is_ready && (record.phase != Phase::Starting || Bug::StartUnannounced.is_planted())
    }

    pub(super) fn start_if_due(&mut self, may_start: bool, outbox: &mut Outbox, now: Instant) {
        if matches!(self.stage, Stage::BackingOff { until } if outbox.is_due(until, now)) {
            self.stage = Stage::Waiting;
        }
        // The target may have the program's state, and be about to commit.
        let is_leaving = self.next.is_some() && !Bug::RestartWhileMigrating.is_planted();
        if self.stage == Stage::Waiting && may_start && !is_leaving {
            self.restarts = self.restarts.saturating_add(self.has_run.into());
            self.stage = Stage::Starting;
            self.has_run = true;
            self.is_displaced = false;
            outbox.counters.starts += 1;
            let (replica, revision) = (self.id.clone(), self.revision.clone());
            outbox.push(Output::Start {
                replica,
                epoch: self.epoch,
                origin: self.origin,
                revision,
            });
        }
    }

    fn register(&mut self, outbox: &mut Outbox) {
        if let Stage::Running { health, is_registered: is_registered @ false, .. } = &mut self.stage
            && *health != Health::Failing
            && self.listening.is_some()
            && !self.revision.template.ports.is_empty()
        {
            *is_registered = true;
            outbox.push(Output::Register { replica: self.id.clone(), epoch: self.epoch });
        }
    }

    /// Tells the node when a migration away from it begins, and when that has failed.
    fn follow_migration(&mut self, record: &Replica, outbox: &mut Outbox) {
        let epoch = self.epoch;
        if self.next != record.migration.map(|migration| migration.epoch) {
            if self.next.is_some() && self.is_started() {
                outbox.push(Output::Stay { epoch });
            }
            self.next = record.migration.map(|migration| migration.epoch);
            self.failure = None;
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
        if self.stage == Stage::Waiting && has_image && self.failure.is_none() {
            self.stage = Stage::Receiving { is_complete: false };
            self.is_displaced = false;
            let (replica, revision) = (self.id.clone(), self.revision.clone());
            let epoch = self.epoch;
            let origin = record.origin;
            let from = record.node;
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
        container: &Container,
        is_complete: bool,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        self.has_run = true;
        self.restarts = record.restarts;
        self.last_exit = record.last_exit;
        if !is_complete && !Bug::CommitBeforeComplete.is_planted() {
            return self.stop(Stage::Waiting, None, outbox);
        }
        let template = &self.revision.template;
        let health = match record.phase {
            Phase::Running if template.check.is_some() => Health::Failing,
            Phase::Running => Health::Since(now),
            _ => Health::Inherited,
        };
        // It must not look unhealthy, or lose its connections, before its node tells that it listens.
        let has_listened = container.must_listen(&self.revision) || record.phase == Phase::Draining;
        self.listening = (health == Health::Inherited && has_listened).then_some(now);
        self.stage = Stage::Running { since: now, health, is_registered: false };
        outbox.push(Output::Resume { epoch: self.epoch });
        self.register(outbox);
    }

    fn drain(&mut self, policy: &Policy, outbox: &mut Outbox, now: Instant) {
        if let Stage::Running { is_registered: true, .. } = self.stage {
            self.stage =
                Stage::Draining { until: now + Duration::from_millis(policy.drain_ms.into()) };
            outbox.push(Output::Drain { replica: self.id.clone(), epoch: self.epoch });
        }
        if !matches!(self.stage, Stage::Draining { until } if !outbox.is_due(until, now)) {
            self.finish_draining(outbox);
        }
    }

    fn finish_draining(&mut self, outbox: &mut Outbox) {
        if self.is_restarting {
            self.stop(Stage::Waiting, Some(Exit::Operator), outbox);
        } else {
            self.discard(None, outbox);
        }
    }
}
