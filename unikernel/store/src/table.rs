//! The partition table of a disk of format 4: one sector, written twice, 12 KiB apart.
//!
//! ```text
//!  0 magic "COTERIE\0"   8 version (u32)   12 node (u16)   14 number of entries (u16)   16 cluster (u64)
//! 24 sequence (u64)     32 sectors of the disk (u64)
//! 40 entries: kind (u32), zero (u32), first sector (u64), number of sectors (u64)
//! 508 checksum of the 508 bytes above (u32)
//! ```
//!
//! Magic and version are at the same offsets as in formats 1 to 3, so that older programs reject the disk and
//! report its format. Of two copies that differ, the one with the higher sequence number counts.

use alloc::vec::Vec;

use base::checksum::crc32c;
use base::codec::{DecodeError, Reader, Writer};
use base::{ClusterId, NodeId};
use block::SECTOR_BYTES;

use crate::superblock::{FORMAT_3, MAGIC, Superblock, sector_of};

/// The format of disks that have a partition table.
pub(crate) const FORMAT_4: u32 = 4;
/// The sectors of both copies.
pub(crate) const TABLE_SECTORS: [u64; 2] = [0, 24];

const CHECKED_BYTES: usize = SECTOR_BYTES - 4;
/// Maximum number of partitions.
const PARTITIONS_MAX: usize = (CHECKED_BYTES - 40) / 24;

/// The content of a partition. Unknown kinds are preserved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Kind(pub u32);

impl Kind {
    /// The replicated log, its snapshots and the hard state: a [`crate::Store`] with snapshots.
    pub const LOG: Kind = Kind(1);
    /// The ledger's record of this node's signatures: a [`crate::Store`] without snapshots, in format 3.
    pub const SIGNED: Kind = Kind(2);
    /// The entries of the ledger: a store of the same type. Further partitions of this kind extend the first.
    pub const ENTRIES: Kind = Kind(3);
    /// The images of containers. Further partitions of this kind extend the first.
    pub const IMAGES: Kind = Kind(4);
}

/// A partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Partition {
    /// Its content.
    pub kind: Kind,
    /// Its first sector on the disk.
    pub first: u64,
    /// Its size.
    pub sectors: u64,
}

impl Partition {
    /// The sector after its end.
    pub fn end(&self) -> u64 {
        self.first + self.sectors
    }
}

/// The first of so many free sectors, just before the first partition of a service. A new log leaves room
/// there, and the place stays the same when the disk grows. `None` if the room is not free.
pub fn room_before_services(partitions: &[Partition], sectors: u64) -> Option<u64> {
    let end = partitions.iter().filter(|it| it.kind != Kind::LOG).map(|it| it.first).min()?;
    let first =
        end.checked_sub(sectors)? / crate::layout::UNIT_SECTORS * crate::layout::UNIT_SECTORS;
    let is_clear = |it: &Partition| it.end() <= first || it.first >= end;
    (first >= Table::FRONT_SECTORS && partitions.iter().all(is_clear)).then_some(first)
}

/// A partition table. Space without a partition is free.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table {
    /// The format of the disk: 4, or 3 if the disk has no table and this one was derived from its superblock,
    /// which only describes the replicated log.
    pub format: u32,
    /// The node that the disk belongs to.
    pub node: NodeId,
    /// The cluster that the disk belongs to.
    pub cluster: ClusterId,
    /// Grows with every change.
    pub(crate) sequence: u64,
    /// The size of the disk when it was partitioned. In format 3: the end of the replicated log.
    pub disk_sectors: u64,
    /// The partitions, in any order.
    pub partitions: Vec<Partition>,
}

impl Table {
    /// Number of sectors at the start of a disk that [`Table::find`] needs.
    pub const FRONT_SECTORS: u64 = TABLE_SECTORS[1] + 1;

    /// The table of the disk that starts with these bytes; `None` if neither copy is readable.
    pub fn find(front: &[u8]) -> Option<Table> {
        Table::newest(front).or_else(|| {
            let Superblock { node, cluster, layout } = Superblock::find(front)?;
            let disk_sectors = layout.partition().sectors;
            let log = Partition { kind: Kind::LOG, first: 0, sectors: disk_sectors };
            let format = FORMAT_3;
            let partitions = Vec::from([log]);
            Some(Table { format, node, cluster, sequence: 0, disk_sectors, partitions })
        })
    }

    /// The newest copy in the first sectors of a disk.
    pub(crate) fn newest(front: &[u8]) -> Option<Table> {
        let copies = TABLE_SECTORS.into_iter().filter_map(|at| sector_of(front, at));
        let tables = copies.filter_map(|sector| Table::decode(sector).ok());
        tables.max_by_key(|table| table.sequence)
    }

    /// How many more partitions the table can list.
    pub fn vacancies(&self) -> usize {
        PARTITIONS_MAX.saturating_sub(self.partitions.len())
    }

    /// The first partition of this kind.
    pub fn partition(&self, kind: Kind) -> Option<Partition> {
        self.partitions.iter().find(|partition| partition.kind == kind).copied()
    }

    /// Where the new space begins when the disk grows.
    pub fn end(&self) -> u64 {
        self.disk_sectors.next_multiple_of(crate::layout::UNIT_SECTORS)
    }

