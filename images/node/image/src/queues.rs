//! Gives each shard a queue pair of the NIC, if that has enough of them, and can interrupt their processors.

use alloc::vec::Vec;

use platform::devices::{cut, send_pair_to};
use platform::processors::Processors;
use pool::{PAGE_BYTES, Pool, Region};
use shard::{Layout, Sharding};
use virtio::net::{FurtherPairs, NetConfig, Rss, Spreading};
use virtio::transport::{MmioTransport, PciDevice, Transport};
use virtio::{InitError, VirtioNet};

use crate::note;
use crate::shard::Pair;

/// The rings of a shard. The rest of its buffers are for the frames that it sends or lends.
const CONFIG: NetConfig =
    NetConfig { queue_size_max: 128, receive_buffers: 112, ..NetConfig::DEFAULT };

/// The shards of a machine while its devices start.
pub struct Shards {
    layout: Layout,
    processors: Processors,
    pools: Vec<Pool>,
    pairs: Vec<Pair>,
}

impl Shards {
    /// Plans as many of the `wanted` shards as the machine can have, and says if those are fewer.
    #[optimize(size)]
    pub fn plan(wanted: usize, processors: Processors) -> Option<Shards> {
        let memory_bytes = platform::heap::capacity() - processors.memory_bytes();
        let layout = (wanted > 1)
            .then(|| node::Hardware::choose_shards(wanted, processors.count(), memory_bytes))?;
        if let count = layout.map_or(1, |it| it.shards())
            && count < wanted
        {
            let lack = if count < processors.count() { "memory" } else { "processors" };
            note(&format_args!("using {count} of {wanted} shards: give the machine more {lack}"));
        }
        // The heap is mapped one to one, so devices can use it.
        let pools =
            (0..layout?.workers).map(|_| Pool::on_heap(Layout::BUFFERS, PAGE_BYTES)).collect();
        Some(Shards { layout: layout?, processors, pools, pairs: Vec::new() })
    }

    /// What the node gets, the pools of all processors with a stack, and the queue pairs of the shards.
    #[optimize(size)]
    pub fn finish<T: Transport>(
        self,
        nic: &VirtioNet<T>,
        first: &Pool,
    ) -> (Option<Sharding>, Vec<Pool>, Vec<Pair>) {
        let Shards { layout, pools, pairs, .. } = self;
        let steering = match nic.spreading() {
            Spreading::Rss => "the NIC spreads their flows with RSS",
            Spreading::Automatic => "the NIC sends each flow to the queue that has answered it",
            Spreading::None => {
                "the first processor passes their frames on, because the NIC lacks queues"
            }
        };
        note(&format_args!("{} shards: {steering}", layout.shards()));
        let all = [first].into_iter().chain(&pools).cloned().collect();
        (Some(Sharding { layout, pools, has_queues: !pairs.is_empty() }), all, pairs)
    }
}

/// A transport whose NIC can serve shards.
pub trait Bus: Transport + Sized {
    /// Starts the NIC. Without further queue pairs, the shards use that of the first processor.
    ///
    /// # Errors
    /// If the NIC cannot be used.
    fn start_nic(
        self,
        (config, pool): (NetConfig, Pool),
        _shards: Option<&mut Shards>,
        arena: &mut Option<Region>,
    ) -> Result<VirtioNet<Self>, InitError> {
        VirtioNet::new(self, config, pool, |bytes| cut(arena, bytes))
    }
}

/// It has one interrupt line.
impl Bus for MmioTransport<'static> {}

impl Bus for PciDevice {
    #[optimize(size)]
    fn start_nic(
        mut self,
        (config, pool): (NetConfig, Pool),
        shards: Option<&mut Shards>,
        arena: &mut Option<Region>,
    ) -> Result<VirtioNet<Self>, InitError> {
        let has_messages = !self.has_line();
        let mut reaches = |shards: &&mut Shards| {
            (1..=shards.layout.workers)
                .all(|pair| send_pair_to(&mut self, pair as u16, shards.processors.message(pair)))
        };
        let shards = shards.filter(|it| has_messages && reaches(it));
        let allocate: &mut dyn FnMut(usize) -> Option<Region> = &mut |bytes| cut(arena, bytes);
        let Some(shards) = shards else { return VirtioNet::new(self, config, pool, allocate) };
        let rss = Rss { key: netio::MICROSOFT_KEY, table: shards.layout.table() };
        let further = FurtherPairs { pools: &shards.pools, config: CONFIG, rss };
        let (nic, pairs) = VirtioNet::with_further_pairs(self, (config, pool), &further, allocate)?;
        shards.pairs = pairs;
        Ok(nic)
    }
}
