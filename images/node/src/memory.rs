//! Divides the machine's memory among the components of a node.
//!
//! All components except the key-value store get what they need on the smallest machine, plus a small share
//! of any additional memory. The store gets the rest, so a machine with twice the memory holds about twice
//! the data.

pub(crate) mod connections;

use alloc::format;
use alloc::string::String;

use base::limits;
use kv::machine::RESERVE_BYTES;
use kv::service::ClientMemory;
use service::{Account, Capability, Definition, MemorySizes};
use telemetry::TraceBudget;

use crate::services::SERVICES;
pub(crate) use connections::ConnectionBudget;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Approximate heap size of a machine with 64 MiB. Memory above this is divided proportionally.
const SMALL_BYTES: usize = 57 * MIB;
/// For the node itself: its tables, its log, and data in transit between components.
const NODE_BYTES: usize = MIB;
/// Enough for a value of 10 MB and some free space, so that no client has to be disconnected. Smaller
/// machines give replies half of the store.
const REPLIES_BYTES: usize = 11_500_000;
/// The store needs room for an entry that is being applied, for replies, and for some data.
const STORE_MIN_BYTES: usize = RESERVE_BYTES + ClientMemory::MIN.values + 256 * KIB;
/// The store of release 0.2.0 on a machine of 32 MiB, with its hash table. Other budgets shrink to keep that
/// much, which also happens on a supported machine if shards take a large part of its heap.
const STORE_RELEASED_BYTES: usize = 3_920_000;
/// The log shrinks for that, but it keeps room for two of the longest entries.
const LOG_MIN_BYTES: usize = 2 * (limits::ENTRY_PAYLOAD_MAX_BYTES + limits::ENTRY_OVERHEAD_BYTES);
/// A node accepts one more connection for this much additional memory.
const BYTES_PER_CONNECTION: usize = 20 * KIB;
/// Even when all connections are open, one in so many can have large buffers.
const CONNECTIONS_PER_LARGE: usize = 100;
/// So many further connections can have large buffers, whatever the number of connections is.
const LARGE_MIN: usize = 28;
/// A node with a short heap gives up all but so many large buffers for its data.
const LARGE_KEPT: usize = 6;
/// Tracing gets its minimum once more for this much additional memory.
const BYTES_PER_TRACE_SCALE: usize = 128 * MIB;
/// Tracing gets at most this multiple of its minimum, which bounds the time of a search.
const TRACE_SCALE_MAX: usize = 8;
/// TLS may always take this much, which comes out of the node's own share if the mesh has all that it may.
const SESSIONS_MIN_BYTES: usize = 384 * KIB;
/// The hash table takes one Nth of the store's share.
const TABLE_PART: usize = 45;

/// The memory budget of each component in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MemoryPlan {
    /// Keys and values, including those that are only needed by replies or a snapshot.
    pub(crate) store: usize,
    /// The part of `store` for values that are only needed by replies.
    pub(crate) replies: usize,
    /// The part of `replies` that tracing has at the moment.
    pub(crate) spare_lent: usize,
    /// Entries of the replicated log.
    pub(crate) log: usize,
    /// A snapshot that is being written or received.
    pub(crate) snapshots: usize,
    /// Commands and replies of clients.
    pub(crate) clients: usize,
    /// Writes that wait for consensus.
    pub(crate) writes: usize,
    /// Client connections and their buffers.
    pub(crate) connections: ConnectionBudget,
    /// Messages between nodes.
    pub(crate) links: usize,
    /// The heap beyond that of a small machine.
    extra: usize,
    /// Tables that speed up checks of the founders' signatures; 0 if there are none.
    pub(crate) key_tables: usize,
    /// Services without a budget of their own, and responses to HTTP clients.
    pub(crate) services: usize,
    /// Spans, histograms and the flight recorder.
    pub(crate) tracing: TraceBudget,
}

