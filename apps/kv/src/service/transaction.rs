//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`: the transaction that a client is preparing.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use base::{Instant, limits};
use bytes::Bytes;
use sessions::Coordinator;

use super::client::{Client, State};
use super::pubsub::{is_for_subscribers, only_subscriptions};
use super::{ClientId, KvService, SubmitError, Token};
use crate::KvMachine;
use crate::command::{Command, Local, Read, Transaction, Write, find};
use crate::machine::{NEEDS_UPGRADE, TYPES_VERSION};
use crate::resp::Reply;

const QUEUED: Reply = Reply::Simple("QUEUED");
const NESTED: Reply = Reply::error("ERR MULTI calls can not be nested");
const EXEC_ALONE: Reply = Reply::error("ERR EXEC without MULTI");
const DISCARD_ALONE: Reply = Reply::error("ERR DISCARD without MULTI");
const ABORTED: Reply = Reply::error("EXECABORT Transaction discarded because of previous errors.");
const WATCH_INSIDE: Reply = Reply::error("ERR WATCH inside MULTI is not allowed");
const TOO_LONG: Reply = Reply::error(
    "ERR a transaction has at most 1 MiB of commands and watched keys: divide it into several",
);
const NOT_ALLOWED: Reply = Reply::error("ERR the command is not allowed in a transaction");

/// A mark that no key ever has.
const IMPOSSIBLE_MARK: u64 = u64::MAX;

/// The commands since `MULTI`.
#[derive(Debug, Default)]
pub struct Queue {
    /// The commands, encoded for a transaction.
    commands: Vec<u8>,
    /// Invariant: the number of commands in `commands`.
    count: usize,
    /// Whether a command was refused. `EXEC` then executes none.
    is_broken: bool,
    /// The database of the last `SELECT`.
    database: Option<u8>,
    /// Whether a command is a `PUBLISH`.
    publishes: bool,
}

