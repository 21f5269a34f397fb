//! The part of the disk that holds images.

use service::VolumeDefinition;
use store::{Kind, Partition, Table};

/// Images get one part in so many of the disk.
const DISK_PART: u64 = 8;
/// A partition begins at a multiple of 4 KiB.
const ALIGNMENT_SECTORS: u64 = 8;

pub(crate) const VOLUME: VolumeDefinition =
    VolumeDefinition { kind: Kind::IMAGES, buffers: 1, buffer_bytes: blobs::BLOCK_BYTES };

/// Finds the partition for images, given the first bytes and the size of the disk, and the partitions of
/// other services. A disk gets one when it is formatted or grows; until then the result is `None`.
pub fn find_partition(front: &[u8], disk_sectors: u64, others: &[Partition]) -> Option<Partition> {
    let before = |end: u64| {
        let first = (end - disk_sectors / DISK_PART).next_multiple_of(ALIGNMENT_SECTORS);
        Partition { kind: Kind::IMAGES, first, sectors: end.saturating_sub(first) }
    };
    let Some(table) = Table::find(front) else {
        return Some(before(others.iter().map(|other| other.first).fold(disk_sectors, u64::min)));
    };
    table
        .partition(Kind::IMAGES)
        .or_else(|| table.can_grow_to(disk_sectors).then(|| before(disk_sectors)))
}