impl MemoryPlan {
    /// The budgets for a heap of this size.
    ///
    /// # Errors
    /// Returns the reason if the heap is too small for a node.
    pub(crate) fn of(heap_bytes: usize) -> Result<MemoryPlan, String> {
        let more = heap_bytes.saturating_sub(SMALL_BYTES);
        let clients = (limits::CONNECTIONS_SMALL_NODE_MAX + more / BYTES_PER_CONNECTION)
            .min(limits::CONNECTIONS_LARGE_NODE_MAX);
        let large = LARGE_MIN + clients / CONNECTIONS_PER_LARGE;
        let mut plan = MemoryPlan {
            store: 0,
            replies: 0,
            spare_lent: 0,
            log: 2_560 * KIB + more / 32,
            snapshots: 320 * KIB,
            clients: ClientMemory::DEFAULT.buffers + more / 32,
            writes: ClientMemory::MIN.writes,
            connections: ConnectionBudget::new(clients, large),
            links: 2_560 * KIB + more / 64,
            extra: more,
            key_tables: 0,
            services: 512 * KIB + more / 48,
            tracing: TraceBudget::new((1 + more / BYTES_PER_TRACE_SCALE).min(TRACE_SCALE_MAX)),
        };
        let needed = plan.sum() + NODE_BYTES + STORE_RELEASED_BYTES;
        plan.log = plan.log.saturating_sub(needed.saturating_sub(heap_bytes)).max(LOG_MIN_BYTES);
        let lacking = |plan: &MemoryPlan| {
            (plan.sum() + NODE_BYTES + STORE_RELEASED_BYTES).saturating_sub(heap_bytes)
        };
        let large = large.saturating_sub(lacking(&plan).div_ceil(net::host::LARGE_BUFFERS_BYTES));
        plan.connections = ConnectionBudget::new(clients, large.max(LARGE_KEPT));
        plan.clients = plan.clients.saturating_sub(lacking(&plan)).max(ClientMemory::MIN.buffers);
        plan.tracing = plan.tracing.reduced_by(lacking(&plan));
        let spare = heap_bytes.saturating_sub(needed);
        plan.writes = (plan.writes + spare).min(limits::KV_WRITES_IN_FLIGHT_MAX_BYTES);
        let rest = heap_bytes.saturating_sub(plan.sum() + NODE_BYTES);
        plan.store = rest - rest / TABLE_PART;
        if plan.store < STORE_MIN_BYTES {
            return Err(format!(
                "a node needs at least 48 MiB of memory; this VM has {} MiB for its heap",
                heap_bytes / MIB
            ));
        }
        let half = (plan.store - RESERVE_BYTES) / 2;
        plan.replies = (REPLIES_BYTES + more / 32).min(half).max(ClientMemory::MIN.values);
        Ok(plan)
    }

    /// The budgets for a heap of this size, with `key_tables` bytes for the tables of the founders' keys if
    /// the heap is large enough.
    ///
    /// # Errors
    /// As for [`MemoryPlan::of`].
    pub(crate) fn with_key_tables(
        heap_bytes: usize,
        key_tables: usize,
    ) -> Result<MemoryPlan, String> {
        match MemoryPlan::of(heap_bytes.saturating_sub(key_tables)) {
            Ok(plan) => Ok(MemoryPlan { key_tables, ..plan }),
            Err(_) => MemoryPlan::of(heap_bytes),
        }
    }

    fn sum(&self) -> usize {
        let own: usize = SERVICES.iter().map(|service| self.own_bytes(service)).sum();
        let clients = self.clients + self.writes + self.connections.bytes;
        let consensus = self.log + self.snapshots + self.links;
        self.store + consensus + clients + own + self.services + self.tracing.bytes()
    }

    /// The budget that a service has to itself.
    pub(crate) fn own_bytes(&self, service: &Definition) -> usize {
        let Account::Own(_, bytes) = service.account else { return 0 };
        bytes(self.extra) + if service.has(Capability::Signing) { self.key_tables } else { 0 }
    }

    /// What the tables of keys may take. The signing service then queues fewer messages.
    pub(crate) fn key_table_bytes_max(&self) -> usize {
        let signers = SERVICES.iter().filter(|service| service.has(Capability::Signing));
        signers.map(|service| self.own_bytes(service) - 2 * limits::BFT_BATCH_MAX_BYTES).sum()
    }

    /// The memory for TLS, if services have borrowed so much from the same budget.
    pub(crate) fn session_bytes_max(&self, lent: usize) -> usize {
        self.clients
            .saturating_sub(limits::KV_CLIENT_MEMORY_KEPT_BYTES + lent)
            .max(SESSIONS_MIN_BYTES)
    }

    pub(crate) fn sizes(&self) -> MemorySizes {
        MemorySizes {
            extra_bytes: self.extra,
            ceded_client_bytes: ClientMemory::DEFAULT.buffers.saturating_sub(self.clients),
            data_bytes: self.data_bytes(),
            reply_bytes: self.replies.saturating_sub(ClientMemory::MIN.values),
            imported_span_bytes: self.tracing.imported_bytes,
        }
    }

