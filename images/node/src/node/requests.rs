//! Requests from clients of all protocols to services, and the responses.

use alloc::boxed::Box;
use alloc::format;
use core::any::Any;

use base::{Instant, NodeId};
use kv::service::Work;
use replica::ReplicatedLog;
use service::{
    Call, CollectMetrics, Definition, Delivery, Effect, ErrorCode, Event, Outcome, Owner, Request,
    RequestId, Resource, Response, StreamAction, Ticket,
};
use telemetry::Format;
use trace::SpanHandle;
use wire::Lane;

use super::console::Terminal;
use super::waiting::{GRACE, Pending};
use super::{Node, Requester};
use crate::output::Output;
use crate::services::{self, Admitted, Services, cluster, keys};
use crate::{commands, metrics};

const NO_ANSWER: Response = Response::error(
    ErrorCode::Unknown,
    "no answer in time: a command that writes may or may not have been executed",
);

/// What a request waits for, if that can be slow because the cluster is busy.
fn work_of(Pending { service, executor, is_change, held, .. }: &Pending) -> Option<Work> {
    match (*is_change, executor) {
        (true, _) if service.signs => Some(Work::Other),
        (true, Some(_)) if held.is_none() => Some(Work::Write),
        (_, Some(_)) => Some(Work::Read),
        (true, None) if service.machine.is_some() => Some(Work::Write),
        (_, None) => None,
    }
}

impl Node {
    /// Passes a request to a service; the response goes to `requester`.
    pub(super) fn request(
        &mut self,
        Admitted { service, request, is_change }: Admitted,
        requester: Requester,
        span: SpanHandle,
        now: Instant,
    ) {
        let socket = if let Requester::Page(socket) = requester { Some(socket) } else { None };
        let id = self.waiting.add(service, requester, span, now);
        // The connection is charged for a batch that waits, so the batch must not outlive it.
        if let Some(socket) = socket.filter(|_| service.exports_telemetry) {
            self.clients.watch(socket, id);
        }
        if let Some(pending) = self.waiting.get_mut(id) {
            (pending.caller, pending.is_change) = (request.caller.clone(), is_change);
        }
        // The commands of services do not say who has asked for them, so no node can check them later.
        if is_change
            && service.machine.is_some()
            && request.caller.grant.login != acl::Login::SYSTEM
        {
            return self.hold_change(id, request, now);
        }
        self.pass_request(service, id, request, now);
    }

    pub(super) fn pass_request(
        &mut self,
        service: &'static Definition,
        id: RequestId,
        request: Request,
        now: Instant,
    ) {
        match self.services.get_mut(service) {
            Some(running) => running.handle_request(id, request, now),
            None if *service == cluster::DEFINITION => self.administer(id, request, now),
            None => self.respond(id, Response::error(ErrorCode::Absent, service.absence), now),
        }
    }

    #[cold]
    fn report_full_link(&mut self, service: &Definition, to: NodeId, now: Instant) {
        let text = format!("the link to node {to} is full, so messages have to be sent again");
        self.shortages.report(service.name, "link", text.into(), &mut self.log, now);
    }

    /// Carries out an effect of a service.
    #[inline(never)]
    pub(super) fn carry_out(&mut self, service: &'static Definition, effect: Effect, now: Instant) {
        match effect {
            Effect::Respond(id, response) => self.respond(id, response, now),
            Effect::Defer(id) => self.defer(id),
            Effect::Send(to, delivery, content) => {
                let lane = match delivery {
                    Delivery::Prompt => ReplicatedLog::lane_for(&content),
                    Delivery::Ordered => Lane::Bulk,
                    Delivery::Unthrottled => {
                        return self.replica.send_datagram(service.messages, to, content);
                    }
                };
                if self.replica.send_for(service.messages, to, lane, content, now) {
                    self.report_full_link(service, to, now);
                }
            }
            Effect::Throttle(peer) => self.replica.throttle(peer, now),
            Effect::Propose(ticket, command) => self.propose_for(service, ticket, command, now),
            Effect::Read(ticket) => self.read_for(service, ticket, now),
            Effect::Execute(Owner::Request(id), command) => self.execute_for(id, *command, now),
            Effect::Execute(Owner::Service(ticket, grant), command) => {
                self.execute_alone(service, (ticket, grant), *command, now)
            }
            Effect::Call(ticket, call) => self.call(service, ticket, call, now),
            Effect::Disk(request) => {
                self.outputs.push_back(Output::Disk(Services::mark(service, request)))
            }
            Effect::SeizeDisk(ticket) => self.seize_disk(service, ticket, now),
            Effect::ReplaceKey(id, key) => self.replace_key(id, *key, now),
            Effect::EndTrial => self.is_confirmed = true,
            Effect::Stream(action) => {
                match action {
                    StreamAction::Connect(ticket, to) => self.connect_for(service, ticket, to, now),
                    StreamAction::Serve(stream) => self.clients.serve_stream(stream),
                    StreamAction::Relay => return self.relay(service, now),
                }
                self.has_moved = true;
            }
            Effect::Reserve(Resource::Ports(ports)) => self.clients.listen(service, &ports),
            Effect::Reserve(Resource::ClientMemory(bytes)) => self.state.lend_client_memory(bytes),
            Effect::Reserve(Resource::StoreMemory(ticket, loan)) => {
                self.lend(service, ticket, loan, now)
            }
            Effect::Reserve(Resource::SpareMemory(bytes)) => self.lend_spare(service, bytes, now),
            Effect::WantSlice => self.slices.push_back(service.messages.code()),
            Effect::Signed(signed) => self.replica.handle_signed(signed, now),
            Effect::Signers(nodes) => self.replica.set_ledger_group(nodes),
            Effect::Datagram(datagram) => self.clients.send_datagram(datagram, now),
            Effect::Exhausted(resource, text) => {
                self.shortages.report(service.name, resource, text, &mut self.log, now)
            }
            Effect::Warn(resource, text) => {
                self.shortages.begin(service.name, resource, text, &mut self.log, now)
            }
            Effect::Log(level, text) => {
                log::log!(logger: self.log.at(now), target: service.name, level, "{text}")
            }
        }
    }

