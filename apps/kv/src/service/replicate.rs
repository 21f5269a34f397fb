//! Applies committed entries, and passes the results of writes back to the clients.

use base::{Instant, LogIndex, NodeId};
use bytes::Bytes;
use sessions::{Coordinator, Requester, Ticket, WriteError};

use super::deadlines::{NOT_EXECUTED, UNKNOWN_OUTCOME};
use super::index::Cursor;
use super::{ClientId, KvService};
use crate::command::Write;
use crate::machine::{Answer, Applied, Decision, Outcome, RequestId, Settings};
use crate::resp::Reply;

const LOG_FULL: Reply = Reply::error(
    "MISCONF the log on disk is full: writes are refused until there is room (reads still work)",
);
const TOO_LARGE: Reply = Reply::error("ERR the command does not fit an entry of the log");
const REPLY_LOST: Reply = Reply::error(
    "TIMEOUT the command was executed, but its reply was too long to be kept for a late answer",
);

/// The coordinator's ticket for a client's command. Each client is a stream.
pub(super) fn ticket(client: ClientId, number: u64) -> Ticket<u64> {
    Ticket { stream: client.0, number }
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
    /// Takes note of the leader that the coordinator knows. Call this after every change.
    pub fn handle_leader(&mut self, coordinator: &mut Coordinator, now: Instant) {
        let patience = coordinator.patience().timeout();
        self.cut_off_at =
            coordinator.leader().is_none().then(|| self.cut_off_at.unwrap_or(now + patience));
        self.advance(coordinator, now);
    }

    /// Handles a message from another node, if it is an [`Output::Broadcast`](super::Output::Broadcast).
    /// Returns false for any other message, which is for the coordinator.
    pub fn handle_published(&mut self, from: NodeId, message: &Bytes, now: Instant) -> bool {
        self.now = self.now.max(now);
        self.take_exchange(from, message) || self.take_published(message) == Ok(true)
    }

    /// Whether a write that another node has forwarded may be proposed.
    pub fn accepts(&self, command: &Bytes) -> bool {
        Write::decode(command).is_ok_and(|write| self.machine.refusal_of(&write).is_none())
    }

    /// Whether a clock tick would remove keys, because their deadline is before `now_ms`.
    pub fn has_expired_keys(&self, now_ms: u64) -> bool {
        self.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Cancels a client's read that the coordinator has. The next [`advance`](Self::advance) tells it.
    pub(super) fn cancel_read(&mut self, client: ClientId, number: u64) {
        self.cancelled_reads.push(ticket(client, number));
        self.needs_coordinator = true;
    }

    /// Applies the committed entry at `index`, and answers the client that waits for it.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_applied(
        &mut self,
        index: LogIndex,
        payload: &Bytes,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        self.now = self.now.max(now);
        self.listen();
        self.execute_reads_before(payload, coordinator);
        let applied = self.machine.apply(index, payload);
        self.take_applied(applied, coordinator);
        self.settle_transactions();
        self.advance(coordinator, now);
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
        coordinator: &mut Coordinator,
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
        self.take_applied(applied, coordinator);
        self.advance(coordinator, now);
    }

    /// Answers the client that waits for an applied entry.
    pub(super) fn take_applied(&mut self, applied: Applied, coordinator: &mut Coordinator) {
        let Applied { request, mut outcome } = applied;
        coordinator.observe_clock(self.machine.sessions(), self.now);
        if let Some(events) = self.machine.take_events() {
            self.notify(&events, &mut outcome);
        }
        if let Some(id) = request {
            self.take_outcome(id, outcome, coordinator);
        }
        if self.machine.has_unblocked() {
            self.answer_unblocked();
        }
    }

    #[inline]
    fn take_outcome(&mut self, id: RequestId, outcome: Outcome, coordinator: &mut Coordinator) {
        match outcome {
            Outcome::Executed(answer) => self.answer_write(id, answer, coordinator),
            Outcome::Repeated(reply) => self.answer_write(id, reply.into(), coordinator),
            Outcome::Forgotten => match coordinator.handle_settled(id, self.now) {
                Some(Requester::Default(ticket)) => {
                    self.conclude(ticket, Err(WriteError::ReplyLost))
                }
                Some(Requester::Named(ticket)) => {
                    coordinator.complete_named(ticket, Err(WriteError::ReplyLost))
                }
                None => {}
            },
            Outcome::OutOfOrder => coordinator.handle_out_of_order(id, self.now),
            Outcome::Ticked | Outcome::Malformed => {
                unreachable!("neither of these names a request")
            }
        }
    }

    /// Answers a write that was executed. If nothing on this node waits for the answer, it is released.
    fn answer_write(&mut self, id: RequestId, answer: Answer, coordinator: &mut Coordinator) {
        match coordinator.handle_settled(id, self.now) {
            Some(Requester::Default(Ticket { stream, number })) => {
                self.answer_from(self.machine.applied(), ClientId(stream), number, answer);
            }
            Some(Requester::Named(ticket)) => {
                coordinator.complete_named(ticket, Ok(self.machine.resolve(answer)));
            }
            None => self.machine.release(answer),
        }
    }

    /// Answers a client's write whose entry this node has not executed.
    pub(super) fn conclude(&mut self, ticket: Ticket<u64>, result: Result<Reply, WriteError>) {
        let client = ClientId(ticket.stream);
        let number = ticket.number;
        match result {
            Ok(_) | Err(WriteError::ReplyLost) => self.fail_reads_before(client, number),
            // The reads behind it could not tell whether they have missed it.
            Err(WriteError::Unknown) => self.fail_reads_before(client, u64::MAX),
            Err(_) => {}
        }
        let reply = result.unwrap_or_else(|error| self.redirect(client, explain(error)));
        self.answer(client, number, reply.into());
    }

    /// Applies the committed entry at `index`, which contains new settings of the cluster.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_settings(
        &mut self,
        index: LogIndex,
        settings: Settings,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        self.machine.apply_settings(index, settings);
        // The first settings give all keys a version that the nodes agree on.
        self.wake(Cursor::all());
        coordinator.set_first_release(self.machine.settings().version == 0);
        self.advance(coordinator, now);
    }

    /// Skips the committed entry at `index`, which is not for a state machine: a leader's no-op, for example.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn handle_skipped(&mut self, index: LogIndex, coordinator: &mut Coordinator, now: Instant) {
        self.machine.skip(index);
        if self.machine.has_bug(crate::Mutant::ElectionsRenewLeases) {
            crate::mutant::renew_leases(&mut self.machine);
        }
        self.advance(coordinator, now);
    }
}

#[cfg(test)]
mod tests {
    use base::limits;
    use sessions::Config;

    use super::*;
    use crate::command::{Command, Read};
    use crate::testing::Fixture;

    #[test]
    fn the_reads_of_closed_clients_are_cancelled_at_once_and_leave_little_memory() {
        let now = Instant::from_millis(1);
        let config = Config { id: NodeId::new(1).unwrap(), epoch: 1 };
        let mut node = Fixture::new(config, 0, now);
        let clients = [1, 2, 3].map(ClientId);
        for client in clients {
            node.open_internal(client, now);
            for _ in 0..limits::KV_PIPELINE_MAX {
                node.submit(client, Command::Read(Read::Get("key".into())), now).unwrap();
            }
        }
        assert_eq!(node.status().reads, clients.len() * limits::KV_PIPELINE_MAX);

        for client in clients {
            node.close(client, now);
        }
        assert_eq!(node.poll_timeout(), Some(now));
        node.handle_timeout(now);
        assert_eq!(node.status().reads, 0);
        assert!(node.service.cancelled_reads.capacity() <= limits::KV_PIPELINE_MAX);
    }
}
