//! Sends this node's own writes to the leader and handles the results. Also proposes clock ticks.

use base::{Duration, Instant, NodeId, limits};
use bytes::Bytes;

use super::{
    Coordinator, Output, Proposal, REFUSED_RETRY_AFTER, RETRY_AFTER, Requester, WriteError,
};
use crate::clock::Clock;
use crate::entry::{Entry, Order, PREFIX_BYTES, RequestId, Stamp, StateMachine};
use crate::message::{Message, ProposalError};
use crate::patience::{OVERTAKEN_MAX, Work};
use crate::table::Sessions;
use crate::writes::Stage;

/// While there is a deadline, the log gets the time regularly, because a restart of all nodes loses the time
/// since its last entry. The interval is this part of the time that is left.
const CHECKPOINT_PARTS: u64 = 16;
/// The shortest interval at which the log gets the time.
const CHECKPOINT_MIN_MS: u64 = 1_000;
/// The longest interval at which the log gets the time.
const CHECKPOINT_MAX_MS: u64 = 10_000;
/// A forwarded write takes two round trips, and may wait a third for a window.
const FORWARD_ROUND_TRIPS: u64 = 3;

impl Coordinator {
    /// Performs the due action for a write: abandons, sends or postpones it.
    pub(super) fn act(&mut self, sequence: u64, now: Instant) -> Option<Output> {
        let pending = self.writes.get(sequence).expect("what is due is under way");
        if pending.deadline > now {
            return self.send(sequence, now);
        }
        let error =
            if pending.unresolved == 0 { WriteError::NotExecuted } else { WriteError::Unknown };
        let is_in_own_log = pending.stage == Stage::Sent && self.is_leader();
        if now < pending.started + OVERTAKEN_MAX
            && let Some(deadline) = self.patience.extend(Work::Write, now)
        {
            self.writes.extend(sequence, deadline, if is_in_own_log { deadline } else { now });
            return None;
        }
        self.counters.timed_out += 1;
        self.finish(sequence, Err(error));
        None
    }

    /// Sends a write to the leader. Postpones it if there is no leader, if this leader does not know the time
    /// yet, or if the previous write was not sent.
    fn send(&mut self, sequence: u64, now: Instant) -> Option<Output> {
        let pending = self.writes.get(sequence).expect("the caller names a write under way");
        let machine = pending.machine;
        let deadline = pending.deadline;
        // While earlier writes are being applied, this one is probably queued behind them, and not lost.
        if pending.stage == Stage::Sent
            && self.last_applied < sequence
            && now < self.last_applied_at + self.retry_after()
        {
            self.writes.extend(sequence, deadline, self.last_applied_at + self.retry_after());
            return None;
        }
        let is_ready = |leader: &NodeId| *leader != self.config.id || self.clock.is_open();
        let Some(leader) = self.leader.filter(is_ready) else {
            self.writes.postpone(sequence, deadline);
            return None;
        };
        let before = self.writes.predecessor(sequence);
        let stage_before = before.and_then(|before| self.writes.get(before)).map(|it| it.stage);
        if stage_before == Some(Stage::Waiting) || !self.can_propose_for(machine) {
            self.writes.postpone(sequence, now + REFUSED_RETRY_AFTER);
            return None;
        }
        let id = self.request_id(sequence);
        let order = Order { id, after: before.unwrap_or(0), low_water: self.writes.low_water() };
        if leader == self.config.id {
            let stamp = self.stamp(now);
            let prefix = self.prefix_of(machine);
            // While this node leads in this term, its log keeps the entry, so no retry is needed.
            let draft = self.writes.mark_sent(sequence, deadline);
            let payload = draft.entry(order, stamp, prefix);
            let length = draft.length();
            Some(self.propose(payload, Proposal::Request(id), machine, length))
        } else {
            let draft = self.writes.mark_sent(sequence, now + self.retry_after());
            let bytes = Message::request(machine, &draft.request(order));
            Some(Output::Forward { to: leader, bytes })
        }
    }

    /// How long a forwarded write is waited for. It queues behind the other pending ones, and copies that
    /// were sent too early would queue behind them all.
    fn retry_after(&self) -> Duration {
        let transfer_ms = self.writes.bytes() as u64 / limits::KV_RETRY_BYTES_PER_MS;
        let transfer = Duration::from_millis(transfer_ms.min(limits::KV_RETRY_EXTRA_MAX_MS));
        RETRY_AFTER + transfer + self.patience.round_trip().times(FORWARD_ROUND_TRIPS)
    }

    /// Handles the failure of an [`Output::Propose`], which was certainly not added to the log.
    pub fn handle_propose_failed(
        &mut self,
        proposal: Proposal,
        refusal: ProposalError,
        now: Instant,
    ) {
        match proposal {
            // If a tick is still needed, another one is proposed later.
            Proposal::Tick => {}
            Proposal::Request(id) if id.origin == self.config.id => {
                self.handle_refused(id.sequence, refusal, now);
            }
            Proposal::Request(id) => {
                self.relay.forget(id);
                self.refuse(id, refusal);
            }
        }
    }

