//! Execution of transactions.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use acl::Grant;
use base::limits;
use bytes::Bytes;
use keyspace::ENTRY_CELLS_MAX;

use super::answer::Answer;
use super::scripts::load_parts;
use super::{KvMachine, Publication};
use crate::command::{
    BitPos, Command, CommandError, Local, Read, Transaction, Write, refuse_long_script,
};
use crate::resp::Reply;

pub(super) const TOO_LARGE: Reply =
    Reply::error("ERR too much data is changed at once, about 1 MiB: divide it into several parts");
const TOO_COSTLY: Reply =
    Reply::error("ERR the transaction is too much work at once: divide it into several");
pub(super) const REPLY_TOO_LONG: Reply = Reply::error(
    "ERR the replies of a transaction have at most 2 MiB: the command was executed, but its reply is missing",
);
pub(super) const NOT_ALLOWED: Reply =
    Reply::error("ERR the command is not allowed in a transaction");
/// Copying or counting this many bytes takes about as long as looking a key up.
const BYTES_PER_LOOKUP: usize = 512;
/// Searching this many bytes of a collection takes about as long as looking a key up.
const COLLECTION_BYTES_PER_LOOKUP: usize = 256;
/// Compiling a script may take all the steps for each of its [parts](load_parts).
const LOAD_COST: usize = limits::KV_TRANSACTION_COST_MAX / 10;
/// An entry may only set one table aside, so two flushes must cost too much.
const FLUSH_COST: usize = limits::KV_TRANSACTION_COST_MAX / 2 + 1;

/// The longest value that a key has during a transaction, and the cells for it.
#[derive(Clone, Copy, Default)]
pub(super) struct Growth {
    longest: u32,
    cells: u32,
}

pub(super) type Growths = BTreeMap<Bytes, Growth>;

/// Upper bounds for what a transaction needs. A snapshot or an unsent reply may need the present value of
/// every key, so none of these can be freed; all later values of the same key can, unless they are flushed.
#[derive(Default)]
struct Needs {
    keys: Growths,
    cells: usize,
    /// The cells of the largest value that is written again, which exists twice for a moment.
    cells_twice: usize,
    /// The work, in lookups of a key.
    cost: usize,
    count: usize,
    /// What a script needs only shows when it runs.
    has_script: bool,
    has_flush: bool,
}

/// The key of a [`Growth`]. Where there are databases, it begins with the selected one.
fn place_of(machine: &KvMachine, key: &Bytes) -> Bytes {
    match machine.has_trees() {
        true => [&[machine.keyspace.selected()], &key[..]].concat().into(),
        false => key.clone(),
    }
}

impl Needs {
    #[inline(never)]
    fn longest(&self, machine: &KvMachine, key: &Bytes) -> usize {
        let known = self.keys.get(&place_of(machine, key)).map(|growth| growth.longest as usize);
        known.unwrap_or_else(|| machine.length_with(key, 0))
    }

    #[inline(never)]
    fn add_write(&mut self, machine: &KvMachine, key: &Bytes, length: usize) {
        let longest = length.max(self.longest(machine, key));
        let cells = machine.keyspace.item_cells(key.len(), longest);
        let growth = Growth { longest: longest as u32, cells: cells as u32 };
        self.cells += cells;
        self.cost += 1 + length / BYTES_PER_LOOKUP;
        if let Some(before) = self.keys.insert(place_of(machine, key), growth) {
            self.cells -= before.cells as usize;
            self.cells_twice = self.cells_twice.max(cells);
        }
    }

    /// Adds a command, and follows its change of the database.
    fn add(&mut self, machine: &mut KvMachine, command: &Command) {
        if let Command::Write(Write::Collection(call)) | Command::Read(Read::Collection(call)) =
            command
        {
            self.cost += self.longest(machine, call.key()) / COLLECTION_BYTES_PER_LOOKUP;
        }
        match command {
            Command::Write(Write::Flush | Write::FlushAll) => {
                self.keys = Growths::new();
                self.cost += FLUSH_COST;
                self.has_flush = true;
            }
            Command::Write(Write::Eval(_)) => self.has_script = true,
            Command::Write(Write::LoadScript(source)) => {
                self.cost += LOAD_COST * load_parts(source)
            }
            Command::Write(Write::TransferTo { from, to, database, .. }) => {
                let length = self.longest(machine, from);
                machine.within(*database, |machine| self.add_write(machine, to, length));
            }
            Command::Write(write) => write.lengths(machine.has_trees(), |key, source, length| {
                self.add_write(machine, key, length(self.longest(machine, source)));
            }),
            Command::Read(Read::BitCount(key, _) | Read::BitPos(BitPos { key, .. })) => {
                self.cost += self.longest(machine, key) / BYTES_PER_LOOKUP;
            }
            Command::Read(read) => self.cost += read.cost(),
            Command::Local(Local::Select(database)) => machine.keyspace.select(*database),
            Command::Local(_) | Command::Service(_) => {}
        }
    }
}

