//! The service of one node: accepts the commands of its clients, has them executed, and returns the replies.
//!
//! **Writes** go through the log, and **reads** wait until this node's state is recent enough. The
//! node's [`Coordinator`] is responsible for both, and the service borrows it for each call that needs it.
//! This module manages the clients, their pipelines and their memory. Replies are sent in the order of the
//! commands, even if they become available in another order.
//!
//! **Under load**, commands wait, and so do their connections. They only fail without progress (see
//! [`sessions::Patience`]). For a write, the error says whether it may still be executed.
//!
//! **Other state machines** of the node use the coordinator directly. Their committed entries still pass
//! through [`KvService::handle_applied_named`], because any entry can expire keys, and because a snapshot
//! has the sessions and the data in one stream.

mod access;
mod admitting;
mod blocking;
mod census;
mod client;
mod client_queue;
mod commands;
mod connections;
mod deadlines;
mod encoding;
mod failover;
mod gaps;
mod index;
mod info;
mod key_search;
mod local;
mod memory;
mod notify;
mod observer;
mod pipelining;
mod published;
mod pubsub;
mod replicate;
mod replies;
mod snapshots;
mod status;
mod submitting;
mod subscriptions;
mod transaction;
mod versions;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::{IdMap, Instant, LogIndex, NodeId, limits};
use bytes::Bytes;
use sessions::{Coordinator, Ticket};

use crate::KvMachine;
use crate::command::{OtherCommands, ServiceCommand};
use crate::machine::KeySearch;
use crate::resp::Reply;
pub use access::ClientLogin;
use client::{Client, Origin, Phase};
pub use failover::Dismissal;
use index::{Entry, Index};
pub use info::{InfoFacts, Role};
pub use memory::ClientMemory;
use memory::Memory;
use observer::Observation;
pub use observer::{Observer, Token};
pub use pubsub::MISSED_MESSAGES;
pub use status::{Counters, Status};
use subscriptions::TopicCounts;

/// Identifies a client. The caller must never reuse an ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClientId(pub u64);

impl From<ClientId> for u64 {
    fn from(id: ClientId) -> u64 {
        id.0
    }
}

/// An action for the caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send this message to the services of all other nodes, which handle it with
    /// [`KvService::handle_published`]. While it has to wait, call [`KvService::set_backed_up`]. A node that
    /// misses it must be sent [`MISSED_MESSAGES`].
    Broadcast {
        /// The message.
        bytes: Bytes,
    },
    /// Send this message to the service of one node, which handles it like an [`Output::Broadcast`]. It may
    /// be lost.
    Send {
        /// The node.
        to: NodeId,
        /// The message.
        bytes: Bytes,
    },
    /// Pass this command to another service of the node, and return its reply with
    /// [`KvService::handle_call_reply`].
    Call {
        /// Identifies the call.
        question: Question,
        /// The command.
        command: ServiceCommand,
        /// The user of the client.
        caller: acl::Caller,
    },
    /// The next reply to an internal client.
    Reply {
        /// The client.
        client: ClientId,
        /// The reply.
        reply: Reply,
    },
    /// A connection has replies to send: call [`Connection::transmit`](crate::Connection::transmit).
    Ready {
        /// The client.
        client: ClientId,
    },
    /// No further reply follows. Close the connection after sending the remaining ones.
    Close {
        /// The client.
        client: ClientId,
    },
    /// Close the connection immediately. The client used too much memory and was already removed.
    Abort {
        /// The client.
        client: ClientId,
    },
}

/// Identifies a command that was passed to another service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Question {
    client: ClientId,
    number: u64,
}

impl Question {
    /// Identifies a command by its client and its number.
    pub fn new(client: ClientId, number: u64) -> Question {
        Question { client, number }
    }
}

/// Why a command was not accepted. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SubmitError {
    /// The client does not exist, or was removed.
    #[error("there is no such client")]
    UnknownClient,
    /// The client must wait: see [`KvService::wants_input`].
    #[error("the client has too many unanswered commands")]
    NotNow,
}

