//! The replicated state machine: the same entries in the same order produce the same state on every node.
//!
//! **Time.** Every entry contains the leader's time. The maximum of all entries so far is the time of the
//! cluster's clock. A key is visible until that clock reaches its deadline. Expiration therefore depends only
//! on the log, never on the clock of a node.
//!
//! **Exactly once.** The log may contain a write several times. [`Sessions`] decide whether a committed write
//! is executed. Other state machines on the same log share them ([`KvMachine::apply_named`]).
//!
//! **Memory.** All data is stored in cells that are reserved at the start. The cluster agrees on a limit for
//! the data ([`Settings`]), so that every node rejects the same writes. An entry may only be applied while
//! [`KvMachine::can_apply`] returns true. There is always enough memory for one more entry, but some of it
//! may have to be freed first. Memory that the data may not use can be lent to others
//! ([`KvMachine::lend_memory`]).
//!
//! **Snapshots.** The state can be written to a snapshot while entries are applied
//! ([`KvMachine::begin_snapshot`]), and restored from one ([`KvMachine::begin_restore`]).

mod answer;
mod bits;
mod capacity;
mod deleting;
mod edit;
mod events;
mod expiry;
mod export;
mod history;
mod key_search;
mod kinds;
mod lcs;
mod lending;
mod ordered;
mod outcome;
mod pacing;
mod read;
mod restore;
mod restoring;
mod script_cache;
mod scripts;
mod snapshot;
mod transaction;
mod usage;
mod waiters;
mod write;

