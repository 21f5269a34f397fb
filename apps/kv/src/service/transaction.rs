//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`: the transaction that a client is preparing.

use alloc::vec::Vec;
use core::mem;

use base::{Instant, LogIndex, limits};
use bytes::Bytes;

use super::client::{Client, State};
use super::pubsub::{is_for_subscribers, only_subscriptions};
use super::{ClientId, KvService, SubmitError};
use crate::KvMachine;
use crate::command::{Command, Local, Read, Transaction, Write};
use crate::resp::Reply;

const QUEUED: Reply = Reply::Simple("QUEUED");
const NESTED: Reply = Reply::error("ERR MULTI calls can not be nested");
const EXEC_ALONE: Reply = Reply::error("ERR EXEC without MULTI");
const DISCARD_ALONE: Reply = Reply::error("ERR DISCARD without MULTI");
const ABORTED: Reply = Reply::error("EXECABORT Transaction discarded because of previous errors.");
const WATCH_INSIDE: Reply = Reply::error("ERR WATCH inside MULTI is not allowed");
const WATCHES_TOO_MANY: Reply = Reply::error("ERR a client can watch at most 1024 keys");
const TOO_LONG: Reply = Reply::error(
    "ERR a transaction has at most 1024 commands, and 1 MiB of data: divide it into several",
);
const NOT_ALLOWED: Reply = Reply::error("ERR the command is not allowed in a transaction");
const TOO_EARLY: Reply = Reply::error(
    "ERR transactions are possible when all members of the cluster run the new version",
);

/// The commands since `MULTI`.
#[derive(Debug, Default)]
pub struct Queue {
    commands: Vec<Vec<Bytes>>,
    /// Invariant: the encoded length of the commands, at most [`limits::KV_COMMAND_MAX_BYTES`].
    pub(super) bytes: usize,
    /// Whether a command was refused. `EXEC` then executes none.
    is_broken: bool,
}

impl KvService {
    /// Handles the words of a client's next command: executes it, adds it to the client's transaction, or
    /// answers with an error.
    ///
    /// # Errors
    /// As for [`submit`](Self::submit).
    pub fn handle_words(
        &mut self,
        client: ClientId,
        words: Vec<Bytes>,
        now: Instant,
    ) -> Result<(), SubmitError> {
        let known = self.clients.get(&client);
        let is_in_transaction = known.is_some_and(|client| client.transaction.is_some());
        let is_restricted = known.is_some_and(Client::is_restricted);
        match self.parse(&words) {
            Ok(command) if !is_in_transaction && !is_restricted => {
                self.submit(client, command, now)
            }
            Ok(command) if is_restricted && !is_for_subscribers(&command) => {
                self.answer_next(client, only_subscriptions(&words[0]), now)
            }
            Ok(command) if is_in_transaction && !ends_transaction(&command) => {
                let reply = self.add_to_transaction(client, words, &command);
                self.answer_next(client, reply, now)
            }
            Ok(command) => self.submit(client, command, now),
            Err(error) => {
                self.break_transaction(client);
                self.refuse(client, error.reply(), now)
            }
        }
    }

    fn break_transaction(&mut self, client: ClientId) {
        let known = self.clients.get_mut(&client);
        if let Some(queue) = known.and_then(|client| client.transaction.as_mut()) {
            queue.is_broken = true;
        }
    }

    fn add_to_transaction(
        &mut self,
        client: ClientId,
        words: Vec<Bytes>,
        command: &Command,
    ) -> Reply {
        let length = Transaction::length_of(&words);
        let known = self.clients.get_mut(&client);
        let Some(queue) = known.and_then(|client| client.transaction.as_mut()) else {
            return EXEC_ALONE;
        };
        let is_allowed = match command {
            Command::Write(_) | Command::Read(_) => true,
            Command::Local(local) => matches!(local, Local::Ping(_) | Local::Echo(_)),
            Command::Service(_) => false,
        };
        let fits = queue.commands.len() < limits::COMMAND_WORDS_MAX
            && queue.bytes + length <= limits::KV_COMMAND_MAX_BYTES;
        match (is_allowed, fits) {
            (true, true) => {
                queue.commands.push(words);
                queue.bytes += length;
                self.buffered_bytes += length;
                QUEUED
            }
            (false, _) => {
                queue.is_broken = true;
                NOT_ALLOWED
            }
            (true, false) => {
                queue.is_broken = true;
                TOO_LONG
            }
        }
    }

