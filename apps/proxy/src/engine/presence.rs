//! Ends the exchanges of peers that have left without a reset.
//!
//! In TCP, a peer that has left and one that has only closed its side look the same, until something is sent
//! to them. So the proxy waits while bytes move, then asks if HTTP has a way to, and otherwise gives up.

use base::limits::{
    PROXY_DEPARTURE_MS, PROXY_HALF_CLOSED_MAX, PROXY_HALF_CLOSED_RELAY_MS, PROXY_LINGER_MS,
};
use base::{Duration, Instant};
use http1::{Response, Version};

use super::Engine;
use super::exchange::{Exchange, Kind, Stage};
use super::progress::Step;
use crate::connections::Link;
use crate::message::{Head, Piece};
use crate::{Director, Failure, ResponseHead};

/// What is known about a client in HTTP/1.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Connected,
    /// It has closed its side at this time, and counts towards the limit of such clients.
    Assumed(Instant),
    /// It has got an interim response, which it answers with a reset if it has left.
    Asked,
}

impl<D: Director> Engine<'_, D> {
    #[inline]
    pub(super) fn check_presence(&mut self, exchange: &mut Exchange<D>) -> Step {
        let Some(client) = exchange.client else { return Ok(()) };
        if exchange.kind != Kind::Http {
            return self.check_half_closed(exchange);
        }
        if exchange.presence == Presence::Connected {
            if !self.connections.has_peer_closed(client, &mut self.io) {
                return Ok(());
            }
            self.connections.half_closed += 1;
            exchange.presence = Presence::Assumed(self.io.now);
        }
        self.doubt(exchange, client)
    }

    #[cold]
    fn doubt(&mut self, exchange: &mut Exchange<D>, client: Link) -> Step {
        let closed_at =
            if let Presence::Assumed(time) = exchange.presence { time } else { Instant::ORIGIN };
        let is_silent =
            self.has_passed(exchange, closed_at.max(exchange.active_at), PROXY_DEPARTURE_MS);
        if !exchange.is_undecided() || exchange.message.version != Version::Http11 {
            // A client that had left would have reset the connection instead of filling it.
            return if is_silent && !exchange.is_client_full {
                Err(Failure::ClientGone.into())
            } else {
                Ok(())
            };
        }
        // A few tries run into their own timeout, so that it opens the breaker of an instance that hangs.
        let is_due = (is_silent && exchange.plan.attempt_timeout.is_none())
            || self.connections.half_closed > PROXY_HALF_CLOSED_MAX;
        if is_due && exchange.presence != Presence::Asked {
            let head = ResponseHead { status: 100, ..ResponseHead::default() };
            let response = Response { head, ..Response::default() };
            let piece = Piece { head: Some(Head::Response(&response)), data: &[], end: None };
            self.connections.send(client, &mut self.io, piece);
            self.connections.half_closed -= 1;
            exchange.presence = Presence::Asked;
        }
        Ok(())
    }

    /// Limits the silence of a relay in which one side has closed, and the other ignores that.
    fn check_half_closed(&mut self, exchange: &Exchange<D>) -> Step {
        let has_client_closed = exchange.upload.end.is_some();
        if !has_client_closed && !matches!(exchange.stage, Stage::HalfClosed) {
            return Ok(());
        }
        // WebSocket has a closing handshake of its own, and no use for half a connection.
        let (silence_ms, failure) = match (exchange.is_websocket, exchange.plan.idle_timeout) {
            (true, _) if has_client_closed => (PROXY_DEPARTURE_MS, Failure::ClientGone),
            (true, _) => (PROXY_LINGER_MS, Failure::ClientGone),
            (false, None) => (PROXY_HALF_CLOSED_RELAY_MS, Failure::Idle),
            (false, Some(_)) => return Ok(()),
        };
        if self.has_passed(exchange, exchange.active_at, silence_ms) {
            Err(failure.into())
        } else {
            Ok(())
        }
    }

    /// Whether so much time has passed since `start`. If not, the exchange is woken when it has.
    fn has_passed(&mut self, exchange: &Exchange<D>, start: Instant, millis: u64) -> bool {
        let due = start + Duration::from_millis(millis);
        if self.io.now < due {
            self.io.schedule.wake_by(exchange.task(), due);
        }
        self.io.now >= due
    }
}
