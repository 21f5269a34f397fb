//! Requests that go to other regions or come from them, and the exchange of summaries.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::limits::MESH_TRIED_MAX;
use base::{Instant, Prng};
use proxy::{Failure, LocalResponse, RequestHead, Routing, Target};

use super::{Attempt, Delivery, Note, Purpose, Request, Slot, wire_of};
use crate::balancer::{Balancer, Capacity};
use crate::config::{Labels, Name, Protocol};
use crate::federation::{self, Marker, summary};
use crate::registry::Command;
use crate::routing::Selection;
use crate::{Event, Output, ServiceMesh};

impl ServiceMesh {
    /// Chooses another region or an instance for an attempt of an HTTP request.
    pub(super) fn pick_anywhere(
        &mut self,
        selection: &Selection,
        delivery: &mut Delivery,
        head: &mut RequestHead,
        now: Instant,
    ) -> Result<(Attempt, Target), Failure> {
        let is_first = delivery.attempts == 0 && !delivery.has_spilled;
        if delivery.has_spilled
            && let Some(marker) = Marker::take(head)
        {
            marker.restore_host(head);
            head.fields.remove(proxy::CALLER_FIELD);
        }
        let host = delivery.service.map(|slot| &self.hosts[slot]);
        let balancer = host.map(|host| &host.balancer);
        let is_enough = |balancer: &Balancer| match is_first {
            true => balancer.is_sufficient() && !balancer.is_in_panic(),
            false => balancer.has_untried(&delivery.tried[..delivery.attempts.min(MESH_TRIED_MAX)]),
        };
        if balancer.is_some_and(is_enough) || !self.may_spill(selection, delivery.service) {
            return self.pick(selection, delivery, Balancer::pick, now);
        }
        let service = selection.service.as_str();
        let local = self.local_share(delivery.service, now);
        // A retry does not go to a region that has just failed.
        let relief =
            self.federation.relief(service, if is_first { local } else { Capacity::WHOLE }, now);
        let Some(relief) = relief else {
            return self.pick(selection, delivery, Balancer::pick, now);
        };
        // With consistent hashing, a key stays in its region.
        let is_hashed = is_first && host.is_some_and(|host| host.hash_key.is_some());
        let mut prng = if is_hashed { Prng::new(delivery.hash) } else { self.prng.fork() };
        if is_first && prng.chance(local.into(), Capacity::WHOLE.into()) {
            return self.pick(selection, delivery, Balancer::pick_available, now);
        }
        let (address, protocol) =
            self.federation.choose(service, relief, &mut prng, now).ok_or(Failure::NoInstance)?;
        Marker::put(head, &selection.service, self.registry.token());
        delivery.has_spilled = true;
        self.note(None, || Note::Spilled(address));
        let callee = self.federation.callee_at(address);
        if let Some(caller) = delivery.caller.as_ref().filter(|_| callee.is_some()) {
            head.fields.set(proxy::CALLER_FIELD, caller.as_str().as_bytes());
        }
        let target = Target { address: address.socket(), wire: wire_of(Some(protocol)), callee };
        Ok((Attempt { entrance: Some(address), ..Attempt::default() }, target))
    }

    /// The shares of the first attempts for a selection that other regions get.
    pub(in crate::service_mesh) fn spill_over(
        &self,
        selection: &Selection,
        now: Instant,
    ) -> Vec<(Name, u32)> {
        let slot = self.hosts.find(selection.service.as_str());
        let local = if self.may_spill(selection, slot) {
            self.local_share(slot, now)
        } else {
            Capacity::WHOLE
        };
        self.federation.shares(selection.service.as_str(), local, now)
    }

    /// Summaries say nothing about metadata, and a TCP connection cannot be marked.
    fn may_spill(&self, selection: &Selection, service: Option<Slot>) -> bool {
        selection.include.is_empty()
            && selection.exclude.is_empty()
            && service.is_none_or(|slot| self.hosts[slot].protocol != Some(Protocol::Tcp))
    }

