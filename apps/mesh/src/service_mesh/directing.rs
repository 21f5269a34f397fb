//! The decisions about each request and each of its attempts.

mod attempts;
mod regions;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::Instant;
use base::limits::{MESH_SPILLED_ATTEMPTS_MAX, MESH_TRIED_MAX};
use proxy::{
    AttemptKind, AttemptOutcome, Director, Failure, Fields, LocalResponse, Outcome, PortUse,
    RequestHead, ResponseHead, Routing, Target, Wire,
};

use super::hosts::Slot;
use super::probes::Probe;
use super::{Host, MESH_PORT, ServiceMesh};
use crate::balancer::{Balancer, Lease};
use crate::config::{Address, InstanceKey, Name, Protocol, TrafficPolicy};
use crate::detector::ProbeResult;
use crate::federation::Marker;
use crate::federation::summary::Poll;
use crate::routing::{self, Decision, Routed, RuleId, Selection};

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
    /// It fetches the summary of another region, …
    Poll(Poll),
    /// … or that of this one.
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
    started: Instant,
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

fn no_route(text: String) -> (Request, Routing<Request>) {
    let response = LocalResponse {
        status: 404,
        fields: Fields::default(),
        text,
        failure: Some(Failure::NoRoute),
    };
    (Request(Purpose::Answered(None, None)), Routing::Respond(response))
}

fn unknown_yet(name: &str) -> (Request, Routing<Request>) {
    let text = format!(
        "this node does not know '{name}', but has not reached a majority since it started; try another node"
    );
    let response = LocalResponse { text, ..Failure::NoInstance.into() };
    (Request(Purpose::Answered(None, None)), Routing::Respond(response))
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
        (head, client): (Option<&RequestHead>, SocketAddr),
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let Host { name, router, users, .. } = &mut self.hosts[host];
        *users += 1;
        if router.poll_timeout().is_some() && !self.reporting.contains(name) {
            self.reporting.push(name.clone());
        }
        let routed = match decision {
            Decision::Forward(routed) => routed,
            Decision::Respond { rule, response } => {
                return (Request(Purpose::Answered(Some(host), rule)), Routing::Respond(response));
            }
        };
        let mut mirrors = Vec::new();
        for selection in routed.mirrors() {
            let delivery = self.begin_delivery(&selection, head, client, now);
            let plan = routed.mirror_plan(self.connect_timeout(&delivery));
            mirrors.push((Request(Purpose::Mirrored(selection, delivery)), plan));
        }
        let delivery = self.begin_delivery(&routed.selection, head, client, now);
        let plan = routed.plan(self.connect_timeout(&delivery));
        (Request(Purpose::Forwarded(host, routed, delivery)), Routing::Forward { plan, mirrors })
    }

    fn begin_delivery(
        &mut self,
        selection: &Selection,
        head: Option<&RequestHead>,
        client: SocketAddr,
        now: Instant,
    ) -> Delivery {
        let service = self.hosts.acquire(selection.service.as_str());
        let key = service.and_then(|slot| self.hosts[slot].hash_key.as_ref());
        let hash = key.map(|key| {
            routing::hash_key(key, head, client).unwrap_or_else(|| self.prng.next_u64())
        });
        Delivery {
            service,
            hash: hash.unwrap_or(0),
            tried: [InstanceKey(0); MESH_TRIED_MAX],
            attempts: 0,
            has_spilled: false,
            is_confined: false,
            started: now,
            answered: None,
            has_grpc_error: false,
        }
    }

    fn connect_timeout(&self, delivery: &Delivery) -> base::Duration {
        match delivery.service {
            Some(slot) => self.hosts[slot].connect_timeout,
            None => base::Duration::from_millis(TrafficPolicy::default().connect_timeout_ms.into()),
        }
    }

    fn end_forwarded(
        &mut self,
        host: Slot,
        routed: &Routed,
        delivery: &Delivery,
        outcome: Outcome,
        now: Instant,
    ) {
        self.hosts[host].router.finish(routed.rule, outcome);
        if let Some(assignment) = routed.canary {
            let is_error = match outcome.failure {
                None | Some(Failure::ClientGone | Failure::BadRequest | Failure::Idle) => {
                    outcome.status >= Some(500) || delivery.has_grpc_error
                }
                Some(_) => true,
            };
            let latency = delivery.answered.unwrap_or(now).since(delivery.started);
            self.canaries.record(routed.host(), assignment, is_error, latency);
        }
        self.end_delivery(delivery, outcome);
        self.hosts.release(host);
    }

    fn end_delivery(&mut self, delivery: &Delivery, outcome: Outcome) {
        let Some(slot) = delivery.service else { return };
        let service = &mut self.hosts[slot];
        service.requests += 1;
        if let Some(failure) = outcome.failure {
            service.failures[failure as usize] += 1;
        }
        self.hosts.release(slot);
    }
}

