//! Chooses the instance of an attempt, and tells the balancer and the detector what became of it.

use alloc::format;

use base::Instant;
use base::limits::MESH_TRIED_MAX;
use proxy::{AttemptKind, AttemptOutcome, Failure, LocalResponse, Target};

use super::{Attempt, Deadline, Delivery, Note, Purpose, Request, Slot, wire_of};
use crate::ServiceMesh;
use crate::balancer::{Answer, Balancer, Choice, Lease, PickError, Step};
use crate::config::{Address, InstanceKey, Registered};
use crate::routing::{Routed, Selection};

/// The status after which a connection is a plain byte stream.
pub(super) const SWITCHING_PROTOCOLS: u16 = 101;

/// The statuses of gRPC that blame the server: `UNKNOWN`, `DEADLINE_EXCEEDED`, `INTERNAL`, `UNAVAILABLE` and
/// `DATA_LOSS`.
const GRPC_ERRORS: [u8; 5] = [2, DEADLINE_EXCEEDED, 13, 14, 15];
const DEADLINE_EXCEEDED: u8 = 4;

impl Request {
    #[inline]
    pub(super) fn delivery(&mut self) -> Option<&mut Delivery> {
        match &mut self.0 {
            Purpose::Forwarded(_, _, delivery)
            | Purpose::Mirrored(_, delivery)
            | Purpose::Spilled(_, delivery) => Some(delivery),
            Purpose::Answered(..) | Purpose::Probe(_) | Purpose::Poll(_) | Purpose::Summary => None,
        }
    }
}

impl ServiceMesh {
    /// Names the service, and the usual cause of a first request that fails.
    pub(super) fn describe_failure(&self, request: &Request, response: &mut LocalResponse) {
        let Purpose::Forwarded(_, routed, delivery) = &request.0 else { return };
        if response.failure == Some(Failure::Timeout) {
            response.text = match delivery.deadline {
                Deadline::Chosen(_) => {
                    "No response before the client's deadline, or within try_timeout_ms."
                }
                _ => "No response within timeout_ms or try_timeout_ms: raise the limit.",
            }
            .into();
        }
        response.text = format!("{}: {}", routed.selection, response.text);
        let service = self.registry.service(routed.selection.service.as_str());
        let is_on_host = |it: &Registered| {
            let resolved = self.resolution(it.key).and_then(|it| Some(it.addresses().next()?.0));
            it.instance
                .address
                .fixed()
                .or(resolved)
                .is_some_and(|it| *it.socket().ip() == Address::HOST)
        };
        if response.failure == Some(Failure::ConnectFailed)
            && service.is_some_and(|service| service.instances.iter().any(is_on_host))
        {
            response.text += " A port of the host needs 'coterie allow PORT'.";
        }
        if response.failure == Some(Failure::ConnectFailed)
            && service.is_some_and(|service| service.policy.tls_server_name.is_some())
        {
            response.text += " If TLS has failed, the node's log says why.";
        }
        let is_unresolved =
            |it: &Registered| self.resolution(it.key).is_some_and(|it| it.addresses().len() == 0);
        if response.failure == Some(Failure::NoInstance)
            && service.is_some_and(|service| service.instances.iter().any(is_unresolved))
        {
            response.text += " A DNS name has no address; `mesh health` says why.";
        }
    }

    pub(super) fn pick(
        &mut self,
        selection: &Selection,
        delivery: &mut Delivery,
        pick: fn(&mut Balancer, &Choice, Instant) -> Result<Lease, PickError>,
        now: Instant,
    ) -> Result<(Attempt, Target), Failure> {
        let slot = delivery.service.ok_or(Failure::NoInstance)?;
        let service = &mut self.hosts[slot];
        let tried = &delivery.tried[..delivery.attempts.min(MESH_TRIED_MAX)];
        let choice = Choice {
            include: &selection.include,
            exclude: &selection.exclude,
            hash: delivery.hash,
            tried,
        };
        let picked = pick(&mut service.balancer, &choice, now);
        let wire = wire_of(service.protocol);
        let hash = service.hash_key.as_ref().map(|_| delivery.hash);
        self.collect_events(slot, now);
        let lease = picked.map_err(|error| match error {
            PickError::NoInstance => Failure::NoInstance,
            PickError::Overloaded => {
                self.note_full(slot);
                Failure::Overloaded
            }
        })?;
        self.note(Some(slot), || Note::Attempt(lease.duplicate(), Step::Picked));
        let resolved = self
            .resolutions
            .get_mut(lease.key())
            .and_then(|it| it.choose(delivery.attempts == 0, hash, now));
        delivery.tried[delivery.attempts % MESH_TRIED_MAX] = lease.key();
        delivery.attempts += 1;
        let address = resolved.unwrap_or(lease.address());
        let callee = crate::service_mesh::identity::callee_at(self.hosts[slot].callee, address);
        let target = Target { address: address.socket(), wire, callee };
        Ok((Attempt { lease: Some(lease), resolved, ..Attempt::default() }, target))
    }

