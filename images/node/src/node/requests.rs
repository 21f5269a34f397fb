//! Requests from clients of all protocols to services, and the responses.

use base::Instant;
use service::{
    AnyCall, AnyOutput, Capability, CollectMetrics, Definition, ErrorCode, Event, Outcome, Request,
    RequestId, Response, Ticket,
};
use sessions::Work;
use telemetry::Format;
use trace::SpanHandle;

use super::console::Terminal;
use super::waiting::{GRACE, Pending};
use super::{Node, Requester};
use crate::commands::Printout;
use crate::services::{self, Admitted, cluster};
use crate::state::Serving;
use crate::{commands, metrics};

const NO_ANSWER: Response = Response::error(
    ErrorCode::Unknown,
    "no answer in time: a command that writes may or may not have been executed",
);

/// What a request waits for, if that can be slow because the cluster is busy.
fn work_of(Pending { service, executor, is_change, held, .. }: &Pending) -> Option<Work> {
    match (*is_change, executor) {
        (true, _) if service.has(Capability::Signing) => Some(Work::Other),
        _ if held.is_some() => Some(Work::Read),
        (true, Some(_)) => Some(Work::Write),
        (false, Some(_)) => Some(Work::Read),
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
        if let Some(socket) = socket.filter(|_| service.has(Capability::Telemetry)) {
            self.clients.watch(socket, id);
        }
        if let Some(pending) = self.waiting.get_mut(id) {
            pending.caller = request.caller.clone();
            pending.is_change = is_change;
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

    /// Hands a request to its service, or answers it if the service does not run here.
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

    /// Passes on a call between services, which times out like a request.
    #[cold]
    pub(super) fn call(
        &mut self,
        caller: &'static Definition,
        ticket: Ticket,
        call: AnyCall,
        now: Instant,
    ) {
        if call.is::<CollectMetrics>() {
            let page = metrics::text(&self.view(&self.client_counts(), now), Format::Prometheus);
            let outcome = Outcome::Returned(AnyOutput::of::<CollectMetrics>(page));
            return self.services.handle_outcome(caller, ticket, outcome, now);
        }
        let callee =
            services::of_messages(call.callee()).expect("services only call those in the list");
        let id = self.waiting.add(
            callee,
            Requester::Service { service: caller, ticket },
            SpanHandle::NONE,
            now,
        );
        match self.services.get_mut(callee) {
            Some(running) => running.handle_event(Event::Call(id, call), now),
            None => self.respond(id, Response::error(ErrorCode::Absent, callee.absence), now),
        }
    }

    /// Lifts the timeout of a request, which then lasts for as long as its client waits.
    pub(super) fn defer(&mut self, id: RequestId) {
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
        let pending = self.waiting.get_mut(id)?;
        let patience = self.state.coordinator_mut()?.patience_mut();
        let own = pending.began + patience.timeout() + GRACE;
        if own > now {
            return Some(own);
        }
        if now >= pending.began + sessions::OVERTAKEN_MAX {
            return None;
        }
        Some(patience.extend(work_of(pending)?, now)? + GRACE)
    }

    /// Ends a request without a response of its service.
    pub(super) fn cancel(&mut self, id: RequestId, now: Instant) {
        self.end_request(id, NO_ANSWER, now);
    }

    /// Answers a request in place of its service, and tells the service that the request is cancelled.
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
            && let Some(coordinator) = self.state.coordinator_mut()
        {
            coordinator.patience_mut().note_progress(Work::Other, now);
        }
        let response = match response {
            Response::Traced(subject, response) => {
                self.probe.get().describe(pending.span, subject);
                *response
            }
            Response::StoredKeys(arguments) => {
                crate::reports::keys::page(&arguments, &pending.caller, self.state.machine())
            }
            response => response,
        };
        self.deliver(pending.requester, response, pending.span, now);
    }

    /// Sends a response in the protocol of its requester, and ends the span of the request.
    fn deliver(
        &mut self,
        requester: Requester,
        response: Response,
        span: SpanHandle,
        now: Instant,
    ) {
        match (requester, response, self.state.serving_mut()) {
            (Requester::Client(question), response, Some(Serving { kv, coordinator })) => {
                kv.handle_call_reply(question, response.into_redis(), coordinator, now);
            }
            (Requester::Client(_), _, None) => {}
            (Requester::Service { service, ticket }, response, _) => {
                let outcome = match response {
                    Response::Error(error) => Outcome::Failed(error),
                    Response::Returned(output) => Outcome::Returned(output),
                    _ => unreachable!("a call is answered with its output or with an error"),
                };
                self.services.handle_outcome(service, ticket, outcome, now);
            }
            (Requester::Page(socket), Response::Stored(key), Some(Serving { kv, .. }))
                if !kv.machine().is_restoring() =>
            {
                let status = self.clients.answer_stored(socket, &key, kv);
                self.probe.get().end_http(span, status, &[]);
            }
            (Requester::Page(socket), response, _) => {
                self.answer_page(socket, span, response.to_http())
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
                let Printout { text, status } = commands::show(command, response, is_json);
                self.answer_console(&terminal, span, &text, status);
            }
        }
    }
}
