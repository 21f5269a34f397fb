//! Passes commands to the coordinator and the log, and their results back to the clients.

use base::{Instant, LogIndex, NodeId, Term};
use bytes::Bytes;
use sessions::{Clock, Message, Proposals, StateMachine};

use super::client_queue::{NOT_EXECUTED, UNKNOWN_OUTCOME};
use super::index::Cursor;
use super::{ClientId, KvService, Output, Proposal, ProposalError, WriteError};
use crate::command::Write;
use crate::machine::{Answer, Applied, Decision, Draft, Outcome, RequestId, Settings};
use crate::resp::Reply;

const LOG_FULL: Reply = Reply::error(
    "MISCONF the log on disk is full: writes are refused until there is room (reads still work)",
);
const TOO_LARGE: Reply = Reply::error("ERR the command does not fit an entry of the log");
const REPLY_LOST: Reply = Reply::error(
    "TIMEOUT the command was executed, but its reply was too long to be kept for a late answer",
);

/// Identifies a client, or a stream of another state machine, for the coordinator. The lowest bit is 1 for
/// another state machine, and the others are the number. One integer is cheap to compare, which the
/// coordinator does often.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Stream(u64);

/// What waits for a write or a read.
pub(super) enum Requester {
    /// A client's command.
    Client(ClientId, u64),
    /// Another state machine.
    Named(sessions::Ticket<u64>),
}

type Ticket = sessions::Ticket<Stream>;

/// The ticket of a client's command.
fn ticket(client: ClientId, number: u64) -> Ticket {
    Ticket { stream: Stream(client.0 << 1), number }
}

/// The ticket of another state machine.
pub(super) fn foreign(ticket: sessions::Ticket<u64>) -> Ticket {
    Ticket { stream: Stream(ticket.stream << 1 | 1), number: ticket.number }
}

impl From<Ticket> for Requester {
    fn from(Ticket { stream: Stream(stream), number }: Ticket) -> Requester {
        match stream & 1 {
            0 => Requester::Client(ClientId(stream >> 1), number),
            _ => Requester::Named(sessions::Ticket { stream: stream >> 1, number }),
        }
    }
}

/// The error for a write that has no reply.
fn explain(error: WriteError) -> Reply {
    match error {
        WriteError::NotExecuted => NOT_EXECUTED,
        WriteError::LogFull => LOG_FULL,
        WriteError::TooLarge => TOO_LARGE,
        WriteError::Unknown => UNKNOWN_OUTCOME,
        WriteError::ReplyLost => REPLY_LOST,
    }
}

impl KvService {
    /// Reports the current leader and term, as known by this node. Call this after every change.
    pub fn handle_leader(&mut self, leader: Option<NodeId>, term: Term, now: Instant) {
        self.coordinator.handle_leader(leader, term, now);
        self.cut_off_at =
            leader.is_none().then(|| self.cut_off_at.unwrap_or(now + self.patience().timeout()));
        self.settle_down(now);
    }

    /// See [`sessions::Coordinator::pass_repeats`].
    pub fn pass_repeats(&mut self) {
        self.coordinator.pass_repeats();
    }

    /// This node's copy of the cluster's clock.
    pub fn clock(&self) -> &Clock {
        self.coordinator.clock()
    }

    /// The same, for calls of a [`sessions::Timekeeper`] that do not let writes proceed.
    pub fn clock_mut(&mut self) -> &mut Clock {
        self.coordinator.clock_mut()
    }

    /// Lets a [`sessions::Timekeeper`] work on the clock, and proposes the writes that have waited for it.
    pub fn steer_clock(&mut self, now: Instant, steer: impl FnOnce(&mut Clock)) {
        if self.coordinator.steer_clock(self.machine.sessions(), now, steer) {
            self.settle_down(now);
        }
    }

    /// Handles a message from the service of another node. Invalid messages are counted and ignored.
    pub fn handle_forward(&mut self, from: NodeId, message: &Bytes, now: Instant) {
        self.now = self.now.max(now);
        if self.take_published(message) == Ok(true) {
            return self.settle_down(now);
        }
        match Message::decode(from, message) {
            Ok(message) if self.accepts(&message) => {
                self.coordinator.handle_message(message, self.machine.sessions(), self.now);
            }
            Ok(_) | Err(_) => self.counters.malformed_messages += 1,
        }
        self.settle_down(now);
    }

