//! Execution of scripts. Every node runs them, so nothing that a script sees, and no limit that ends it, may
//! depend on the node.

use alloc::vec::Vec;
use core::mem;

use acl::{Denied, Grant};
use base::limits;
use bytes::Bytes;
use lua::{Edition, Engine, Exceeded, Host};

use super::answer::Answer;
use super::script_cache::CACHE_MAX_BYTES;
use super::transaction::REPLY_TOO_LONG;
use super::{APPLICATIONS_VERSION, KvMachine, OUT_OF_MEMORY};
use crate::collections::{Usage, order};
use crate::command::{Call, Command, Local, Read, Transaction, Write, find};
use crate::resp::Reply;

const _: () = assert!(crate::command::SCRIPT_MAX_BYTES == Edition::Second.source().bytes);

/// The heap that scripts need: for the engine, and for the cache with a copy in a snapshot or in a restore.
/// Their commands and replies take what those of any transaction may take: see [`Run::room_bytes`].
const HEAP_BYTES: usize = Edition::Second.memory().bytes + 2 * CACHE_MAX_BYTES + 64 * 1024;
const _: () = assert!(
    HEAP_BYTES + limits::KV_CLIENT_MEMORY_KEPT_BYTES <= crate::service::ClientMemory::MIN.buffers,
    "scripts fit the smallest node"
);

// What commands cost. These numbers decide which entries take effect, so a change needs a cluster version.
/// The steps for each word of a command, which may be a key to look up.
const WORD_STEPS: usize = 80;
/// The steps for each write, from the second edition on.
const WRITE_STEPS: usize = 150;
/// Words may stay on the heap as events and messages, so they cost more than values.
const WORD_BYTES_PER_STEP: usize = 2;
/// So many bytes of a value are copied in a step.
const COPIED_BYTES_PER_STEP: usize = 8;
/// So many bytes of a value are skipped in a step, by following its cells.
const SKIPPED_BYTES_PER_STEP: usize = 32;
/// A collection is charged as if it had an element in every so many bytes.
const BYTES_PER_ELEMENT: usize = 32;
/// The steps for each element of a hash or a sorted set.
const ELEMENT_STEPS: usize = 8;
/// The steps for each element of a list, which has one part and is never compared.
const LIST_ELEMENT_STEPS: usize = 3;
/// The steps for each byte that `HSCAN` and `ZSCAN` may compare with their pattern.
const SCANNED_BYTE_STEPS: usize = 4;
/// The steps for each key that `KEYS` visits.
const LISTED_STEPS: usize = 24;
/// The steps for each `KEYS`, which may compare so many bytes with its pattern.
const PATTERN_STEPS: usize = 100_000;
/// `SCRIPT LOAD` may take so many steps for each started [`LOAD_PART_BYTES`] of its script.
const LOAD_PART_STEPS: usize = 250_000;
const LOAD_PART_BYTES: usize = 16 * 1024;

const NO_SCRIPT: Reply = Reply::error("NOSCRIPT No matching script. Please use EVAL.");
const UNKNOWN: Reply = Reply::error("ERR Unknown Redis command called from script");
const ARITY: Reply = Reply::error("ERR Wrong number of args calling Redis command from script");
const NOT_ALLOWED: Reply = Reply::error("ERR This Redis command is not allowed from script");
const READ_ONLY: Reply = Reply::error("ERR Write commands are not allowed from read-only scripts.");
const TOO_LARGE: Exceeded = Exceeded(
    "ERR the script writes more than 5 MiB, or more than the store has room for; nothing was changed",
);
const OVER_ONE_MIB: Exceeded =
    Exceeded("ERR the script writes more than about 1 MiB; nothing was changed");
const FULL: Exceeded = Exceeded("OOM");
const IRREVERSIBLE: Exceeded = Exceeded(
    "ERR a transaction with a script cannot have FLUSHALL, CONFIG SET or SCRIPT FLUSH; nothing was changed",
);

impl KvMachine {
    /// The memory that scripts need on the heap, in bytes; 0 until they are used.
    #[inline(always)]
    pub fn script_bytes(&self) -> usize {
        if self.engine.is_none() && self.scripts.all().is_empty() { 0 } else { HEAP_BYTES }
    }

    fn edition(&self) -> Edition {
        if self.settings.version >= APPLICATIONS_VERSION { Edition::Second } else { Edition::First }
    }

    /// The engine of the current edition. The caller puts it back.
    fn take_engine(&mut self) -> Engine {
        let edition = self.edition();
        let engine = self.engine.take().filter(|engine| engine.edition() == edition);
        engine.unwrap_or(Engine::new(edition))
    }

