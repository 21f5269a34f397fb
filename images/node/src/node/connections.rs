//! Serves the TCP connections of clients.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::Instant;
use telemetry::Format;
use trace::SpanHandle;

use super::console::Terminal;
use super::{Node, Requester};
use crate::clients::{ConnectionKey, Shortage};
use crate::metrics;
use crate::state::Serving;
use crate::web::{self, Answer};
use crate::workers::Lender;

/// Maximum number of HTTP requests that are started at a time.
const REQUESTS_AT_ONCE_MAX: usize = 16;
/// A response of this size takes a while to produce, so further requests wait for the next pass.
const LONG_PAGE_BYTES: usize = 4 * 1024;

/// An iteration serves the clients before and after the other parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    First,
    Last,
}

impl Node {
    /// Receives commands and requests, and sends replies and responses. Returns whether anything has
    /// happened that may concern clients.
    pub(super) fn serve_clients(&mut self, pass: Pass, now: Instant) -> bool {
        if self.has_moved && self.clients.is_empty() {
            self.renew_facts(now);
            self.has_moved = false;
        }
        // Most messages between nodes do not affect clients.
        let has_news = self.has_moved || !self.clients.are_idle(now);
        if has_news || self.clients.are_short_of_room() {
            self.serve_connections(pass, now);
        }
        has_news
    }

    /// Lends a service its connections, and sends what it has written. Usually that leaves nothing else to do
    /// for clients.
    pub(super) fn relay(&mut self, service: &'static service::Definition, now: Instant) {
        self.clients.lend_streams(service, &mut self.services, now);
        self.tell_stacks_of_room();
        self.clients.flush(now);
        self.fetch_from_stacks(now);
        self.has_moved |= self.clients.have_news();
    }

    #[inline(never)]
    fn serve_connections(&mut self, pass: Pass, now: Instant) {
        self.renew_facts(now);
        self.tell_stacks_of_room();
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        self.clients.handshakes().free_workers = self.workers.free();
        self.has_moved = self.clients.work(kv, coordinator, now);
        while let Some(job) = self.clients.handshakes().outgoing.pop() {
            self.lend_job(Lender::Clients, Box::new(job));
        }
        if self.clients.protocols_need_work() {
            self.run_protocols(now);
        }
        while let Some(refusal) = self.state.store_mut().and_then(|kv| kv.poll_refusal()) {
            self.note_refusal(&refusal, now);
        }
        let lent = self.state.lent_bytes() + self.state.machine().script_bytes();
        let bytes_max = self.about.memory.session_bytes_max(lent);
        self.state.lend_session_memory(self.clients.limit_sessions(bytes_max));
        let peek = &mut |datagram: &_| {
            if let Some(routed) = &mut self.routed {
                routed.handle_datagram(datagram, now);
            }
        };
        let has_told_services = self.clients.serve_streams(&mut self.services, peek, now);
        // Services are about to use the same connections.
        if !(has_told_services && pass == Pass::First) {
            self.clients.flush(now);
        }
        self.report_trouble(now);
        self.fetch_from_stacks(now);
        while let Some(id) = self.clients.poll_abandoned() {
            self.cancel(id, now);
        }
        self.start_http_requests(now);
        if self.clients.are_events_due(now) {
            self.serve_watchers(now);
        }
    }

    /// Logs what connections have run out of, and the handshakes that have failed.
    #[inline(always)]
    pub(super) fn report_trouble(&mut self, now: Instant) {
        if let Some(Shortage { resource, advice }) = self.clients.poll_shortage() {
            self.shortages.report("clients", resource, advice.into(), &mut self.log, now);
        }
        while let Some(line) = self.clients.poll_tls_failure() {
            log::warn!(logger: self.log.at(now), target: "clients", "{line}");
        }
    }