    /// The part of [`Capacity::WHOLE`] that the instances of this region can take.
    fn local_share(&self, service: Option<Slot>, now: Instant) -> u32 {
        service.map_or(0, |slot| self.hosts[slot].balancer.capacity(now).share())
    }

    /// Sends a request from another region straight to the instances of a service. That region has applied
    /// its rules, watches the time, and repeats the request if an instance may have seen it.
    pub(super) fn route_spilled(
        &mut self,
        host: Option<Slot>,
        marker: Marker,
        head: &mut RequestHead,
        client: &proxy::Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let is_http =
            |slot: &Slot| self.hosts[*slot].protocol.is_some_and(|it| it != Protocol::Tcp);
        let Some(host) = host.filter(is_http) else {
            let response = Failure::NoInstance.into();
            return (Request(Purpose::Answered(None, None)), Routing::Respond(response));
        };
        let selection = Selection {
            service: self.hosts[host].name.clone(),
            include: Labels::NONE,
            exclude: Labels::NONE,
        };
        marker.restore_host(head);
        let (delivery, plan) =
            self.begin_delivery(&selection, (host, None), (Some(head), client), now);
        let forward = Routing::Forward { plan, mirrors: Vec::new() };
        let routing = self.refusal(delivery.service, client).map_or(forward, Routing::Respond);
        (Request(Purpose::Spilled(selection, delivery)), routing)
    }

    /// The host for a service that only other regions have. It is created by its first request, so that
    /// summaries alone take little memory.
    pub(super) fn remote_host(&mut self, service: &str) -> Option<Slot> {
        let name = self.federation.name_of(service)?;
        let slot = self.hosts.find_or_insert(name, self.prng.next_u64());
        self.hosts[slot].is_registered = false;
        self.hosts[slot].is_remote = true;
        Some(slot)
    }

    /// Forgets the hosts of services that other regions no longer have.
    pub(in crate::service_mesh) fn forget_remote_hosts(&mut self) {
        self.hosts.retain_remote(&|name| self.federation.name_of(name.as_str()).is_some());
    }

    /// Answers a request whose host is not the name of a service, if it asks for the summary.
    pub(super) fn route_summary(
        &self,
        head: &RequestHead,
        now: Instant,
    ) -> Option<(Request, Routing<Request>)> {
        (head.authority == federation::SUMMARY_HOST)
            .then(|| (Request(Purpose::Summary), Routing::Respond(self.summarize(head, now))))
    }

    /// A page of this region's summary.
    fn summarize(&self, head: &RequestHead, now: Instant) -> LocalResponse {
        if self.synchronizer.is_behind {
            let text = "this node is catching up with its registry; try again".into();
            return LocalResponse { text, ..Failure::Overloaded.into() };
        }
        let start = summary::page_start(head);
        let services = self.registry.services().skip_while(|(name, _)| name.as_str() <= start);
        let mut services = services.map(|(name, service)| {
            let capacity = self.host(name.as_str()).map(|host| host.balancer.capacity(now));
            (name, service.policy.protocol, capacity.unwrap_or_default())
        });
        summary::page(self.version(), self.registry.token(), &mut services)
    }

    pub(in crate::service_mesh) fn collect_polls(&mut self) {
        while let Some(output) = self.federation.poll_output() {
            self.outputs.push_back(match output {
                federation::Output::Request(poll) => Output::Probe {
                    head: Some(poll.request()),
                    request: Box::new(Request(Purpose::Poll(poll))),
                    plan: summary::Poll::PLAN,
                },
                federation::Output::Propose(token) => {
                    Output::Propose(Command::SetToken { token }.encode())
                }
                federation::Output::Changed(name, state) => {
                    Output::Event(name, Event::Region(state))
                }
            });
        }
    }
}
