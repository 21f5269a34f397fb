//! The rules that a node uses, and what it keeps for each.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use base::{Instant, NodeId};
use proxy::{Failure, Outcome, RequestHead};
use xxhash_rust::xxh64::xxh64;

use super::budget::RetryBudget;
use super::limiter::Limiter;
use super::matching::{self, Winner};
use super::path::{self, BadPath};
use crate::config::{Name, PathMatch, RouteTable, Rule};

const DEFAULT_RULES: &[Rule] = &[Rule::DEFAULT];

/// Identifies a rule of a host name on all nodes, and across changes of the table: by its name, or by its
/// matches if it has none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RuleId(pub(super) u64);

impl RuleId {
    pub(super) fn of(rule: &Rule) -> RuleId {
        let chain = |hash: u64, text: &str| xxh64(text.as_bytes(), hash);
        if let Some(name) = &rule.name {
            return RuleId(chain(1, name.as_str()));
        }
        RuleId(rule.matches.iter().fold(0, |hash, conditions| {
            let (exact, prefix) = match &conditions.path {
                Some(PathMatch::Exact(path)) => (path.as_str(), ""),
                Some(PathMatch::Prefix(path)) => ("", path.as_str()),
                None => ("", ""),
            };
            let method = conditions.method.as_deref().unwrap_or_default();
            let (headers, query) = (conditions.headers.as_lines(), conditions.query.as_lines());
            [exact, prefix, method, headers, query].into_iter().fold(hash, chain)
        }))
    }
}

/// What a rule is called in metrics and explanations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RuleLabel {
    /// `default`: the rule of a service without a table.
    Default,
    /// Its name.
    Named(Name),
    /// `rules[INDEX]`, counted from 0.
    Position(usize),
}

impl fmt::Display for RuleLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RuleLabel::Default => f.write_str("default"),
            RuleLabel::Named(name) => name.fmt(f),
            RuleLabel::Position(index) => write!(f, "rules[{index}]"),
        }
    }
}

/// What has happened to the requests of a rule on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RuleCounters {
    /// Requests and TCP connections that are over.
    pub requests: u64,
    /// The requests with a status of 1xx, 2xx, 3xx, 4xx, and 5xx or above.
    pub by_status_class: [u64; 5],
    /// The requests that the rate limit has rejected.
    pub rate_limited: u64,
    /// Tries after a failed one, also if no instance had seen the request.
    pub retries: u64,
    /// Tries that have raced a slow one.
    pub hedges: u64,
    /// Retries and hedges for which the budget had no room.
    pub retries_refused: u64,
}

impl RuleCounters {
    pub(super) fn count(&mut self, outcome: Outcome) {
        self.requests += 1;
        self.rate_limited += u64::from(outcome.failure == Some(Failure::RateLimited));
        if let Some(status) = outcome.status {
            self.by_status_class[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        }
    }
}

/// The rules in force on a node. A clone shares them.
#[derive(Clone, Debug, Default)]
pub(super) struct Rules {
    table: Option<Arc<RouteTable>>,
    pub(super) is_trial: bool,
    reads_paths: bool,
}

impl Rules {
    pub(super) fn new(node: NodeId, table: Option<&Arc<RouteTable>>) -> Rules {
        let trial = table.and_then(|table| table.trial.as_ref());
        let is_trial = trial.is_some_and(|trial| trial.nodes.contains(&node.get()));
        let rules = Rules { table: table.cloned(), is_trial, reads_paths: false };
        Rules { reads_paths: matching::reads_paths(rules.all()), ..rules }
    }

    pub(super) fn has_table(&self) -> bool {
        self.table.is_some()
    }

    pub(super) fn all(&self) -> &[Rule] {
        match self.table.as_deref() {
            None => DEFAULT_RULES,
            Some(RouteTable { trial: Some(trial), .. }) if self.is_trial => &trial.rules,
            Some(table) => &table.rules,
        }
    }

    pub(super) fn label(&self, index: usize) -> RuleLabel {
        match &self.all()[index].name {
            Some(name) => RuleLabel::Named(name.clone()),
            None if self.has_table() => RuleLabel::Position(index),
            None => RuleLabel::Default,
        }
    }

    /// The label of a rule, and its most specific condition that a path meets.
    pub(super) fn describe(&self, index: usize, path: &str) -> (RuleLabel, Option<String>) {
        let path = path::normalize(path).unwrap_or(path.into());
        let conditions = self.all()[index].matches.iter().filter_map(|it| it.path.as_ref());
        let met = conditions
            .filter(|it| matching::has_path(&path, it))
            .map(|(PathMatch::Exact(text) | PathMatch::Prefix(text))| text);
        (self.label(index), met.max_by_key(|text| text.len()).cloned())
    }

    /// Finds the rule for a request. If paths matter, that of `head` may be brought into normal form.
    pub(super) fn find(&self, head: &mut RequestHead) -> Result<Option<Winner<'_>>, BadPath> {
        if self.reads_paths {
            matching::normalize_and_find(self.all(), head)
        } else {
            Ok(matching::find(self.all(), head, ""))
        }
    }

    /// The rule for TCP connections: the first without matches.
    pub(super) fn find_for_connection(&self) -> Option<usize> {
        self.all().iter().position(|rule| rule.matches.is_empty())
    }
}

/// What a node keeps for a rule.
#[derive(Debug)]
pub(super) struct RuleState {
    pub(super) id: RuleId,
    pub(super) counters: RuleCounters,
    pub(super) budget: Arc<RetryBudget>,
    pub(super) limiter: Option<Box<Limiter>>,
}

impl RuleState {
    pub(super) fn new(id: RuleId) -> RuleState {
        let (counters, budget) = Default::default();
        RuleState { id, counters, budget, limiter: None }
    }

    pub(super) fn update(&mut self, rule: &Rule, now: Instant) {
        match (&mut self.limiter, &rule.rate_limit) {
            (Some(limiter), Some(limit)) => limiter.update(limit, now),
            (None, Some(limit)) => self.limiter = Some(Box::new(Limiter::new(limit, now))),
            (_, None) => self.limiter = None,
        }
    }
}
