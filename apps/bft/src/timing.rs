//! Timeouts.
//!
//! A replica whose own timers are late shares a busy host, probably with the others. Repetitions and view
//! changes would make that busier, so it waits longer before all of them. Only its own lateness counts, so a
//! Byzantine peer cannot merely claim a delay. It can cause one with a flood, which is why the backoff is
//! limited. Over a distance, all waits for other replicas grow with the round trip, which has a limit too.

use base::{Duration, Instant, NodeId, limits};

use crate::message::Message;
use crate::output::Ticket;
use crate::state::{BftNode, Mode};

/// The timeouts have room for writes that take this long.
const USUAL_WRITE_MAX: Duration = Duration::from_millis(30);

impl BftNode {
    /// Call this when the deadline from [`BftNode::poll_timeout`] has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Some(due) = self.poll_timeout() {
            self.backoff.note_delay(now.since(due.max(self.now)), now);
        }
        self.note_time(now);
        self.propose_at.take_if(|at| *at <= now);
        self.begin_turn();
        self.begin_view();
        if self.view_deadline().is_some_and(|at| at <= self.now) {
            match self.mode {
                Mode::Active => self.leave_for(self.view.next()),
                Mode::Changing(_) => self.give_up_view(),
            }
        }
        self.tell_the_rest();
        self.advance_vouching();
        self.give_up_fast();
        self.relay_requests();
        if self.resend_at <= self.now {
            self.resend_at = self.now + self.resend_interval();
            self.resend();
        }
        if self.status_at <= self.now && self.is_in_use() {
            self.status_at = self.now + self.status_pace() + self.slack();
            self.tell_one();
        }
        self.retry_transfer();
        self.prepare_tables();
    }

    /// The caller has been unable to react for so long. That counts like a late timer.
    pub fn note_delay(&mut self, delay: Duration, now: Instant) {
        // A slow start of the machine says nothing about the time of the first request.
        if self.is_in_use() {
            self.backoff.note_delay(delay, now);
        }
    }

    /// A decision waits for several writes. If those of this replica are slow, the others' may be too, and
    /// another primary would only add more of them.
    pub(crate) fn note_written(&mut self, durable: Ticket) {
        if let Some((_, began)) = self.timed_write.take_if(|(ticket, _)| *ticket <= durable) {
            self.note_delay(self.now.since(began + USUAL_WRITE_MAX), self.now);
        }
    }

    /// Sets the round trip to the farthest replica, which is zero on a LAN. A Byzantine replica can pretend
    /// to be far away, so no more than [`limits::ROUND_TRIP_MAX_MS`] counts.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip.min(Duration::from_millis(limits::ROUND_TRIP_MAX_MS));
    }

    /// How much longer an answer may take, because of the distance and a busy host. Most decisions take two
    /// round trips.
    pub(crate) fn allowance(&self) -> Duration {
        self.backoff.extra() + self.round_trip.times(2)
    }

    /// When [`BftNode::handle_timeout`] must be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let resend = self.has_unanswered().then_some(self.resend_at);
        Instant::earliest([
            self.view_deadline(),
            self.relay_due(),
            self.propose_at,
            resend,
            self.is_in_use().then_some(self.status_at),
            self.transfer_deadline(),
            self.recipients.deadline(),
            self.fast_deadline(),
            self.vouching_deadline(),
            // Partially verified messages, and those that wait for them, continue in the caller's next
            // iteration.
            (self.is_busy() || self.is_spent()).then_some(self.now),
            self.table_deadline(),
        ])
    }

    /// Maximum time without progress in a view. It doubles with every failed view (OSDI '99, section
    /// 4.5.2), and is reset once something is executed.
    pub(crate) fn view_timeout(&self) -> Duration {
        let doublings = self.failed_views.saturating_sub(1);
        let factor = 1 << doublings.min(limits::BFT_TIMEOUT_DOUBLINGS_MAX);
        (self.config.progress_timeout + self.slack().times(limits::BFT_VIEW_BACKOFFS)).times(factor)
    }

    /// How much longer a decision may take: the allowance, and more while tables are computed.
    pub(crate) fn slack(&self) -> Duration {
        // Where there are vouchers, most replicas execute nothing until the first bundle is complete.
        let first = if self.config.vouches { 2 * limits::BFT_VOUCHED_EVERY } else { 1 };
        let is_cold = self.counters.executed < first
            && self.config.keyring.size() >= limits::BFT_TABLES_FROM_REPLICAS;
        self.allowance()
            + self.backoff.extra().times(if is_cold { limits::BFT_COLD_FACTOR - 1 } else { 0 })
    }

    /// The interval at which unanswered messages are sent again.
    pub(crate) fn resend_interval(&self) -> Duration {
        self.config.resend_every + self.slack()
    }

    fn relay_due(&self) -> Option<Instant> {
        // A relay is only expensive where it makes replicas verify what others would have vouched for.
        let extra = if self.config.vouches { self.slack() } else { self.allowance() };
        self.requests.relay_due().map(|due| due + extra)
    }

    /// When the current view is left, or the next one given up.
    ///
    /// A replica waits for its oldest request: this long without any execution, and a multiple of it
    /// otherwise, because a primary may order all requests except one. If the primary is reported gone and
    /// does not respond, the replica does not wait for anything.
    fn view_deadline(&self) -> Option<Instant> {
        if self.abstention.is_some() || self.must_ask_primary {
            return None;
        }
        let gone_after = self.config.gone_after + self.round_trip;
        let gone = self.recipients.gone_since(self.primary()).map(|at| at + gone_after);
        match &self.mode {
            // No replica moves on before a quorum has reached this view.
            Mode::Changing(changing) => {
                changing.deadline.map(|at| gone.map_or(at, |gone| gone.min(at)))
            }
            Mode::Active => Instant::earliest([gone, self.suspects_at()]),
        }
    }

    /// A muted primary has less time, because its proposals are ignored, too. It still has some, because the
    /// network may report the wrong sender.
    fn suspects_at(&self) -> Option<Instant> {
        let oldest = self.requests.oldest()?;
        let timeout = match self.guard.is_muted(self.primary()) {
            true => self.view_timeout().as_nanos() / limits::BFT_MUTED_TIMEOUT_SHARE,
            false => self.view_timeout().as_nanos(),
        };
        let timeout = Duration::from_nanos(timeout);
        let starved = oldest + timeout.times(limits::BFT_STARVATION_FACTOR);
        Some((self.progress.max(oldest) + timeout).min(starved))
    }

    /// The network reports that a replica is gone, which may be wrong or forged. The replica is asked last
    /// from now on. If it is the primary, it is asked for a response, and without one its view is left as
    /// soon as the response would have arrived.
    pub fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        let Some(slot) = self.config.keyring.slot(peer).filter(|slot| *slot != self.slot) else {
            return;
        };
        self.note_time(now);
        if !self.is_in_use() {
            // An unused group is silent, so it would never learn that the replica is back.
            self.must_ask_primary |= slot == self.primary();
            return;
        }
        self.recipients.note_gone(slot, self.now);
        if slot == self.primary() {
            self.send(slot, Message::AskPosition);
        }
    }

    /// With the first request of a group, asks a primary that was reported gone earlier for a response.
    /// It is probably back, and all replicas ask at once, so it has more time in a larger group.
    pub(crate) fn ask_primary(&mut self) {
        if self.must_ask_primary && self.is_in_use() {
            self.must_ask_primary = false;
            let others = self.config.keyring.size() as u64 - 1;
            let grace = self.config.gone_after.times(others / limits::BFT_SPANS_REPLICAS);
            self.recipients.note_gone(self.primary(), self.now + grace);
            self.send(self.primary(), Message::AskPosition);
        }
    }

    /// Relays requests that have been pending for long to all replicas (OSDI '99, section 4.1: a client that
    /// waits too long sends its request to all). They then wait for the request, too, and leave the view
    /// together with this replica. If only this replica knows the request, because the one that brought it
    /// has forgotten it, they get it ordered.
    fn relay_requests(&mut self) {
        if self.relay_due().is_none_or(|due| self.now < due) {
            return;
        }
        let again = self.now + self.config.progress_timeout.times(2);
        for request in self.requests.relay(self.slot, self.now, again) {
            self.send_to_others(&Message::Request(request));
        }
    }

    /// If the primary is muted, relays all pending requests immediately, so that the others wait for them,
    /// too, and leave the view together with this replica.
    pub(crate) fn hasten_if_muted(&mut self) {
        if self.guard.is_muted(self.primary()) {
            self.requests.hasten(self.slot, self.now);
        }
    }

    /// Whether there are unanswered messages.
    pub(crate) fn has_unanswered(&self) -> bool {
        let is_open = |(sequence, entry): (_, &crate::log::Entry)| match entry.committed {
            None => entry.accepted_in(self.view).is_some(),
            Some(_) => sequence > self.executed && entry.lacks(self.view).is_some(),
        };
        !self.is_active()
            || self.abstention.is_some()
            || !self.states.is_empty()
            || self.log.open().any(is_open)
    }

    fn resend(&mut self) {
        self.ask_positions();
        if !self.is_active() {
            let first = self.prng.below(self.config.keyring.size() as u64) as usize;
            let few = self.others().filter(|slot| self.is_near(*slot, first)).collect();
            return self.announce_change(few);
        }
        self.resend_checkpoints();
        self.fetch_batches();
        if self.leads() {
            self.resend_proposals();
        } else if self.has_unanswered() && !self.expects_decision() {
            // The primary knows whether this was decided meanwhile, and answers with the decision.
            self.send_status(self.primary());
        }
    }

    /// Whether there is anything to tell. A group that has never had a request sends nothing: a replica that
    /// has missed the first one hears from the others.
    fn is_in_use(&self) -> bool {
        self.counters.received > 0
            || self.executed.0 > 0
            || self.view.0 > 0
            || self.requests.oldest().is_some()
            || self.has_unanswered()
    }

    /// Interval of the status messages: short until each replica has told every other one what was executed
    /// last.
    fn status_pace(&self) -> Duration {
        let every = self.config.status_every;
        let round = every.times(self.config.keyring.size() as u64);
        let is_calm =
            self.is_active() && !self.is_behind() && self.now.since(self.progress) > round;
        if is_calm { every.times(limits::BFT_STATUS_CALM_FACTOR) } else { every }
    }

    /// Sends the status to one other replica, in turn.
    fn tell_one(&mut self) {
        self.status_next = (self.status_next + 1) % self.config.keyring.size();
        if self.status_next == self.slot {
            self.status_next = (self.status_next + 1) % self.config.keyring.size();
        }
        self.send_status(self.status_next);
    }
}
