//! The part of the disk that holds images.

use pool::Pool;
use store::{Kind, Partition, Table};

use crate::services::ledger::Region;

/// Images get one part in so many of the disk.
const DISK_PART: u64 = 8;
/// A partition begins at a multiple of 4 KiB.
const ALIGNMENT_SECTORS: u64 = 8;

/// What a node needs to store images.
#[derive(Clone, Debug)]
pub struct ImageHardware {
    /// Their place on the disk.
    pub partition: Partition,
    /// One disk buffer.
    pub blocks: Pool,
}

impl ImageHardware {
    /// The size that its disk buffer must have.
    pub const BLOCK_BYTES: usize = blobs::BLOCK_BYTES;

    /// Finds the partition, given the first bytes and the size of the disk, and the ledger's place on it. A
    /// disk gets one when it is formatted or grows; until then the result is `None`.
    pub fn find(
        front: &[u8],
        disk_sectors: u64,
        ledger: Option<Region>,
        blocks: Pool,
    ) -> Option<ImageHardware> {
        let before = |end: u64| {
            let first = (end - disk_sectors / DISK_PART).next_multiple_of(ALIGNMENT_SECTORS);
            Partition { kind: Kind::IMAGES, first, sectors: end.saturating_sub(first) }
        };
        let partition = match Table::find(front) {
            None => before(ledger.map_or(disk_sectors, |region| region.partitions()[0].first)),
            Some(table) => {
                let new = table.can_grow_to(disk_sectors).then(|| before(disk_sectors));
                table.partition(Kind::IMAGES).or(new)?
            }
        };
        Some(ImageHardware { partition, blocks })
    }
}