    #[inline(never)]
    pub(super) fn load_script(&mut self, source: &[u8]) -> Reply {
        self.work += source.len() * (LOAD_PART_STEPS / LOAD_PART_BYTES);
        let mut engine = self.take_engine();
        let result = engine.check(source, load_steps(source) as u32);
        self.engine = Some(engine);
        if let Err(error) = result {
            return error;
        }
        let digest = lua::digest(source);
        let mut name = [0; 40];
        self.scripts.insert(digest, source, true);
        hex::encode_to_slice(digest, &mut name).expect("a byte has two digits");
        Reply::Bulk(Bytes::copy_from_slice(&name))
    }

    /// Executes the scripts of an entry. If they exceed a limit, no key changes and nothing is published.
    #[inline(never)]
    pub(super) fn within_limits(
        &mut self,
        grant: Grant,
        execute: &mut dyn FnMut(&mut Run<'_>) -> Result<Reply, Exceeded>,
    ) -> Reply {
        let events = self.events.clone();
        self.keyspace.begin_undo();
        let edition = self.edition();
        let mut run = Run {
            machine: self,
            grant,
            edition,
            steps: edition.steps_max(),
            room_bytes: limits::KV_REPLY_MAX_BYTES,
            is_read_only: false,
        };
        let result = execute(&mut run);
        let left = if result.is_ok() { run.steps } else { 0 };
        self.script_steps = (edition.steps_max() - left) as usize;
        self.work += self.script_steps;
        match result {
            Ok(reply) => {
                self.keyspace.end_undo();
                reply
            }
            Err(limit) => {
                if self.has_bug(crate::Mutant::ScriptsAreNotRolledBack) {
                    self.keyspace.end_undo();
                }
                self.keyspace.roll_back();
                self.events = events;
                if limit == FULL { OUT_OF_MEMORY } else { Reply::error(limit.0) }
            }
        }
    }

    /// The steps of a command, beside those for its words and for the values that it writes.
    fn steps_of(&self, command: &Command) -> usize {
        let length = |key: &Bytes| self.length_with(key, 0);
        match command {
            // They count their steps themselves.
            Command::Write(Write::Collection(_)) | Command::Read(Read::Collection(_))
                if self.has_trees() =>
            {
                0
            }
            Command::Write(Write::Collection(call)) | Command::Read(Read::Collection(call)) => {
                let bytes = length(call.key());
                let each =
                    if call.spec.group == "list" { LIST_ELEMENT_STEPS } else { ELEMENT_STEPS };
                let matching =
                    if call.name().ends_with("scan") { SCANNED_BYTE_STEPS * bytes } else { 0 };
                let elements = (bytes / BYTES_PER_ELEMENT).min(keyspace::VALUE_ELEMENTS_MAX);
                bytes / COPIED_BYTES_PER_STEP + elements * each + matching
            }
            Command::Read(Read::GetRange(key, _) | Read::GetBit(key, _)) => {
                length(key) / SKIPPED_BYTES_PER_STEP
            }
            Command::Read(Read::BitCount(key, _)) => length(key),
            Command::Read(Read::BitPos(sought)) => length(&sought.key),
            Command::Read(Read::Lcs(lcs)) => {
                (length(&lcs.keys[0]) + 1) * (length(&lcs.keys[1]) + 1)
            }
            Command::Read(Read::Keys(_)) => self.len() * LISTED_STEPS + PATTERN_STEPS,
            Command::Write(Write::LoadScript(source)) if self.edition() != Edition::First => {
                load_steps(source)
            }
            _ => 0,
        }
    }

    /// `KEYS` in byte order. The order of the table differs between nodes.
    fn sorted_keys(&mut self, pattern: &[u8], mut bytes_max: usize) -> Reply {
        let answer = self.keys(pattern, (self.len() * LISTED_STEPS + PATTERN_STEPS) as u64);
        let mut reply = self.resolve_within(answer, &mut bytes_max);
        if let Reply::Array(keys) = &mut reply {
            let key = |at: usize| if let Reply::Bulk(key) = &keys[at] { &key[..] } else { &[] };
            let places = order(keys.len(), &|one, other| key(one).cmp(key(other)));
            *keys = places.iter().map(|at| mem::replace(&mut keys[*at], Reply::Nil)).collect();
        }
        reply
    }
}

/// The execution of one entry.
pub(super) struct Run<'a> {
    machine: &'a mut KvMachine,
    grant: Grant,
    edition: Edition,
    /// The steps that are left. While a script runs, its latest steps are not subtracted yet.
    steps: u32,
    /// The heap that is left for the replies of a transaction. From the second edition on, the command that a
    /// script calls and its reply must fit too, and so must the words that stay as events and messages.
    room_bytes: usize,
    is_read_only: bool,
}

