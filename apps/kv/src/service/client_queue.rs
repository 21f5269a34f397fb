//! Starts the commands of clients, and answers them in order.

use alloc::vec::Vec;

use base::{Instant, LogIndex, limits};
use sessions::Coordinator;

use super::client::{Answerable, Due, Origin, Phase, Slot, State};
use super::deadlines::UNKNOWN_OUTCOME;
use super::index::Entry;
use super::replicate::ticket;
use super::{ClientId, KvService, Output, Token};
use crate::command::{Local, Read};
use crate::machine::{Answer, BLOCKED};
use crate::resp::Reply;
use crate::{KvMachine, Mutant};

impl KvService {
    /// Adds a command to the queue of a client. The deadline only counts if it waits for more than its turn.
    pub(super) fn enqueue(
        &mut self,
        client: ClientId,
        state: State,
        token: Token,
        deadline: Instant,
    ) {
        let has_deadline = !state.awaits_only_its_turn();
        let known = self.clients.get_mut(&client).expect("the caller has found the client");
        if !core::mem::replace(&mut known.is_listed, true) {
            self.listed.push_back(client);
        }
        self.buffered_bytes -= known.buffered_bytes();
        let number = known.push(Slot { deadline, state, token, entry: LogIndex(0) });
        self.buffered_bytes += known.buffered_bytes();
        if has_deadline {
            self.deadlines.insert(Entry::deadline(deadline, client, number));
        }
    }

    /// Queues a client that may have a reply to send or a command to start.
    pub(super) fn list(&mut self, client: ClientId) {
        if let Some(known) = self.clients.get_mut(&client)
            && !known.is_listed
        {
            known.is_listed = true;
            self.listed.push_back(client);
        }
    }

    /// Serves the queued clients, up to the work limit of one call.
    pub(super) fn serve_clients(&mut self, coordinator: &mut Coordinator) {
        let mut budget = limits::KV_KEYS_LISTED_MAX;
        while budget > 0
            && !self.is_paused
            && let Some(client) = self.listed.pop_front()
        {
            let Some(known) = self.clients.get_mut(&client) else {
                continue;
            };
            known.is_listed = false;
            budget = budget.saturating_sub(1);
            self.send_replies(client, &mut budget, coordinator);
            self.start_next(client, coordinator);
        }
    }

