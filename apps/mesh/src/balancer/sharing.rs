//! A balancer on the first processor, and its copies in shards.
//!
//! A copy chooses by itself, but changes no breaker. It reports each step of its attempts, and the original
//! replays them, so a breaker sees all requests of the node. Two things cannot wait for messages, and are
//! shared: the number of attempts in progress, and the right to make a trial.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU32};

use base::{Duration, Instant};

use super::attempt::Progress;
use super::breaker::Breaker;
use super::{Answer, Balancer, BreakerState, Choice, Lease, PickError, Reason};
use crate::config::{HealthStatus, InstanceKey};

/// The trial that ends one epoch of an open breaker.
#[derive(Clone, Debug)]
struct Trial {
    key: InstanceKey,
    epoch: u8,
    is_taken: Arc<AtomicBool>,
}

/// What the original and its copies have in common.
#[derive(Clone, Debug, Default)]
pub(super) struct Sharing {
    is_copy: bool,
    /// The attempts that are in progress on the node.
    attempts: Arc<AtomicU32>,
    trials: Vec<Trial>,
}

impl Sharing {
    pub(super) fn attempts(&self) -> u32 {
        self.attempts.load(Relaxed)
    }

    pub(super) fn end_attempt(&self) {
        self.attempts.fetch_sub(1, Relaxed);
    }

    /// Returns whether nobody else has made the trial of an open breaker.
    pub(super) fn take_trial(&self, key: InstanceKey, epoch: u8) -> bool {
        match self.trials.iter().find(|it| (it.key, it.epoch) == (key, epoch)) {
            Some(trial) => !trial.is_taken.swap(true, Relaxed),
            // No copy knows yet that it is open.
            None => !self.is_copy,
        }
    }
}

/// What the original knows about the instances, for a copy that has the same ones.
pub(crate) struct Standings {
    sharing: Sharing,
    instances: Vec<(InstanceKey, HealthStatus, Breaker)>,
}

/// A step of an attempt in a copy. It is reported with the lease as that was before the step.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Picked,
    /// After so long.
    Answered(Answer, Duration),
    /// After so long.
    Released(Duration),
}

impl Lease {
    pub(crate) fn duplicate(&self) -> Lease {
        Lease { ..*self }
    }

    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.since(self.started)
    }
}

impl Balancer {
    /// The current standings, for a copy.
    pub(crate) fn share(&mut self) -> Standings {
        // So far, all attempts are its own.
        let attempts = || Arc::new(self.in_progress.into());
        let sharing = self.sharing.get_or_insert_with(|| {
            Box::new(Sharing { attempts: attempts(), ..Sharing::default() })
        });
        let endpoints = &self.fleet.endpoints;
        let open = endpoints.iter().filter(|it| it.breaker.state() == BreakerState::Open);
        let trials = open.map(|it| (it.key, it.breaker.epoch())).map(|(key, epoch)| {
            let known = sharing.trials.iter().find(|it| (it.key, it.epoch) == (key, epoch));
            known.cloned().unwrap_or_else(|| Trial { key, epoch, is_taken: Arc::default() })
        });
        sharing.trials = trials.collect();
        Standings {
            sharing: Sharing { is_copy: true, ..Sharing::clone(sharing) },
            instances: endpoints.iter().map(|it| (it.key, it.health, it.breaker.clone())).collect(),
        }
    }

    /// Makes this balancer a copy, or brings it up to date.
    pub(crate) fn follow(&mut self, Standings { sharing, instances }: Standings, now: Instant) {
        // The service may have been deleted and registered again, while attempts of this copy went on.
        if self.sharing.as_ref().is_some_and(|it| !Arc::ptr_eq(&it.attempts, &sharing.attempts)) {
            sharing.attempts.fetch_add(self.in_progress, Relaxed);
        }
        self.sharing = Some(Box::new(sharing));
        for (index, (key, health, breaker)) in instances.into_iter().enumerate() {
            let endpoints = &mut self.fleet.endpoints;
            let Some(own) = endpoints.get_mut(index).filter(|it| it.key == key) else { continue };
            let was_available = own.is_available();
            own.health = health;
            // The copy's own streak of errors tells it to avoid the instance in retries.
            if (breaker.state(), breaker.epoch()) != (BreakerState::Closed, own.breaker.epoch())
                || own.breaker.state() != BreakerState::Closed
            {
                own.breaker = breaker;
            }
            if !was_available && own.is_available() {
                self.fleet.start_warming(key, now);
            }
        }
        self.handle_change();
    }

    /// Repeats a step of an attempt in a copy. Returns false if the instance is forgotten.
    pub(crate) fn replay(&mut self, mut lease: Lease, step: Step, now: Instant) -> bool {
        let Some((endpoint, _)) = self.fleet.find(&lease) else { return false };
        let (Step::Answered(_, age) | Step::Released(age)) = step else {
            _ = endpoint.begin(lease.index, lease.admission, lease.started);
            self.in_progress += 1;
            let is_first_news = endpoint.breaker.state() == BreakerState::Open
                && endpoint.breaker.epoch().wrapping_add(1) == lease.epoch;
            if lease.is_trial() && is_first_news {
                endpoint.breaker.start_trial();
                self.handle_transition(lease.key, Reason::TrialStarted, now);
            }
            return true;
        };
        // The delay of the report is no part of the instance's latency.
        if lease.progress == Progress::Waiting {
            endpoint.waiting.remove(lease.started);
            lease.started = Instant::from_nanos(now.as_nanos().saturating_sub(age.as_nanos()));
            endpoint.waiting.add(lease.started);
        }
        match step {
            Step::Answered(answer, _) => self.record(&mut lease, answer, now),
            _ => self.end(&lease, now),
        }
        true
    }

    #[inline(never)]
    pub(super) fn pick_shared(
        &mut self,
        choice: &Choice,
        now: Instant,
    ) -> Result<Lease, PickError> {
        let most = self.fleet.settings.requests_max;
        let one_more = |count: u32| (most == 0 || count < most).then_some(count + 1);
        if let Some(sharing) = &self.sharing {
            sharing
                .attempts
                .fetch_update(Relaxed, Relaxed, one_more)
                .or(Err(PickError::Overloaded))?;
        }
        self.begin(choice, now).inspect_err(|_| self.sharing.iter().for_each(|it| it.end_attempt()))
    }

    /// The breaker of a lease in a copy, to which it returns if the attempt would change its state.
    #[inline]
    pub(super) fn breaker_of_copy(&mut self, lease: &Lease) -> Option<Breaker> {
        self.sharing.as_ref().filter(|it| it.is_copy)?;
        Some(self.fleet.find(lease)?.0.breaker.clone())
    }
}
