//! The decisions about each request and each of its attempts.

mod attempts;
mod describing;
mod ending;
mod entrances;
mod plans;
mod regions;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use base::limits::{MESH_SPILLED_ATTEMPTS_MAX, MESH_TRIED_MAX};
use proxy::{
    AttemptKind, AttemptOutcome, Client, Director, Entrance, Failure, LocalResponse, Outcome, Plan,
    PortUse, RequestHead, ResponseHead, Routing, Target, Wire,
};

use super::hosts::Slot;
use super::probes::Probe;
use super::shards::Note;
use super::{Host, MESH_PORT, ServiceMesh};
use crate::balancer::{Balancer, Lease};
use crate::config::{Address, InstanceKey, Name, Protocol, Timeouts, TrafficPolicy};
use crate::detector::ProbeResult;
use crate::federation::Marker;
use crate::federation::summary::Poll;
use crate::routing::{self, Decision, Routed, RuleId, Selection};
pub use describing::Decisions;
use plans::Deadline;
pub(super) use plans::Limits;

const LISTED: &str = "GET /v1/mesh/services on the node's HTTP port lists them";

/// The mesh's state of a request.
pub struct Request(pub(super) Purpose);

pub(super) enum Purpose {
    /// It is answered without an instance, possibly by a rule of a host.
    Answered(Option<Slot>, Option<RuleId>),
    Forwarded(Slot, Routed, Delivery),
    Mirrored(Selection, Delivery),
    /// It comes from another region.
    Spilled(Selection, Delivery),
    Probe(Probe),
    /// The request fetches the summary of another region.
    Poll(Poll),
    /// The request fetches the summary of this region.
    Summary,
}

/// The way of a request to the instances of a service.
pub(super) struct Delivery {
    /// `None` if there is no such service.
    service: Option<Slot>,
    hash: u64,
    tried: [InstanceKey; MESH_TRIED_MAX],
    /// The number of those at instances of this region.
    attempts: usize,
    /// Whether an attempt has gone to another region.
    has_spilled: bool,
    /// Whether the request has said that it comes from another region, and so must not go to a third.
    is_confined: bool,
    /// The identity of its client, for another region.
    caller: Option<Name>,
    started: Instant,
    deadline: Deadline,
    /// When the last response began, or the TCP connection was established.
    answered: Option<Instant>,
    /// Whether the trailer of the last response has reported a failure.
    has_grpc_error: bool,
}

/// The mesh's state of an attempt.
#[derive(Default)]
pub struct Attempt {
    /// A health check has none.
    lease: Option<Lease>,
    /// The address that was chosen, if the instance has a DNS name.
    resolved: Option<Address>,
    /// Whether it has become a plain byte stream, whose end says nothing about the instance.
    is_tunnel: bool,
    /// The node of another region to which it goes, until that responds.
    entrance: Option<Address>,
}

impl Request {
    /// Whether it is a health check, or part of the exchange of summaries between regions.
    pub fn is_internal(&self) -> bool {
        matches!(self.0, Purpose::Probe(_) | Purpose::Poll(_) | Purpose::Summary)
    }
}

impl Host {
    /// Whether HTTP requests for it are routed. A TCP service alone would not understand them.
    pub(super) fn takes_requests(&self) -> bool {
        self.is_registered && (self.has_table || self.protocol != Some(Protocol::Tcp))
    }
}

pub(super) fn wire_of(protocol: Option<Protocol>) -> Wire {
    if protocol == Some(Protocol::Http2) { Wire::Http2 } else { Wire::Http1 }
}

/// A response that belongs to no host.
fn answered(response: LocalResponse) -> (Request, Routing<Request>) {
    (Request(Purpose::Answered(None, None)), Routing::Respond(response))
}

fn no_route(text: String) -> (Request, Routing<Request>) {
    answered(Failure::NoRoute.saying(text))
}

fn not_known_yet(name: &str) -> String {
    format!(
        "this node does not know '{name}', but has not reached a majority since it started; try another node"
    )
}