    /// Hands out the client's next replies in order, executing reads when they are first.
    fn send_replies(&mut self, client: ClientId, budget: &mut usize, coordinator: &Coordinator) {
        let is_restoring = self.machine.is_restoring();
        let Some(mut known) = self.clients.get_mut(&client) else {
            return;
        };
        self.buffered_bytes -= known.buffered_bytes();
        while *budget > 0
            && !known.waits_for_change(client, &self.machine, &mut self.waiting)
            && !(known.listed_pattern().is_some()
                && (self.search.is_some() || self.machine.needs_search()))
            && !self.publishers.hold_back(client, known, &self.census)
            && let Some(Due { token, entry, answerable }) = known.pop_if_answerable(is_restoring)
        {
            let answer = match answerable {
                Answerable::Answer(answer) => answer,
                Answerable::Switch(protocol, answer) => {
                    known.replies.switch(protocol);
                    answer
                }
                Answerable::Local(local) => {
                    self.buffered_bytes += known.buffered_bytes();
                    let protocol = known.protocol;
                    let reply = self.execute_local(client, local, coordinator);
                    // Messages may exhaust the memory, at the expense of this client.
                    match self.clients.get_mut(&client) {
                        Some(still) if still.phase != Phase::Finished => known = still,
                        Some(_) | None => return self.observation.cancel(token),
                    }
                    self.buffered_bytes -= known.buffered_bytes();
                    if known.protocol != protocol {
                        known.replies.switch(known.protocol);
                    }
                    reply.into()
                }
                Answerable::Read(Read::Watch(keys)) => known.watch(&self.machine, &keys).into(),
                Answerable::Read(Read::Time) => {
                    let answer = KvMachine::time(coordinator.clock().unix_ms(self.now)).into();
                    self.counters.count_read(&Read::Time, &answer);
                    answer
                }
                Answerable::Read(read) => {
                    let answer = self.machine.read_as(known, &read, coordinator.now_ms(self.now));
                    *budget = budget.saturating_sub(self.machine.cost_of(&read));
                    self.is_paused = *budget == 0 && matches!(read, Read::Collection(_));
                    self.counters.count_read(&read, &answer);
                    answer
                }
            };
            match known.origin {
                Origin::Connection(_) => {
                    self.observation.tell(token, |observer| match answer.error() {
                        None => observer.succeeded(token, entry),
                        Some(error) => observer.failed(token, entry, error),
                    });
                    if known.replying.advance() || matches!(answer, Answer::Reply(Reply::Push(_))) {
                        known.replies.push(answer);
                    } else {
                        self.machine.release(answer);
                    }
                }
                Origin::Internal => {
                    self.observation.tell(token, |observer| observer.executed(token, entry));
                    let reply = self.machine.resolve(answer);
                    self.outputs.push_back(Output::Reply { client, reply });
                }
            }
        }
        if !known.replies.is_empty() && !known.is_announced {
            known.is_announced = true;
            self.outputs.push_back(Output::Ready { client });
        }
        if known.slots.is_empty() && known.phase == Phase::Finishing {
            known.phase = Phase::Finished;
            self.outputs.push_back(Output::Close { client });
        }
        self.needs_coordinator |= self.blocking.cancel_if_closing(client, known);
        self.buffered_bytes += known.buffered_bytes();
        if known.listed_pattern().is_some() && *budget > 0 && !is_restoring {
            self.search_keys(client);
            self.is_paused = true;
            *budget = 0;
        }
        if *budget == 0 {
            self.list(client);
        }
    }

    /// Appends encoded replies of a client to `bytes`, until it contains `length` bytes, and no more.
    pub fn write_replies(
        &mut self,
        client: ClientId,
        length: usize,
        bytes: &mut Vec<u8>,
        now: Instant,
    ) {
        let Some(known) = self.clients.get_mut(&client).filter(|client| client.is_announced) else {
            return;
        };
        if bytes.len() >= length {
            return;
        }
        self.buffered_bytes -= known.buffered_bytes();
        known.replies.write(&mut self.machine, length, bytes);
        known.is_announced = !known.replies.is_empty();
        known.moved_at = now;
        self.buffered_bytes += known.buffered_bytes();
    }