impl Run<'_> {
    pub(super) fn eval(&mut self, call: &Call) -> Result<Reply, Exceeded> {
        let is_cached = call.name().starts_with("evalsha");
        let given = &call.words[1];
        let source = if is_cached { self.machine.scripts.get(given) } else { Some(given) };
        let Some(source) = source.cloned() else { return Ok(NO_SCRIPT) };
        let (keys, arguments) = call.inputs().unwrap_or_default();
        self.is_read_only = call.name().ends_with("_ro") || lua::is_read_only(&source);
        // The scripts of a transaction get different random numbers: the low bits are the steps left.
        let step_bits = if self.edition == Edition::First { 20 } else { 24 };
        let seed = self.machine.applied.0 << step_bits ^ u64::from(self.steps);
        let mut steps = self.steps;
        let mut engine = self.machine.take_engine();
        let database = self.machine.keyspace.selected();
        let result = engine.run(&source, keys, arguments, seed, &mut steps, self);
        self.machine.keyspace.select(database);
        self.machine.engine = Some(engine);
        self.steps = steps;
        let reply = result?;
        let is_malformed =
            matches!(&reply, Reply::Error(text) if text.starts_with(b"ERR Error compiling"));
        if !is_cached && !is_malformed {
            self.machine.scripts.insert(lua::digest(&source), &source, false);
        }
        Ok(reply)
    }

    /// Executes a transaction. What its other commands need depends on its scripts, so they count too.
    pub(super) fn execute_all(&mut self, transaction: &Transaction) -> Result<Reply, Exceeded> {
        let mut replies = Vec::new();
        for words in transaction.words() {
            self.charge_words(&words)?;
            let answer = match self.machine.parse(&words) {
                Ok(Command::Write(Write::Eval(call))) => self.eval(&call)?.into(),
                Ok(Command::Write(
                    Write::Flush | Write::FlushAll | Write::Notify(_) | Write::FlushScripts,
                )) => {
                    return Err(IRREVERSIBLE);
                }
                Ok(command) => {
                    self.admit(&command)?;
                    self.execute_part(command, Some(replies.len()))?
                }
                Err(error) => error.reply().into(),
            };
            replies.push(self.machine.resolve_within(answer, &mut self.room_bytes));
        }
        Ok(Reply::Array(replies))
    }

    /// Executes a command, and charges the steps that it has taken in collections.
    fn execute_part(
        &mut self,
        command: Command,
        position: Option<usize>,
    ) -> Result<Answer, Exceeded> {
        let own_steps = |usage: Usage| usage.steps - usage.conversion_steps;
        let before = own_steps(self.machine.usage);
        self.machine.usage.steps_max = Some(before + self.steps as usize);
        let answer = self.machine.execute_part(self.grant, command, position);
        self.machine.usage.steps_max = None;
        let taken =
            if self.machine.has_trees() { own_steps(self.machine.usage) - before } else { 0 };
        match self.charge(taken) {
            Ok(()) => Ok(answer),
            Err(exceeded) => {
                self.machine.release(answer);
                Err(exceeded)
            }
        }
    }

    fn charge(&mut self, steps: usize) -> Result<(), Exceeded> {
        self.steps = (self.steps as usize).checked_sub(steps).ok_or(Exceeded::STEPS)? as u32;
        Ok(())
    }

    fn charge_words(&mut self, words: &[Bytes]) -> Result<(), Exceeded> {
        self.charge(words.iter().map(|word| WORD_STEPS + word.len() / WORD_BYTES_PER_STEP).sum())
    }

    /// Checks that there are steps and cells for a command. No cell is freed while writes can be undone.
    fn admit(&mut self, command: &Command) -> Result<(), Exceeded> {
        let machine = &*self.machine;
        let mut steps = machine.steps_of(command);
        let mut cells = machine.keyspace.undo_cells() + machine.usage.cells;
        if let Command::Write(write) = command {
            if self.edition != Edition::First {
                steps += WRITE_STEPS;
            }
            write.lengths(machine.has_trees(), |key, source, length| {
                let bytes = length(machine.length_with(source, 0));
                steps += bytes / COPIED_BYTES_PER_STEP;
                cells += machine.keyspace.item_cells(key.len(), bytes);
            });
        }
        if cells > machine.keyspace.entry_cells_max() {
            return Err(if self.edition == Edition::First { OVER_ONE_MIB } else { TOO_LARGE });
        }
        self.charge(steps)
    }

    /// The command of a script, if it may call it.
    fn parse(&self, words: &[Bytes]) -> Result<Command, Reply> {
        let has_trees = self.machine.has_trees();
        let spec = words.first().and_then(|name| find(name, &[]));
        let spec = spec.filter(|spec| has_trees || !spec.is_recent()).ok_or(UNKNOWN)?;
        if !spec.accepts(words.len()) {
            return Err(ARITY);
        }
        let command = if has_trees {
            Command::parse_as(Some(spec), words)
        } else {
            self.machine.parse(words)
        };
        let command = command.map_err(|error| error.reply())?;
        if !is_for_scripts(&command) {
            return Err(NOT_ALLOWED);
        }
        let caller = self.machine.policy.caller(self.grant.login).ok_or(super::REVOKED)?;
        caller.check(&command.permission(spec)).map_err(denial)?;
        let database = self.machine.keyspace.selected();
        if !caller.has(|rights| command.check_in(database, rights, true).is_ok()) {
            let is_message = matches!(command, Command::Local(Local::Publish(_)));
            return Err(denial(if is_message { Denied::Channel } else { Denied::Key }));
        }
        if has_effect(&command) && self.is_read_only { Err(READ_ONLY) } else { Ok(command) }
    }

    /// Sets memory aside for the words of a command. Returns the longest reply that fits beside them.
    fn make_room(&mut self, command: &Command, words: &[Bytes]) -> Result<usize, Exceeded> {
        let memory_bytes = self.edition.memory().bytes;
        if self.edition == Edition::First {
            return Ok(memory_bytes);
        }
        let bytes: usize = words.iter().map(|word| limits::KV_WORD_BYTES + word.len()).sum();
        let left = self.room_bytes.checked_sub(bytes).ok_or(Exceeded::ROOM)?;
        if has_effect(command) {
            self.room_bytes = left;
        }
        Ok(left.min(memory_bytes))
    }

    fn execute(&mut self, command: Command, words: &[Bytes]) -> Result<Reply, Exceeded> {
        self.admit(&command)?;
        let bytes_max = self.make_room(&command, words)?;
        let reply = if let Command::Read(Read::Keys(pattern)) = &command {
            self.machine.sorted_keys(pattern, bytes_max)
        } else {
            let answer = self.execute_part(command, None)?;
            self.machine.resolve_within(answer, &mut { bytes_max })
        };
        let memory = self.edition.memory();
        match reply {
            reply if reply == OUT_OF_MEMORY => Err(FULL),
            reply if reply == REPLY_TOO_LONG => {
                Err(if bytes_max < memory.bytes { Exceeded::ROOM } else { memory.exceeded })
            }
            reply => self.charge(data_bytes(&reply) / COPIED_BYTES_PER_STEP).map(|()| reply),
        }
    }
}