impl ServiceMesh {
    /// The host name of a request, if it is known.
    pub fn name_of(&self, request: &Request) -> Option<&Name> {
        match request.0 {
            Purpose::Answered(host, _) => host.map(|slot| &self.hosts[slot].name),
            Purpose::Forwarded(slot, ..) => Some(&self.hosts[slot].name),
            Purpose::Spilled(_, Delivery { service, .. }) => {
                service.map(|slot| &self.hosts[slot].name)
            }
            Purpose::Mirrored(..) | Purpose::Probe(_) | Purpose::Poll(_) | Purpose::Summary => None,
        }
    }

    /// Completes a router's decision. A TCP connection has no head.
    fn carry_out(
        &mut self,
        host: Slot,
        decision: Decision,
        head: Option<&RequestHead>,
        client: &Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        self.hosts[host].users += 1;
        self.watch_demand(host);
        if self.journal.is_some() {
            self.note_arrival(host, &decision);
        }
        let routed = match decision {
            Decision::Forward(routed) => routed,
            Decision::Respond { rule, response } => {
                return (Request(Purpose::Answered(Some(host), rule)), Routing::Respond(response));
            }
        };
        let mut mirrors = Vec::new();
        let origin = (host, Some(routed.timeouts()));
        let (delivery, plan) = self.begin_delivery(&routed.selection, origin, (head, client), now);
        if let Some(refusal) = self.refusal(delivery.service, client) {
            return (
                Request(Purpose::Forwarded(host, routed, delivery)),
                Routing::Respond(refusal),
            );
        }
        for selection in routed.mirrors() {
            if self.refusal(self.hosts.find(selection.service.as_str()), client).is_some() {
                continue;
            }
            let (delivery, plan) = self.begin_delivery(&selection, origin, (head, client), now);
            mirrors
                .push((Request(Purpose::Mirrored(selection, delivery)), Routed::mirror_plan(plan)));
        }
        let plan = routed.plan(plan);
        (Request(Purpose::Forwarded(host, routed, delivery)), Routing::Forward { plan, mirrors })
    }

    #[inline(never)]
    fn note_arrival(&mut self, host: Slot, decision: &Decision) {
        if let Decision::Forward(Routed { rule, .. }) | Decision::Respond { rule: Some(rule), .. } =
            decision
            && self.hosts[host].router.measures_demand(*rule)
        {
            self.note(Some(host), || Note::Arrived(*rule));
        }
    }

    /// Counts a request of a rule that is over.
    #[inline]
    fn finish(&mut self, host: Slot, rule: RuleId, outcome: Outcome) {
        self.hosts[host].router.finish(rule, outcome);
        self.note(Some(host), || Note::Finished(rule, outcome));
    }

    fn begin_delivery(
        &mut self,
        selection: &Selection,
        (host, rule): (Slot, Option<Timeouts>),
        (head, client): (Option<&RequestHead>, &Client),
        now: Instant,
    ) -> (Delivery, Plan) {
        let service = self.hosts.acquire(selection.service.as_str());
        let key = service.and_then(|slot| self.hosts[slot].hash_key.as_ref());
        let hash = key.map(|key| {
            routing::hash_key(key, head, client.address).unwrap_or_else(|| self.prng.next_u64())
        });
        let limits = service
            .map_or_else(|| Limits::of(&TrafficPolicy::default()), |slot| self.hosts[slot].limits);
        let (plan, deadline) = limits.plan(rule, head, service.unwrap_or(host).tenant(), now);
        let delivery = Delivery {
            service,
            deadline,
            hash: hash.unwrap_or(0),
            tried: [InstanceKey(0); MESH_TRIED_MAX],
            attempts: 0,
            has_spilled: false,
            is_confined: false,
            caller: client.caller.clone(),
            started: now,
            answered: None,
            has_grpc_error: false,
        };
        (delivery, plan)
    }

    /// The registered host for an authority, which may stand for this single label.
    #[inline]
    pub(super) fn find_host(&self, label: Option<&str>, authority: &str) -> Option<Slot> {
        let slot = label.and_then(|label| self.hosts.find(label));
        slot.filter(|slot| self.hosts[*slot].is_registered)
            .or_else(|| self.find_table(label, authority))
    }

    #[inline(never)]
    fn find_table(&self, label: Option<&str>, authority: &str) -> Option<Slot> {
        let slot = self.hosts.find_table(&routing::full_host_name(authority)?)?;
        // The service of another region is more exact than `*.localhost`.
        label.is_none_or(|label| self.federation.name_of(label).is_none()).then_some(slot)
    }

