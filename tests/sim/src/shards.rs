//! The shards of one machine, and the parcels that are on their way between its processors.

use std::collections::{BTreeMap, VecDeque};

use base::{Instant, Prng};
use node::Hardware;
use pool::{PAGE_BYTES, Pool};
use shard::{Layout, Parcel, Plan, Shard, Sharding};

/// Shards get the limits of a machine with this heap.
const HEAP_BYTES: usize = 128 << 20;

/// The shards for a start of a machine with so many processors: none, on some workers, or on all processors.
pub(crate) fn draw(processors: usize, prng: &mut Prng) -> Option<Sharding> {
    let wanted = prng.between(2, processors.max(2) as u64) as usize;
    let layout = Hardware::choose_shards(wanted, processors, HEAP_BYTES)?;
    let pools =
        (0..layout.workers).map(|_| Pool::on_heap(Layout::BUFFERS / 4, PAGE_BYTES)).collect();
    Some(Sharding { layout, pools, has_queues: prng.chance(2, 3) })
}

/// A shard on its worker.
pub(crate) struct Seat {
    pub(crate) shard: Shard,
    /// When it is woken. Other wake-ups are ignored.
    pub(crate) wake: Option<Instant>,
}

/// The parcels from one processor to another.
#[derive(Default)]
pub(crate) struct Ring {
    pub(crate) parcels: VecDeque<Parcel>,
    /// When the last of them arrives.
    pub(crate) clear_at: Instant,
}

/// What a machine has of shards.
#[derive(Default)]
pub(crate) struct Shards {
    /// That of processor 1 comes first.
    pub(crate) seats: Vec<Seat>,
    pub(crate) rings: BTreeMap<(usize, usize), Ring>,
    pub(crate) has_queues: bool,
}

impl Shards {
    pub(crate) fn start(plans: Vec<Plan>, has_queues: bool, now: Instant) -> Shards {
        let seats = plans
            .into_iter()
            .map(|plan| Seat { shard: Shard::new(plan, now), wake: None })
            .collect();
        Shards { seats, rings: BTreeMap::new(), has_queues }
    }

    /// The processor whose queue gets a frame of a client. A flow stays on one queue, which need not be that
    /// of its owner.
    pub(crate) fn queue_of(&self, frame: &[u8]) -> usize {
        const SOURCE_PORT_END: usize = 14 + 20 + 1;
        let byte = frame.get(SOURCE_PORT_END).copied().filter(|_| self.has_queues).unwrap_or(0);
        usize::from(byte) % (1 + self.seats.len())
    }
}

impl std::fmt::Debug for Shards {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} shards", self.seats.len())
    }
}
