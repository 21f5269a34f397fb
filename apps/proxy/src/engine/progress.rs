//! One turn of an exchange, its timeouts, and its end.

use alloc::boxed::Box;

use super::Engine;
use super::exchange::{Exchange, HEDGE, Kind, MAIN, Sent, Stage, after};
use super::presence::Presence;
use crate::connections::Release;
use crate::local::{self, Style};
use crate::message::Piece;
use crate::{AttemptKind, AttemptOutcome, Director, Failure, Outcome, Resource};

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
            Stage::New | Stage::Deferred(_) => {
                exchange.active_at = exchange.active_at.min(self.io.now);
                exchange.deadline = after(exchange.active_at, exchange.plan.call_timeout);
                if !self.claim_share(exchange)? {
                    return self.check_presence(exchange);
                }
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
        if matches!(exchange.stage, Stage::Holding(..) | Stage::Streaming) {
            self.download(exchange)?;
        }
        if exchange.kind == Kind::Relay {
            self.check_relay(exchange)?;
        }
        self.check_presence(exchange)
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
        if now >= exchange.deadline {
            return self.give_up(exchange, Failure::Timeout);
        }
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
        if exchange.is_queued() {
            if !matches!(exchange.stage, Stage::Deferred(_)) {
                self.run_out_of(Resource::InstanceConnections);
            }
            return Err(Failure::Overloaded.into());
        }
        for slot in [MAIN, HEDGE] {
            self.end_attempt(exchange, slot, AttemptOutcome::Failed(failure));
        }
        Err(failure.into())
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
        self.connections.half_closed -=
            usize::from(matches!(exchange.presence, Presence::Assumed(_)));
        self.leave_share(&mut exchange);
        self.io.memory.close(&mut exchange.account);
        self.exchanges.free(exchange.index);
        self.director.end_request(exchange.request, Outcome { status, failure }, self.io.now);
    }
}
