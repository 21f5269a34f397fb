//! Chooses the instance for each attempt, and stops using instances that fail.
//!
//! A node has one [`Balancer`] for each service. A choice narrows the instances down in steps: by metadata,
//! by availability (active checks and circuit breakers), to a tier (priority and locality), to this node's
//! subset, and then to one by the policy. All steps but the last are worked out when something has changed,
//! by the next request that needs them. So a pick allocates nothing otherwise, and there are no timers.
//! Usually those steps leave one group of available instances, and a choice is one turn of its wheel.

mod attempt;
mod breaker;
mod capacity;
mod endpoint;
mod fleet;
mod hashing;
mod latency;
mod pool;
mod set;
mod sharing;
mod stamp;
mod status;
#[cfg(test)]
mod tests;
mod tiers;
mod wheel;
mod window;

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::limits::{MESH_BALANCER_EVENTS_MAX, MESH_SELECTIONS_MAX};
use base::{Duration, Instant, Prng};

use crate::config::{HealthStatus, InstanceKey, Labels, Name, Registered, TrafficPolicy};
use attempt::{Admission, Progress};
use endpoint::Endpoint;
use fleet::Fleet;
use hashing::Table;
use pool::{Pool, Shortcut};
use sharing::Sharing;

pub use attempt::{Answer, Choice, Lease, PickError};
pub use breaker::{BreakerState, Reason};
pub use capacity::Capacity;
pub use endpoint::{Distance, Totals};
pub use fleet::Locality;
pub(crate) use sharing::{Standings, Step};
pub use status::{EndpointStatus, Event, InstancePreview, Preview, Standing, TierShare};

/// The load balancer and the circuit breakers of one service on one node.
///
/// The time that is passed to it must never go back.
// What most requests need comes first, to share cache lines.
#[derive(Debug)]
#[repr(C)]
pub struct Balancer {
    shortcut: Shortcut,
    /// The leases that are not released yet.
    in_progress: u32,
    is_in_panic: bool,
    /// Whether the available instances can take all traffic.
    is_sufficient: bool,
    /// `None` on a node without shards.
    sharing: Option<Box<Sharing>>,
    fleet: Fleet,
    /// One for each selection of metadata that requests have asked for.
    pools: Vec<Pool>,
    /// For consistent hashing, from the first request on.
    table: Option<Box<Table>>,
    /// Rare, so a queue is not worth its size.
    events: Vec<Event>,
    prng: Prng,
}

impl Balancer {
    /// A balancer without instances. Nodes need different seeds, or they all start with the same instance.
    pub fn new(seed: u64) -> Balancer {
        Balancer {
            shortcut: Shortcut::default(),
            fleet: Fleet::new(),
            pools: Vec::new(),
            table: None,
            in_progress: 0,
            is_in_panic: false,
            is_sufficient: false,
            sharing: None,
            events: Vec::new(),
            prng: Prng::new(seed),
        }
    }

    /// Replaces the policy and the instances, of which it takes as many as a service may have.
    ///
    /// An instance whose key stays keeps its state. A new one is healthy, and starts slowly unless this is
    /// the first update. A removed one is never picked again, but is remembered until its attempts have
    /// ended. When the policy turns the checks off, all instances become healthy.
    pub fn update(
        &mut self,
        locality: &Locality,
        policy: &TrafficPolicy,
        instances: &[Registered],
        now: Instant,
    ) {
        let instances = fleet::in_order(instances);
        let settings = &self.fleet.settings;
        let old = self.fleet.endpoints.iter().map(|endpoint| (&endpoint.id, endpoint.weight));
        let new =
            instances.iter().map(|registered| (&registered.id, Endpoint::weight_of(registered)));
        if (settings.balancing, settings.hash_table) != (policy.balancing, policy.hash_table)
            || !old.eq(new)
        {
            self.table = None;
        }
        self.fleet.update(locality, policy, &instances, now);
        for index in 0..self.fleet.endpoints.len() {
            let endpoint = &mut self.fleet.endpoints[index];
            if let Some(reason) = endpoint.breaker.apply(&policy.breaker, now) {
                let key = endpoint.key;
                self.emit(Event::Breaker { key, reason });
            }
        }
        self.pools.iter_mut().for_each(|pool| pool.match_again(&self.fleet));
        self.pools.retain(|pool| !pool.matching.is_empty());
        self.handle_change();
    }