impl KvMachine {
    /// Executes all commands, unless a watched key has changed. The reply contains those of the commands.
    pub(super) fn execute_all(&mut self, grant: Grant, transaction: &Transaction) -> Reply {
        let has_changed = |(database, key, mark)| self.watch_mark(database, key) != mark;
        if transaction.watched().any(has_changed) {
            return Reply::NilArray;
        }
        let needs = self.within(self.keyspace.selected(), |machine| machine.admit(transaction));
        let Needs { count, has_script, has_flush, .. } = match needs {
            Ok(needs) => needs,
            Err(refusal) => return refusal,
        };
        if has_script {
            return self.within_limits(grant, &mut |run| run.execute_all(transaction));
        }
        if has_flush && self.has_trees() {
            // The flush has to know what this entry has written before it, and ends the recording.
            self.keyspace.begin_undo();
        }
        let mut replies = Vec::with_capacity(count);
        let mut left = limits::KV_REPLY_MAX_BYTES;
        for words in transaction.words() {
            let answer = match self.parse(&words) {
                Ok(command) => self.execute_part(grant, command, Some(replies.len())),
                Err(error) => error.reply().into(),
            };
            replies.push(self.resolve_within(answer, &mut left));
        }
        self.keyspace.end_undo();
        Reply::Array(replies)
    }

    /// Parses a command of a transaction or a script, as all members do.
    pub(super) fn parse(&self, words: &[Bytes]) -> Result<Command, CommandError> {
        if self.has_trees() {
            return Command::parse(words);
        }
        refuse_long_script(words)?;
        Command::parse(words)?.before_databases()
    }

    /// Runs a function with keys referring to a database.
    #[inline]
    pub(crate) fn within<T>(&mut self, database: u8, run: impl FnOnce(&mut KvMachine) -> T) -> T {
        let before = self.keyspace.selected();
        self.keyspace.select(database);
        let result = run(self);
        self.keyspace.select(before);
        result
    }

    /// Executes the command at a position of a transaction, or one of a script.
    pub(super) fn execute_part(
        &mut self,
        grant: Grant,
        command: Command,
        position: Option<usize>,
    ) -> Answer {
        match command {
            Command::Write(write) => self.execute(grant, &write),
            Command::Read(Read::Collection(call)) => self.execute_call(&call, false),
            Command::Read(read) => self.read(&read, self.clock_ms()),
            Command::Local(local) => self.execute_local(local, position).into(),
            Command::Service(_) => NOT_ALLOWED.into(),
        }
    }

    fn execute_local(&mut self, local: Local, position: Option<usize>) -> Reply {
        match local {
            Local::Ping(None) => Reply::Simple("PONG"),
            Local::Ping(Some(text)) | Local::Echo(text) => Reply::Bulk(text),
            Local::Select(database) => {
                self.keyspace.select(database);
                Reply::Ok
            }
            Local::Unwatch => Reply::Ok,
            Local::Publish(message) => {
                if let Some(events) = &mut self.events {
                    events.messages.push(Publication { position, message });
                }
                // The service knows the subscribers, and corrects this.
                Reply::Integer(0)
            }
            _ => NOT_ALLOWED,
        }
    }

    /// Turns an answer into a reply, if its keys and values have at most `left` bytes.
    pub(super) fn resolve_within(&mut self, answer: Answer, left: &mut usize) -> Reply {
        let bytes = self.referenced_bytes(&answer);
        let Some(rest) = left.checked_sub(bytes + answer.size_bytes()) else {
            self.release(answer);
            return REPLY_TOO_LONG;
        };
        *left = rest;
        self.resolve(answer)
    }

    /// Checks that the transaction fits the memory and time of one entry.
    fn admit(&mut self, transaction: &Transaction) -> Result<Needs, Reply> {
        let mut needs = Needs::default();
        for words in transaction.words() {
            needs.count += 1;
            if let Ok(command) = self.parse(&words) {
                needs.add(self, &command);
            }
            if needs.cells + needs.cells_twice > ENTRY_CELLS_MAX {
                return Err(TOO_LARGE);
            }
        }
        if needs.cost > limits::KV_TRANSACTION_COST_MAX { Err(TOO_COSTLY) } else { Ok(needs) }
    }
}

#[cfg(test)]
mod tests {
    use base::LogIndex;

    use super::super::Settings;
    use super::super::tests::{Bench, bulk};
    use super::*;

    fn transaction(lines: &[&str]) -> Transaction {
        let mut commands = Vec::new();
        for line in lines {
            let words: Vec<_> = line.split(' ').map(|word| Bytes::from(word.to_string())).collect();
            Transaction::add_command(&mut commands, &words);
        }
        Transaction { watched: Bytes::new(), commands: commands.into() }
    }

    fn watch_a_and_b(bench: &Bench) -> Bytes {
        let mut watched = Vec::new();
        for key in [b"a", b"b"] {
            Transaction::add_watched(&mut watched, 0, key, bench.machine.watch_mark(0, key));
        }
        watched.into()
    }