    /// `MULTI`.
    pub(super) fn begin_transaction(&mut self, client: ClientId) -> Reply {
        let Some(known) = self.clients.get_mut(&client) else { return Reply::Nil };
        if known.transaction.is_some() {
            return NESTED;
        }
        if self.machine.settings().version == 0 {
            return TOO_EARLY;
        }
        known.transaction = Some(Queue::default());
        Reply::Ok
    }

    /// `DISCARD`, and `RESET`.
    pub(super) fn discard_transaction(&mut self, client: ClientId) -> Reply {
        self.unwatch(client);
        match self.take_transaction(client) {
            Some(_) => Reply::Ok,
            None => DISCARD_ALONE,
        }
    }

    /// `EXEC`.
    pub(super) fn end_transaction(&mut self, client: ClientId) -> State {
        let Some(queue) = self.take_transaction(client) else {
            return State::Answered(EXEC_ALONE.into());
        };
        let watched = self.unwatch(client);
        if queue.is_broken {
            return State::Answered(ABORTED.into());
        }
        let transaction = Transaction { watched, commands: queue.commands };
        self.admit_write(client, &Write::Transaction(transaction))
    }

    fn take_transaction(&mut self, client: ClientId) -> Option<Queue> {
        let queue = self.clients.get_mut(&client)?.transaction.take()?;
        self.buffered_bytes -= queue.bytes;
        Some(queue)
    }

    /// `UNWATCH`. Returns the keys that were watched.
    pub(super) fn unwatch(&mut self, client: ClientId) -> Vec<(Bytes, LogIndex)> {
        let Some(known) = self.clients.get_mut(&client) else { return Vec::new() };
        self.buffered_bytes -= known.buffered_bytes();
        let watched = mem::take(&mut known.watched);
        self.buffered_bytes += known.buffered_bytes();
        watched
    }

    /// A command of the client has timed out. If it is a `WATCH`, the next transaction must not be executed.
    pub(super) fn give_watch_up(&mut self, client: ClientId, number: u64) {
        let Some(known) = self.clients.get_mut(&client) else { return };
        let state = known.slot(number).map(|slot| &slot.state);
        if let Some(State::ReadToStart(Read::Watch(_)) | State::Reading(Read::Watch(_))) = state {
            self.buffered_bytes -= known.buffered_bytes();
            known.watched.push((Bytes::new(), LogIndex(u64::MAX)));
            self.buffered_bytes += known.buffered_bytes();
        }
    }
}

/// Whether a command is executed at once, although the client has sent `MULTI`.
fn ends_transaction(command: &Command) -> bool {
    matches!(
        command,
        Command::Local(Local::Multi | Local::Exec | Local::Discard | Local::Quit | Local::Reset)
            | Command::Read(Read::Watch(_))
    )
}

impl Queue {
    /// Number of commands.
    pub(super) fn len(&self) -> i64 {
        self.commands.len() as i64
    }
}

impl Client {
    /// `WATCH`: remembers when each key was last modified.
    pub(super) fn watch(&mut self, machine: &KvMachine, keys: &[Bytes]) -> Reply {
        if self.transaction.is_some() {
            return WATCH_INSIDE;
        }
        if self.watched.len() + keys.len() > limits::COMMAND_WORDS_MAX {
            return WATCHES_TOO_MANY;
        }
        // Copied, so that they do not keep the whole command in memory.
        let watched =
            |key: &Bytes| (Bytes::copy_from_slice(key), LogIndex(machine.watch_mark(key)));
        self.watched.extend(keys.iter().map(watched));
        Reply::Ok
    }
}
