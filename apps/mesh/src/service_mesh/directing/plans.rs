//! The limits of a request, which come from its rule, its service, its client and the defaults.

use base::{Duration, Instant};
use proxy::{Plan, RequestHead, Tenant};

use super::Delivery;
use crate::config::{Timeouts, TrafficPolicy};
use crate::grpc;

/// An instance with a coarse clock may give up this long before a deadline.
const DEADLINE_SLACK: Duration = Duration::from_millis(20);

/// The part of a [`TrafficPolicy`] that concerns the proxy.
#[derive(Clone, Copy)]
pub(in crate::service_mesh) struct Limits {
    timeouts: Timeouts,
    connect_timeout_ms: u32,
    streams_max: u32,
    head_max_bytes: u32,
}

/// When a gRPC call ends at the latest.
#[derive(Clone, Copy)]
pub(super) enum Deadline {
    None,
    /// The client has chosen it. It may be far too early, so missing it says nothing about an instance.
    Chosen(Instant),
    /// `timeout_ms` has cut the client's short.
    Capped(Instant),
}

#[inline]
fn limit(millis: Option<u32>) -> Option<Duration> {
    millis.filter(|millis| *millis > 0).map(|millis| Duration::from_millis(millis.into()))
}

impl Limits {
    pub fn of(policy: &TrafficPolicy) -> Limits {
        let TrafficPolicy { connect_timeout_ms, streams_max, head_max_bytes, .. } = *policy;
        Limits { timeouts: policy.timeouts(), connect_timeout_ms, streams_max, head_max_bytes }
    }

    /// The plan for a single try. A TCP connection has no head, and a request from another region no rule:
    /// that region applies the defaults, because only it knows whether a rule has lifted them.
    #[inline]
    pub(super) fn plan(
        &self,
        rule: Option<Timeouts>,
        head: Option<&RequestHead>,
        tenant: Tenant,
        now: Instant,
    ) -> (Plan, Deadline) {
        let set = rule.unwrap_or_default().or(self.timeouts);
        let (timeouts, asked) = match head {
            None => (Timeouts { idle_ms: set.idle_ms, ..Timeouts::default() }, None),
            // A stream may be quiet for hours, even before the head of its response.
            Some(head) if grpc::is_call(head) => (set, grpc::timeout(&head.fields)),
            Some(_) if rule.is_none() => (set, None),
            Some(_) => (set.or(Timeouts::HTTP), None),
        };
        let (timeout, call_timeout, deadline) = match (asked, limit(timeouts.response_ms)) {
            (None, timeout) => (timeout, None, Deadline::None),
            (Some(asked), Some(cap)) if cap <= asked => {
                (None, Some(cap), Deadline::Capped(now + cap))
            }
            (Some(asked), _) => (None, Some(asked), Deadline::Chosen(now + asked)),
        };
        let plan = Plan {
            timeout,
            attempt_timeout: limit(timeouts.try_ms),
            connect_timeout: limit(Some(self.connect_timeout_ms)),
            idle_timeout: limit(timeouts.idle_ms),
            call_timeout,
            tenant,
            streams_max: self.streams_max,
            head_max_bytes: self.head_max_bytes,
            ..Plan::UNLIMITED
        };
        (plan, deadline)
    }
}

impl Delivery {
    /// Tells the instance of the next try how much time is left.
    #[inline]
    pub(super) fn pass_deadline(&self, head: &mut RequestHead, now: Instant) {
        match self.deadline {
            Deadline::None => {}
            Deadline::Chosen(_) if now == self.started => {}
            Deadline::Chosen(at) | Deadline::Capped(at) => {
                grpc::set_timeout(&mut head.fields, at.since(now))
            }
        }
    }

    /// Whether the client's own deadline explains a failure now.
    pub(super) fn has_client_given_up(&self, now: Instant) -> bool {
        matches!(self.deadline, Deadline::Chosen(at) if now + DEADLINE_SLACK >= at)
    }
}