    /// Answers a request for which there is no host.
    #[cold]
    fn route_unknown(
        &self,
        label: Option<&str>,
        head: &RequestHead,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        const HINT: &str = "no such service or route table; name one in the Host field, \
                            as in 'Host: orders' or http://orders.localhost:PORT/";
        let full = routing::full_host_name(&head.authority);
        self.route_summary(head, now).unwrap_or_else(|| match label.or(full.as_deref()) {
            Some(name) if self.is_stale => {
                answered(Failure::NoInstance.saying(not_known_yet(name)))
            }
            Some(name) if label.is_some() => {
                no_route(format!("there is no service '{name}'; {LISTED}"))
            }
            _ => no_route(HINT.into()),
        })
    }
}

impl Director for ServiceMesh {
    type Request = Request;
    type Attempt = Attempt;

    fn port_use(&self, port: u16) -> PortUse {
        match port {
            MESH_PORT => PortUse::Mesh,
            _ if self.find_on_port(port).is_some_and(|slot| self.hosts[slot].terminates_tls) => {
                PortUse::Tls
            }
            _ => self.use_by_visitors(port).unwrap_or(PortUse::Tcp),
        }
    }

    fn termination(&self, port: u16, server_name: Option<&str>) -> Option<proxy::Termination> {
        self.find_termination(port, server_name)
    }

    fn route(
        &mut self,
        head: &mut RequestHead,
        client: &Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        // Even a region that does not know the sender must keep its token from instances.
        let marker = Marker::take(head);
        if !matches!(client.entrance, Entrance::Mesh) {
            return self.route_entered(head, client, now);
        }
        let label = routing::host_name(&head.authority);
        let label = label.as_deref();
        let is_marked = marker.is_some();
        if let Some(name) = label
            && let Some(marker) =
                marker.filter(|it| it.token.is_some_and(|it| self.federation.recognises(it)))
        {
            return self.route_spilled(self.hosts.find(name), marker, head, client, now);
        }
        let host = match self.find_host(label, &head.authority) {
            Some(slot) if self.hosts[slot].takes_requests() => slot,
            Some(slot) => {
                let name = &self.hosts[slot].name;
                return no_route(format!("{name} is a TCP service; connect to its port"));
            }
            None => match label.and_then(|name| self.remote_host(name)) {
                Some(slot) => slot,
                None => return self.route_unknown(label, head, now),
            },
        };
        let mut decision = self.hosts[host].router.route(head, client.address, &mut self.prng, now);
        // The first region has made its copies, and a second set would repeat a `POST`.
        if is_marked && let Decision::Forward(routed) = &mut decision {
            routed.skip_mirrors();
        }
        let mut routed = self.carry_out(host, decision, Some(head), client, now);
        if let Purpose::Forwarded(.., delivery) = &mut routed.0.0 {
            delivery.is_confined = is_marked;
        }
        routed
    }

    fn route_connection(
        &mut self,
        port: u16,
        server_name: Option<&str>,
        client: &Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let host =
            server_name.map_or_else(|| self.find_on_port(port), |name| self.find_server(name));
        let Some(host) = host.filter(|slot| self.hosts[*slot].is_registered) else {
            return no_route(format!("there is no such service; {LISTED}"));
        };
        let decision =
            self.hosts[host].router.route_connection(client.address, &mut self.prng, now);
        self.carry_out(host, decision, None, client, now)
    }

