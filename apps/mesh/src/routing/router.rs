//! The state of one host name on one node.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::codec::{DecodeError, ensure};
use base::{Instant, NodeId, Prng};
use proxy::{AttemptKind, Failure, Fields, LocalResponse, Outcome, RequestHead};

use super::budget::RetryBudget;
use super::demand::{self, REPORT_INTERVAL};
use super::limiter::Limiter;
use super::routed::{MatchedRule, Traffic, draw_mirrors};
use super::rules::{RuleState, Rules};
use super::split::{self, Diversion, Purpose, User};
use super::{DRAWS, Decision, Routed, RuleCounters, RuleId, RuleLabel, changes};
use crate::config::{Name, Release, RouteTable};

/// So many times a request that no instance has seen is sent again.
pub(super) const RESENDS_MAX: u8 = 5;

/// A message about more rules than this is malformed.
const DEMAND_RULES_MAX: usize = 1_024;

/// Routes the requests to one host name.
#[derive(Debug)]
pub struct Router {
    pub(super) name: Name,
    pub(super) rules: Rules,
    /// One for each rule. Without a table there is none until the first request.
    pub(super) states: Vec<RuleState>,
    pub(super) diversion: Option<Box<Diversion>>,
    pub(super) report_at: Option<Instant>,
}

impl Router {
    /// A router that sends everything to the service with this name. It allocates nothing.
    pub fn new(name: Name) -> Router {
        Router {
            name,
            rules: Rules::default(),
            states: Vec::new(),
            diversion: None,
            report_at: None,
        }
    }

    /// Follows the registry. Rules with the same [`RuleId`] keep their counters, budgets and rate limits.
    pub fn update(
        &mut self,
        node: NodeId,
        table: Option<&Arc<RouteTable>>,
        release: Option<&Release>,
        now: Instant,
    ) {
        self.diversion = release
            .map(|release| Box::new(Diversion::new(&self.name, table.map(|it| &**it), release)));
        self.rules = Rules::new(node, table);
        if table.is_none() && self.states.is_empty() {
            return;
        }
        let mut old = core::mem::take(&mut self.states);
        self.states.reserve_exact(self.rules.all().len());
        for rule in self.rules.all() {
            let id = RuleId::of(rule);
            let kept = old.iter().position(|state| state.id == id);
            let mut state = kept.map_or_else(|| RuleState::new(id), |index| old.remove(index));
            state.update(rule, now);
            self.states.push(state);
        }
        self.report_at = self.report_at.filter(|_| self.is_reporting());
    }

    /// Routes an HTTP request. If it is forwarded, `head` has the rule's rewrite and header changes; splits
    /// look at it before those.
    pub fn route(
        &mut self,
        head: &mut RequestHead,
        client: SocketAddr,
        prng: &mut Prng,
        now: Instant,
    ) -> Decision {
        let rules = self.rules.clone();
        let winner = match rules.find(head) {
            Ok(Some(winner)) => winner,
            Ok(None) => return self.no_rule(),
            Err(error) => return refusal(None, 400, Failure::BadRequest, error.to_string()),
        };
        let rule = &rules.all()[winner.index];
        let mut decision = match (self.limit_rate(winner.index, now), &rule.redirect) {
            (Some(refusal), _) => refusal,
            (None, Some(redirect)) => Decision::Respond {
                rule: Some(self.states[winner.index].id),
                response: changes::redirect(redirect, winner.prefix, head),
            },
            (None, None) => self.forward(winner.index, Some(head), client, prng),
        };
        match &mut decision {
            Decision::Forward(routed) => {
                self.states[winner.index].budget.deposit(now);
                routed.mirrors = draw_mirrors(rule, prng);
                changes::change_request(rule, winner.prefix, head);
            }
            Decision::Respond { response, .. } => {
                changes::change_fields(&rule.response_headers, &mut response.fields);
            }
        }
        decision
    }

