//! Turns the detector's probes into requests of the proxy, and their outcomes into results.

use alloc::boxed::Box;
use alloc::string::{String, ToString};

use base::{Duration, Instant};
use proxy::{Failure, Fields, Plan, RequestHead, ResponseHead, Target};

use super::directing::{Purpose, wire_of};
use super::{Output, Request, ServiceMesh};
use crate::config::{InstanceKey, Name};
use crate::detector::{Detector, ProbeResult, Reason, Ticket};

/// A health check in progress.
pub(super) struct Probe {
    /// Until the result is reported.
    ticket: Option<Ticket>,
    pub(super) target: Target,
    deadline: Instant,
    /// The field of the response that must have the ID of the instance.
    identity: Option<(String, Name)>,
}

impl Probe {
    /// Only the first result counts.
    pub(super) fn report(&mut self, detector: &mut Detector, result: ProbeResult, now: Instant) {
        if let Some(ticket) = self.ticket.take() {
            detector.handle_probe(ticket, result, now);
        }
    }

    pub(super) fn judge(&self, head: &ResponseHead) -> ProbeResult {
        let is_other =
            |(field, id): &(String, Name)| head.fields.get(field) != Some(id.as_str().as_bytes());
        match head.status {
            status @ (..200 | 400..=428 | 430..) => ProbeResult::Failed(Reason::Status(status)),
            _ if self.identity.as_ref().is_some_and(is_other) => {
                ProbeResult::Failed(Reason::WrongIdentity)
            }
            429 => ProbeResult::Degraded,
            _ => ProbeResult::Passed,
        }
    }

    pub(super) fn judge_failure(&self, failure: Option<Failure>, now: Instant) -> ProbeResult {
        match failure {
            // Unlike a refusal, this may be the fault of a starved node.
            Some(Failure::ConnectFailed) if now >= self.deadline => {
                ProbeResult::Failed(Reason::Timeout)
            }
            Some(Failure::ConnectFailed | Failure::InstanceReset) => {
                ProbeResult::Failed(Reason::Refused)
            }
            Some(Failure::Timeout | Failure::Idle) => ProbeResult::Failed(Reason::Timeout),
            Some(Failure::BadResponse) => ProbeResult::Failed(Reason::BadResponse),
            _ => ProbeResult::NotRun,
        }
    }
}

impl ServiceMesh {
    pub(super) fn start_probe(
        &mut self,
        ticket: Ticket,
        name: &Name,
        key: InstanceKey,
        now: Instant,
    ) {
        let service = self.registry.service(name.as_str());
        let found = service
            .and_then(|it| Some((&it.policy, it.instances.iter().find(|it| it.key == key)?)));
        // The detector has yet to hear of the removal.
        let Some((policy, registered)) = found else {
            return self.detector.handle_probe(ticket, ProbeResult::NotRun, now);
        };
        let Some(address) = registered.instance.address.fixed() else {
            return self.detector.handle_probe(ticket, ProbeResult::NotRun, now);
        };
        let head = policy.check.path.clone().map(|target| {
            let mut fields = Fields::default();
            fields.add("user-agent", b"coterie-health-check");
            RequestHead { method: "GET".into(), authority: name.to_string(), target, fields }
        });
        let timeout = Duration::from_millis(policy.check.timeout_ms.into());
        let plan = Plan {
            timeout: Some(timeout),
            attempt_timeout: None,
            connect_timeout: Some(timeout),
            idle_timeout: Some(timeout.times(2)),
            is_repeatable: true,
            hedge_after: None,
            ..Plan::UNLIMITED
        };
        let probe = Probe {
            ticket: Some(ticket),
            deadline: now + timeout,
            target: Target {
                address: address.socket().into(),
                wire: wire_of(Some(policy.protocol)),
            },
            identity: policy
                .check
                .identity_header
                .clone()
                .map(|field| (field, registered.id.clone())),
        };
        self.outputs.push_back(Output::Probe {
            request: Box::new(Request(Purpose::Probe(probe))),
            head,
            plan,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_fails_at_the_deadline_is_a_timeout() {
        let target = Target { address: ([10, 0, 0, 1], 80).into(), wire: proxy::Wire::Http1 };
        let probe =
            Probe { ticket: None, target, deadline: Instant::from_millis(1_200), identity: None };
        for (millis, reason) in
            [(1_199, Reason::Refused), (1_200, Reason::Timeout), (9_000, Reason::Timeout)]
        {
            let result =
                probe.judge_failure(Some(Failure::ConnectFailed), Instant::from_millis(millis));
            assert_eq!(result, ProbeResult::Failed(reason));
        }
    }
}
