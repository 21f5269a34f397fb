//! Memory limits for clients: their incomplete commands and unsent replies.
//!
//! While memory is short, the service does not read from clients that have unsent replies, and receives only
//! one long command at a time. Clients that read and send therefore make progress one after the other. An
//! idle client that uses memory is disconnected with an error. When memory is exhausted, so is the client
//! that uses most.

use base::{Duration, Instant, limits};

use super::client::{Client, Origin, Phase, Slot, State, Weight};
use super::index::Entry;
use super::published::PublishedMemory;
use super::{ClientId, KvService, Output};
use crate::command::Read;
use crate::resp::Reply;

const IDLE_MAX: Duration = Duration::from_millis(limits::KV_CLIENT_IDLE_MS);
/// How often to look for idle clients while memory is short.
const LOOK_EVERY: Duration = Duration::from_millis(limits::KV_CLIENT_IDLE_MS / 5);
/// Commands of up to this length are received even when memory is short.
const SHORT_COMMAND_BYTES: usize = 4 * 1024;

/// Beyond so many commands for other services, pipelines wait. The ledger would refuse twice as many.
const PIPELINED_CALLS_MAX: usize = limits::LEDGER_WAITING_MAX / 2;

/// Exhausted memory is freed beyond the limit by this much, so that the search for clients is rare.
const SPARE_BYTES: usize = 128 * 1024;

/// The reply to a client that is disconnected.
const DISCONNECTED: Reply = Reply::error(
    "ERR disconnected: the node is out of memory for clients, and this one had the most commands and replies \
     waiting; read replies while you send commands",
);

/// Maximum memory for all clients of a node together, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientMemory {
    /// Commands and replies.
    pub buffers: usize,
    /// Orphaned values: no longer in the store, but needed by unsent replies. They use the memory of the
    /// store.
    pub values: usize,
    /// Writes that wait for consensus.
    pub writes: usize,
}

impl ClientMemory {
    /// The minimum for each. A client that waits for one value of any size is not disconnected.
    pub const MIN: ClientMemory = ClientMemory {
        buffers: limits::KV_CLIENT_MEMORY_MIN_BYTES - limits::KV_CLIENT_MEMORY_CEDED_MAX_BYTES,
        values: crate::machine::RESERVE_BYTES + SPARE_BYTES,
        writes: limits::KV_WRITES_IN_FLIGHT_MIN_BYTES,
    };

    /// The amounts for tests and tools.
    pub const DEFAULT: ClientMemory = ClientMemory {
        buffers: limits::KV_CLIENT_MEMORY_MIN_BYTES,
        values: limits::KV_CLIENT_MEMORY_MIN_BYTES,
        writes: limits::KV_WRITES_IN_FLIGHT_MAX_BYTES,
    };
}

/// Commands and responses take their turns separately, so that a slow reader does not hold up writers.
#[derive(Clone, Copy)]
enum Direction {
    Command,
    Response,
}

/// The memory limits and their enforcement.
#[derive(Debug)]
pub(super) struct Memory {
    limits: ClientMemory,
    /// The limits while nothing is lent.
    owned: ClientMemory,
    /// The clients that get memory even when it is short, by [`Direction`].
    favoured: [Option<ClientId>; 2],
    /// When to look for idle clients. `None` while there is enough memory.
    look_at: Option<Instant>,
    pub(super) published: PublishedMemory,
}

impl Memory {
    pub(super) fn new(memory: ClientMemory) -> Memory {
        let limits = ClientMemory {
            buffers: memory.buffers.max(ClientMemory::MIN.buffers),
            values: memory.values.max(ClientMemory::MIN.values),
            ..memory
        };
        let published = PublishedMemory::default();
        Memory { limits, owned: limits, favoured: [None; 2], look_at: None, published }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.look_at
    }
}

impl KvService {
    /// Memory used by clients, in bytes, including orphaned values.
    pub fn client_bytes(&self) -> usize {
        self.buffers_used() + self.machine.orphan_bytes()
    }

    /// Maximum memory for clients, in bytes.
    pub fn client_bytes_max(&self) -> usize {
        self.buffers_max() + self.memory.limits.values
    }

    /// Leaves this much of the memory for commands and replies to others, in place of the previous amount.
    /// Clients keep at least [`limits::KV_CLIENT_MEMORY_KEPT_BYTES`].
    pub fn lend_client_memory(&mut self, bytes: usize) {
        let left = self.memory.owned.buffers.saturating_sub(bytes);
        self.memory.limits.buffers = left.max(limits::KV_CLIENT_MEMORY_KEPT_BYTES);
        self.relieve();
    }

