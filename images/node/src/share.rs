//! The memory and the part of the disk that a node sets aside for containers.

use pool::Pool;
use store::{Kind, Partition, Table};

use crate::services::ledger::Region;

/// Containers get half of the heap above this.
const OTHERS_MIN_BYTES: usize = 30 << 20;
/// Images get one part in so many of the disk.
const DISK_PART: u64 = 8;
/// A partition begins at a multiple of 4 KiB.
const ALIGNMENT_SECTORS: u64 = 8;

/// What is set aside for containers.
#[derive(Clone, Debug)]
pub struct ContainerShare {
    /// For their programs and replicas.
    pub memory_bytes: usize,
    /// For their images. A disk that was formatted without this partition does not get one later.
    pub images: Option<Partition>,
    /// One disk buffer of at least 16 KiB.
    pub blocks: Pool,
}

impl ContainerShare {
    /// The share of a machine, given the first bytes and the size of its disk, and the ledger's place on it.
    pub fn of(
        heap_bytes: usize,
        front: &[u8],
        disk_sectors: u64,
        ledger: Option<Region>,
        blocks: Pool,
    ) -> ContainerShare {
        let images = match Table::find(front) {
            Some(table) => table.partition(Kind::IMAGES),
            None => {
                let end = ledger.map_or(disk_sectors, |region| region.partitions()[0].first);
                let first = (end - disk_sectors / DISK_PART).next_multiple_of(ALIGNMENT_SECTORS);
                Some(Partition { kind: Kind::IMAGES, first, sectors: end.saturating_sub(first) })
            }
        };
        let memory_bytes = images.map_or(0, |_| heap_bytes.saturating_sub(OTHERS_MIN_BYTES) / 2);
        ContainerShare { memory_bytes, images, blocks }
    }
}
