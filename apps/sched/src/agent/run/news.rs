//! What the owner of a replica has to report to the log.

use base::{Duration, Instant};

use super::{Health, Run, Stage};
use crate::output::Outbox;
use crate::planted::Bug;
use crate::state::{Container, Exit, Observation, Phase, Replica};

/// A difference between a replica and its record.
pub(in crate::agent) enum News {
    /// The controller or a user is waiting for it.
    Urgent(Observation),
    /// A program that is known to crash goes on doing so.
    Routine(Observation),
}

impl Run {
    /// From when on a running program counts as healthy, if nothing happens to it.
    fn healthy_at(
        &self,
        health: Health,
        record: &Replica,
        container: &Container,
    ) -> Option<Instant> {
        let must_listen =
            container.must_listen(&self.revision) && !Bug::ListenerIgnored.is_planted();
        let listening = if must_listen { self.listening? } else { Instant::ORIGIN };
        let since = match health {
            Health::Failing => return None,
            Health::Inherited => return Some(Instant::ORIGIN),
            Health::Since(since) if record.phase == Phase::Healthy => since,
            Health::Since(since) => since.max(listening),
        };
        Some(since + Duration::from_millis(container.policy.min_healthy_ms.into()))
    }

    pub(in crate::agent) fn news(
        &self,
        record: &Replica,
        container: &Container,
        is_extended: bool,
        outbox: &mut Outbox,
        now: Instant,
    ) -> Option<News> {
        let phase = match self.stage {
            Stage::Waiting | Stage::Starting if self.is_announcing => Some(Phase::Running),
            Stage::Waiting | Stage::Starting => Some(Phase::Starting),
            Stage::BackingOff { .. } => Some(Phase::BackingOff),
            Stage::Running { health, .. } => match self.healthy_at(health, record, container) {
                Some(at) if outbox.is_due(at, now) => Some(Phase::Healthy),
                _ => Some(Phase::Running),
            },
            Stage::Receiving { .. } | Stage::Draining { .. } => return None,
            Stage::Ended(phase) => phase,
        };
        let Run { epoch, restarts, mut last_exit, .. } = *self;
        if !is_extended {
            last_exit = last_exit.and_then(Exit::without_extensions);
        }
        let has_listened =
            is_extended && self.listening.is_some() && container.awaits_listener(&self.revision);
        if (phase, restarts, last_exit) == (Some(record.phase), record.restarts, record.last_exit)
            && !has_listened
        {
            return None;
        }
        let observation = Observation { epoch, phase, restarts, last_exit, has_listened };
        // A few crashes end an update, so those cannot flood the log.
        let is_on_trial =
            is_extended && container.update.is_some_and(|it| it.revision == record.revision);
        let is_routine =
            [record.last_exit, last_exit].iter().all(|it| it.is_some_and(Exit::is_own))
                && !is_on_trial
                && !record.phase.is_ready()
                && phase.is_some_and(|phase| !phase.is_ready() && !phase.is_final());
        Some(if is_routine { News::Routine(observation) } else { News::Urgent(observation) })
    }
}