    /// Whether the client has replies that are not encoded yet.
    pub fn has_replies(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|client| !client.replies.is_empty())
    }

    /// Starts the client's last command, if it waits for that and nothing blocks it.
    fn start_next(&mut self, client: ClientId, coordinator: &mut Coordinator) {
        let Some(known) = self.clients.get_mut(&client).filter(|client| client.is_blocked()) else {
            return;
        };
        let number = known.next_slot() - 1;
        let slot = known.slots.back().expect("a client that is blocked has a command");
        let token = slot.token;
        match &slot.state {
            State::WriteToStart(_) if known.weight.barriers > 0 => {}
            State::WriteToStart(_) => self.offer_write(client, coordinator),
            State::ReadToStart(read) if known.weight.writes > 0 && read.is_barrier() => {}
            State::ReadToStart(read) => {
                let read = read.clone();
                coordinator.submit_read(ticket(client, number));
                self.observation.tell(token, |observer| observer.read_started(token));
                self.set_state(client, number, State::Reading(read));
            }
            State::Writing { .. }
            | State::Reading(_)
            | State::Confirmed(_)
            | State::Counting(_)
            | State::Blocked { .. }
            | State::Elsewhere { .. }
            | State::Answered(_)
            | State::Switched(..)
            | State::Deferred(_) => {
                unreachable!("a client that is blocked has a command that waits to start")
            }
        }
    }

    /// Starts the write that is the client's last command. There must be room for it.
    pub(super) fn start_last_write(&mut self, client: ClientId, coordinator: &mut Coordinator) {
        let Some(known) = self.clients.get(&client) else { return };
        let Some(&Slot { deadline, token, state: State::WriteToStart(ref draft), .. }) =
            known.slots.back()
        else {
            return;
        };
        let number = known.next_slot() - 1;
        let is_blocking = known.is_blocking;
        let kib = (draft.length() / 1024) as u16;
        self.has_reads_before_writes |= known.weight.reads > 0;
        self.deadlines.remove(&Entry::deadline(deadline, client, number));
        if let Some(State::WriteToStart(draft)) =
            self.set_state(client, number, State::Writing { kib, waiter: None })
        {
            let sequence =
                coordinator.submit_write(ticket(client, number), draft, deadline, self.now);
            if is_blocking {
                self.set_state(client, number, State::Writing { kib, waiter: Some(sequence) });
            }
            self.observation.tell(token, |observer| observer.write_started(token, sequence));
        }
    }

    /// Changes the state of a command that is still pending. Returns the previous state.
    pub(super) fn set_state(
        &mut self,
        client: ClientId,
        number: u64,
        state: State,
    ) -> Option<State> {
        let known = self.clients.get_mut(&client)?;
        self.buffered_bytes -= known.buffered_bytes();
        let before = known.advance(number, state);
        self.buffered_bytes += known.buffered_bytes();
        before
    }

    /// Sets the answer to a command. If the command is no longer pending, the answer is released.
    pub(super) fn answer(&mut self, client: ClientId, number: u64, answer: Answer) {
        self.answer_from(LogIndex(0), client, number, answer);
    }

    /// Sets the answer to a command that this entry has executed, or releases it if the command has ended.
    pub(super) fn answer_from(
        &mut self,
        entry: LogIndex,
        client: ClientId,
        number: u64,
        answer: Answer,
    ) {
        let Some(slot) = self.clients.get_mut(&client).and_then(|known| known.slot(number)) else {
            return self.machine.release(answer);
        };
        if let State::Writing { waiter: Some(sequence), .. } = slot.state {
            match &answer {
                Answer::Reply(reply) if *reply == BLOCKED => {
                    return self.block(client, number, sequence);
                }
                Answer::Reply(reply) if *reply == UNKNOWN_OUTCOME => {
                    self.cancel_waiter(client, number, sequence);
                    self.set_state(client, number, State::Answered(answer));
                    return self.list(client);
                }
                _ => {}
            }
        }
        slot.entry = entry;
        self.set_state(client, number, State::Answered(answer));
        self.list(client);
    }

    /// Marks the reads that may be executed. This happens when all earlier commands of the client are
    /// answered.
    pub(super) fn answer_reads(&mut self, coordinator: &mut Coordinator) {
        let is_hasty = self.machine.has_bug(Mutant::ReadsDoNotWait);
        let applied = if is_hasty { LogIndex(u64::MAX) } else { self.machine.applied() };
        let is_restoring = self.machine.is_restoring();
        coordinator.release_reads(applied, is_restoring, self.now, |ticket| {
            self.confirm(ClientId(ticket.stream), ticket.number)
        });
    }

    #[inline(never)]
    fn confirm(&mut self, client: ClientId, number: u64) {
        let slot = self.clients.get_mut(&client).and_then(|client| client.slot(number));
        let Some(Slot { deadline, state: State::Reading(read), .. }) = slot else {
            return;
        };
        let deadline = *deadline;
        let read = read.clone();
        self.deadlines.remove(&Entry::deadline(deadline, client, number));
        let state = match read {
            Read::Subscribe(change) => State::Deferred(Local::Subscribe(change)),
            read => State::Confirmed(read),
        };
        self.set_state(client, number, state);
        self.list(client);
    }
}
