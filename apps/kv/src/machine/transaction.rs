//! Execution of transactions.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;

use super::KvMachine;
use super::answer::{Answer, Field};
use super::item::item_cells;
use super::keyspace::ENTRY_CELLS_MAX;
use crate::command::{Command, CommandError, Local, Transaction, Write};
use crate::resp::Reply;

const TOO_LARGE: Reply = Reply::error(
    "ERR the transaction changes too much data at once, about 1 MiB: divide it into several",
);
const NOT_ALLOWED: Reply = Reply::error("ERR the command is not allowed in a transaction");

/// The longest value that a key has during a transaction, and the number of writes to it.
struct Growth {
    longest: usize,
    writes: usize,
}

impl KvMachine {
    /// Executes all commands, unless a watched key has changed. The reply contains those of the commands.
    pub(super) fn execute_all(&mut self, transaction: &Transaction) -> Reply {
        if transaction.watched.iter().any(|(key, modified)| self.watch_mark(key) != modified.0) {
            return Reply::Nil;
        }
        let commands: Vec<_> =
            transaction.commands.iter().map(|words| Command::parse(words)).collect();
        if self.cells_for(&commands) > ENTRY_CELLS_MAX {
            return TOO_LARGE;
        }
        let mut left = limits::KV_REPLY_MAX_BYTES;
        let replies = commands.into_iter().map(|command| {
            let answer = match command {
                Ok(Command::Write(Write::Transaction(_))) => NOT_ALLOWED.into(),
                Ok(Command::Write(write)) => self.execute(&write),
                Ok(Command::Read(read)) => self.read(&read, self.clock_ms()),
                Ok(Command::Local(Local::Ping(None))) => Reply::Simple("PONG").into(),
                Ok(Command::Local(Local::Ping(Some(text)) | Local::Echo(text))) => {
                    Reply::Bulk(text).into()
                }
                Ok(Command::Local(_) | Command::Service(_)) => NOT_ALLOWED.into(),
                Err(error) => error.reply().into(),
            };
            self.resolve_within(answer, &mut left)
        });
        Reply::Array(replies.collect())
    }

    /// Turns an answer into a reply, if its keys and values have at most `left` bytes.
    fn resolve_within(&mut self, answer: Answer, left: &mut usize) -> Reply {
        let field = match &answer {
            Answer::List(list) => list.field,
            Answer::Reply(_) | Answer::Value(_) => Field::Value,
        };
        let bytes: usize = answer.items().map(|item| self.length_of(item, field)).sum();
        let Some(rest) = left.checked_sub(bytes + answer.size_bytes()) else {
            self.release(answer);
            return Reply::Error(Bytes::from(format!(
                "ERR the replies of a transaction have at most {} bytes: the command was executed, but its \
                 reply is missing",
                limits::KV_REPLY_MAX_BYTES
            )));
        };
        *left = rest;
        self.resolve(answer)
    }

    /// An upper bound for the cells that the transaction allocates. A snapshot or an unsent reply may need
    /// the present value of every key, so none of these can be freed; all later values of the same key can.
    fn cells_for(&self, commands: &[Result<Command, CommandError>]) -> usize {
        let mut keys = BTreeMap::new();
        for command in commands {
            if let Ok(Command::Write(write)) = command {
                write.lengths(|key, source, length| {
                    let present = |key| self.visible(key).map_or(0, |item| self.length(item));
                    let known = keys.get(source).map(|growth: &Growth| growth.longest);
                    let length = length(known.unwrap_or_else(|| present(source)));
                    let new = || Growth { longest: present(key), writes: 0 };
                    let growth = keys.entry(key.clone()).or_insert_with(new);
                    growth.longest = growth.longest.max(length);
                    growth.writes += 1;
                });
            }
        }
        let cells = |(key, growth): (&Bytes, &Growth)| item_cells(key.len(), growth.longest);
        // A value that is written again exists twice for a moment.
        let twice = keys.iter().filter(|(_, growth)| growth.writes > 1).map(cells).max();
        keys.iter().map(cells).sum::<usize>() + twice.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use base::LogIndex;

    use super::super::Settings;
    use super::super::tests::{Bench, bulk};
    use super::*;

    fn transaction(lines: &[&str]) -> Transaction {
        let words =
            |line: &&str| line.split(' ').map(|word| Bytes::from(word.to_string())).collect();
        Transaction { watched: vec![], commands: lines.iter().map(words).collect() }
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
        let watched =
            |bench: &Bench, key| (Bytes::from_static(key), LogIndex(bench.machine.watch_mark(key)));
        let keys = vec![watched(&bench, b"a"), watched(&bench, b"b")];
        let changes = Transaction { watched: keys, ..transaction(&["INCR a"]) };
        bench.at(1, "SET c 1");
        assert_eq!(execute(&mut bench, changes.clone()), Reply::Array(vec![Reply::Integer(2)]));
        assert_eq!(execute(&mut bench, changes), Reply::Nil, "it has changed the key itself");
        for change in ["SET b 1", "DEL a", "EXPIRE a 9", "FLUSHALL", "MSET a 2 c 3"] {
            let mut bench = new_bench();
            bench.at(1, "SET a 1");
            let keys = vec![watched(&bench, b"a"), watched(&bench, b"b")];
            bench.at(1, change);
            let changes = Transaction { watched: keys, ..transaction(&["SET d 1"]) };
            assert_eq!(execute(&mut bench, changes), Reply::Nil, "{change}");
            assert_eq!(bench.at(1, "EXISTS d"), Reply::Integer(0));
        }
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
        let many = vec!["INCR n"; limits::COMMAND_WORDS_MAX];
        let Reply::Array(replies) = execute(&mut bench, transaction(&many)) else { panic!() };
        assert_eq!(replies.last(), Some(&Reply::Integer(many.len() as i64)));
    }
}