    /// Routes a TCP connection by the first rule without matches: by its rate limit, its backends and the
    /// release. [`Decision::Respond`] means a reset.
    pub fn route_connection(
        &mut self,
        client: SocketAddr,
        prng: &mut Prng,
        now: Instant,
    ) -> Decision {
        let Some(index) = self.rules.find_for_connection() else { return self.no_rule() };
        self.limit_rate(index, now).unwrap_or_else(|| self.forward(index, None, client, prng))
    }

    /// Whether a request may have another attempt, which is then counted. Retries and hedges together are
    /// limited by `retries.max` and by the budget; a request that no instance has seen is sent again up to
    /// five times, outside of both.
    pub fn admit_attempt(&mut self, routed: &mut Routed, kind: AttemptKind, now: Instant) -> bool {
        if kind == AttemptKind::First {
            return true;
        }
        // Only requests in flight have a rule that is gone, so they need no budget.
        let mut orphan = None;
        let state =
            self.state(routed.rule).unwrap_or_else(|| orphan.insert(RuleState::new(routed.rule)));
        match kind {
            AttemptKind::Unsent if routed.resends < RESENDS_MAX => routed.resends += 1,
            AttemptKind::Retry | AttemptKind::Hedge if routed.may_repeat() => {
                if !state.budget.withdraw(kind, routed.config().retries.budget_percent, now) {
                    state.counters.retries_refused += 1;
                    return false;
                }
                routed.repeats += 1;
            }
            _ => return false,
        }
        match kind {
            AttemptKind::Hedge => state.counters.hedges += 1,
            _ => state.counters.retries += 1,
        }
        true
    }

    /// Counts a request that is over, whether it was forwarded or answered.
    pub fn finish(&mut self, rule: RuleId, outcome: Outcome) {
        if let Some(state) = self.state(rule) {
            state.counters.count(outcome);
        }
    }

    /// The rules in force with their counters. A service without a table has none before its first request.
    pub fn rules(&self) -> impl Iterator<Item = (RuleLabel, &RuleCounters)> {
        let states = self.states.iter().enumerate();
        states.map(|(index, state)| (self.rules.label(index), &state.counters))
    }

    pub(crate) fn matched(&self, rule: RuleId) -> Option<MatchedRule> {
        let index = self.states.iter().position(|state| state.id == rule)?;
        Some(MatchedRule { rules: self.rules.clone(), index })
    }

    /// Whether this node uses the table's trial rules.
    pub fn is_trial(&self) -> bool {
        self.rules.is_trial
    }