    #[inline(never)]
    fn run_protocols(&mut self, now: Instant) {
        let Some(Serving { kv, coordinator }) = self.state.serving_mut() else { return };
        let Some(member) = self.replica.member() else { return };
        let cluster = self.about.settings.cluster;
        let mut refusals = Vec::new();
        self.has_moved |=
            self.clients.run_protocols(kv, cluster, &member.raft, &mut refusals, coordinator, now);
        for refusal in &refusals {
            self.note_refusal(refusal, now);
        }
        let Some(etcd) = self.clients.etcd_mut() else { return };
        if let Some(target) = etcd.server.poll_transfer() {
            // The server has checked the target. If another transfer is in progress, the call times out.
            let _ = self.replica.hand_over(Some(target), now);
        }
        if etcd.server.has_scrape() {
            self.answer_etcd_scrape(now);
        }
    }

    /// Renders one page of etcd's metrics, so that other work gets its turn before the next.
    #[cold]
    fn answer_etcd_scrape(&mut self, now: Instant) -> Option<()> {
        let member = self.replica.member()?;
        self.clients.etcd_mut()?.traffic.sample(&member.links, member.raft.is_leader(), now);
        let etcd = self.clients.etcd()?;
        let sources = metrics::etcd::Sources {
            methods: etcd.server.method_counts(),
            traffic: &etcd.traffic,
            coordinator: self.state.coordinator()?,
            started_seconds: self.origin_unix_nanos / 1_000_000_000,
        };
        let page = metrics::etcd::text(&self.view(&self.client_counts(), now), &sources);
        self.clients.etcd_mut()?.server.answer_scrape(Format::Prometheus.content_type(), &page);
        self.has_moved = true;
        Some(())
    }

    /// Starts to render one watched report, so that other work gets its turn before the next.
    #[cold]
    fn serve_watchers(&mut self, now: Instant) {
        let Some(kv) = self.state.store_mut() else { return };
        self.has_moved = true;
        let Some((id, subject)) = self.clients.poll_report(kv, now) else { return };
        let counts = self.client_counts();
        match web::answer_watchers(&subject, self.clients.gate(), &self.view(&counts, now)) {
            Answer::Request(admitted) => {
                self.request(admitted, Requester::Watchers(id), SpanHandle::NONE, now)
            }
            Answer::Page(response) | Answer::Refused { response, .. } => {
                self.clients.watchers().handle_report(id, &response, now)
            }
            Answer::Events(_) | Answer::Shell { .. } => unreachable!("only reports are watched"),
        }
    }

    /// Authenticates and routes an HTTP request.
    fn answer_of(
        &mut self,
        socket: ConnectionKey,
        request: &net::http::Request,
        now: Instant,
    ) -> Answer {
        let transport = self.clients.transport(socket);
        let mut answer = match self.clients.gate().admit(request, transport) {
            Ok(visitor) => {
                if let Some(caller) = &visitor.caller {
                    self.clients.note_request(transport, caller.grant.login, now);
                }
                let counts = self.client_counts();
                web::answer(request, visitor, self.clients.gate(), &self.view(&counts, now))
            }
            Err(refused) => refused.into(),
        };
        if let Answer::Refused { refusal, .. } = &mut answer {
            refusal.address = transport.address;
        }
        answer
    }

    fn start_http_requests(&mut self, now: Instant) {
        for _ in 0..REQUESTS_AT_ONCE_MAX {
            let Some(kv) = self.state.store_mut() else { return };
            let Some((socket, request)) = self.clients.poll_request(kv, now) else { return };
            self.has_moved = true;
            let span = self.start_http_span(&request, socket);
            match self.answer_of(socket, &request, now) {
                Answer::Refused { response, refusal } => {
                    self.note_refusal(&refusal, now);
                    self.answer_page(socket, span, response);
                }
                Answer::Page(response) if response.content.len() >= LONG_PAGE_BYTES => {
                    return self.answer_page(socket, span, response);
                }
                Answer::Page(response) => self.answer_page(socket, span, response),
                Answer::Request(admitted) => {
                    self.request(admitted, Requester::Page(socket), span, now)
                }
                Answer::Events(subjects) => self.clients.answer_with_events(socket, subjects, now),
                Answer::Shell { line, caller } => {
                    return self.execute_line(Terminal::Http(socket, caller), &line, now);
                }
            }
        }
    }
}