    /// Leaves memory of the store to others, in place of the previous amounts: `data_bytes` that the data may
    /// not use (see [`KvMachine::set_ceiling`](crate::KvMachine::set_ceiling)), and `value_bytes` of the
    /// memory for orphaned values. Clients keep at least [`ClientMemory::MIN`].
    pub fn lend_store_memory(&mut self, data_bytes: usize, value_bytes: usize) {
        let owned = self.memory.owned.values;
        self.memory.limits.values = owned.saturating_sub(value_bytes).max(ClientMemory::MIN.values);
        self.machine.lend_memory(data_bytes + owned - self.memory.limits.values);
        self.relieve();
    }

    #[inline(always)]
    fn buffers_used(&self) -> usize {
        self.buffered_bytes + self.memory.published.bytes()
    }

    /// The memory for commands and replies that scripts and the list of changes leave.
    #[inline(always)]
    pub(super) fn buffers_max(&self) -> usize {
        let taken = self.machine.script_bytes() + self.machine.keyspace().history_heap_bytes();
        let left = self.memory.limits.buffers.saturating_sub(taken);
        left.max(limits::KV_CLIENT_MEMORY_KEPT_BYTES)
    }

    /// Whether long commands and replies must take turns.
    pub fn is_short_of_memory(&self) -> bool {
        let buffers = self.buffers_max();
        let values = self.memory.limits.values;
        self.buffers_used() > buffers - limits::KV_CLIENT_MEMORY_LEFT_BYTES
            || self.machine.orphan_bytes() > values - values / 32
            || self.machine.owes_memory_of_replies()
    }

    /// Whether even commands and replies of a few KiB must take turns: a long one would not fit any more.
    pub fn is_nearly_out_of_memory(&self) -> bool {
        self.buffers_used() + limits::ETCD_REQUEST_MAX_BYTES > self.buffers_max()
    }

    /// The number of clients that were disconnected because memory was short.
    pub fn evicted(&self) -> u64 {
        self.counters.evicted
    }

    /// Whether less than `spare` bytes are left.
    fn is_out_of_memory(&self, spare: usize) -> bool {
        let buffers = self.buffers_max();
        let values = self.memory.limits.values;
        self.buffers_used() + spare > buffers || self.machine.orphan_bytes() + spare > values
    }

    /// Accounts for a change in the size of something that counts toward [`Client::kept_bytes`].
    #[inline(never)]
    pub(super) fn keep(&mut self, id: ClientId, before: usize, after: usize) {
        self.buffered_bytes = self.buffered_bytes + after - before;
        let client = self.client(id);
        client.kept_bytes = client.kept_bytes + after - before;
    }

    /// Reports a change in what another front end keeps for a client while that may be idle, in bytes.
    pub fn handle_kept(&mut self, id: ClientId, before: usize, after: usize) {
        if self.clients.get(&id).is_some() {
            self.keep(id, before, after);
        }
    }