    /// Whether a request may have a further attempt.
    #[inline(never)]
    pub(super) fn admit_repeat(
        &mut self,
        host: Slot,
        routed: &mut Routed,
        kind: AttemptKind,
        now: Instant,
    ) -> bool {
        let router = &mut self.hosts[host].router;
        let is_admitted = router.admit_attempt(routed, kind, now);
        if self.journal.is_some()
            && let Some(repeats) = router.take_repeats(routed.rule)
        {
            self.note(Some(host), || Note::Repeated(routed.rule, repeats));
        }
        is_admitted
    }

    /// A service has refused an attempt because of its `requests_max`.
    pub(in crate::service_mesh) fn note_full(&mut self, slot: Slot) {
        if !self.full.contains(&slot.tenant()) {
            self.full.push(slot.tenant());
            self.note(Some(slot), || Note::Full);
        }
    }

    /// An attempt has had no response from this node of another region.
    pub(in crate::service_mesh) fn note_unanswered(&mut self, address: Address) {
        self.federation.handle_failure(address);
        self.outdate_regions();
        self.note(None, || Note::Unanswered(address));
    }

    #[inline]
    fn record(&mut self, slot: Slot, lease: &mut Lease, answer: Answer, now: Instant) {
        self.note(Some(slot), || {
            Note::Attempt(lease.duplicate(), Step::Answered(answer, lease.age(now)))
        });
        self.hosts[slot].balancer.record(lease, answer, now);
    }

    fn suspect(&mut self, key: InstanceKey, now: Instant) {
        self.detector.handle_suspicion(key, now);
        self.note(None, || Note::Suspected(key));
    }

    pub(super) fn note_response(
        &mut self,
        request: &mut Request,
        attempt: &mut Attempt,
        status: u16,
        now: Instant,
    ) {
        let Some(delivery) = request.delivery() else { return };
        delivery.answered = Some(now);
        attempt.is_tunnel = status == SWITCHING_PROTOCOLS;
        let Some((slot, lease)) = delivery.service.zip(attempt.lease.as_mut()) else { return };
        let answer = match status {
            429 => Answer::Throttled,
            500.. => Answer::RemoteError,
            _ => Answer::Success,
        };
        self.record(slot, lease, answer, now);
        if answer == Answer::Success {
            self.detector.handle_answer(lease.key(), now);
            if let Some(address) = attempt.resolved {
                self.note_working(lease.key(), address);
            }
        }
        self.collect_events(slot, now);
    }

    pub(super) fn note_end(
        &mut self,
        request: &mut Request,
        attempt: Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        // A timeout may be the fault of an instance behind that node.
        if let (Some(address), AttemptOutcome::Failed(failure)) = (attempt.entrance, outcome)
            && !matches!(failure, Failure::Timeout | Failure::Idle)
        {
            self.note_unanswered(address);
        }
        let Some((delivery, mut lease)) = request.delivery().zip(attempt.lease) else { return };
        let Some(slot) = delivery.service else { return };
        match outcome {
            AttemptOutcome::Completed { grpc_status } => {
                delivery.has_grpc_error =
                    grpc_status.is_some_and(|status| GRPC_ERRORS.contains(&status));
                // An instance may see early that the client's time is not enough.
                let is_hurried = grpc_status == Some(DEADLINE_EXCEEDED)
                    && matches!(delivery.deadline, Deadline::Chosen(_));
                if delivery.has_grpc_error && !is_hurried && !delivery.has_client_given_up(now) {
                    self.record(slot, &mut lease, Answer::RemoteError, now);
                }
            }
            // Either side may be the silent one.
            AttemptOutcome::Cancelled | AttemptOutcome::Failed(Failure::Idle) => {}
            AttemptOutcome::Failed(_) if attempt.is_tunnel => {}
            AttemptOutcome::Failed(_) if delivery.has_client_given_up(now) => {
                self.suspect(lease.key(), now)
            }
            AttemptOutcome::Failed(_)
                if attempt.resolved.is_some_and(|it| self.fail_over(lease.key(), it, now)) => {}
            AttemptOutcome::Failed(_) => {
                self.record(slot, &mut lease, Answer::LocalError, now);
                self.suspect(lease.key(), now);
            }
        }
        self.note(Some(slot), || Note::Attempt(lease.duplicate(), Step::Released(lease.age(now))));
        self.hosts[slot].balancer.release(lease, now);
        self.collect_events(slot, now);
    }
}