impl Host for Run<'_> {
    fn call(&mut self, words: &[Bytes], steps_left: u32) -> Result<(Reply, u32), Exceeded> {
        // In the first edition, a command may start although the script has used up the steps for it.
        if self.edition != Edition::First {
            self.steps = steps_left;
        }
        let before = self.steps;
        self.charge_words(words)?;
        let reply = self.parse(words).map_or_else(Ok, |command| self.execute(command, words))?;
        Ok((reply, before - self.steps))
    }

    fn room_bytes(&self) -> usize {
        if self.edition == Edition::First { usize::MAX } else { self.room_bytes }
    }
}

/// The most steps that `SCRIPT LOAD` may take.
fn load_steps(source: &[u8]) -> usize {
    load_parts(source) * LOAD_PART_STEPS
}

/// How often `SCRIPT LOAD` may take [`LOAD_PART_STEPS`].
pub(super) fn load_parts(source: &[u8]) -> usize {
    source.len().div_ceil(LOAD_PART_BYTES).max(1)
}

fn has_effect(command: &Command) -> bool {
    matches!(command, Command::Write(_) | Command::Local(Local::Publish(_)))
}

/// Whether a command has the same result on all nodes, and can be undone.
fn is_for_scripts(command: &Command) -> bool {
    match command {
        Command::Write(write) => !matches!(
            write,
            Write::Flush
                | Write::FlushAll
                | Write::Notify(_)
                | Write::Eval(_)
                | Write::LoadScript(_)
                | Write::FlushScripts
        ),
        Command::Read(read) => {
            !matches!(read, Read::Scan(_) | Read::RandomKey | Read::Watch(_) | Read::HasScripts(_))
        }
        Command::Local(local) => {
            matches!(local, Local::Ping(_) | Local::Echo(_) | Local::Select(_) | Local::Publish(_))
        }
        Command::Service(_) => false,
    }
}

fn denial(denied: Denied) -> Reply {
    Reply::Error(alloc::format!("NOPERM {denied}").into())
}

fn data_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Bulk(data) => data.len(),
        Reply::Array(parts) | Reply::Map(parts) | Reply::Set(parts) | Reply::Pairs(parts) => {
            parts.iter().map(data_bytes).sum()
        }
        _ => 0,
    }
}
