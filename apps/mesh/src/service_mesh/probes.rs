//! Turns the detector's probes into requests of the proxy, and their outcomes into results.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant};
use proxy::{Failure, Fields, Plan, RequestHead, ResponseHead, Target, Wire};

use super::directing::{Purpose, wire_of};
use super::{Output, REPLICA_CHECK_NETWORK, REPLICA_NETWORK, Request, ServiceMesh};
use crate::config::{Address, HealthCheck, InstanceKey, Name};
use crate::detector::{ProbeResult, Reason, Ticket};
use crate::grpc;

/// So much of the answer to a gRPC check is kept. It has 7 bytes, unless it has unknown fields.
const ANSWER_MAX_BYTES: usize = 256;

/// A health check in progress.
pub(super) struct Probe {
    /// Until the result is reported.
    ticket: Option<Ticket>,
    key: InstanceKey,
    address: Address,
    only_connects: bool,
    wire: Wire,
    callee: Option<proxy::Callee>,
    /// For a gRPC check: the body of the request until that is taken, and then that of the response.
    body: Option<Vec<u8>>,
    deadline: Instant,
    /// The field of the response that must have the ID of the instance.
    identity: Option<(String, Name)>,
}

impl Probe {
    pub(super) fn target(&self) -> Target {
        let mut address = self.address.socket();
        if let ([REPLICA_NETWORK, high, middle, low], true) =
            (address.ip().octets(), self.only_connects)
        {
            address.set_ip([REPLICA_CHECK_NETWORK, high, middle, low].into());
        }
        Target { address, wire: self.wire, callee: self.callee }
    }

    pub(super) fn handle_body(&mut self, data: &[u8]) {
        if let Some(body) = &mut self.body {
            body.extend_from_slice(
                &data[..data.len().min(ANSWER_MAX_BYTES.saturating_sub(body.len()))],
            );
        }
    }

    /// The result of a gRPC check whose response is complete.
    pub(super) fn judge_call(&self, status: Option<u8>) -> Option<ProbeResult> {
        Some(match (status, grpc::serving_status(self.body.as_ref()?)) {
            (Some(0), Some(grpc::SERVING)) => ProbeResult::Passed,
            (Some(0), Some(_)) => ProbeResult::Failed(Reason::NotServing),
            (Some(0) | None, _) => ProbeResult::Failed(Reason::BadResponse),
            (Some(code), _) => ProbeResult::Failed(Reason::GrpcStatus(code)),
        })
    }

    /// The result, unless that depends on the body.
    pub(super) fn judge(&self, head: &ResponseHead) -> Option<ProbeResult> {
        let is_other =
            |(field, id): &(String, Name)| head.fields.get(field) != Some(id.as_str().as_bytes());
        Some(match head.status {
            status if status != 200 && self.body.is_some() => {
                ProbeResult::Failed(Reason::Status(status))
            }
            status @ (..200 | 400..=428 | 430..) => ProbeResult::Failed(Reason::Status(status)),
            _ if self.identity.as_ref().is_some_and(is_other) => {
                ProbeResult::Failed(Reason::WrongIdentity)
            }
            429 => ProbeResult::Degraded,
            _ if self.body.is_some() => return None,
            _ => ProbeResult::Passed,
        })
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

impl Request {
    /// The body to send with an [`Output::Probe`].
    pub fn take_body(&mut self) -> Vec<u8> {
        match &mut self.0 {
            Purpose::Probe(Probe { body: Some(body), .. }) => core::mem::take(body),
            _ => Vec::new(),
        }
    }
}

/// The request of a check, unless it only connects.
fn head_of(check: &HealthCheck, host: &str) -> Option<RequestHead> {
    let (method, target) =
        if check.grpc { ("POST", grpc::HEALTH_PATH) } else { ("GET", check.path.as_deref()?) };
    let mut fields = Fields::default();
    fields.add("user-agent", b"coterie-health-check");
    if check.grpc {
        fields.add("content-type", grpc::CONTENT_TYPE);
    }
    Some(RequestHead {
        method: method.into(),
        authority: host.into(),
        target: target.into(),
        fields,
    })
}

impl ServiceMesh {
    /// Only the first result of a probe counts.
    pub(super) fn report(&mut self, probe: &mut Probe, mut result: ProbeResult, now: Instant) {
        let Some(ticket) = probe.ticket.take() else { return };
        match result {
            ProbeResult::Passed | ProbeResult::Degraded => {
                self.note_working(probe.key, probe.address)
            }
            ProbeResult::Failed(_) if self.fail_over(probe.key, probe.address, now) => {
                result = ProbeResult::NotRun
            }
            ProbeResult::Failed(_) | ProbeResult::NotRun => {}
        }
        self.detector.handle_probe(ticket, result, now);
    }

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
        let resolved = self.resolutions.get_mut(key).and_then(|it| it.choose(true, None, now));
        // Other nodes may be able to resolve its name.
        let Some(address) = registered.instance.address.fixed().or(resolved) else {
            return self.detector.handle_probe(ticket, ProbeResult::NotRun, now);
        };
        let check = &policy.check;
        let head = head_of(check, policy.tls_server_name.as_deref().unwrap_or(name.as_str()));
        let timeout = Duration::from_millis(policy.check.timeout_ms.into());
        let plan = Plan {
            timeout: Some(timeout),
            call_timeout: check.grpc.then_some(timeout),
            connect_timeout: Some(timeout),
            idle_timeout: Some(timeout.times(2)),
            is_repeatable: true,
            head_max_bytes: policy.head_max_bytes,
            ..Plan::UNLIMITED
        };
        let probe = Probe {
            ticket: Some(ticket),
            deadline: now + timeout,
            key,
            address,
            only_connects: head.is_none(),
            wire: if check.grpc { Wire::Http2 } else { wire_of(Some(policy.protocol)) },
            callee: super::identity::callee_at(super::callee_for(name, policy), address),
            body: check
                .grpc
                .then(|| grpc::health_request(check.grpc_service.as_deref().unwrap_or_default())),
            identity: check.identity_header.clone().map(|field| (field, registered.id.clone())),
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
        let probe = Probe {
            ticket: None,
            key: InstanceKey(0),
            address: Address::UNRESOLVED,
            only_connects: false,
            wire: Wire::Http1,
            callee: None,
            body: None,
            deadline: Instant::from_millis(1_200),
            identity: None,
        };
        for (millis, reason) in
            [(1_199, Reason::Refused), (1_200, Reason::Timeout), (9_000, Reason::Timeout)]
        {
            let result =
                probe.judge_failure(Some(Failure::ConnectFailed), Instant::from_millis(millis));
            assert_eq!(result, ProbeResult::Failed(reason));
        }
    }
}