impl KvService {
    /// Handles the words of a client's next command: executes it, adds it to the client's transaction, or
    /// answers with an error.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit).
    #[inline(never)]
    pub fn handle_words(
        &mut self,
        client: ClientId,
        words: Vec<Bytes>,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<(), SubmitError> {
        let known = self.clients.get(&client);
        let is_in_transaction = known.is_some_and(|client| client.transaction.is_some());
        let is_restricted = known.is_some_and(|client| client.is_restricted());
        let is_free = known.is_some_and(|client| client.has_spoken) && self.is_open_to_all();
        let spec = words.first().and_then(|name| find(name, self.other_commands));
        let parsed = Command::parse_as(spec, &words);
        let is_checked = !is_free || matches!(parsed, Ok(Command::Service(_)) | Err(_));
        if let Some(reply) = spec
            .filter(|_| is_checked)
            .and_then(|spec| self.denial(client, spec, parsed.as_ref().ok()))
        {
            return self.refuse(client, reply, coordinator, now);
        }
        let reply = match &parsed {
            Ok(command) if is_restricted && !is_for_subscribers(command) => {
                only_subscriptions(&words[0])
            }
            Ok(Command::Read(Read::Watch(_))) if is_in_transaction => WATCH_INSIDE,
            Ok(command)
                if is_in_transaction
                    && command.needs_version() >= TYPES_VERSION
                    && command.needs_version() > self.machine.settings().version =>
            {
                return self.refuse(client, self.unless_replaying(NEEDS_UPGRADE), coordinator, now);
            }
            Ok(command) if is_in_transaction && !ends_transaction(command) => {
                let reply =
                    self.add_to_transaction(client, &words, is_for_transactions(command))?;
                if let Command::Local(Local::Select(database)) = command
                    && let Some(queue) = &mut self.client(client).transaction
                {
                    queue.database = Some(*database);
                }
                reply
            }
            Err(error) if is_in_transaction && !error.aborts_transaction(&words) => {
                self.add_to_transaction(client, &words, true)?
            }
            _ => {
                let token = match (&self.observation.0, spec, &parsed) {
                    (Some(observer), Some(spec), Ok(_)) => {
                        observer.received(client, spec, &words[1..])
                    }
                    _ => Token::NONE,
                };
                drop(words);
                return match parsed {
                    Ok(command) => self
                        .submit_observed(client, command, token, coordinator, now)
                        .inspect_err(|_| self.observation.cancel(token)),
                    Err(error) => self.refuse(client, error.reply(), coordinator, now),
                };
            }
        };
        self.answer_next(client, reply, coordinator, now)
    }

    pub(super) fn break_transaction(&mut self, client: ClientId) {
        let known = self.clients.get_mut(&client);
        if let Some(queue) = known.and_then(|client| client.transaction.as_mut()) {
            queue.is_broken = true;
        }
    }

    fn add_to_transaction(
        &mut self,
        client: ClientId,
        words: &[Bytes],
        is_allowed: bool,
    ) -> Result<Reply, SubmitError> {
        let known = self.client(client);
        if !known.wants_input() {
            return Err(SubmitError::NotNow);
        }
        let Some(queue) = &mut known.transaction else { return Ok(EXEC_ALONE) };
        let length = Transaction::length_of(words);
        let before = queue.size_bytes();
        // Every node needs memory for the replies, too.
        let used = known.watched.len() + queue.commands.len() + queue.count * size_of::<Reply>();
        if !is_allowed || used + length > limits::KV_COMMAND_MAX_BYTES {
            queue.is_broken = true;
            return Ok(if is_allowed { TOO_LONG } else { NOT_ALLOWED });
        }
        reserve(&mut queue.commands, length);
        Transaction::add_command(&mut queue.commands, words);
        queue.count += 1;
        queue.publishes |= words[0].eq_ignore_ascii_case(b"publish");
        let after = queue.size_bytes();
        self.keep(client, before, after);
        Ok(QUEUED)
    }

    /// `MULTI`.
    pub(super) fn begin_transaction(&mut self, client: ClientId) -> Reply {
        let transaction = &mut self.client(client).transaction;
        if transaction.is_some() {
            return NESTED;
        }
        // Even if members do not support transactions yet: `EXEC` is refused then. Clients send the commands
        // without waiting for this reply, and they must not be executed one by one.
        *transaction = Some(Box::default());
        Reply::Ok
    }

    /// `DISCARD`.
    pub(super) fn discard_transaction(&mut self, client: ClientId) -> Reply {
        if self.take_transaction(client).is_none() {
            return DISCARD_ALONE;
        }
        self.unwatch(client);
        Reply::Ok
    }

    /// `EXEC`.
    pub(super) fn end_transaction(&mut self, client: ClientId, coordinator: &Coordinator) -> State {
        let Some(queue) = self.take_transaction(client) else {
            return State::Answered(EXEC_ALONE.into());
        };
        let watched = self.unwatch(client).into();
        if queue.is_broken {
            return State::Answered(ABORTED.into());
        }
        let known = self.client(client);
        known.selecting = queue.database.filter(|database| *database != known.database);
        let transaction = Transaction { watched, commands: queue.commands.into() };
        if !self.machine.has_trees() && transaction.watched().any(|(database, ..)| database > 0) {
            return State::Answered(self.unless_replaying(NEEDS_UPGRADE).into());
        }
        if queue.publishes && self.counts_everywhere() {
            self.count_for_transaction(client, &transaction, coordinator);
        }
        self.admit_write(client, &Write::Transaction(transaction))
    }

    pub(super) fn take_transaction(&mut self, client: ClientId) -> Option<Box<Queue>> {
        let queue = self.client(client).transaction.take()?;
        self.keep(client, queue.size_bytes(), 0);
        Some(queue)
    }

    /// `UNWATCH`. Returns the keys that were watched.
    pub(super) fn unwatch(&mut self, client: ClientId) -> Vec<u8> {
        let watched = mem::take(&mut self.client(client).watched);
        self.keep(client, watched.capacity(), 0);
        watched
    }

    /// A command of the client has timed out. If it is a `WATCH`, the next transaction must not be executed.
    pub(super) fn give_watch_up(&mut self, client: ClientId, number: u64) {
        let Some(known) = self.clients.get_mut(&client) else { return };
        let state = known.slot(number).map(|slot| &slot.state);
        if let Some(State::ReadToStart(Read::Watch(_)) | State::Reading(Read::Watch(_))) = state {
            self.buffered_bytes -= known.buffered_bytes();
            known.fail_watch();
            self.buffered_bytes += known.buffered_bytes();
        }
    }
}

/// Whether a command is executed at once, although the client has sent `MULTI`.
fn ends_transaction(command: &Command) -> bool {
    matches!(
        command,
        Command::Local(Local::Multi | Local::Exec | Local::Discard | Local::Quit | Local::Reset)
    )
}

/// Whether every node can execute the command as a part of a log entry.
fn is_for_transactions(command: &Command) -> bool {
    use Local::{Echo, Ping, Publish, Select, Unwatch};
    match command {
        Command::Write(_) | Command::Read(_) => true,
        Command::Local(local) => {
            matches!(local, Ping(_) | Echo(_) | Select(_) | Unwatch | Publish(_))
        }
        Command::Service(_) => false,
    }
}

/// Makes room for `length` more bytes. Doubling could waste a fifth of the memory for all clients.
fn reserve(bytes: &mut Vec<u8>, length: usize) {
    if bytes.capacity() - bytes.len() < length {
        bytes.reserve_exact(length.max(bytes.len() / 4));
    }
}

impl Queue {
    /// Number of commands.
    pub(super) fn len(&self) -> i64 {
        self.count as i64
    }

    /// Memory of the commands, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        self.commands.capacity()
    }
}

impl Client {
    /// The database in which the next command is executed.
    pub(super) fn next_database(&self) -> u8 {
        self.transaction.as_ref().and_then(|queue| queue.database).unwrap_or(self.database)
    }

    /// `WATCH`: remembers the mark of each key.
    pub(super) fn watch(&mut self, machine: &KvMachine, keys: &[Bytes]) -> Reply {
        for key in keys {
            if self.watched.len() > limits::VALUE_MAX_BYTES {
                self.fail_watch();
                return TOO_LONG;
            }
            self.add_watched(key, machine.watch_mark(self.database, key));
        }
        Reply::Ok
    }

    /// Replaces the watched keys by a mark that no key has, so that the next transaction is not executed.
    fn fail_watch(&mut self) {
        self.watched.clear();
        self.add_watched(b"", IMPOSSIBLE_MARK);
    }

    #[inline(never)]
    fn add_watched(&mut self, key: &[u8], mark: u64) {
        self.kept_bytes -= self.watched.capacity();
        reserve(&mut self.watched, Transaction::watched_length_of(key));
        Transaction::add_watched(&mut self.watched, self.database, key, mark);
        self.kept_bytes += self.watched.capacity();
    }
}