    /// Whether the command in a message may be proposed.
    fn accepts(&self, message: &Message) -> bool {
        match message {
            Message::Request { machine: StateMachine::Default, request, .. } => {
                let write = Write::decode(&request.command);
                write.is_ok_and(|write| self.machine.refusal_of(&write).is_none())
            }
            Message::Request { machine: StateMachine::Named(prefix), .. } => {
                self.proposals.has_machine(*prefix)
            }
            Message::Refused { .. } => true,
        }
    }

    /// Reports that an [`Output::Propose`] was certainly not appended to the log.
    pub fn handle_propose_failed(
        &mut self,
        proposal: Proposal,
        refusal: ProposalError,
        now: Instant,
    ) {
        self.now = self.now.max(now);
        self.coordinator.handle_propose_failed(proposal, refusal, self.now);
        self.settle_down(now);
    }

    /// Passes a client's write to the coordinator, which must have room for it. Returns its sequence number.
    pub(super) fn start_write(
        &mut self,
        (client, number): (ClientId, u64),
        draft: Draft,
        deadline: Instant,
    ) -> u64 {
        let (ticket, machine) = (ticket(client, number), StateMachine::Default);
        self.coordinator.submit_write(ticket, machine, draft, deadline, self.now)
    }

    /// Passes a client's read to the coordinator, which waits until this node's state is recent enough.
    pub(super) fn start_read(&mut self, client: ClientId, number: u64) {
        self.coordinator.submit_read(ticket(client, number));
    }

    /// Cancels a client's read.
    pub(super) fn cancel_read(&mut self, client: ClientId, number: u64) {
        self.coordinator.cancel_read(ticket(client, number));
    }

    /// Handles a read for which this node's state is recent enough.
    #[inline(never)]
    pub(super) fn handle_confirmed(&mut self, ticket: Ticket) {
        match Requester::from(ticket) {
            Requester::Client(client, number) => self.confirm(client, number),
            Requester::Named(ticket) => self.proposals.confirm(ticket),
        }
    }

    /// Executes all actions that the coordinator returns.
    pub(super) fn drain_coordinator(&mut self) {
        while let Some(output) = self.coordinator.poll_output(self.now) {
            self.take_from_coordinator(output);
        }
    }