    /// Handles the rejection of an attempt of this node's own write, which was certainly not added to a log.
    pub(super) fn handle_refused(&mut self, sequence: u64, refusal: ProposalError, now: Instant) {
        let (error, retry_after) = match refusal {
            ProposalError::NotLeader | ProposalError::Busy | ProposalError::OutOfOrder => {
                (None, REFUSED_RETRY_AFTER)
            }
            ProposalError::LogFull => (Some(WriteError::LogFull), RETRY_AFTER),
            ProposalError::TooLarge => (Some(WriteError::TooLarge), RETRY_AFTER),
        };
        let unresolved = self.writes.refuse(sequence, now + retry_after);
        // If another attempt may be in a log, the outcome is unknown until it is applied or times out.
        if let (Some(0), Some(error)) = (unresolved, error) {
            self.finish(sequence, Err(error));
        }
    }

    /// Handles a committed request that was applied on this node, and is therefore settled. Returns who
    /// waits for it, if it is a pending write of this node.
    pub fn handle_settled(&mut self, id: RequestId, now: Instant) -> Option<Requester> {
        if !self.is_own(id) {
            return None;
        }
        let applied = Some((self.patience.round_trip(), now));
        let Some(ticket) = self.writes.settle(id.sequence, applied) else {
            self.patience.note_late_progress(Work::Write, now);
            return None;
        };
        self.patience.note_progress(Work::Write, now);
        self.last_applied = id.sequence;
        self.last_applied_at = now;
        Some(Requester::unpack(ticket))
    }

    /// Who waits for a request, if it is a pending write of this node.
    pub fn requester_of(&self, id: RequestId) -> Option<Requester> {
        self.writes
            .get(id.sequence)
            .filter(|_| self.is_own(id))
            .map(|pending| Requester::unpack(pending.ticket))
    }

    /// Handles a committed request that had no effect, because the previous write is not settled. It is
    /// retried.
    pub fn handle_out_of_order(&mut self, id: RequestId, now: Instant) {
        if !self.is_own(id) {
            self.relay.forget(id);
        } else if self.writes.get(id.sequence).is_some() {
            self.writes.postpone(id.sequence, now + REFUSED_RETRY_AFTER);
        }
    }

    fn is_own(&self, id: RequestId) -> bool {
        (id.origin, id.epoch) == (self.config.id, self.config.epoch)
    }

    /// Whether entries for this state machine can be written. The first release has only one state machine.
    pub(super) fn can_propose_for(&self, machine: StateMachine) -> bool {
        machine == StateMachine::Default || !self.is_first_release
    }

    pub(super) fn prefix_of(&self, machine: StateMachine) -> [u8; PREFIX_BYTES] {
        match machine {
            StateMachine::Default => self.prefix,
            StateMachine::Named(prefix) => prefix,
        }
    }

    /// The output that proposes a payload, which ends with a command of this length.
    pub(super) fn propose(
        &self,
        payload: Bytes,
        proposal: Proposal,
        machine: StateMachine,
        command_bytes: usize,
    ) -> Output {
        let command_at = payload.len() - command_bytes;
        let is_first_release = self.is_first_release;
        Output::Propose { payload, proposal, machine, command_at, is_first_release }
    }

    /// The timestamp for the next entry.
    pub(super) fn stamp(&mut self, now: Instant) -> Stamp {
        let time_ms = self.clock.stamp(now);
        Stamp { time_ms, offset_ms: (!self.is_first_release).then_some(self.clock.offset_ms()) }
    }

    /// This node's copy of the cluster's clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The clock, for calls of a [`Timekeeper`](crate::Timekeeper) that do not let writes proceed.
    pub fn clock_mut(&mut self) -> &mut Clock {
        &mut self.clock
    }

    /// This node's estimate of the cluster's time, in milliseconds.
    pub fn now_ms(&self, now: Instant) -> u64 {
        self.clock.now_ms(now)
    }

    /// Updates the estimate with the state machine's clock. Call this after applying an entry or restoring a
    /// snapshot.
    pub fn observe_clock(&mut self, sessions: &Sessions, now: Instant) {
        self.clock.observe(sessions.clock_ms(), sessions.clock_offset_ms(), now);
    }

    /// When this node should [propose a clock tick](Self::propose_tick), because something expires at
    /// `deadline_ms` by the clock of `sessions`. `None` if this node is not the leader.
    pub fn tick_at(&self, deadline_ms: u64, sessions: &Sessions) -> Option<Instant> {
        if !self.is_leader() || !self.clock.is_open() {
            return None;
        }
        let pause = Duration::from_millis(limits::KV_TICK_EVERY_MS);
        let left_ms = deadline_ms.saturating_sub(sessions.clock_ms());
        // If the clock has passed the deadline, more has expired than one entry removes. Further entries
        // remove the rest.
        let retry_after = if left_ms == 0 { pause } else { RETRY_AFTER };
        // Deadlines are shown as dates, so a new offset is logged at once.
        let is_logged =
            self.is_first_release || sessions.clock_offset_ms() == self.clock.offset_ms();
        let checkpoint_ms =
            (left_ms / CHECKPOINT_PARTS).clamp(CHECKPOINT_MIN_MS, CHECKPOINT_MAX_MS);
        let after_ms = if is_logged { checkpoint_ms.min(left_ms) } else { 0 };
        self.clock.tick_at(sessions.clock_ms() + after_ms, pause, retry_after)
    }

    /// Proposes a clock tick.
    pub fn propose_tick(&mut self, now: Instant) {
        self.counters.ticks += 1;
        let payload = Entry::tick(self.stamp(now), self.prefix);
        let output = self.propose(payload, Proposal::Tick, StateMachine::Default, 0);
        self.outputs.push_back(output);
    }
}
