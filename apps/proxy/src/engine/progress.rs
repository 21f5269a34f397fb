//! One turn of an exchange, its timeouts, and its end.

use alloc::boxed::Box;

use base::limits::PROXY_HALF_CLOSED_MAX;
use http1::{Response, Version};

use super::Engine;
use super::exchange::{Exchange, HEDGE, Kind, MAIN, Presence, Sent, Stage};
use crate::connections::Release;
use crate::local::{self, Style};
use crate::memory::MODEST_BYTES;
use crate::message::{Head, Piece};
use crate::{AttemptKind, AttemptOutcome, Director, Failure, Outcome, ResponseHead};

/// A client that moves this much is not slow, and its waiting time starts anew.
const GOOD_PROGRESS_BYTES: usize = 4 * 1_024;

/// Why an exchange does not go on.
pub(super) enum End {
    Complete,
    Failed(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> End {
        End::Failed(failure)
    }
}

/// The result of a part of a turn.
pub(super) type Step = Result<(), End>;

impl<D: Director> Engine<'_, D> {
    /// Gives an exchange its turn, and puts it back into the table unless it ends.
    pub(super) fn drive(&mut self, mut exchange: Box<Exchange<D>>) {
        match self.advance(&mut exchange).and_then(|()| self.check_deadlines(&mut exchange)) {
            Ok(()) => {
                self.io.schedule.wake_by(exchange.task(), exchange.next_deadline());
                self.settle(&mut exchange);
                self.exchanges.put(exchange.index, exchange);
            }
            Err(End::Complete) => self.finish(exchange, None),
            Err(End::Failed(failure)) => self.finish(exchange, Some(failure)),
        }
    }

    fn advance(&mut self, exchange: &mut Exchange<D>) -> Step {
        if exchange.client.is_some_and(|client| self.connections.is_reset(client)) {
            return Err(Failure::ClientGone.into());
        }
        match exchange.stage {
            Stage::New => {
                exchange.stage = Stage::Waiting;
                if exchange.upload.end.is_some() {
                    exchange.uploaded_at = self.io.now;
                    self.start_mirrors(exchange);
                }
                exchange.attempts[MAIN] = Some(self.begin_attempt(exchange, AttemptKind::First)?);
            }
            Stage::Waiting => {}
            Stage::Holding(..) | Stage::Streaming | Stage::HalfClosed => {
                self.upload(exchange, MAIN)?
            }
        }
        for slot in [MAIN, HEDGE] {
            if matches!(exchange.stage, Stage::Waiting) {
                self.await_response(exchange, slot)?;
            }
        }
        match exchange.stage {
            Stage::Waiting => self.check_presence(exchange),
            Stage::Holding(..) | Stage::Streaming => self.download(exchange)?,
            Stage::New | Stage::HalfClosed => {}
        }
        if exchange.kind == Kind::Relay { self.check_relay(exchange) } else { Ok(()) }
    }

    /// Keeps clients that give up on a hanging instance from using up the node's connections. A few of their
    /// requests go on, so that timeouts still open the instance's breaker.
    fn check_presence(&mut self, exchange: &mut Exchange<D>) {
        let Some(client) = exchange.client else { return };
        let can_be_asked = exchange.kind == Kind::Http
            && exchange.message.version == Version::Http11
            && exchange.presence == Presence::Connected;
        if !can_be_asked || !self.connections.is_at_end(client, &self.io) {
            return;
        }
        if self.connections.half_closed < PROXY_HALF_CLOSED_MAX {
            self.connections.half_closed += 1;
            exchange.presence = Presence::Assumed;
            return;
        }
        let head = ResponseHead { status: 100, ..ResponseHead::default() };
        let response = Response { head, ..Response::default() };
        let piece = Piece { head: Some(Head::Response(&response)), data: &[], end: None };
        self.connections.send(client, &mut self.io, piece);
        exchange.presence = Presence::Asked;
    }

    /// Ends a relay when both directions have ended, or the instance has reset it.
    fn check_relay(&mut self, exchange: &mut Exchange<D>) -> Step {
        if exchange.is_undecided() {
            return Ok(());
        }
        // The last bytes of a direction that has ended may still wait for room.
        self.client_room(exchange);
        let Some(attempt) = &exchange.attempts[MAIN] else { return Ok(()) };
        if attempt.access.link().is_some_and(|link| self.connections.is_reset(link)) {
            return self.fail_attempt(exchange, MAIN, Failure::InstanceReset);
        }
        if attempt.sent == Sent::All && matches!(exchange.stage, Stage::HalfClosed) {
            self.end_attempt(exchange, MAIN, AttemptOutcome::Completed { grpc_status: None });
            return Err(End::Complete);
        }
        Ok(())
    }

