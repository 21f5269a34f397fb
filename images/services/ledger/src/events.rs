//! Passes the node's events and timeouts to the parts of the service, and collects their effects.

use base::Instant;
use bft::{BftNode, Dates};
use block::BlockCompletion;
use bytes::Bytes;
use service::{
    Effect, Event, Outcome, Request, RequestId, Response, Service, SigningEvent, Ticket,
};
use telemetry::Page;

use crate::calls::Append;
use crate::command::Command;
use crate::disk_log::Log;
use crate::{LedgerService, Participant, metrics};

impl LedgerService {
    fn handle_signing(&mut self, event: SigningEvent, now: Instant) {
        match event {
            SigningEvent::Admitted(is_admitted) => {
                self.is_held = !is_admitted;
                self.membership.wake(now);
            }
            SigningEvent::Rejected => {
                self.is_held = true;
                self.stop("this node has lost state".into());
            }
            SigningEvent::OwnDate(nanos) => {
                self.set_dates(Dates { own_ms: nanos / 1_000_000, ..self.dates })
            }
        }
    }

    pub(crate) fn handle_completion(
        &mut self,
        completion: BlockCompletion,
        now: Instant,
    ) -> Result<(), BlockCompletion> {
        self.have_logs_changed |= self.replica.as_ref().is_some_and(|it| it.renewal.is_some());
        let rest = self.signed.handle_completion(completion, now);
        rest.or_else(|completion| self.entries.handle_completion(completion, now))
    }
}

impl Service for LedgerService {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        match Command::parse(request.into_typed()) {
            Ok(command) => self.execute_command(id, command, now),
            Err(error) => self.outputs.push_back(Effect::Respond(id, Response::Error(error))),
        }
    }

    fn handle_event(&mut self, event: Event<'_>, now: Instant) {
        match event {
            Event::Call(id, call) => {
                let Append(entry) = call.into_typed();
                self.execute_command(id, Command::AppendForCall(entry), now)
            }
            Event::Message(from, content) => self.handle_message(from, content),
            Event::Disk(completion) => _ = self.handle_completion(completion, now),
            Event::Unreachable(peer) => self.handle_peer_unreachable(peer, now),
            Event::Late(delay) if let Some(bft) = self.active() => bft.note_delay(delay, now),
            Event::RoundTrip(round_trip) => {
                self.round_trip = round_trip;
                if let Some(bft) = self.active() {
                    bft.set_round_trip(round_trip);
                }
            }
            Event::Membership(membership) => self.handle_membership(membership, now),
            Event::Date(nanos) => {
                self.set_dates(Dates { common_ms: nanos / 1_000_000, ..self.dates })
            }
            Event::Cancelled(id) => {
                self.polls.retain(|poll| poll.id != id);
                if let Some(replica) = &mut self.replica {
                    replica.prover.cancel(id);
                }
            }
            Event::Network(event) => self.handle_network(event, now),
            Event::Signing(event) => self.handle_signing(event, now),
            _ => {}
        }
    }

    fn handle_outcome(&mut self, ticket: Ticket, outcome: Outcome, now: Instant) {
        let stream = if let Outcome::Connected(stream) = outcome { Some(stream) } else { None };
        self.handle_connected(ticket, stream, now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.signed.handle_timeout(now);
        self.entries.handle_timeout(now);
        #[cfg(feature = "adversary")]
        self.send_due_forgeries(now);
        self.verify_on(now);
        self.repair_on(now);
        self.change_on(now);
        self.prove_on(now);
        self.certify_on(now);
        self.consent_on(now);
        self.prune_on(now);
        self.survey_on(now);
        self.witness_on(now);
        if self.polls.first().is_some_and(|poll| poll.deadline <= now) {
            self.end_polls(now);
        }
        if let Some(Participant { reads, .. }) = &mut self.replica {
            reads.has_news |= reads.due().is_some_and(|due| due <= now);
        }
        if let Some(bft) =
            self.active().filter(|bft| bft.poll_timeout().is_some_and(|at| at <= now))
        {
            bft.handle_timeout(now);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let stores = Instant::earliest([&self.signed, &self.entries].map(Log::poll_timeout));
        let Some(replica) = &self.replica else { return stores };
        let active = Some(replica).filter(|replica| replica.full.is_none());
        Instant::earliest([
            stores,
            active.and_then(|replica| replica.bft.as_ref()?.poll_timeout()),
            active.and_then(|replica| replica.repair.due()),
            #[cfg(feature = "adversary")]
            self.byzantine.deadline(),
            self.verification_due(),
            self.membership.due(),
            self.gathering.due(),
            self.witnessing.due,
            self.polls.first().map(|poll| poll.deadline),
            replica.reads.due(),
            replica.certifier.due(),
            replica.consenting.as_ref().map(|it| it.due),
            replica.prover.due(),
            replica.survey.as_ref().map(|it| it.due),
            replica.pruner.due,
        ])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            if let Some(output) = self.signed.store.poll_output() {
                self.take_from_signed(output, now);
                continue;
            }
            if let Some(output) = self.entries.store.poll_output() {
                self.take_from_entries(output, now);
                continue;
            }
            let replica = self.replica.as_mut()?;
            if let Some(output) = replica.active().and_then(BftNode::poll_output) {
                self.take_from_bft(output, now);
            } else if !(self.make_room()
                || self.look_at_next(now)
                || self.propose(now)
                || self.continue_reads(now))
            {
                return self.outputs.pop_front();
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        let states = self.replica.as_ref().map_or(0, |replica| {
            replica.incoming.capacity() + replica.copies.values().map(Bytes::len).sum::<usize>()
        });
        let sent = self.encoded.as_ref().map_or(0, |(_, bytes)| bytes.len());
        self.inbox.bytes() + states + sent
    }

    fn check_invariants(&self) {
        if !service::CHECKS_INVARIANTS {
            return;
        }
        self.signed.check_invariants();
        self.entries.check_invariants();
        self.inbox.check_invariants();
        if let Some((bft, ledger)) = self.bft().zip(self.ledger()) {
            bft.check_invariants();
            assert!(ledger.applied() <= bft.executed());
        }
    }

    fn write_metrics(&self, page: &mut Page, _: Instant) {
        metrics::write(self, page);
    }
}