impl Director for ServiceMesh {
    type Request = Request;
    type Attempt = Attempt;

    fn port_use(&self, port: u16) -> PortUse {
        if port == MESH_PORT { PortUse::Mesh } else { PortUse::Tcp }
    }

    fn route(
        &mut self,
        head: &mut RequestHead,
        client: SocketAddr,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        // Even a region that does not know the sender must keep its token from instances.
        let marker = Marker::take(head);
        let Some(name) = routing::host_name(&head.authority) else {
            const HINT: &str =
                "no such service; put its name into the Host field, as in 'Host: orders'";
            return self.route_summary(head, now).unwrap_or_else(|| no_route(HINT.into()));
        };
        let is_marked = marker.is_some();
        if let Some(marker) =
            marker.filter(|it| it.token.is_some_and(|it| self.federation.recognises(it)))
        {
            return self.route_spilled(self.hosts.find(&name), marker, head, client, now);
        }
        let host = match self.hosts.find(&name).filter(|slot| self.hosts[*slot].is_registered) {
            Some(slot) if self.hosts[slot].takes_requests() => slot,
            Some(_) => return no_route(format!("{name} is a TCP service; connect to its port")),
            None => match self.remote_host(&name) {
                Some(slot) => slot,
                None if self.is_stale => return unknown_yet(&name),
                None => return no_route(format!("there is no service '{name}'; {LISTED}")),
            },
        };
        let decision = self.hosts[host].router.route(head, client, &mut self.prng, now);
        let mut routed = self.carry_out(host, decision, (Some(head), client), now);
        if let Purpose::Forwarded(.., delivery) = &mut routed.0.0 {
            delivery.is_confined = is_marked;
        }
        routed
    }

    fn route_connection(
        &mut self,
        port: u16,
        server_name: Option<&str>,
        client: SocketAddr,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let host = match server_name {
            // Certificates have whole domain names.
            Some(name) => name
                .split('.')
                .next()
                .and_then(routing::host_name)
                .and_then(|it| self.hosts.find(&it)),
            None => self
                .registry
                .service_on_port(port)
                .and_then(|(name, _)| self.hosts.find(name.as_str())),
        };
        let Some(host) = host.filter(|slot| self.hosts[*slot].is_registered) else {
            return no_route(format!("there is no such service; {LISTED}"));
        };
        let decision = self.hosts[host].router.route_connection(client, &mut self.prng, now);
        self.carry_out(host, decision, (None, client), now)
    }

    fn begin_attempt(
        &mut self,
        request: &mut Request,
        kind: AttemptKind,
        head: Option<&mut RequestHead>,
        now: Instant,
    ) -> Result<(Attempt, Target), Failure> {
        let is_first = kind == AttemptKind::First;
        match &mut request.0 {
            Purpose::Forwarded(host, routed, delivery) => {
                if !self.hosts[*host].router.admit_attempt(routed, kind, now) {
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
                let target = Target { address: poll.address.socket().into(), wire: Wire::Http1 };
                Ok((Attempt::default(), target))
            }
            Purpose::Probe(probe) if is_first => Ok((Attempt::default(), probe.target)),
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
            Purpose::Probe(probe) => probe.report(&mut self.detector, probe.judge(head), now),
            Purpose::Poll(poll) => poll.handle_response(head),
            Purpose::Answered(..)
            | Purpose::Mirrored(..)
            | Purpose::Spilled(..)
            | Purpose::Summary => {}
        }
        false
    }

    fn handle_established(&mut self, request: &mut Request, attempt: &mut Attempt, now: Instant) {
        self.note_response(request, attempt, attempts::SWITCHING_PROTOCOLS, now);
        if let Purpose::Probe(probe) = &mut request.0 {
            probe.report(&mut self.detector, ProbeResult::Passed, now);
        }
    }

    fn end_attempt(
        &mut self,
        request: &mut Request,
        attempt: Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        self.note_end(request, attempt, outcome, now);
    }

    fn explain_failure(&self, request: &Request, response: &mut LocalResponse) {
        self.describe_failure(request, response);
    }

    fn end_request(&mut self, request: Request, outcome: Outcome, now: Instant) {
        match request.0 {
            Purpose::Answered(host, rule) => {
                if let Some(host) = host {
                    rule.into_iter().for_each(|rule| self.hosts[host].router.finish(rule, outcome));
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
                return self.forget_remote_hosts();
            }
            Purpose::Summary => return,
            Purpose::Probe(mut probe) => {
                let result = probe.judge_failure(outcome.failure, now);
                return probe.report(&mut self.detector, result, now);
            }
        }
        self.counters.requests += 1;
        if let Some(failure) = outcome.failure {
            self.counters.failures[failure as usize] += 1;
        }
    }
}