    fn check_deadlines(&mut self, exchange: &mut Exchange<D>) -> Step {
        let now = self.io.now;
        if matches!(exchange.stage, Stage::Waiting) {
            if now >= exchange.response_deadline() {
                return self.give_up(exchange, Failure::Timeout);
            }
            for slot in [MAIN, HEDGE] {
                let attempt = exchange.attempts[slot].as_ref();
                if attempt.is_some_and(|attempt| now >= exchange.attempt_deadline(attempt)) {
                    self.fail_attempt(exchange, slot, Failure::Timeout)?;
                }
            }
            if now >= exchange.hedge_deadline() {
                self.hedge(exchange);
            }
        }
        if now < exchange.idle_deadline() {
            return Ok(());
        }
        // Silence is the instance's fault only if it has the whole request, and the client is listening.
        if exchange.kind == Kind::Http && exchange.upload.end.is_some() && !exchange.is_client_full
        {
            return self.give_up(exchange, Failure::Idle);
        }
        Err(Failure::Idle.into())
    }

    /// Ends the exchange, and blames all of its attempts.
    fn give_up(&mut self, exchange: &mut Exchange<D>, failure: Failure) -> Step {
        let is_queued = exchange.is_queued();
        for slot in [MAIN, HEDGE] {
            self.end_attempt(exchange, slot, AttemptOutcome::Failed(failure));
        }
        Err(if is_queued { Failure::Overloaded } else { failure }.into())
    }

    /// Brings the account of an exchange up to date, and notes whether it is a burden.
    fn settle(&mut self, exchange: &mut Exchange<D>) {
        let buffer_bytes = exchange.buffer_bytes();
        self.io.memory.charge(&mut exchange.account, Exchange::<D>::RECORD_BYTES + buffer_bytes);
        let links =
            [exchange.link(MAIN), exchange.link(HEDGE), exchange.client].into_iter().flatten();
        let held_bytes: usize = links.map(|link| self.connections.held_bytes(link)).sum();
        let awaits_body = exchange.kind == Kind::Http && exchange.upload.end.is_none();
        let is_burden = held_bytes > MODEST_BYTES
            || (awaits_body && exchange.is_undecided() && !exchange.is_queued())
            || (exchange.is_client_full && exchange.kind == Kind::Http);
        if !is_burden || exchange.recent_bytes >= GOOD_PROGRESS_BYTES {
            exchange.recent_bytes = 0;
            self.io.memory.excuse(&mut exchange.account);
        }
        if is_burden {
            self.io.memory.blame(&mut exchange.account, self.io.now);
        }
    }

    /// Ends an exchange that is not in the table, and whatever is left of its attempts and mirrors.
    pub(super) fn finish(&mut self, mut exchange: Box<Exchange<D>>, failure: Option<Failure>) {
        for slot in [MAIN, HEDGE] {
            self.end_attempt(&mut exchange, slot, AttemptOutcome::Cancelled);
        }
        let mut status = exchange.status;
        match (exchange.client, failure) {
            (None, _) => {}
            (Some(client), None) => {
                self.connections.release(client, Release::Complete, &mut self.io)
            }
            (Some(client), Some(failure))
                if exchange.is_undecided() && failure != Failure::ClientGone =>
            {
                let mut response = failure.into();
                self.director.explain_failure(&exchange.request, &mut response);
                status = self.refuse(client, exchange.kind, response, exchange.style);
            }
            (Some(client), Some(failure))
                if !exchange.is_undecided() && exchange.style == Style::Grpc =>
            {
                let piece =
                    Piece { head: None, data: &[], end: Some(&local::grpc_trailers(failure)) };
                self.connections.send(client, &mut self.io, piece);
                self.connections.release(client, Release::Complete, &mut self.io);
            }
            (Some(client), Some(_)) => {
                self.connections.release(client, Release::Abort, &mut self.io)
            }
        }
        if let Some(mirrors) = exchange.mirrors.take() {
            self.drop_mirrors(mirrors.requests);
        }
        self.connections.half_closed -= usize::from(exchange.presence == Presence::Assumed);
        self.io.memory.close(&mut exchange.account);
        self.exchanges.free(exchange.index);
        self.director.end_request(exchange.request, Outcome { status, failure }, self.io.now);
    }
}
