//! Which processors have a shard, and how much memory each gets.

use base::limits::{self, SHARDS_MAX};
use net::host::CONNECTION_BYTES;
use netio::Core;
use netio::limits::INDIRECTION_ENTRIES;
use pool::PAGE_BYTES;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// For a shard's copy of the largest tables, its flows, its letters, and its connections through the first
/// processor.
const FIXED_BYTES: usize = 3 * MIB;
/// The shards take at most one part in so many of the heap.
const HEAP_PART: usize = 3;

/// The limits of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Budget {
    /// The number of clients, and also that of outgoing connections.
    pub(crate) connections: usize,
    pub(crate) socket_bytes: usize,
    pub(crate) session_bytes: usize,
    pub(crate) service_bytes: usize,
}

impl Budget {
    /// A hash spreads unevenly, so a shard has a quarter more than its part of the connections.
    fn new(shards: usize, heap_bytes: usize, clients: usize) -> Budget {
        let more = heap_bytes / 64 / shards;
        Budget {
            connections: clients.div_ceil(shards) * 5 / 4,
            socket_bytes: 768 * KIB + more,
            session_bytes: 384 * KIB + more,
            service_bytes: MIB + more,
        }
    }

    /// All connections, including those that are about to be refused.
    pub(crate) fn sockets(self) -> usize {
        2 * self.connections + limits::CONNECTIONS_EXCESS_MAX
    }

    fn bytes(self) -> usize {
        let buffers = self.socket_bytes + self.session_bytes + self.service_bytes;
        FIXED_BYTES + Layout::BUFFERS * PAGE_BYTES + self.sockets() * CONNECTION_BYTES + buffers
    }
}

/// The shards of a node that has several.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    /// The processors from 1 to this number have a shard.
    pub workers: usize,
    /// Whether the first processor has a part of the connections too.
    pub includes_first: bool,
    pub(crate) budget: Budget,
}

impl Layout {
    /// The packet buffers of each shard. The first processor gets as many more, for the frames that it lends.
    pub const BUFFERS: usize = 256;

    /// Up to `wanted` shards, as far as there are processors and memory, or `None` if that is only one. The
    /// first processor is left out if possible. Together they take at least `clients` connections.
    pub fn choose(
        wanted: usize,
        processors: usize,
        heap_bytes: usize,
        clients: usize,
    ) -> Option<Layout> {
        let layouts = (2..=wanted.min(processors).min(SHARDS_MAX)).rev().flat_map(|shards| {
            let budget = Budget::new(shards, heap_bytes, clients);
            [(shards, false), (shards - 1, true)].map(|(workers, includes_first)| Layout {
                workers,
                includes_first,
                budget,
            })
        });
        layouts
            .into_iter()
            .find(|it| it.workers < processors && it.memory_bytes() <= heap_bytes / HEAP_PART)
    }

    /// The number of processors that share the connections.
    pub fn shards(&self) -> usize {
        self.workers + usize::from(self.includes_first)
    }

    /// What the shards take from the heap, including their packet buffers.
    pub fn memory_bytes(&self) -> usize {
        self.workers * self.budget.bytes()
    }

    /// The processor for each value of the lowest bits of a flow's hash. That is also its queue pair.
    pub fn table(&self) -> [Core; INDIRECTION_ENTRIES] {
        let first = usize::from(!self.includes_first);
        core::array::from_fn(|entry| Core((first + entry % self.shards()) as u8))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_need_processors_and_memory() {
        let choose = |wanted, processors, mib: usize| {
            let layout = Layout::choose(wanted, processors, mib * MIB, 1_024)?;
            assert!(layout.memory_bytes() <= mib * MIB / HEAP_PART);
            Some((layout.workers, layout.includes_first))
        };
        assert_eq!([choose(1, 8, 500), choose(4, 1, 500), choose(2, 2, 20)], [None; 3]);
        assert_eq!(choose(2, 2, 55), Some((1, true)));
        assert_eq!(choose(4, 5, 250), Some((4, false)));
        assert_eq!(choose(4, 4, 250), Some((3, true)));
        assert_eq!(choose(4, 5, 55), Some((2, true)));
        assert_eq!(choose(1_000, 64, 8_000), Some((SHARDS_MAX, false)));
    }
}