    /// When to call [`Router::poll_demand`]. Routing a request can set it. It is `None` unless a rate limit
    /// for the cluster has had traffic on this node in the last second.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.report_at
    }

    /// A message for all other nodes, if one is due. [`demand_host`](super::demand_host) tells them for which
    /// router it is.
    pub fn poll_demand(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.report_at.filter(|at| *at <= now)?;
        let states = self.states.iter_mut();
        let entries =
            states.filter_map(|state| Some((state.id, state.limiter.as_mut()?.report(now)?)));
        let message = demand::encode(&self.name, entries);
        self.report_at = self.is_reporting().then_some(now + REPORT_INTERVAL);
        Some(message)
    }

    /// Takes the result of [`Router::poll_demand`] on another node.
    ///
    /// # Errors
    /// If it is malformed, or for another host name.
    pub fn handle_demand(
        &mut self,
        from: NodeId,
        message: &[u8],
        now: Instant,
    ) -> Result<(), DecodeError> {
        let (host, entries) = demand::decode(message)?;
        ensure(host == self.name.as_str() && entries.len() <= DEMAND_RULES_MAX)?;
        for (rule, demand) in entries {
            if let Some(limiter) = self.state(rule).and_then(|state| state.limiter.as_mut()) {
                limiter.handle_report(from, demand, now);
            }
        }
        Ok(())
    }

    /// An estimate of its memory, without the table, which it shares with the registry.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Router>()
            + self.states.capacity() * size_of::<(RuleState, RetryBudget)>()
            + self.diversion.as_deref().map_or(0, size_of_val)
            + self.limiters().map(Limiter::memory_bytes).sum::<usize>()
    }

    /// Checks its state.
    ///
    /// # Panics
    /// If that is inconsistent.
    pub fn check_invariants(&self) {
        let is_unused = self.states.is_empty() && !self.rules.has_table();
        assert!(is_unused || self.states.len() == self.rules.all().len());
        for (state, rule) in self.states.iter().zip(self.rules.all()) {
            assert!(state.id == RuleId::of(rule));
            assert!(state.limiter.is_some() == rule.rate_limit.is_some());
        }
        assert!(self.report_at.is_some() == self.is_reporting());
        self.limiters().for_each(Limiter::check_invariants);
    }

    pub(super) fn state(&mut self, rule: RuleId) -> Option<&mut RuleState> {
        self.states.iter_mut().find(|state| state.id == rule)
    }

    fn limiters(&self) -> impl Iterator<Item = &Limiter> {
        self.states.iter().filter_map(|state| state.limiter.as_deref())
    }

    fn is_reporting(&self) -> bool {
        self.limiters().any(Limiter::is_reporting)
    }

    /// Without a table, the one rule gets its state when that is first needed.
    #[inline]
    pub(super) fn create_default_state(&mut self) {
        if self.states.is_empty() && !self.rules.has_table() {
            self.states = alloc::vec![RuleState::new(RuleId::of(&self.rules.all()[0]))];
        }
    }

    /// The first step for a request that has matched a rule. Returns the response if it is over the limit.
    fn limit_rate(&mut self, index: usize, now: Instant) -> Option<Decision> {
        self.create_default_state();
        let state = &mut self.states[index];
        let limiter = state.limiter.as_mut()?;
        let admission = limiter.admit(now);
        if limiter.is_reporting() {
            self.report_at.get_or_insert(now);
        }
        let seconds = admission.err()?;
        let text = format!("too many requests to {}; try again in {seconds} s", self.name);
        let mut response = failure_response(429, Failure::RateLimited, text);
        response.fields.add("retry-after", seconds.to_string().as_bytes());
        Some(Decision::Respond { rule: Some(state.id), response })
    }

    fn forward(
        &self,
        index: usize,
        head: Option<&RequestHead>,
        client: SocketAddr,
        prng: &mut Prng,
    ) -> Decision {
        let rule = &self.rules.all()[index];
        let id = self.states[index].id;
        let user = User { host: &self.name, head, client };
        let mut draw = |key, purpose| {
            user.draw(key, purpose).unwrap_or_else(|| prng.below(DRAWS.into()) as u32)
        };
        let number =
            if rule.backends.len() > 1 { draw(&rule.split_key, Purpose::Backend) } else { 0 };
        let Some(mut selection) = split::choose(&self.name, &rule.backends, number) else {
            let text = format!("all backends of this rule of {} have the weight 0", self.name);
            return refusal(Some(id), 503, Failure::NoInstance, text);
        };
        let diversion = self.diversion.as_ref().filter(|it| it.applies(&selection));
        let canary = diversion.map(|it| it.divert(&mut selection, draw(&it.key, Purpose::Canary)));
        Decision::Forward(Routed {
            selection,
            canary,
            rule: id,
            host: self.name.clone(),
            rules: self.rules.clone(),
            index,
            traffic: Traffic::of(rule, head),
            mirrors: 0,
            repeats: 0,
            resends: 0,
        })
    }

    fn no_rule(&self) -> Decision {
        let text =
            format!("no rule of {} matches this request; `mesh explain` says why", self.name);
        refusal(None, 404, Failure::NoRoute, text)
    }
}

fn refusal(rule: Option<RuleId>, status: u16, failure: Failure, text: String) -> Decision {
    Decision::Respond { rule, response: failure_response(status, failure, text) }
}

fn failure_response(status: u16, failure: Failure, text: String) -> LocalResponse {
    LocalResponse { status, fields: Fields::default(), text, failure: Some(failure) }
}