    /// Passes on a call between services, which times out like a request.
    #[cold]
    fn call(
        &mut self,
        caller: &'static Definition,
        ticket: Ticket,
        call: Box<dyn Call>,
        now: Instant,
    ) {
        if (&*call as &dyn Any).is::<CollectMetrics>() {
            let page = metrics::text(&self.view(&self.clients.counts(), now), Format::Prometheus);
            return self.services.handle_outcome(caller, ticket, Outcome::Metrics(page), now);
        }
        let callee =
            services::of_messages(call.callee()).expect("services only call those in the list");
        let id =
            self.waiting.add(callee, Requester::Service(caller, ticket), SpanHandle::NONE, now);
        match self.services.get_mut(callee) {
            Some(running) => running.handle_event(Event::Call(id, call), now),
            None => self.respond(id, Response::error(ErrorCode::Absent, callee.absence), now),
        }
    }

    fn defer(&mut self, id: RequestId) {
        match self.waiting.get_mut(id).map(|pending| &pending.requester) {
            // Nobody would cancel it.
            Some(Requester::Watchers(_)) => return,
            Some(
                Requester::Page(socket)
                | Requester::Console { terminal: Terminal::Http(socket, _), .. },
            ) => {
                self.clients.defer(*socket, id);
                self.has_moved = true;
            }
            _ => {}
        }
        self.waiting.defer(id);
    }

    /// Ends the requests that have waited in vain.
    pub(super) fn expire_requests(&mut self, now: Instant) {
        while let Some(id) = self.waiting.expired(now) {
            match self.next_deadline(id, now) {
                Some(deadline) => self.waiting.extend(id, deadline),
                None => self.cancel(id, now),
            }
        }
    }

    /// A later deadline for a request: because of the distance, or because others like it make progress.
    #[cold]
    fn next_deadline(&mut self, id: RequestId, now: Instant) -> Option<Instant> {
        let (pending, patience) =
            (self.waiting.get_mut(id)?, self.state.serving_mut()?.patience_mut());
        let own = Some(pending.began + patience.timeout() + GRACE).filter(|at| *at > now);
        let work = work_of(pending).filter(|_| now < pending.began + sessions::OVERTAKEN_MAX);
        own.or_else(|| Some(patience.extend(work?, now)? + GRACE))
    }

    /// Ends a request without a response of its service.
    pub(super) fn cancel(&mut self, id: RequestId, now: Instant) {
        self.end_request(id, NO_ANSWER, now);
    }

    pub(super) fn end_request(&mut self, id: RequestId, response: Response, now: Instant) {
        if let Some(pending) = self.waiting.get_mut(id) {
            self.services.notify(pending.service.messages, Event::Cancelled(id), now);
            self.respond(id, response, now);
        }
    }

    /// Passes a response to the client, unless the request has ended before.
    pub(super) fn respond(&mut self, id: RequestId, response: Response, now: Instant) {
        let Some(pending) = self.waiting.remove(id) else { return };
        if let Some(client) = pending.executor {
            self.stop_executing(client, now);
        }
        self.has_moved = true;
        if work_of(&pending) == Some(Work::Other)
            && !matches!(response, Response::Error(_))
            && let Some(kv) = self.state.serving_mut()
        {
            kv.patience_mut().note_progress(Work::Other, now);
        }
        let response = match response {
            Response::Traced(subject, response) => {
                self.probe.get().describe(pending.span, subject);
                *response
            }
            Response::StoredKeys(arguments) => {
                keys::listing::page(&arguments, &pending.caller, self.state.machine())
            }
            response => response,
        };
        match (pending.requester, response, self.state.serving_mut()) {
            (Requester::Client(question), response, Some(kv)) => {
                kv.handle_call_reply(question, response.into_redis(), now);
            }
            (Requester::Client(_), _, None) => {}
            (Requester::Service(service, ticket), response, _) => {
                let outcome = match response {
                    Response::Error(error) => Outcome::Failed(error),
                    Response::Fields { .. } => Outcome::Executed(response.into_redis()),
                    _ => Outcome::Done,
                };
                self.services.handle_outcome(service, ticket, outcome, now);
            }
            (Requester::Page(socket), Response::Stored(key), Some(kv))
                if !kv.machine().is_restoring() =>
            {
                let status = self.clients.answer_stored(socket, &key, kv);
                self.probe.get().end_http(pending.span, status, &[]);
            }
            (Requester::Page(socket), response, _) => {
                self.answer_page(socket, pending.span, response.to_http())
            }
            (Requester::Watchers(report), response, _) => {
                let response = match response {
                    // Only its type matters: values are not JSON.
                    Response::Stored(_) => net::http::Response::text(200, ""),
                    response => response.to_http(),
                };
                self.clients.watchers().handle_report(report, &response, now);
            }
            (Requester::Console { command, terminal, is_json }, response, _) => {
                let (text, status) = commands::show(command, response, is_json);
                self.answer_console(&terminal, pending.span, &text, status);
            }
        }
    }
}