    /// Whether [`submit`](Self::submit) would accept the client's next command now.
    pub fn wants_input(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|client| {
            client.wants_input()
                && (client.replies.is_empty() || !self.is_short_of_memory())
                && !(self.publishers.must_wait() && client.is_publishing())
                && !(self.calls >= PIPELINED_CALLS_MAX && client.is_calling())
        })
    }

    /// Whether there is memory for more bytes of a command of which the connection has buffered `bytes`.
    pub fn may_buffer(&mut self, client: ClientId, bytes: usize) -> bool {
        bytes < SHORT_COMMAND_BYTES
            || !self.is_short_of_memory()
            || self.take_turn(Direction::Command, client, bytes)
    }

    /// Whether another front end may build a response of this size, in bytes, while memory is short.
    pub fn may_respond(&mut self, client: ClientId, bytes: usize) -> bool {
        self.take_turn(Direction::Response, client, bytes)
    }

    fn take_turn(&mut self, direction: Direction, client: ClientId, bytes: usize) -> bool {
        // A client remains favoured until its command has started, or its response is read.
        let is_busy = |favoured: &ClientId| {
            let favoured = self.clients.get(favoured);
            favoured.is_some_and(|favoured| {
                favoured.input_bytes + favoured.weight.held_bytes >= SHORT_COMMAND_BYTES
            })
        };
        let busy = self.memory.favoured.map(|it| it.filter(is_busy));
        let is_alone = busy.iter().flatten().all(|it| *it == client);
        let has_room = self.buffers_used() + bytes + SPARE_BYTES <= self.buffers_max();
        let favoured = busy[direction as usize].or((is_alone || has_room).then_some(client));
        self.memory.favoured[direction as usize] = favoured;
        if let (Direction::Command, Some(first)) = (direction, favoured) {
            self.wait_behind(first, client);
        }
        favoured == Some(client)
    }

    /// A client that waits for its turn is not idle for as long as the one before it makes progress.
    fn wait_behind(&mut self, first: ClientId, client: ClientId) {
        let moved_at = self.clients.get(&first).map(|first| first.moved_at);
        if let Some((client, moved_at)) = self.clients.get_mut(&client).zip(moved_at) {
            client.moved_at = client.moved_at.max(moved_at);
        }
    }

    /// Reports how many bytes of an incomplete command the client's connection has buffered.
    pub fn handle_input_buffered(&mut self, client: ClientId, bytes: usize, now: Instant) {
        if let Some(known) = self.clients.get_mut(&client) {
            self.buffered_bytes = self.buffered_bytes - known.input_bytes + bytes;
            known.input_bytes = bytes;
            known.moved_at = now;
        }
        self.relieve();
    }

    /// Disconnects clients while memory is short: idle ones, and if memory is exhausted, those that use most.
    pub(super) fn relieve(&mut self) {
        if self.machine.keyspace().is_held_up_by_trees() {
            self.evict_outdated();
        }
        if self.is_short_of_memory() {
            self.evict();
        } else {
            self.memory.look_at = None;
        }
    }

    /// Entries wait for memory, so disconnects the client that may keep the most of it in old collections.
    #[cold]
    fn evict_outdated(&mut self) {
        let outdated =
            self.clients.iter().map(|(id, it)| (it.replies.outdated_bytes(&self.machine), *id));
        if let Some((1.., client)) = outdated.max() {
            self.disconnect(client);
        }
    }

    #[cold]
    fn evict(&mut self) {
        if self.memory.look_at.is_none_or(|at| at <= self.now) {
            self.memory.look_at = Some(self.now + LOOK_EVERY);
            let is_idle = |_, client: &Client| {
                self.now.since(client.moved_at) >= IDLE_MAX
                    && (client.input_bytes + client.replies.total_bytes() >= SHORT_COMMAND_BYTES
                        || self.machine.owes_memory_of_replies()
                            && client.replies.orphan_bytes(&self.machine)
                                + client.replies.outdated_bytes(&self.machine)
                                > 0)
            };
            for client in self.find_clients(&is_idle) {
                self.disconnect(client);
            }
        }
        while self.is_out_of_memory(0) {
            let costs = self.clients.values().map(|client| self.cost_of(client));
            let Some(most @ 1..) = costs.max() else { return };
            // Thousands may use about the same, and a search for each of them would take seconds.
            for client in self.find_clients(&|_, client| self.cost_of(client) >= most - most / 8) {
                if self.is_out_of_memory(SPARE_BYTES) {
                    self.disconnect(client);
                }
            }
        }
    }

    #[inline(never)]
    fn cost_of(&self, client: &Client) -> usize {
        let has_orphans = self.machine.orphan_bytes() > 0;
        client.buffered_bytes()
            + client.replies.published_bytes()
            + if has_orphans { client.replies.orphan_bytes(&self.machine) } else { 0 }
    }

    /// Discards all commands and replies of a client, and disconnects it with an error. If it is already
    /// finished, or internal, it is removed without one.
    fn disconnect(&mut self, client: ClientId) {
        let Some(known) = self.clients.get_mut(&client) else { return };
        self.counters.evicted += u64::from(known.phase != Phase::Finished);
        if known.phase == Phase::Finished || known.origin == Origin::Internal {
            self.outputs.push_back(Output::Abort { client });
            return self.forget(client);
        }
        self.buffered_bytes -= known.buffered_bytes();
        let origin = known.origin;
        let slots = core::mem::take(&mut known.slots);
        let first = known.first_slot;
        known.first_slot += slots.len() as u64;
        known.weight = Weight::default();
        known.input_bytes = 0;
        known.replies.clear(&mut self.machine);
        known.phase = Phase::Finished;
        self.buffered_bytes += known.buffered_bytes();
        self.reset(client);
        self.push(client, DISCONNECTED);
        self.outputs.push_back(Output::Close { client });
        self.give_up(client, origin, slots, first);
    }

    /// Cancels commands of a client, which are numbered from `first` on.
    pub(super) fn give_up(
        &mut self,
        client: ClientId,
        origin: Origin,
        slots: impl IntoIterator<Item = Slot>,
        first: u64,
    ) {
        self.abandon_search(Some(client));
        for (slot, number) in slots.into_iter().zip(first..) {
            if let State::Writing { waiter: Some(sequence), .. } | State::Blocked { sequence } =
                slot.state
            {
                self.cancel_waiter(client, number, sequence);
            }
            if origin != Origin::Internal {
                self.observation.cancel(slot.token);
            }
            self.deadlines.remove(&Entry::deadline(slot.deadline, client, number));
            if let State::Reading(_) = slot.state {
                self.cancel_read(client, number);
            }
            if let State::Confirmed(Read::Changed(key, _)) = &slot.state {
                self.waiting.remove(&Entry::waiting_for(key, client, number));
            }
            if let State::Answered(answer) | State::Switched(_, answer) = slot.state {
                self.machine.release(answer);
            }
        }
    }
}
