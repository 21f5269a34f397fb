//! The result of routing a request.

use alloc::string::String;

use base::{Duration, Prng};
use proxy::{LocalResponse, Plan, RequestHead, ResponseHead};

use super::changes::change_fields;
use super::rules::Rules;
use super::{RuleId, RuleLabel, Selection};
use crate::canary::Assignment;
use crate::config::{Name, Rule, Timeouts};

/// The longest wait for the response to a copy, which holds memory that no client is waiting for.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(10);

/// What to do with a request.
#[derive(Debug)]
pub enum Decision {
    /// Answer it without an instance.
    Respond {
        /// The rule that has matched, for [`Router::finish`](super::Router::finish).
        rule: Option<RuleId>,
        /// The answer.
        response: LocalResponse,
    },
    /// Send it to an instance.
    Forward(Routed),
}

/// A request on its way to an instance. It keeps its rule when the table changes.
#[derive(Clone, Debug)]
pub struct Routed {
    /// The instances that it may go to.
    pub selection: Selection,
    /// Its side, if a release has split it.
    pub canary: Option<Assignment>,
    /// The rule that has matched.
    pub rule: RuleId,
    pub(super) host: Name,
    pub(super) rules: Rules,
    pub(super) index: usize,
    pub(super) traffic: Traffic,
    /// A bit for each mirror of the rule that gets a copy.
    pub(super) mirrors: u32,
    /// Retries and hedges so far.
    pub(super) repeats: u8,
    /// Tries so far after one that no instance had seen.
    pub(super) resends: u8,
}

/// The rule of a request, which stays valid when the table changes.
pub(crate) struct MatchedRule {
    pub(super) rules: Rules,
    pub(super) index: usize,
}

impl MatchedRule {
    /// Its label, and its most specific condition that a path meets.
    pub(crate) fn describe(&self, path: &str) -> (RuleLabel, Option<String>) {
        self.rules.describe(self.index, path)
    }
}

/// What may be done with a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Traffic {
    Repeatable,
    Unrepeatable,
}

impl Traffic {
    pub(super) fn of(rule: &Rule, head: Option<&RequestHead>) -> Traffic {
        match head {
            Some(head) if rule.retries.all_methods || head.is_idempotent() => Traffic::Repeatable,
            _ => Traffic::Unrepeatable,
        }
    }
}

impl Routed {
    /// The host name whose router has routed it.
    pub fn host(&self) -> &Name {
        &self.host
    }

    /// What its rule is called.
    pub fn label(&self) -> RuleLabel {
        self.rules.label(self.index)
    }

    pub(crate) fn matched(&self) -> MatchedRule {
        MatchedRule { rules: self.rules.clone(), index: self.index }
    }

    /// The timeouts that its rule sets.
    pub fn timeouts(&self) -> Timeouts {
        self.config().timeouts()
    }

    /// Adds retries and hedges to the plan for a single try.
    #[inline]
    pub fn plan(&self, single: Plan) -> Plan {
        let rule = self.config();
        let is_repeatable = self.traffic == Traffic::Repeatable && rule.retries.max > 0;
        let hedge_after = (is_repeatable && rule.hedge_after_ms > 0)
            .then(|| Duration::from_millis(rule.hedge_after_ms.into()));
        Plan { is_repeatable, hedge_after, ..single }
    }

    /// Where copies of this request go. Releases do not divert them, and rules do not count them.
    pub fn mirrors(&self) -> impl Iterator<Item = Selection> {
        let mirrors = self.config().mirrors.iter().zip(0..u32::BITS);
        mirrors.filter(|(_, bit)| self.mirrors >> bit & 1 == 1).map(|(mirror, _)| {
            Selection::new(&self.host, mirror.service.as_ref(), &mirror.metadata)
        })
    }

    /// Lets no mirror get a copy.
    pub(crate) fn skip_mirrors(&mut self) {
        self.mirrors = 0;
    }

    /// The limits of a copy: one try, of at most 10 seconds.
    pub fn mirror_plan(plan: Plan) -> Plan {
        Plan {
            timeout: Some(plan.timeout.unwrap_or(MIRROR_TIMEOUT).min(MIRROR_TIMEOUT)),
            attempt_timeout: None,
            idle_timeout: Some(plan.idle_timeout.unwrap_or(MIRROR_TIMEOUT).min(MIRROR_TIMEOUT)),
            connect_timeout: plan.connect_timeout.or(Some(MIRROR_TIMEOUT)),
            ..plan
        }
    }

    /// Applies the rule's changes to the fields of a response.
    pub fn change_response(&self, head: &mut ResponseHead) {
        change_fields(&self.config().response_headers, &mut head.fields);
    }

    /// Whether a response with this status is a reason to try again.
    pub fn retries_status(&self, status: u16) -> bool {
        self.config().retries.statuses.contains(&status) && self.may_repeat()
    }

    pub(super) fn may_repeat(&self) -> bool {
        self.traffic == Traffic::Repeatable && self.repeats < self.config().retries.max
    }

    pub(super) fn config(&self) -> &Rule {
        &self.rules.all()[self.index]
    }
}

/// Draws which mirrors get a copy.
pub(super) fn draw_mirrors(rule: &Rule, prng: &mut Prng) -> u32 {
    let mirrors = rule.mirrors.iter().zip(0..u32::BITS);
    mirrors.map(|(mirror, bit)| u32::from(prng.chance(mirror.percent.into(), 100)) << bit).sum()
}