/// The key-value service of one node.
#[derive(Debug)]
pub struct KvService {
    machine: KvMachine,
    /// The commands of other services.
    other_commands: OtherCommands,
    /// The latest time that was passed in.
    now: Instant,
    started_at: Instant,
    /// The clients are boxed, because the nodes of the tree are half empty.
    clients: IdMap<ClientId, Box<Client>>,
    /// Invariant: the number of clients that are not internal.
    connections: usize,
    /// Clients that may have a reply to send or a command to start. Invariant: each client is contained at
    /// most once, and its `is_listed` is set.
    listed: VecDeque<ClientId>,
    /// Whether the listed clients wait for the next timeout, because reading collections has taken long.
    is_paused: bool,
    /// The clients whose next write waits for room. Invariant: each client is contained at most once, and its
    /// `is_starved` is set. Some may be gone or no longer waiting.
    line: VecDeque<ClientId>,
    /// Reads that have ended, but that the coordinator still has.
    cancelled_reads: Vec<Ticket<u64>>,
    /// Whether a call without the coordinator has left work that needs it, so that a timeout is due at once.
    /// Invariant: set if there are `cancelled_reads`.
    needs_coordinator: bool,
    publishers: pubsub::Publishers,
    census: census::Census,
    sentinel: failover::SentinelUse,
    /// The number of commands that other services have not answered yet.
    calls: usize,
    /// Whether a pending write may have a read of its client before it.
    has_reads_before_writes: bool,
    /// Deadlines of all pending commands except started writes, in nanoseconds.
    deadlines: Index,
    /// The commands that wait for a key to change, by the hash of the key.
    waiting: Index,
    blocking: blocking::Blocking,
    /// The `KEYS` that is being executed in steps, and its client.
    search: Option<(ClientId, KeySearch)>,
    /// The topics of all clients, by their position, with their place in [`Client::topics`].
    subscribers: Index,
    /// Invariant: counts the distinct topics in `subscribers`.
    topics: TopicCounts,
    /// The last entry that the node had when it started.
    replayed: LogIndex,
    /// While there is no leader: from when the node counts as cut off.
    cut_off_at: Option<Instant>,
    outputs: VecDeque<Output>,
    facts: InfoFacts,
    counters: Counters,
    /// Invariant: the sum of the buffered bytes of all clients.
    buffered_bytes: usize,
    memory: Memory,
    observation: Observation,
    admission: access::Admission,
}

impl KvService {
    /// Creates a service with little memory, before the first log entry.
    pub fn new(coordinator: &mut Coordinator, now: Instant) -> KvService {
        KvService::with_machine(KvMachine::new(), ClientMemory::DEFAULT, coordinator, now)
    }

