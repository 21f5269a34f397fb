//! Requests from clients of all protocols to services, and the responses.

use base::Instant;
use trace::SpanHandle;
use wire::Lane;

use super::console::Terminal;
use super::{Asker, Node};
use crate::output::Output;
use crate::replica::Replica;
use crate::service::{Definition, Effect, ErrorCode, Outcome, Request, RequestId, Response};
use crate::{commands, metrics};

const NO_ANSWER: Response = Response::error(
    ErrorCode::Unknown,
    "no answer in time: a command that writes may or may not have been executed",
);

impl Node {
    /// Passes a request to a service; the response goes to `asker`.
    pub(super) fn request(
        &mut self,
        service: &'static Definition,
        asker: Asker,
        span: SpanHandle,
        request: Request,
        now: Instant,
    ) {
        let id = self.waiting.add(service, asker, span, now);
        if !self.services.handle_request(service, id, request, now) {
            self.respond(id, Response::error(ErrorCode::Absent, service.absence), now);
        }
    }

    /// Carries out an effect of a service.
    #[inline(never)]
    pub(super) fn carry_out(&mut self, service: &'static Definition, effect: Effect, now: Instant) {
        match effect {
            Effect::Disk(request) => self.outputs.push_back(Output::Disk(request)),
            Effect::Send { to, content } => {
                let lane = Replica::lane_for(&content);
                self.replica.send_for(service.messages, to, lane, content, now);
            }
            Effect::SendInOrder { to, content } => {
                self.replica.send_for(service.messages, to, Lane::Bulk, content, now);
            }
            #[cfg(feature = "adversary")]
            Effect::SendUnbidden { to, content } => {
                self.replica.send_datagram(service.messages, to, content);
            }
            Effect::Respond(id, response) => self.respond(id, response, now),
            Effect::Inspect(id, request, inspect) => {
                let response = inspect(&request, &self.view(&self.clients.counts(), now));
                self.respond(id, response, now);
            }
            Effect::Administer(id, operation) => self.administer(id, operation, now),
            Effect::Signed(signed) => self.replica.handle_signed(signed, now),
            Effect::Defer(id) => self.defer(id),
            Effect::Execute(id, command) => self.execute_for(id, *command, now),
            Effect::ExecuteAlone(ticket, command) => {
                self.execute_alone(service, ticket, *command, now)
            }
            Effect::Call { ticket, service: callee, request } => {
                self.request(
                    callee,
                    Asker::Service(service, ticket),
                    SpanHandle::NONE,
                    request,
                    now,
                );
            }
            Effect::Propose { ticket, command } => self.propose_for(service, ticket, command, now),
            Effect::Read(ticket) => self.read_for(service, ticket, now),
            Effect::Connect { ticket, to } => self.connect_for(service, ticket, to, now),
            Effect::Serve(stream) => {
                self.clients.serve_stream(stream);
                self.has_moved = true;
            }
            Effect::Relay => {
                self.clients.lend_streams(service, &mut self.services, now);
                self.has_moved = true;
            }
            Effect::Listen(ports) => self.clients.listen(service, &ports),
            Effect::Borrow { bytes } => self.state.lend_client_memory(bytes),
            Effect::BorrowFromStore(ticket, loan) => self.lend(service, ticket, loan, now),
            Effect::Intercept(network) => self.clients.intercept(service, network),
            Effect::Describe(id, subject) => {
                if let Some(pending) = self.waiting.get_mut(id) {
                    self.probe.get().describe(pending.span, subject);
                }
            }
            Effect::Metrics(ticket) => {
                let page = metrics::text(
                    &self.view(&self.clients.counts(), now),
                    metrics::Format::Prometheus,
                );
                self.services.handle_outcome(service, ticket, Outcome::Metrics(page), now);
            }
            Effect::Log(level, text) => {
                self.journal.note(now, level, service.name, format_args!("{text}"));
            }
        }
    }

    fn defer(&mut self, id: RequestId) {
        match self.waiting.get_mut(id).map(|pending| &pending.asker) {
            // Nobody would cancel it.
            Some(Asker::Watchers(_)) => return,
            Some(Asker::Page(place) | Asker::Console { terminal: Terminal::Http(place), .. }) => {
                self.clients.defer(*place, id);
                self.has_moved = true;
            }
            _ => {}
        }
        self.waiting.defer(id);
    }

    /// Ends the requests that have timed out.
    pub(super) fn expire_requests(&mut self, now: Instant) {
        while let Some(id) = self.waiting.expired(now) {
            self.cancel(id, now);
        }
    }

    /// Ends a request without a response of its service.
    pub(super) fn cancel(&mut self, id: RequestId, now: Instant) {
        if let Some(pending) = self.waiting.get_mut(id) {
            self.services.handle_cancel(pending.service, id);
            self.respond(id, NO_ANSWER, now);
        }
    }

    /// Passes a response to the client, unless the request has ended before.
    pub(super) fn respond(&mut self, id: RequestId, response: Response, now: Instant) {
        let Some(pending) = self.waiting.remove(id) else { return };
        if let Some(client) = pending.executor {
            self.stop_executing(client, now);
        }
        self.has_moved = true;
        match (pending.asker, response, self.state.serving_mut()) {
            (Asker::Client(question), response, Some(kv)) => {
                kv.handle_call_reply(question, response.into_redis(), now);
            }
            (Asker::Client(_), _, None) => {}
            (Asker::Service(service, ticket), response, _) => {
                self.services.handle_outcome(service, ticket, Outcome::Answered(response), now);
            }
            (Asker::Page(place), Response::Stored(key), Some(kv))
                if !kv.machine().is_restoring() =>
            {
                let status = self.clients.answer_stored(place, &key, kv);
                self.probe.get().end_http(pending.span, status, &[]);
            }
            (Asker::Page(place), response, _) => {
                self.answer_page(place, pending.span, response.to_http())
            }
            (Asker::Watchers(report), response, _) => {
                let response = match response {
                    // Only its type matters: values are not JSON.
                    Response::Stored(_) => net::http::Response::text(200, ""),
                    response => response.to_http(),
                };
                self.clients.watchers().handle_report(report, &response, now);
            }
            (Asker::Console { command, terminal, is_json }, response, _) => {
                let (text, status) = commands::show(command, response, is_json);
                self.answer_console(&terminal, pending.span, &text, status);
            }
        }
    }
}