    /// Limits the memory of consensus to the budget of the log, and messages in flight to the budget of the
    /// links.
    pub(crate) fn bound(&self, raft: &mut raft::Config) {
        let longest = limits::ENTRY_PAYLOAD_MAX_BYTES + limits::ENTRY_OVERHEAD_BYTES;
        raft.entry_memory_max_bytes = raft.entry_memory_max_bytes.min(self.log);
        raft.entry_cache_max_bytes = raft.entry_cache_max_bytes.min(self.log - longest);
        raft.uncommitted_max_bytes = raft.uncommitted_max_bytes.min(self.log);
        // Half of the links' memory is for outgoing messages.
        raft.append_in_flight_max_bytes =
            raft.append_in_flight_max_bytes.min(self.links / 2 - longest / 4);
    }

    /// Whether a node starts with this much data, and no budget has shrunk for lack of memory. The data may
    /// exceed [`MemoryPlan::data_bytes`]: it then takes memory from the replies until keys are deleted.
    pub(crate) fn holds(&self, data_bytes: u64) -> bool {
        // The budget for writes is the first to shrink.
        self.writes == limits::KV_WRITES_IN_FLIGHT_MAX_BYTES
            && data_bytes <= (self.store - RESERVE_BYTES) as u64
    }

    /// Maximum size of this node's data, measured in the store's cells.
    pub(crate) fn data_bytes(&self) -> usize {
        self.store.saturating_sub(self.replies + RESERVE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_fit_the_machine() {
        for heap in [50, 54, 100, 225, 900, 1_930, 64_000].map(|mib| mib * MIB) {
            let plan = MemoryPlan::of(heap).expect("it is enough");
            let sum = plan.sum() + NODE_BYTES;
            assert!(sum <= heap && sum >= heap - heap / 40, "{heap}: {plan:?}");
            assert!(plan.data_bytes() * 10 >= heap * 3, "{heap}: {plan:?}");
        }
        assert!(MemoryPlan::of(18 * MIB).is_err());
        assert!(MemoryPlan::of(0).is_err());
    }

    #[test]
    fn a_small_machine_has_all_connections_and_little_data() {
        let mut before = 0;
        for heap in (23 * MIB..=SMALL_BYTES).step_by(MIB) {
            let plan = MemoryPlan::of(heap).expect("it is enough");
            assert!(plan.sum() + NODE_BYTES <= heap, "{heap}: {plan:?}");
            assert_eq!(plan.connections.clients, limits::CONNECTIONS_SMALL_NODE_MAX);
            assert!(plan.data_bytes() > before, "{heap}: {plan:?}");
            before = plan.data_bytes();
        }
    }

    #[test]
    fn a_larger_image_takes_from_writes_and_the_log_before_it_takes_from_the_data() {
        // The heap and the store of release 0.2.0 on a machine of 32 MiB.
        let heap = 24_215_552;
        let store = 3_828_759;
        for growth in
            [0, 512 * KIB, MIB, MIB + 384 * KIB, MIB + 960 * KIB, 2 * MIB + 768 * KIB, 3_400 * KIB]
        {
            let plan = MemoryPlan::of(heap - growth).expect("it is enough");
            assert!(plan.store >= store && plan.sum() + NODE_BYTES <= heap - growth, "{plan:?}");
        }
        let larger = MemoryPlan::of(heap + MIB).expect("it is enough");
        assert_eq!(larger.writes, limits::KV_WRITES_IN_FLIGHT_MAX_BYTES);
    }

    #[test]
    fn a_full_store_of_a_release_fits_beside_the_largest_image() {
        // Release 0.2.0 has these budgets, and the smallest image of those whose store grows with the memory.
        let released_heap = |mib: usize| 24_215_552 + (mib - 32) * MIB;
        let growth = 12 * MIB - 3_837_312;
        for mib in (32..=1_024).chain([2_048, 32_768]) {
            let data = MemoryPlan::of(released_heap(mib)).expect("it is enough").data_bytes();
            let plan = MemoryPlan::of(released_heap(mib.max(48)) - growth).expect("it is enough");
            assert!(plan.holds(data as u64), "{mib} MiB: {data} bytes in {plan:?}");
            assert!(!plan.holds(plan.store as u64));
        }
        assert!(!MemoryPlan::of(released_heap(32) - MIB).expect("it is enough").holds(0));
    }

    #[test]
    fn a_larger_machine_holds_more() {
        let data = |mib: usize| MemoryPlan::of(mib * MIB).expect("it is enough").data_bytes() / MIB;
        assert!(data(55) >= 22, "a machine of 64 MiB: {}", data(55));
        assert!(data(245) >= 155, "256 MiB: {}", data(245));
        assert!(data(1_930) >= 1_450, "2 GiB: {}", data(1_930));
    }

    #[test]
    fn a_larger_machine_has_more_connections() {
        let clients =
            |mib: usize| MemoryPlan::of(mib * MIB).expect("it is enough").connections.clients;
        assert_eq!([57, 247, 64_000].map(clients), [1_024, 10_752, 16_384]);
    }
}
