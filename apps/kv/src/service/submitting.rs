//! Accepts the next command of a client, and decides who executes it.

use base::Instant;
use bytes::Bytes;
use sessions::Coordinator;

use super::client::{Slot, State};
use super::index::Entry;
use super::{ClientId, KvService, Output, Question, SubmitError, Token};
use crate::command::{Command, CommandError, Local, ServiceCommand, Transfer, Write};
use crate::machine::{NEEDS_UPGRADE, OUT_OF_MEMORY, REVOKED};
use crate::resp::Reply;

/// The reply to a write that the cluster may or may not support.
const REPLAYING: Reply =
    Reply::error("CLUSTERDOWN this node is still applying its log: the command was not executed");

impl KvService {
    /// Submits the next command of a client. The reply follows those to earlier commands. Internal clients
    /// get it as [`Output::Reply`], connections fetch it with [`write_replies`](Self::write_replies).
    ///
    /// # Errors
    /// If the client is unknown, or must wait. Nothing has changed then.
    pub fn submit(
        &mut self,
        client: ClientId,
        command: Command,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        self.submit_observed(client, command, Token::NONE, coordinator, now)
    }

    /// Like [`submit`](Self::submit), for a command that the observer knows.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit).
    pub fn submit_observed(
        &mut self,
        client: ClientId,
        command: Command,
        token: Token,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        let known = self.clients.get_mut(&client).ok_or(SubmitError::UnknownClient)?;
        if !known.wants_input() {
            return Err(SubmitError::NotNow);
        }
        known.active_at = now;
        self.counters.commands += 1;
        self.now = self.now.max(now);
        let state = match command {
            Command::Local(Local::Exec) => self.end_transaction(client, coordinator),
            Command::Local(Local::Subscribe(change)) => self.admit_subscription(change),
            Command::Local(local @ (Local::Publish(_) | Local::PubSub(_))) => {
                // It need not wait until those before it are answered.
                if matches!(known.slots.back(), Some(Slot { state: State::Counting(_), .. })) {
                    self.publishers.enlist(client);
                }
                State::Deferred(local)
            }
            Command::Local(local @ (Local::ConfigGet(_) | Local::ClientReply(_))) => {
                State::Deferred(local)
            }
            // Earlier commands are executed in the database that they were sent to.
            Command::Local(local @ Local::Select(database)) if database != known.database => {
                State::Deferred(local)
            }
            // Earlier commands are executed with the rights by which they were allowed.
            Command::Local(local) if local.changes_login() => State::Deferred(local),
            Command::Local(local) => self.answer_local(client, local, coordinator),
            Command::Read(read) => State::ReadToStart(read),
            Command::Write(write @ (Write::FlushAll | Write::TransferTo { .. }))
                if !self.machine.has_trees() =>
            {
                self.admit_before_databases(client, write)
            }
            Command::Write(write) => self.admit_write(client, &write),
            Command::Service(command) => self.pass_on(client, command),
        };
        self.enqueue(client, state, token, self.now + coordinator.patience().timeout());
        self.advance(coordinator, now);
        Ok(())
    }

    /// Answers input of a client that is not a valid command. Its transaction will not be executed.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit).
    pub fn refuse(
        &mut self,
        client: ClientId,
        reply: Reply,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        self.answer_next(client, reply, coordinator, now)?;
        self.break_transaction(client);
        self.counters.refused += 1;
        Ok(())
    }

    /// Answers a client's next command without executing it.
    pub(super) fn answer_next(
        &mut self,
        client: ClientId,
        reply: Reply,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        // Not `self.wants_input`: the command itself may have made memory short.
        if !self.clients.get(&client).ok_or(SubmitError::UnknownClient)?.wants_input() {
            return Err(SubmitError::NotNow);
        }
        self.enqueue(client, State::Answered(reply.into()), Token::NONE, self.now);
        self.advance(coordinator, now);
        Ok(())
    }

    /// Parses a command of the store or of another service of the node.
    ///
    /// # Errors
    /// If the words are not a valid command.
    pub fn parse(&self, words: &[Bytes]) -> Result<Command, CommandError> {
        Command::parse_among(words, self.other_commands)
    }

    /// Passes a command to another service. The client's later commands do not wait for it, but their replies
    /// do.
    fn pass_on(&mut self, client: ClientId, command: ServiceCommand) -> State {
        let number = self.clients.get(&client).map_or(0, |known| known.next_slot());
        let Some(caller) = self.caller_of(client) else { return State::Answered(REVOKED.into()) };
        let is_write = command.spec.is_write();
        let question = Question::new(client, number);
        self.calls += 1;
        self.outputs.push_back(Output::Call { question, command, caller });
        State::Elsewhere { is_write }
    }

    /// Handles the reply of another service to an [`Output::Call`]. It is ignored if the client is gone or
    /// was answered with an error because of the deadline.
    pub fn handle_call_reply(
        &mut self,
        question: Question,
        reply: Reply,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        let Question { client, number } = question;
        self.calls = self.calls.saturating_sub(1);
        let slot = self.clients.get_mut(&client).and_then(|client| client.slot(number));
        if let Some(Slot { deadline, state: State::Elsewhere { .. }, .. }) = slot {
            self.deadlines.remove(&Entry::deadline(*deadline, client, number));
            self.answer(client, number, reply.into());
        }
        self.advance(coordinator, now);
    }

    /// Rejects a write that some members do not support yet, or that certainly exceeds the memory limit,
    /// before it reaches the log. If the client has other pending commands, this is not certain, because they
    /// may free memory.
    pub(super) fn admit_write(&mut self, client: ClientId, write: &Write) -> State {
        let grant = self.grant_of(client);
        let known = self.clients.get_mut(&client).expect("the caller has found the client");
        let database = known.database;
        let lacks_databases = database > 0 && !self.machine.has_trees();
        if let Some(refusal) =
            self.machine.refusal_of(write).or(lacks_databases.then_some(NEEDS_UPGRADE))
        {
            return State::Answered(self.unless_replaying(refusal).into());
        }
        known.is_blocking = matches!(write, Write::Collection(call) if call.timeout().is_some());
        let is_alone = known.slots.is_empty();
        self.machine.within(database, |machine| {
            if is_alone && machine.lacks_room_for(write) {
                return State::Answered(OUT_OF_MEMORY.into());
            }
            State::WriteToStart(
                write.draft_in(database, grant).with_work(machine.work_bytes_of(write)),
            )
        })
    }

    /// Admits a write that is another one as long as the cluster has only database 0.
    #[cold]
    fn admit_before_databases(&mut self, client: ClientId, write: Write) -> State {
        let is_move = matches!(write, Write::TransferTo { mode: Transfer::RenameNx, .. });
        let refusal = match Command::Write(write).before_databases() {
            _ if self.machine.applied() < self.replayed => REPLAYING,
            Ok(Command::Write(write)) if !is_move => return self.admit_write(client, &write),
            Err(error @ CommandError::SameObject) => error.reply(),
            _ => NEEDS_UPGRADE,
        };
        State::Answered(refusal.into())
    }

    /// The entry that enables a command may be among those that a restart has yet to apply.
    pub(super) fn unless_replaying(&self, refusal: Reply) -> Reply {
        if self.machine.applied() < self.replayed { REPLAYING } else { refusal }
    }
}
