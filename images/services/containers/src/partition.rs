//! The part of the disk that holds images.

use alloc::vec::Vec;

use service::VolumeDefinition;
use store::{Kind, Partition, Table};

/// Images get one part in so many of the disk.
const DISK_PART: u64 = 8;
/// Blocks beyond so many sectors, 1 GiB, have no numbers.
const USEFUL_SECTORS_MAX: u64 = 2 << 20;
/// The ledger needs the other entries of the partition table.
const PARTITIONS_MAX: usize = 6;
/// A partition begins at a multiple of 4 KiB.
const ALIGNMENT_SECTORS: u64 = 8;

pub(crate) const VOLUME: VolumeDefinition =
    VolumeDefinition { kind: Kind::IMAGES, buffers: 1, buffer_bytes: blobs::BLOCK_BYTES };

/// Finds the partitions for images, given the first bytes and the size of the disk, and the partitions of
/// other services. A disk gets one when it is formatted, and another at the end of the new space when it
/// grows.
pub fn find_partitions(front: &[u8], disk_sectors: u64, others: &[Partition]) -> Vec<Partition> {
    let before = |end: u64, sectors: u64| {
        let first = (end - sectors).next_multiple_of(ALIGNMENT_SECTORS);
        Partition { kind: Kind::IMAGES, first, sectors: end.saturating_sub(first) }
    };
    let share = disk_sectors / DISK_PART;
    let Some(table) = Table::find(front) else {
        return Vec::from([before(
            others.iter().map(|other| other.first).fold(disk_sectors, u64::min),
            share,
        )]);
    };
    let mut all =
        Vec::from_iter(table.partitions.iter().copied().filter(|it| it.kind == Kind::IMAGES));
    let present: u64 = all.iter().map(|it| it.sectors).sum();
    let wanted = match all.is_empty() {
        true => share,
        false => (disk_sectors.saturating_sub(table.disk_sectors) / DISK_PART)
            .min(USEFUL_SECTORS_MAX.saturating_sub(present)),
    };
    let are_new = others.iter().filter(|other| other.first >= table.disk_sectors).count();
    let has_room = all.len() < PARTITIONS_MAX && table.vacancies() > are_new;
    if table.can_grow_to(disk_sectors) && has_room && wanted >= ALIGNMENT_SECTORS {
        all.push(before(disk_sectors, wanted));
    }
    all
}