use alloc::collections::{TryReserveError, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::Policy;
use base::{LogIndex, NodeId, limits};
use bytes::Bytes;
pub use keyspace::CELL_BYTES;
use keyspace::{CONTENT_BYTES, ENTRY_CELLS_MAX, Keyspace};
pub use sessions::{Draft, Entry, Order, PREFIX_BYTES, Request, RequestId, Settings, Stamp};
use sessions::{Sessions, Verdict};

use crate::Mutant;
use crate::collections::Usage;
use crate::command::{Context, Write};
use crate::resp::Reply;
pub use answer::{Answer, Elements, Field, List, Pinned};
pub use capacity::{APPLICATIONS_VERSION, TYPES_VERSION, VERSION, supported_settings};
pub(crate) use events::{EVENTS, Event, Events, Notification, Publication};
use history::History;
pub(crate) use key_search::KeySearch;
pub use outcome::{Applied, Counters, Decision, Outcome, Restored};
pub use read::OVERSIZED;
pub use restore::{Restore, RestoreError};
use script_cache::ScriptCache;
use snapshot::Snapshot;
pub use snapshot::{SnapshotPart, States};
pub(crate) use waiters::{BLOCKED, WAITER_LEASE_MS, WAITERS_PER_WRITE_MAX};
pub(crate) use write::{NEEDS_UPGRADE, OUT_OF_MEMORY, OUT_OF_MEMORY_TEXT, REVOKED};

/// Memory for applying one entry, in bytes. It is needed in addition to the memory for data.
pub const RESERVE_BYTES: usize = ENTRY_CELLS_MAX * CELL_BYTES;
/// Maximum size of the data in bytes until the cluster has agreed on a larger one: the limit of the first
/// release, plus the links between cells, which that release does not count.
const DATA_MIN_BYTES: usize = limits::KV_FIRST_RELEASE_MAX_BYTES / CONTENT_BYTES * CELL_BYTES;
/// Default amount of memory for data, in bytes.
const MEMORY_DEFAULT_BYTES: usize = 32 << 20;
const _: () = assert!(MEMORY_DEFAULT_BYTES > DATA_MIN_BYTES + RESERVE_BYTES);
/// Approximate number of items that a call of [`KvMachine::reclaim`] frees.
const RECLAIM_ITEMS: usize = 64;

/// The state machine of the store, with the sessions of all state machines.
#[derive(Debug)]
pub struct KvMachine {
    /// The index of the last applied entry.
    applied: LogIndex,
    /// The index of the last entry that has had its whole effect: `applied`, unless there are `deletions`.
    completed: LogIndex,
    deletions: Vec<deleting::Deletion>,
    settings: Settings,
    /// A further limit for the data, in cells.
    ceiling: usize,
    /// The users and their rights. Another state machine owns the policy.
    policy: Arc<Policy>,
    keyspace: Keyspace,
    history: History,
    scripts: ScriptCache,
    /// The interpreter, once this node has compiled a script.
    engine: Option<lua::Engine>,
    /// The events of the entry that is being applied, if somebody listens.
    events: Option<Events>,
    /// What the collections of the entry that is being applied have used.
    usage: Usage,
    /// The queues of waiters for which the entry that is being applied may have brought elements.
    ready: VecDeque<waiters::QueueKey>,
    /// The node that this state machine runs on, and its epoch.
    origin: Option<(NodeId, u64)>,
    /// See [`KvMachine::take_unblocked`].
    unblocked: Vec<(u64, Answer)>,
    sessions: Sessions,
    counters: Counters,
    /// See [`KvMachine::needs_pause`].
    work: usize,
    /// The work of the last entry with a script.
    script_steps: usize,
    /// The snapshot in progress.
    snapshot: Option<Snapshot>,
    /// The restore in progress.
    restore: Option<Restore>,
    #[cfg(feature = "mutants")]
    mutant: Option<Mutant>,
}

impl Default for KvMachine {
    fn default() -> KvMachine {
        KvMachine::new()
    }
}

impl KvMachine {
    /// Creates an empty state machine with the default amount of memory, for tests and tools.
    ///
    /// # Panics
    /// If there is not enough memory.
    pub fn new() -> KvMachine {
        KvMachine::with_memory(MEMORY_DEFAULT_BYTES).expect("there are 32 MiB of memory")
    }

    /// Creates an empty state machine with this much memory for data, in bytes.
    ///
    /// # Errors
    /// If there is not enough memory.
    pub fn with_memory(bytes: usize) -> Result<KvMachine, TryReserveError> {
        Ok(KvMachine {
            applied: LogIndex(0),
            completed: LogIndex(0),
            deletions: Vec::new(),
            settings: Settings::default(),
            ceiling: usize::MAX,
            policy: Arc::default(),
            keyspace: Keyspace::new(bytes / CELL_BYTES)?,
            history: History::default(),
            scripts: ScriptCache::default(),
            engine: None,
            events: None,
            usage: Usage::default(),
            ready: VecDeque::new(),
            origin: None,
            unblocked: Vec::new(),
            sessions: Sessions::default(),
            counters: Counters::default(),
            work: 0,
            script_steps: 0,
            snapshot: None,
            restore: None,
            #[cfg(feature = "mutants")]
            mutant: None,
        })
    }

    /// Plants a bug, for tests.
    #[cfg(feature = "mutants")]
    pub(crate) fn plant(&mut self, mutant: Option<Mutant>) {
        self.mutant = mutant;
    }

    /// Whether this bug is planted.
    #[cfg(feature = "mutants")]
    pub fn has_bug(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// No bug is planted without the feature `mutants`.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub const fn has_bug(&self, _mutant: Mutant) -> bool {
        false
    }

    /// Whether the next entry may be applied now. If not, memory is about to be freed by [`Self::reclaim`],
    /// by the snapshot in progress, or by sending replies; or a restore or a deletion is in progress.
    pub fn can_apply(&self) -> bool {
        self.keyspace.has_room_for_entry() && self.restore.is_none() && !self.is_deleting()
    }

    /// Returns an error if no further entry can be applied, whatever memory is freed, because the data has
    /// outgrown this node. A cluster limits its data to what all members have memory for, so this only
    /// happens to a node that has less memory than before.
    pub fn outgrown(&self) -> Option<RestoreError> {
        let cells = self.keyspace.cells().total();
        let bytes_max = (cells * CELL_BYTES) as u64;
        let is_outgrown = self.keyspace.data_cells() + ENTRY_CELLS_MAX > cells;
        is_outgrown.then_some(RestoreError::TooLarge { bytes_max })
    }

    /// Whether [`reclaim`](Self::reclaim) can free memory.
    #[inline(always)]
    pub fn can_reclaim(&self) -> bool {
        self.keyspace.can_reclaim() || self.keyspace.has_loan_to_settle() || self.can_delete_more()
    }

    /// Frees some memory that is no longer needed, and goes on [deleting](Self::is_deleting), with a bounded
    /// amount of work.
    pub fn reclaim(&mut self) {
        if self.can_delete_more() {
            self.delete_more();
        }
        self.keyspace.reclaim(RECLAIM_ITEMS);
        if self.keyspace.has_loan_to_settle() {
            self.keyspace.settle_loan();
        }
    }

    /// Applies the entry at `index`. No payload causes a panic, and the effect is the same on every node.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry, because entries are applied once and in order.
    /// If there is no memory, because the caller did not check [`can_apply`](Self::can_apply).
    pub fn apply(&mut self, index: LogIndex, payload: &Bytes) -> Applied {
        self.skip(index);
        let entry = Entry::decode(payload).and_then(|entry| match entry {
            Entry::Tick { stamp } => Ok((stamp, None)),
            Entry::Request { stamp, request } => {
                let write = Write::decode(&request.command)?;
                Ok((stamp, Some((request, write))))
            }
        });
        let Ok((stamp, request)) = entry else { return self.refuse_malformed() };
        self.advance_clock(stamp);
        let Some((request, write)) = request else { return self.end_tick() };
        let context = Write::split(&request.command).0;
        self.apply_request(&request, |machine| machine.execute_request(request.id, context, &write))
    }

    /// Applies the entry at `index`, which belongs to another state machine. `execute` gets the time of the
    /// cluster's clock in milliseconds, `index` and the command. It is called once per request, even if the
    /// log contains the request several times, and must have the same effect on every node.
    ///
    /// # Panics
    /// As for [`apply`](Self::apply).
    pub fn apply_named<D: Into<Decision>>(
        &mut self,
        index: LogIndex,
        payload: &Bytes,
        execute: impl FnOnce(u64, LogIndex, &Bytes) -> D,
    ) -> Applied {
        self.skip(index);
        let Ok(entry) = Entry::decode(payload) else { return self.refuse_malformed() };
        self.advance_clock(entry.stamp());
        let Entry::Request { request, .. } = entry else { return self.end_tick() };
        self.apply_request(&request, |machine| {
            match execute(machine.clock_ms(), index, &request.command).into() {
                Decision::Reply(reply) => reply.into(),
                Decision::Policy(reply, policy) => {
                    machine.policy = policy;
                    reply.into()
                }
                Decision::Execute(execute) => {
                    let reply = execute(machine, &request.command);
                    machine.spend_on_bytes(reply.size_bytes());
                    reply.into()
                }
                Decision::Write(grant, write) => {
                    machine.execute_request(request.id, Context { grant, database: 0 }, &write)
                }
            }
        })
    }

    fn end_tick(&mut self) -> Applied {
        if self.keyspace.has_waiters() {
            self.attend_waiters();
        }
        self.seal();
        Applied::TICK
    }

    fn refuse_malformed(&mut self) -> Applied {
        self.counters.malformed += 1;
        Applied { request: None, outcome: Outcome::Malformed }
    }

    /// Advances the clock to the time of an entry. Removes expired keys, up to a limit.
    fn advance_clock(&mut self, stamp: Stamp) {
        self.sessions.advance_clock(stamp);
        let mut removed = 0;
        while removed < limits::KV_EXPIRED_PER_ENTRY_MAX
            && let Some(item) = self.keyspace.first_expired(self.clock_ms())
        {
            if self.is_large_lease(item) {
                return self.expire_in_steps(item);
            }
            let keys = self.remove_key_or_lease(item, Event::Expired);
            self.counters.expired += keys as u64;
            removed += keys.max(1);
        }
    }

    /// Applies the entry at `index`, which contains new settings of the cluster.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn apply_settings(&mut self, index: LogIndex, settings: Settings) {
        self.skip(index);
        if self.settings.version == 0 {
            self.history = History::since(index);
        }
        self.settings =
            Settings { version: settings.version.max(self.settings.version), ..settings };
        self.follow_capacity();
    }

    /// Skips the entry at `index`, which is not for a state machine: a leader's no-op, for example.
    ///
    /// # Panics
    /// If `index` is not greater than that of the last entry.
    pub fn skip(&mut self, index: LogIndex) {
        assert!(index > self.applied, "entry {index} is applied after {}", self.applied);
        self.applied = index;
        self.completed = index;
        self.usage = Usage::default();
        self.keyspace.begin_entry(self.entry_version());
    }

    /// Executes a request, unless it was executed before or is out of order.
    fn apply_request(
        &mut self,
        request: &Request,
        execute: impl FnOnce(&mut KvMachine) -> Answer,
    ) -> Applied {
        let executes_repeats = self.has_bug(Mutant::ExecutesRepeats);
        let outcome = match self.sessions.check(request) {
            Verdict::Execute => {
                let answer = execute(self);
                self.counters.executed += 1;
                self.counters.out_of_memory += u64::from(answer == Answer::Reply(OUT_OF_MEMORY));
                self.record(request.id, &answer);
                Outcome::Executed(answer)
            }
            Verdict::Repeated(_) | Verdict::Forgotten if executes_repeats => {
                Outcome::Executed(execute(self))
            }
            Verdict::Repeated(reply) => {
                self.counters.repeated += 1;
                Outcome::Repeated(reply)
            }
            Verdict::Forgotten => {
                self.counters.repeated += 1;
                Outcome::Forgotten
            }
            Verdict::OutOfOrder => {
                self.counters.out_of_order += 1;
                Outcome::OutOfOrder
            }
        };
        self.seal();
        Applied { request: Some(request.id), outcome }
    }

    /// Records the answer to a write in its session. A value is only copied if there is room for it.
    fn record(&mut self, id: RequestId, answer: &Answer) {
        match answer {
            Answer::Reply(reply) => {
                self.sessions.record(id, reply.size_bytes(), || reply.clone());
            }
            Answer::Value(value) => {
                let cells = self.keyspace.cells();
                let size_bytes = size_of::<Reply>() + cells.value_bytes(value.item);
                let copy = || cells.value(value.item).flatten().copied().collect::<Vec<u8>>();
                self.sessions.record(id, size_bytes, || Reply::Bulk(copy().into()));
            }
            // A snapshot cannot contain arrays.
            Answer::List(_) | Answer::Elements(_) => {
                self.sessions.record(id, 0, || Reply::Array(Vec::new()));
            }
        }
    }

    /// The sessions: which writes were executed, and the cluster's clock.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The index of the last entry that is applied, and not still [deleting](Self::is_deleting).
    #[expect(
        clippy::misnamed_getters,
        reason = "callers must not count an entry that is half done"
    )]
    pub fn applied(&self) -> LogIndex {
        self.completed
    }

    /// The time of the cluster's clock in milliseconds: the maximum of all entries so far.
    pub fn clock_ms(&self) -> u64 {
        self.sessions.clock_ms()
    }

    /// The earliest deadline of a key, by the cluster's clock. It may have passed already.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.keyspace.next_deadline_ms()
    }

    /// Event counters of the state machine.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// A fingerprint of the whole state, equal on all nodes that have applied the same entries. This reads
    /// all data.
    pub fn digest(&self) -> u64 {
        self.sessions.fingerprint().with_state(self.keyspace.digest() ^ self.scripts.fingerprint())
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        self.keyspace.check_invariants();
        self.sessions.check_invariants();
    }
}

#[cfg(test)]
mod edit_tests;
#[cfg(test)]
mod lending_tests;
#[cfg(test)]
mod memory_tests;
#[cfg(test)]
mod snapshot_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tree_tests;