    /// Takes the verdict of the active checks. An unknown key is ignored.
    pub fn set_health(&mut self, key: InstanceKey, health: HealthStatus, now: Instant) {
        let fleet = &mut self.fleet;
        let Some(endpoint) = fleet.endpoints.iter_mut().find(|endpoint| endpoint.key == key) else {
            return;
        };
        let before = core::mem::replace(&mut endpoint.health, health);
        if before == health {
            return;
        }
        if before == HealthStatus::Unhealthy {
            endpoint.breaker.handle_recovery(&fleet.settings.breaker, now);
            fleet.start_warming(key, now);
        }
        self.handle_change();
    }

    /// Chooses the instance for an attempt. If none is available, it chooses one of the least bad.
    ///
    /// # Errors
    /// If too many attempts are in progress, or no instance matches.
    #[inline]
    pub fn pick(&mut self, choice: &Choice, now: Instant) -> Result<Lease, PickError> {
        if self.sharing.is_some() {
            return self.pick_shared(choice, now);
        } else if self.is_full() {
            return Err(PickError::Overloaded);
        }
        self.begin(choice, now)
    }

    #[inline(always)]
    fn begin(&mut self, choice: &Choice, now: Instant) -> Result<Lease, PickError> {
        let (index, admission) = if now < self.shortcut.until && choice.is_plain() {
            (self.shortcut.wheel.choose(&self.fleet, &mut self.prng, now), Admission::Available)
        } else {
            self.choose_from_pool(choice, now).ok_or(PickError::NoInstance)?
        };
        self.in_progress += 1;
        Ok(self.fleet.endpoints[usize::from(index)].begin(index, admission, now))
    }

    /// Counts the answer to an attempt, when the head of its response arrives or it fails.
    ///
    /// An error may follow a good answer, if the body breaks off or the trailers report a failure. The
    /// attempt then counts once, as failed. Other repeated calls are ignored.
    pub fn record(&mut self, lease: &mut Lease, answer: Answer, now: Instant) {
        let before = self.breaker_of_copy(lease);
        let Some((endpoint, rules)) = self.fleet.find(lease) else { return };
        let state = endpoint.breaker.state();
        let transition = match lease.progress {
            Progress::Failed => return,
            _ if answer.is_error() => endpoint.fail(lease, answer, rules, &mut self.prng, now),
            Progress::Waiting => endpoint.succeed(lease, answer, now),
            Progress::Answered { .. } => return,
        };
        if let Some(reason) = transition {
            match before {
                Some(before) => endpoint.breaker = before,
                None => self.handle_transition(lease.key, reason, now),
            }
        } else if state == BreakerState::Open && lease.is_last_resort() && !answer.is_error() {
            // Its trial may have become due.
            self.handle_change();
        }
    }

    /// Ends an attempt. One without an answer was cancelled: it is neither a success nor a failure.
    #[inline]
    pub fn release(&mut self, lease: Lease, now: Instant) {
        if let Some(sharing) = &self.sharing {
            sharing.end_attempt();
        }
        self.end(&lease, now);
    }

    #[inline]
    fn end(&mut self, lease: &Lease, now: Instant) {
        let before = self.breaker_of_copy(lease);
        let Some((endpoint, _)) = self.fleet.find(lease) else { return };
        let mut transition = endpoint.end(lease, now);
        if let Some(before) = before.filter(|_| transition.take().is_some()) {
            endpoint.breaker = before;
        }
        self.in_progress = self.in_progress.saturating_sub(1);
        if endpoint.in_progress == 0 && !self.fleet.removed.is_empty() {
            self.fleet.forget_drained();
        }
        if let Some(reason) = transition {
            self.handle_transition(lease.key, reason, now);
        }
    }