    fn begin_attempt(
        &mut self,
        request: &mut Request,
        kind: AttemptKind,
        mut head: Option<&mut RequestHead>,
        now: Instant,
    ) -> Result<(Attempt, Target), Failure> {
        if let Some((delivery, head)) = request.delivery().zip(head.as_deref_mut()) {
            delivery.pass_deadline(head, now);
        }
        let is_first = kind == AttemptKind::First;
        match &mut request.0 {
            Purpose::Forwarded(host, routed, delivery) => {
                if !is_first && !self.admit_repeat(*host, routed, kind, now) {
                    return Err(Failure::Overloaded);
                }
                let has_regions = !self.federation.is_empty() || delivery.has_spilled;
                match head.filter(|_| has_regions && !delivery.is_confined) {
                    Some(head) => self.pick_anywhere(&routed.selection, delivery, head, now),
                    None => self.pick(&routed.selection, delivery, Balancer::pick, now),
                }
            }
            Purpose::Mirrored(selection, delivery) if is_first => {
                self.pick(selection, delivery, Balancer::pick, now)
            }
            Purpose::Spilled(selection, delivery)
                if delivery.attempts < MESH_SPILLED_ATTEMPTS_MAX =>
            {
                // The other region counts on the instances that the summary calls available.
                self.pick(selection, delivery, Balancer::pick_available, now)
            }
            Purpose::Poll(poll) if is_first => {
                let target = Target {
                    address: poll.address.socket(),
                    wire: Wire::Http1,
                    callee: self.federation.callee_at(poll.address),
                };
                Ok((Attempt::default(), target))
            }
            Purpose::Probe(probe) if is_first => Ok((Attempt::default(), probe.target())),
            _ => Err(Failure::NoInstance),
        }
    }

    fn handle_response(
        &mut self,
        request: &mut Request,
        attempt: &mut Attempt,
        head: &mut ResponseHead,
        now: Instant,
    ) -> bool {
        self.note_response(request, attempt, head.status, now);
        match &mut request.0 {
            Purpose::Forwarded(_, routed, _) => {
                // Another region leaves it to this one to repeat what has failed there.
                let has_failed = attempt.entrance.take().is_some()
                    && head.fields.get("coterie-failure").is_some();
                routed.change_response(head);
                return has_failed || routed.retries_status(head.status);
            }
            Purpose::Probe(probe) => {
                if let Some(result) = probe.judge(head) {
                    self.report(probe, result, now);
                }
            }
            Purpose::Poll(poll) => poll.handle_response(head),
            Purpose::Answered(..)
            | Purpose::Mirrored(..)
            | Purpose::Spilled(..)
            | Purpose::Summary => {}
        }
        false
    }

    fn handle_body(&mut self, request: &mut Request, data: &[u8]) {
        if let Purpose::Probe(probe) = &mut request.0 {
            probe.handle_body(data);
        }
    }

    fn handle_established(&mut self, request: &mut Request, attempt: &mut Attempt, now: Instant) {
        self.note_response(request, attempt, attempts::SWITCHING_PROTOCOLS, now);
        if let Purpose::Probe(probe) = &mut request.0 {
            self.report(probe, ProbeResult::Passed, now);
        }
    }

    fn end_attempt(
        &mut self,
        request: &mut Request,
        attempt: Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        if let (Purpose::Probe(probe), AttemptOutcome::Completed { grpc_status }) =
            (&mut request.0, outcome)
            && let Some(result) = probe.judge_call(grpc_status)
        {
            self.report(probe, result, now);
        }
        self.note_end(request, attempt, outcome, now);
    }

    fn explain_failure(&self, request: &Request, response: &mut LocalResponse) {
        self.describe_failure(request, response);
    }

    fn end_request(&mut self, request: Request, outcome: Outcome, now: Instant) {
        match request.0 {
            Purpose::Answered(host, rule) => {
                if let Some(host) = host {
                    if let Some(rule) = rule {
                        self.finish(host, rule, outcome);
                    }
                    self.hosts.release(host);
                }
            }
            Purpose::Forwarded(host, routed, delivery) => {
                self.end_forwarded(host, &routed, &delivery, outcome, now)
            }
            Purpose::Mirrored(_, delivery) => {
                self.counters.mirrored += 1;
                return self.end_delivery(&delivery, outcome);
            }
            Purpose::Spilled(_, delivery) => self.end_delivery(&delivery, outcome),
            Purpose::Poll(poll) => {
                self.federation.handle_poll(poll, now);
                self.outdate_regions();
                return self.forget_remote_hosts();
            }
            Purpose::Summary => return,
            Purpose::Probe(mut probe) => {
                let result = probe.judge_failure(outcome.failure, now);
                return self.report(&mut probe, result, now);
            }
        }
        self.counters.requests += 1;
        if let Some(failure) = outcome.failure {
            self.counters.failures[failure as usize] += 1;
        }
    }
}
