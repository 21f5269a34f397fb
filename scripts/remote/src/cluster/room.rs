//! Whether machines have enough memory for a larger image. Only their owner can enlarge them.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use api::description::at_least_smallest;
use api::{Cluster, client, membership};

use crate::machine::Machine;

/// A node does not know the size of its image. None that boots from a disk is smaller than that of 0.3.0.
const OLDEST_IMAGE_BYTES: usize = 7_721_160;
/// The metrics of what a node must load into its memory.
const DATA_METRICS: [&str; 2] = ["coterie_kv_memory_bytes", "coterie_etcd_history_bytes"];

/// Checks that these machines can run an image of this size with their data.
///
/// # Errors
/// If one cannot, or its node does not answer.
pub(super) fn check(
    cluster: &dyn Cluster,
    machines: &BTreeMap<u16, Machine>,
    image_bytes: usize,
) -> anyhow::Result<()> {
    let mut needs = BTreeMap::new();
    for (&node, machine) in machines {
        let metrics =
            client::text(cluster, node, "/metrics").with_context(|| format!("node {node}"))?;
        needs.extend(needed_mib(machine, image_bytes, data_bytes(&metrics)).map(|mib| (node, mib)));
    }
    let Some(mib) = needs.values().max() else { return Ok(()) };
    bail!(
        "the memory of {} is too small for the new image and the data; nothing was changed. Give each such \
         machine at least {mib} MiB in its hypervisor, one at a time, and then repeat this command",
        membership::names(needs.keys().copied())
    )
}

fn data_bytes(metrics: &str) -> u64 {
    let samples = metrics.lines().filter_map(|line| line.split_once(' '));
    let values = samples.filter(|(name, _)| DATA_METRICS.contains(name));
    values.filter_map(|(_, value)| value.parse().ok()).fold(0, u64::saturating_add)
}

/// The memory that a machine should get, if it has too little. The heap loses what the image gains.
fn needed_mib(machine: &Machine, image_bytes: usize, data_bytes: u64) -> Option<u32> {
    let growth = image_bytes.checked_sub(OLDEST_IMAGE_BYTES).filter(|bytes| *bytes > 0)?;
    let heap = (machine.memory_bytes as usize).saturating_sub(growth);
    let is_enough = |more_mib: &u32| {
        node::offline::heap_holds(heap.saturating_add((*more_mib as usize) << 20), data_bytes)
    };
    let more_mib = (0..u16::MAX.into()).find(is_enough).filter(|mib| *mib > 0)?;
    Some(at_least_smallest(machine.memory_mib().saturating_add(more_mib)))
}

#[cfg(test)]
mod tests {
    use api::description::NOT_HEAP_BYTES;

    use super::*;

    const MIB: u64 = 1 << 20;
    const LARGEST_IMAGE_BYTES: usize = 12 << 20;

    fn machine(mib: u32) -> Machine {
        Machine { memory_bytes: u64::from(mib) * MIB - NOT_HEAP_BYTES as u64, ..Machine::default() }
    }

    #[test]
    fn a_machine_needs_room_for_the_image_and_the_data() {
        let needed = |mib, data| needed_mib(&machine(mib), LARGEST_IMAGE_BYTES, data);
        assert_eq!([32, 48].map(|mib| needed(mib, 0)), [Some(48), None]);
        let enough = needed(48, 20 * MIB).unwrap();
        assert_eq!([enough - 1, enough].map(|mib| needed(mib, 20 * MIB)), [Some(enough), None]);
        assert_eq!(needed_mib(&machine(32), OLDEST_IMAGE_BYTES, 0), None, "nothing grows");
    }

    #[test]
    fn the_history_counts_as_data() {
        let metrics = "# TYPE coterie_kv_memory_bytes gauge\ncoterie_kv_memory_bytes 640\n\
            coterie_kv_memory_max_bytes 9000\ncoterie_etcd_history_bytes 64\n";
        assert_eq!(data_bytes(metrics), 704);
    }
}