    /// The attempts in progress at all instances, including removed ones.
    pub fn in_progress(&self) -> u32 {
        self.in_progress
    }

    /// The attempts in progress at the removed instances with this ID, or at all removed instances.
    pub fn in_progress_on_removed(&self, id: Option<&str>) -> u32 {
        let is_meant = |endpoint: &&Endpoint| id.is_none_or(|id| endpoint.id.as_str() == id);
        self.fleet.removed.iter().filter(is_meant).map(|endpoint| endpoint.in_progress).sum()
    }

    /// The IDs of the removed instances that have attempts in progress, with the number of those.
    pub(crate) fn draining(&self) -> impl Iterator<Item = (&Name, u32)> {
        self.fleet.removed.iter().map(|endpoint| (&endpoint.id, endpoint.in_progress))
    }

    /// Whether it has no instances and no attempts in progress, so that it can be dropped.
    pub fn is_unused(&self) -> bool {
        self.fleet.endpoints.is_empty() && self.in_progress == 0
    }

    /// Whether too few instances are available, of the service or of a selection that requests have asked
    /// for, so that unavailable ones get traffic.
    pub fn is_in_panic(&self) -> bool {
        self.is_in_panic
    }

    /// The oldest event. Breakers of removed instances have none.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = (!self.events.is_empty()).then(|| self.events.remove(0))?;
        if self.events.is_empty() {
            self.events = Vec::new();
        }
        Some(event)
    }

    /// Its size in bytes, without the names and labels that it shares with the registry.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Balancer>()
            + self.shortcut.wheel.heap_bytes()
            + self.fleet.heap_bytes()
            + self.pools.capacity() * size_of::<Pool>()
            + self.pools.iter().map(Pool::heap_bytes).sum::<usize>()
            + self.table.as_ref().map_or(0, |table| size_of::<Table>() + table.heap_bytes())
            + self.events.capacity() * size_of::<Event>()
    }

    /// Checks its counters and what it has cached, for tests and the simulator.
    ///
    /// # Panics
    /// If they are inconsistent.
    pub fn check_invariants(&self) {
        let Fleet { endpoints, removed, .. } = &self.fleet;
        let all = || endpoints.iter().chain(removed);
        assert_eq!(all().map(|endpoint| endpoint.in_progress).sum::<u32>(), self.in_progress);
        for endpoint in all() {
            let waiting = endpoint.waiting.count();
            assert!(waiting <= endpoint.in_progress);
            let is_on_trial = endpoint.breaker.state() == BreakerState::HalfOpen;
            assert!(waiting > 0 || !is_on_trial || self.sharing.is_some(), "a trial is lost");
        }
        assert!(removed.iter().all(|endpoint| endpoint.in_progress > 0));
        assert!(endpoints.is_sorted_by_key(|endpoint| &endpoint.id));
        assert!(
            self.pools.len() <= MESH_SELECTIONS_MAX
                && self.events.len() <= MESH_BALANCER_EVENTS_MAX
        );
        assert_eq!(self.is_in_panic, self.is_any_selection_in_panic());
        if self.shortcut.until > Instant::ORIGIN {
            let all = self.fleet.matching(&Labels::NONE, &Labels::NONE);
            let planned = tiers::Plan::new(&self.fleet, &all).shares;
            assert!(planned.iter().map(|share| share.members).eq([self.shortcut.wheel.members()]));
            assert!(!self.fleet.is_in_panic(&all), "the shortcut is out of date");
        }
        for pool in self.pools.iter().filter(|pool| pool.stale_at > Instant::ORIGIN) {
            let planned = tiers::Plan::new(&self.fleet, &pool.matching).shares;
            assert!(
                pool.tiers.iter().map(|tier| &tier.share).eq(&planned),
                "the tiers are out of date"
            );
            let parts: u32 = planned.iter().map(|share| share.parts).sum();
            assert!(parts == tiers::WHOLE || pool.matching.is_empty());
        }
    }

    #[inline]
    fn is_full(&self) -> bool {
        let attempts = self.sharing.as_ref().map_or(self.in_progress, |it| it.attempts());
        (1..=attempts).contains(&self.fleet.settings.requests_max)
    }

    fn choose_from_pool(&mut self, choice: &Choice, now: Instant) -> Option<(u8, Admission)> {
        let number = match self.pools.iter().position(|pool| pool.serves(choice)) {
            Some(number) => number,
            None => self.add_pool(choice),
        };
        let pool = &mut self.pools[number];
        if now >= pool.stale_at {
            self.fleet.end_warming(now);
            pool.refresh(&self.fleet, &mut self.prng, now);
        }
        let index = if self.fleet.settings.is_hashed() {
            let table = self.table.get_or_insert_with(|| Box::new(Table::new(&self.fleet)));
            pool.look_up(&self.fleet, table, choice)?
        } else {
            pool.choose(&self.fleet, choice, &mut self.prng, now)?
        };
        if choice.is_plain()
            && !self.is_in_panic
            && let Some(shortcut) = pool.take_shortcut()
        {
            self.shortcut = shortcut;
            self.pools.swap_remove(number);
            self.pools.shrink_to_fit();
        }
        let admission = self.admission(index, now);
        if admission == Admission::Trial {
            let Endpoint { key, ref mut breaker, .. } = self.fleet.endpoints[usize::from(index)];
            let is_own = self.sharing.as_ref().is_none_or(|it| it.take_trial(key, breaker.epoch()));
            breaker.start_trial();
            self.handle_transition(key, Reason::TrialStarted, now);
            if !is_own {
                return self.choose_from_pool(choice, now);
            }
        }
        Some((index, admission))
    }

    fn admission(&self, index: u8, now: Instant) -> Admission {
        if self.fleet[index].is_available() {
            Admission::Available
        } else if self.fleet.trial_in(index, now) == Some(Duration::ZERO) {
            Admission::Trial
        } else {
            Admission::LastResort
        }
    }

    /// Returns its number.
    #[cold]
    fn add_pool(&mut self, choice: &Choice) -> usize {
        if self.pools.len() == MESH_SELECTIONS_MAX {
            // Evicting the oldest would miss every time when one selection too many is used in turn.
            self.pools.swap_remove(self.prng.below(MESH_SELECTIONS_MAX as u64) as usize);
        }
        self.pools.reserve_exact(1);
        self.pools.push(Pool::new(&self.fleet, choice));
        self.update_panic();
        self.pools.len() - 1
    }

    #[cold]
    fn handle_transition(&mut self, key: InstanceKey, reason: Reason, now: Instant) {
        if self.fleet.endpoints.iter().any(|endpoint| endpoint.key == key) {
            if reason == Reason::TrialSucceeded {
                self.fleet.start_warming(key, now);
            }
            self.emit(Event::Breaker { key, reason });
            self.handle_change();
        }
    }

    /// The availability of an instance, or the time of its trial, may have changed.
    fn handle_change(&mut self) {
        self.shortcut = Shortcut::default();
        self.pools.iter_mut().for_each(|pool| pool.stale_at = Instant::ORIGIN);
        self.update_sufficiency();
        self.update_panic();
    }

    fn update_panic(&mut self) {
        if self.is_in_panic != self.is_any_selection_in_panic() {
            self.is_in_panic = !self.is_in_panic;
            self.emit(if self.is_in_panic { Event::PanicStarted } else { Event::PanicEnded });
        }
    }

    fn is_any_selection_in_panic(&self) -> bool {
        self.fleet.is_in_panic(&self.fleet.matching(&Labels::NONE, &Labels::NONE))
            || self.pools.iter().any(|pool| self.fleet.is_in_panic(&pool.matching))
    }

    fn emit(&mut self, event: Event) {
        if self.events.len() == MESH_BALANCER_EVENTS_MAX {
            self.events.remove(0);
        }
        self.events.push(event);
    }
}