    /// Whether the store moves to the new space if the disk now has this size: it must have doubled.
    pub fn can_grow_to(&self, disk_sectors: u64) -> bool {
        self.format == FORMAT_4 && disk_sectors / 2 >= self.disk_sectors
    }

    /// Encodes one copy.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut sector = Vec::with_capacity(SECTOR_BYTES);
        let count = u16::try_from(self.partitions.len()).expect("a table is one sector");
        Writer::new(&mut sector)
            .u64(MAGIC)
            .u32(FORMAT_4)
            .node_id(self.node)
            .u16(count)
            .u64(self.cluster.0)
            .u64(self.sequence)
            .u64(self.disk_sectors);
        for Partition { kind, first, sectors } in &self.partitions {
            Writer::new(&mut sector).u32(kind.0).u32(0).u64(*first).u64(*sectors);
        }
        assert!(sector.len() <= CHECKED_BYTES, "a table is one sector");
        sector.resize(CHECKED_BYTES, 0);
        let checksum = crc32c(&sector);
        Writer::new(&mut sector).u32(checksum);
        sector
    }

    /// Decodes and validates one copy.
    pub(crate) fn decode(sector: &[u8]) -> Result<Table, DecodeError> {
        let mut reader = Reader::new(sector);
        let magic = reader.u64()?;
        let format = reader.u32()?;
        if magic != MAGIC || format != FORMAT_4 || sector.len() != SECTOR_BYTES {
            return Err(DecodeError);
        }
        let node = reader.node_id()?;
        let count = usize::from(reader.u16()?);
        let cluster = ClusterId(reader.u64()?);
        let (sequence, disk_sectors) = (reader.u64()?, reader.u64()?);
        if count > PARTITIONS_MAX {
            return Err(DecodeError);
        }
        let mut partitions = Vec::with_capacity(count);
        for _ in 0..count {
            let kind = Kind(reader.u32()?);
            let _zero = reader.u32()?;
            partitions.push(Partition { kind, first: reader.u64()?, sectors: reader.u64()? });
        }
        let checksum = Reader::new(&sector[CHECKED_BYTES..]).u32()?;
        let is_within = |partition: &Partition| {
            partition.first.checked_add(partition.sectors).is_some_and(|end| end <= disk_sectors)
        };
        if checksum != crc32c(&sector[..CHECKED_BYTES]) || !partitions.iter().all(is_within) {
            return Err(DecodeError);
        }
        Ok(Table { format, node, cluster, sequence, disk_sectors, partitions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(partitions: usize) -> Table {
        let partition = |at: usize| Partition {
            kind: Kind(at as u32 + 1),
            first: at as u64 * 100,
            sectors: 100,
        };
        Table {
            format: FORMAT_4,
            node: NodeId::new(3).unwrap(),
            cluster: ClusterId(77),
            sequence: 9,
            disk_sectors: 5_000,
            partitions: (0..partitions).map(partition).collect(),
        }
    }

    #[test]
    fn what_is_encoded_is_decoded_up_to_the_most_entries() {
        for partitions in [0, 1, 3, PARTITIONS_MAX] {
            let table = table(partitions);
            let sector = table.encode();
            assert_eq!(sector.len(), SECTOR_BYTES);
            assert_eq!(Table::decode(&sector), Ok(table));
        }
    }

    #[test]
    fn the_room_before_the_services_is_only_used_if_no_log_reaches_into_it() {
        let room = |log: (u64, u64)| {
            let log = Partition { kind: Kind::LOG, first: log.0, sectors: log.1 };
            let images = Partition { kind: Kind::IMAGES, first: 1_003, sectors: 100 };
            room_before_services(&[log, images], 48)
        };
        assert_eq!(
            [(0, 952), (2_000, 900), (0, 953), (0, 1_003)].map(room),
            [Some(952), Some(952), None, None]
        );
        assert_eq!(room_before_services(&table(1).partitions, 48), None);
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let sector = table(3).encode();
        for bit in 0..SECTOR_BYTES * 8 {
            let mut sector = sector.clone();
            sector[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Table::decode(&sector), Err(DecodeError), "bit {bit}");
        }
    }

    #[test]
    fn the_newer_copy_counts() {
        let old = table(3);
        let new = Table { sequence: 10, ..table(2) };
        for (first, second) in [(&old, &new), (&new, &old)] {
            let mut front = vec![0; Table::FRONT_SECTORS as usize * SECTOR_BYTES];
            front[..SECTOR_BYTES].copy_from_slice(&first.encode());
            assert_eq!(Table::find(&front).as_ref(), Some(first));
            front[24 * SECTOR_BYTES..].copy_from_slice(&second.encode());
            assert_eq!(Table::find(&front).as_ref(), Some(&new));
        }
    }

    #[test]
    fn a_partition_beyond_the_disk_is_not_believed() {
        for (first, sectors) in [(0, 5_001), (5_000, 1), (u64::MAX, 1)] {
            let partitions = vec![Partition { kind: Kind::LOG, first, sectors }];
            let table = Table { partitions, ..table(0) };
            assert_eq!(Table::decode(&table.encode()), Err(DecodeError));
        }
    }
}