    /// A state machine of a cluster whose members all know transactions.
    fn new_bench() -> Bench {
        let mut bench = Bench::new();
        let settings = Settings { version: 1, store_bytes: 16 << 20 };
        bench.machine.apply_settings(LogIndex(1), settings);
        bench
    }

    fn execute(bench: &mut Bench, transaction: Transaction) -> Reply {
        bench.write_at(1, &Write::Transaction(transaction))
    }

    #[test]
    fn all_commands_are_executed_in_order() {
        let mut bench = new_bench();
        let lines = ["SET a 1", "INCR a", "GET a", "GET b", "INCR c x", "MGET a b", "PING", "QUIT"];
        let Reply::Array(replies) = execute(&mut bench, transaction(&lines)) else { panic!() };
        let list = Reply::Array(vec![bulk("2"), Reply::Nil]);
        assert_eq!(
            replies[..4],
            [Reply::Ok, Reply::Integer(2), bulk("2"), Reply::Nil],
            "each command sees the ones before it"
        );
        assert!(matches!(&replies[4], Reply::Error(text) if text.starts_with(b"ERR wrong number")));
        assert_eq!(replies[5..], [list, Reply::Simple("PONG"), NOT_ALLOWED]);
        assert_eq!(execute(&mut bench, Transaction::default()), Reply::Array(vec![]));
    }

    #[test]
    fn a_watched_key_must_not_have_changed() {
        let mut bench = new_bench();
        bench.at(1, "SET a 1");
        let keys = watch_a_and_b(&bench);
        let changes = Transaction { watched: keys, ..transaction(&["INCR a"]) };
        bench.at(1, "SET c 1");
        assert_eq!(execute(&mut bench, changes.clone()), Reply::Array(vec![Reply::Integer(2)]));
        assert_eq!(execute(&mut bench, changes), Reply::NilArray, "it has changed the key itself");
        for change in ["SET b 1", "DEL a", "EXPIRE a 9", "FLUSHALL", "MSET a 2 c 3"] {
            let mut bench = new_bench();
            bench.at(1, "SET a 1");
            let keys = watch_a_and_b(&bench);
            bench.at(1, change);
            let changes = Transaction { watched: keys, ..transaction(&["SET d 1"]) };
            assert_eq!(execute(&mut bench, changes), Reply::NilArray, "{change}");
            assert_eq!(bench.at(1, "EXISTS d"), Reply::Integer(0));
        }
    }

    #[test]
    fn a_key_that_came_and_went_has_changed() {
        for removal in ["DEL b", "GETDEL b", "RENAME b c", "FLUSHALL", "PEXPIRE b 1"] {
            let mut bench = new_bench();
            let changes = Transaction { watched: watch_a_and_b(&bench), ..transaction(&["PING"]) };
            bench.at(1, "SET b 1");
            bench.at(1, removal);
            assert_eq!(
                bench.write_at(9, &Write::Transaction(changes)),
                Reply::NilArray,
                "{removal}"
            );
        }
    }

    /// Flushed values are only freed after the entry, so these would exhaust the cells of every node.
    #[test]
    fn flushed_values_count() {
        let lines = ["SETRANGE a 400000 x", "FLUSHALL"].repeat(100);
        assert_eq!(execute(&mut new_bench(), transaction(&lines)), TOO_LARGE);
    }

    #[test]
    fn work_is_limited() {
        for line in ["SETRANGE a 400000 x", "LCS a b", "FLUSHALL"] {
            assert_eq!(execute(&mut new_bench(), transaction(&[line; 1_000])), TOO_COSTLY);
        }
    }

    #[test]
    fn a_truncated_transaction_is_malformed() {
        let whole = transaction(&["SET a 1", "SET b 1"]);
        let cut =
            Transaction { commands: whole.commands.slice(..whole.commands.len() - 1), ..whole };
        let mut bytes = Vec::new();
        Write::Transaction(cut).encode(&mut bytes);
        assert!(Write::decode(&bytes.into()).is_err());
    }

    #[test]
    fn replies_and_changes_are_limited() {
        let mut bench = new_bench();
        let value = "v".repeat(limits::VALUE_MAX_BYTES);
        bench.at(1, &format!("SET a {value}"));
        let Reply::Array(replies) = execute(&mut bench, transaction(&["GET a"; 4])) else {
            panic!()
        };
        let fit = replies.iter().filter(|reply| matches!(reply, Reply::Bulk(_))).count();
        assert_eq!(fit, limits::KV_REPLY_MAX_BYTES / limits::VALUE_MAX_BYTES - 1);
        bench.at(1, &format!("SET b {value}"));
        for lines in [&["PERSIST a", "PERSIST b"][..], &["APPEND a x", "APPEND a x"]] {
            assert_eq!(execute(&mut bench, transaction(lines)), TOO_LARGE, "{lines:?}");
        }
        let many = vec!["INCR n"; 20_000];
        let Reply::Array(replies) = execute(&mut bench, transaction(&many)) else { panic!() };
        assert_eq!(replies.last(), Some(&Reply::Integer(many.len() as i64)));
    }
}
