//! The clients of this node whose command [waits for an element](crate::machine) in the state machine.
//!
//! The node renews their waiters while they are connected, and ends them when they leave.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant};
use sessions::Coordinator;

use super::client::{Client, Phase, Slot, State};
use super::deadlines::UNKNOWN_OUTCOME;
use super::index::{Entry, Index};
use super::replicate::ticket;
use super::{ClientId, KvService};
use crate::command::Write;
use crate::machine::{WAITER_LEASE_MS, WAITERS_PER_WRITE_MAX};

const RENEW_EVERY: Duration = Duration::from_millis(WAITER_LEASE_MS * 3 / 10);
/// No client has this ID. Renewals are its writes.
const RENEWER: ClientId = ClientId(u64::MAX >> 1);
/// No command has this number, so the answer to a renewal or a cancellation is dropped.
const NO_COMMAND: u64 = u64::MAX;

#[derive(Debug, Default)]
pub(super) struct Blocking {
    /// The commands in [`State::Blocked`], by the sequence numbers of their writes.
    pub(super) commands: Index,
    /// The waiters to end. Each is written after the last write of its client.
    cancelled: VecDeque<(ClientId, u64)>,
    /// When to begin the next round of renewals.
    pub(super) renew_at: Option<Instant>,
    /// During a round: the lowest sequence number that has not been renewed.
    renewing: Option<u64>,
}

impl Blocking {
    /// Whether there is something to write as soon as the coordinator has room.
    #[inline]
    pub(super) fn has_writes(&self) -> bool {
        self.renewing.is_some() || !self.cancelled.is_empty()
    }

    /// Begins a round of renewals, if it is time.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.renew_at.is_some_and(|at| at <= now) {
            self.renew_at = (!self.commands.is_empty()).then_some(now + RENEW_EVERY);
            self.renewing = self.renewing.or(Some(0));
        }
    }

    /// Ends the wait of a client that is closing. It stays until it has the answer, which may be an element.
    /// Returns whether there is a new write.
    #[inline]
    pub(super) fn cancel_if_closing(&mut self, id: ClientId, client: &mut Client) -> bool {
        if client.phase == Phase::Finishing
            && let Some(Slot { state: State::Blocked { sequence }, .. }) = client.slots.back()
            && core::mem::take(&mut client.is_blocking)
        {
            self.cancelled.push_back((id, *sequence));
            return true;
        }
        false
    }
}

impl KvService {
    /// The write of a blocking command has made it a waiter.
    #[inline(never)]
    pub(super) fn block(&mut self, client: ClientId, number: u64, sequence: u64) {
        self.set_state(client, number, State::Blocked { sequence });
        self.blocking.commands.insert(Entry { position: sequence, client, number });
        self.blocking.renew_at.get_or_insert(self.now + RENEW_EVERY);
        self.list(client);
    }

    /// Nobody needs the answer to a blocking command any more. Its write may still be under way.
    pub(super) fn cancel_waiter(&mut self, client: ClientId, number: u64, sequence: u64) {
        self.blocking.commands.remove(&Entry { position: sequence, client, number });
        self.blocking.cancelled.push_back((client, sequence));
        self.needs_coordinator = true;
    }

    /// Answers the commands whose wait the last entry has ended.
    #[inline(never)]
    pub(super) fn answer_unblocked(&mut self) {
        for (sequence, answer) in self.machine.take_unblocked() {
            let next = self.blocking.commands.range(Entry::first_at(sequence)..).next().copied();
            match next.filter(|entry| entry.position == sequence) {
                Some(entry) => {
                    self.blocking.commands.remove(&entry);
                    self.answer_from(self.machine.applied(), entry.client, entry.number, answer);
                }
                None => self.machine.release(answer),
            }
        }
    }

    /// Tells the blocked clients that this node is cut off. The others may still serve their waiters.
    pub(super) fn end_blocked(&mut self) {
        while let Some(&Entry { position, client, number }) = self.blocking.commands.first() {
            self.cancel_waiter(client, number, position);
            self.answer(client, number, UNKNOWN_OUTCOME.into());
        }
    }

    /// Writes cancellations and renewals, as far as there is room. They wait for a leader, because a waiter
    /// does not grow older without one.
    #[cold]
    pub(super) fn write_waiters(&mut self, coordinator: &mut Coordinator) {
        while let Some(&(client, sequence)) = self.blocking.cancelled.front()
            && self.write_waiters_of(client, false, [sequence].into(), coordinator)
        {
            self.blocking.cancelled.pop_front();
        }
        while let Some(first) = self.blocking.renewing {
            let is_open =
                |it: &&Entry| self.clients.get(&it.client).is_some_and(|it| it.is_blocking);
            let rest = self.blocking.commands.range(Entry::first_at(first)..).filter(is_open);
            let sequences = Vec::from_iter(rest.map(|it| it.position).take(WAITERS_PER_WRITE_MAX));
            let next = sequences.last().map(|last| last + 1);
            if next.is_some() && !self.write_waiters_of(RENEWER, true, sequences, coordinator) {
                return;
            }
            self.blocking.renewing = next;
        }
    }

    /// Returns whether the write has started.
    fn write_waiters_of(
        &self,
        client: ClientId,
        are_waiting: bool,
        sequences: Vec<u64>,
        coordinator: &mut Coordinator,
    ) -> bool {
        let revision = self.machine.policy().revision();
        let grant = (revision > 0).then_some(acl::Grant { login: acl::Login::SYSTEM, revision });
        let draft = Write::Waiters { are_waiting, sequences }.draft(grant);
        let can_start = coordinator.leader().is_some() && coordinator.has_room(&draft);
        if can_start {
            let deadline = self.now + coordinator.patience().timeout();
            coordinator.submit_write(ticket(client, NO_COMMAND), draft, deadline, self.now);
        }
        can_start
    }
}