    fn take_from_coordinator(&mut self, output: sessions::Output<Stream>) {
        match output {
            sessions::Output::Propose {
                payload,
                proposal,
                machine,
                command_at,
                is_first_release,
            } => {
                let frees_memory = match (proposal, machine) {
                    (Proposal::Tick, _) => {
                        let now_ms = self.coordinator.now_ms(self.now);
                        self.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= now_ms)
                    }
                    (_, StateMachine::Default) => Write::frees_memory(&payload[command_at..]),
                    (_, StateMachine::Named(_)) => false,
                };
                let output = Output::Propose { payload, proposal, is_first_release, frees_memory };
                self.outputs.push_back(output);
            }
            sessions::Output::Forward { to, bytes } => {
                self.outputs.push_back(Output::Forward { to, bytes });
            }
            sessions::Output::Done { ticket, result } => self.conclude(ticket, result),
        }
    }

    /// Proposes a clock tick, if a key expires and this node is the leader.
    pub(super) fn propose_tick(&mut self) {
        if self.tick_at().is_some_and(|at| at <= self.now) {
            let output = self.coordinator.propose_tick(self.now);
            self.take_from_coordinator(output);
        }
    }

    /// Applies the committed entry at `index`, and answers the client that waits for it.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_applied(&mut self, index: LogIndex, payload: &Bytes, now: Instant) {
        self.now = self.now.max(now);
        self.listen();
        self.execute_reads_before(payload);
        let applied = self.machine.apply(index, payload);
        self.take_applied(applied);
        self.settle_down(now);
    }

    /// Applies the committed entry at `index`, which belongs to another state machine. `execute` gets the
    /// time of the cluster's clock in milliseconds, `index` and the command. It is called once per command,
    /// even if the log contains the command several times, and must have the same effect on every node.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_applied_named<D: Into<Decision>>(
        &mut self,
        index: LogIndex,
        payload: &Bytes,
        now: Instant,
        execute: impl FnOnce(u64, LogIndex, &Bytes) -> D,
    ) {
        self.now = self.now.max(now);
        self.listen();
        let before = self.machine.policy().clone();
        let applied = self.machine.apply_named(index, payload, execute);
        if self.machine.policy().revision() != before.revision() {
            self.enforce(&before);
        }
        self.take_applied(applied);
        self.settle_down(now);
    }

    /// The commands and reads of other state machines. They share the coordinator, because a node has one
    /// session. Submit them with [`Self::propose`].
    pub fn proposals(&mut self) -> &mut Proposals {
        &mut self.proposals
    }

    /// Lets another state machine submit commands or reads, and starts them.
    pub fn propose<T>(&mut self, now: Instant, submit: impl FnOnce(&mut Proposals) -> T) -> T {
        let result = submit(&mut self.proposals);
        self.settle_down(now);
        result
    }

    /// Answers the client that waits for an applied entry.
    pub(super) fn take_applied(&mut self, Applied { request, mut outcome }: Applied) {
        self.coordinator.observe_clock(self.machine.sessions(), self.now);
        if let Some(events) = self.machine.take_events() {
            self.notify(&events, &mut outcome);
        }
        let Some(id) = request else { return };
        match outcome {
            Outcome::Executed(answer) => self.answer_write(id, answer),
            Outcome::Repeated(reply) => self.answer_write(id, reply.into()),
            Outcome::Forgotten => {
                if let Some(ticket) = self.coordinator.handle_settled(id, self.now) {
                    self.conclude(ticket, Err(WriteError::ReplyLost));
                }
            }
            Outcome::OutOfOrder => self.coordinator.handle_out_of_order(id, self.now),
            Outcome::Ticked | Outcome::Malformed => {
                unreachable!("neither of these names a request")
            }
        }
    }

    /// Answers a write that was executed. If nothing on this node waits for the answer, it is released.
    fn answer_write(&mut self, id: RequestId, answer: Answer) {
        let Some(ticket) = self.coordinator.handle_settled(id, self.now) else {
            return self.machine.release(answer);
        };
        match Requester::from(ticket) {
            Requester::Client(client, number) => {
                self.answer_from(self.machine.applied(), client, number, answer);
            }
            Requester::Named(ticket) => {
                let reply = self.machine.resolve(answer);
                self.proposals.complete(ticket, Ok(reply));
            }
        }
    }

    /// Reports the result of a write that the coordinator has completed.
    fn conclude(&mut self, ticket: Ticket, result: Result<Reply, WriteError>) {
        match Requester::from(ticket) {
            Requester::Client(client, number) => {
                match result {
                    Ok(_) | Err(WriteError::ReplyLost) => self.fail_reads_before(client, number),
                    // The reads behind it could not tell whether they have missed it.
                    Err(WriteError::Unknown) => self.fail_reads_before(client, u64::MAX),
                    Err(_) => {}
                }
                let reply = result.unwrap_or_else(explain);
                self.answer(client, number, reply.into());
            }
            Requester::Named(ticket) => self.proposals.complete(ticket, result),
        }
    }

    /// Applies the committed entry at `index`, which contains new settings of the cluster.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_settings(&mut self, index: LogIndex, settings: Settings, now: Instant) {
        self.machine.apply_settings(index, settings);
        // The first settings give all keys a version that the nodes agree on.
        self.wake(Cursor::all());
        self.coordinator.set_first_release(self.machine.settings().version == 0);
        self.settle_down(now);
    }

    /// Skips the committed entry at `index`, which is not for a state machine: a leader's no-op, for example.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_skipped(&mut self, index: LogIndex, now: Instant) {
        self.machine.skip(index);
        if self.machine.has_bug(crate::Mutant::ElectionsRenewLeases) {
            crate::mutant::renew_leases(&mut self.machine);
        }
        self.settle_down(now);
    }

    /// Reports the commit index at the start of a read-index round.
    pub fn handle_read_ready(&mut self, context: u64, index: LogIndex, now: Instant) {
        self.coordinator.handle_read_ready(context, index);
        self.settle_down(now);
    }

    /// Reports that a read-index round has failed.
    pub fn handle_read_failed(&mut self, context: u64, now: Instant) {
        self.now = self.now.max(now);
        self.coordinator.handle_read_failed(context, self.now);
        self.settle_down(now);
    }
}