    /// Creates a service with this state machine and this much memory for clients, at least
    /// [`ClientMemory::MIN`]. The coordinator must be new, and every later call must get the same one.
    pub fn with_machine(
        mut machine: KvMachine,
        memory: ClientMemory,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> KvService {
        machine.set_origin(coordinator.config().id, coordinator.config().epoch);
        coordinator.set_write_bytes_max(memory.writes);
        coordinator.observe_clock(machine.sessions(), now);
        coordinator.set_first_release(machine.settings().version == 0);
        KvService {
            machine,
            other_commands: &[],
            now,
            started_at: now,
            clients: IdMap::default(),
            connections: 0,
            listed: VecDeque::new(),
            is_paused: false,
            line: VecDeque::new(),
            cancelled_reads: Vec::new(),
            needs_coordinator: false,
            publishers: pubsub::Publishers::default(),
            census: census::Census::default(),
            sentinel: failover::SentinelUse::default(),
            calls: 0,
            has_reads_before_writes: false,
            deadlines: Index::new(),
            waiting: Index::new(),
            blocking: blocking::Blocking::default(),
            search: None,
            subscribers: Index::new(),
            topics: TopicCounts::default(),
            replayed: LogIndex(0),
            cut_off_at: Some(now + gaps::CUT_OFF_AFTER),
            outputs: VecDeque::new(),
            facts: InfoFacts::default(),
            counters: Counters::default(),
            buffered_bytes: 0,
            memory: Memory::new(memory),
            observation: Observation::default(),
            admission: access::Admission::default(),
        }
    }

    /// Adds the commands of other services for all clients.
    pub fn with_commands(mut self, others: OtherCommands) -> KvService {
        self.other_commands = others;
        self
    }

    /// Sets the last entry that the node had when it started. Subscribers may have got the messages of the
    /// entries up to it before the restart, so subscriptions wait until the node has caught up.
    pub fn with_replayed(mut self, last: LogIndex) -> KvService {
        self.replayed = last;
        self
    }

    /// Plants a bug, for tests.
    #[cfg(feature = "mutants")]
    pub fn with(mut self, mutant: Option<crate::Mutant>) -> KvService {
        self.machine.plant(mutant);
        self
    }

    /// Adds a client that has connected from `address`.
    ///
    /// # Panics
    /// If the ID is in use.
    pub fn open(&mut self, client: ClientId, address: SocketAddr, now: Instant) {
        self.connections += 1;
        self.admit(client, Origin::Connection(address), now);
    }

    /// Adds a client within this node, such as the shell. No policy restricts it, except in
    /// [`submit_as`](Self::submit_as).
    ///
    /// # Panics
    /// If the ID is in use.
    pub fn open_internal(&mut self, client: ClientId, now: Instant) {
        self.admit(client, Origin::Internal, now);
    }

    fn admit(&mut self, client: ClientId, origin: Origin, now: Instant) {
        self.counters.clients_opened += 1;
        let before = self.clients.insert(client, Box::new(Client::new(origin, now)));
        assert!(before.is_none(), "a client's number is given once");
    }

    /// Removes a client. Its pending writes continue, but their replies are discarded. Its reads and its
    /// place in the line for writes are given up at the next [timeout](Self::poll_timeout), which is due at
    /// once.
    pub fn close(&mut self, client: ClientId, now: Instant) {
        self.now = self.now.max(now);
        self.forget(client);
    }

    fn forget(&mut self, client: ClientId) {
        self.unsubscribe_all(client);
        let Some(mut gone) = self.clients.remove(&client) else {
            return;
        };
        self.needs_coordinator |= gone.is_starved;
        self.buffered_bytes -= gone.buffered_bytes();
        self.connections -= usize::from(gone.origin != Origin::Internal);
        gone.replies.release(&mut self.machine);
        self.give_up(client, gone.origin, gone.slots, gone.first_slot);
        if let Some(observer) = &self.observation.0 {
            observer.closed(client);
        }
    }

    /// The client will send no more commands. Its connection closes after the last reply.
    pub fn finish(&mut self, client: ClientId, coordinator: &mut Coordinator, now: Instant) {
        if let Some(finishing) = self.clients.get_mut(&client)
            && finishing.phase == Phase::Open
        {
            finishing.phase = Phase::Finishing;
            self.list(client);
        }
        self.advance(coordinator, now);
    }

    /// Updates the facts for `INFO`. Call this periodically.
    pub fn handle_facts(&mut self, facts: InfoFacts) {
        self.facts = facts;
    }

    /// Handles deadlines that have passed. Call this at the time that [`poll_timeout`](Self::poll_timeout)
    /// returns. Additional calls are harmless.
    pub fn handle_timeout(&mut self, coordinator: &mut Coordinator, now: Instant) {
        self.is_paused = false;
        if self.listeners_deadline().is_some_and(|at| at <= now) {
            self.end_listeners();
        }
        self.now = self.now.max(now);
        self.complete_counts();
        self.blocking.handle_timeout(now);
        self.advance(coordinator, now);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    pub fn poll_timeout(&self, coordinator: &Coordinator) -> Option<Instant> {
        let work_left = (!self.listed.is_empty() || self.needs_coordinator).then_some(self.now);
        let deadline = self.deadlines.first().map(|entry| Instant::from_nanos(entry.position));
        Instant::earliest([
            work_left,
            deadline,
            self.tick_at(coordinator),
            self.memory.poll_timeout(),
            self.listeners_deadline(),
            self.census.poll_timeout(),
            self.blocking.renew_at,
        ])
    }

    /// The next action for the caller. Call it until it returns `None`, after every other call, and then
    /// drain the outputs of the coordinator.
    pub fn poll_output(&mut self) -> Option<Output> {
        let output = self.outputs.pop_front()?;
        if let Output::Broadcast { bytes } = &output {
            self.note_broadcast(bytes);
        }
        Some(output)
    }

    /// Whether an action waits for [`poll_output`](Self::poll_output).
    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// The state machine.
    pub fn machine(&self) -> &KvMachine {
        &self.machine
    }

    /// Whether the next entry may be applied now; see [`KvMachine::can_apply`].
    pub fn can_apply(&self) -> bool {
        self.machine.can_apply()
    }

    /// Whether [`reclaim`](Self::reclaim) can free memory.
    pub fn can_reclaim(&self) -> bool {
        self.machine.can_reclaim()
    }

    /// Frees some memory that is no longer needed. Returns whether there is more.
    pub fn reclaim(&mut self) -> bool {
        let mut may_have_more = self.machine.can_reclaim();
        if self.machine.is_deleting() {
            self.delete_more();
            may_have_more = true;
        } else if may_have_more {
            self.machine.reclaim();
        }
        if self.machine.owes_memory_of_replies() || self.machine.keyspace().is_held_up_by_trees() {
            self.relieve();
            may_have_more = true;
        }
        may_have_more && self.machine.can_reclaim()
    }

    /// The index of the last applied entry.
    pub fn applied(&self) -> LogIndex {
        self.machine.applied()
    }

    /// When this node should propose a clock tick, because a key has a deadline.
    fn tick_at(&self, coordinator: &Coordinator) -> Option<Instant> {
        let deadline_ms = self.machine.next_deadline_ms()?;
        coordinator.tick_at(deadline_ms, self.machine.sessions())
    }

    /// Does all work that is possible now, up to a limit. The owner calls this after any input to the
    /// coordinator, and every other call that takes the coordinator ends with it.
    pub fn advance(&mut self, coordinator: &mut Coordinator, now: Instant) {
        self.now = self.now.max(now);
        self.expire_commands(coordinator);
        if self.needs_coordinator {
            self.needs_coordinator = false;
            for ticket in self.cancelled_reads.drain(..) {
                coordinator.cancel_read(ticket);
            }
            // No budget covers the list, and many clients may have left at once.
            self.cancelled_reads.shrink_to(limits::KV_PIPELINE_MAX);
        }
        self.answer_reads(coordinator);
        while let Some(ended) = coordinator.poll_ended() {
            self.conclude(ended.ticket, ended.result);
        }
        if self.blocking.has_writes() {
            // Before the writes of clients can take all room.
            self.write_waiters(coordinator);
        }
        self.admit_writes(coordinator);
        self.serve_clients(coordinator);
        if !self.publishers.waiting.is_empty() {
            self.start_publishers(coordinator);
        }
        if self.tick_at(coordinator).is_some_and(|at| at <= self.now) {
            coordinator.propose_tick(self.now);
        }
        self.relieve();
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        self.machine.check_invariants();
        self.clients.values().for_each(|client| client.check_invariants());
        let buffered: usize = self.clients.values().map(|client| client.buffered_bytes()).sum();
        assert_eq!(self.buffered_bytes, buffered, "what is buffered is the sum over all clients");
        for Entry { client, number, .. } in &self.waiting {
            assert_eq!(
                self.clients[client].first_slot, *number,
                "only the first command of a client waits"
            );
        }
        self.check_subscribers();
        let listed = self.clients.values().filter(|client| client.is_listed).count();
        assert!(listed <= self.listed.len(), "who says that it is listed is");
    }
}
