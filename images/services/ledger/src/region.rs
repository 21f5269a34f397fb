//! The ledger's partitions: the last quarter of the disk. They are separate from the replicated log, so that
//! neither can fill or damage the other. A quarter of the space is for the signature log, the rest for the
//! entry log; each has its own store.
//!
//! When a disk grows, the partitions stay where they are, and the entry log gets its share of the new space
//! as a further one. Disks of format 3 have no partition table: there the ledger directly follows the
//! replicated log and has a third of its size.

use alloc::vec::Vec;

use block::{BlockCompletion, BlockRequest, Operation};
use pool::Pool;
use store::{Kind, Partition, Table};

/// The ledger gets one quarter of the disk, and the signature log one quarter of that.
const SHARE: u64 = 4;
/// The partition table has room for so many extensions. The disk doubles for each.
const EXTENSIONS_MAX: usize = 12;
/// The size of an extension is a multiple of 4 KiB.
const ALIGNMENT_SECTORS: u64 = 8;
/// Disks up to this format have no partition table.
const LAST_FORMAT_WITHOUT_TABLE: u32 = 3;
/// Set in the tags of the disk requests of the entry log.
const ENTRIES_MARK: u64 = 1 << 62;

/// The ledger's partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Region {
    pub(crate) signed: Partition,
    pub(crate) entries: Partition,
    extensions: Vec<Partition>,
}

/// What the ledger gets of the disk.
pub(crate) struct Volumes {
    pub(crate) region: Region,
    /// The buffers for the disk requests of the signature log.
    pub(crate) signed_blocks: Pool,
    /// The buffers for the disk requests of the entry log.
    pub(crate) entry_blocks: Pool,
    /// Whether an empty partition may be formatted.
    pub(crate) may_format: bool,
}

/// A partition as used by its store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    first: u64,
    sectors: u64,
    mark: u64,
    extensions: Vec<Partition>,
}

impl Region {
    /// The ledger's partitions on an empty disk of this size.
    pub fn of(disk_sectors: u64) -> Region {
        let sectors = disk_sectors / SHARE;
        Region::at(disk_sectors - sectors, sectors)
    }

    fn at(first: u64, sectors: u64) -> Region {
        let signed = Partition { kind: Kind::SIGNED, first, sectors: sectors / SHARE };
        let first = signed.end();
        let sectors = sectors - signed.sectors;
        Region {
            signed,
            entries: Partition { kind: Kind::ENTRIES, first, sectors },
            extensions: Vec::new(),
        }
    }

    /// The ledger's partitions among these, if it has any.
    pub(crate) fn among(partitions: &[Partition]) -> Option<Region> {
        let of = |kind| partitions.iter().copied().filter(move |it| it.kind == kind);
        let signed = of(Kind::SIGNED).next()?;
        let mut entries = of(Kind::ENTRIES);
        let first = entries.next()?;
        Some(Region {
            signed,
            entries: first,
            extensions: entries.filter(|it| it.first > first.first).collect(),
        })
    }

    /// Number of sectors at the start of a disk that [`Region::find`] needs.
    pub const FRONT_SECTORS: u32 = Table::FRONT_SECTORS as u32;

    /// Locates the ledger on a disk, given its first bytes and its size. Returns `None` if it has no ledger.
    /// If the disk is not formatted yet, the answer depends on `is_wanted`.
    pub fn find(front: &[u8], disk_sectors: u64, is_wanted: bool) -> Option<Region> {
        let Some(table) = Table::find(front) else {
            return is_wanted.then(|| Region::of(disk_sectors));
        };
        if table.format > LAST_FORMAT_WITHOUT_TABLE {
            let mut region = Region::among(&table.partitions)?;
            let has_room = region.extensions.len() < EXTENSIONS_MAX && table.vacancies() > 0;
            if table.can_grow_to(disk_sectors) && has_room {
                // It is used before the table lists it, so its start must not depend on the new size.
                let sectors = Region::of(disk_sectors - table.disk_sectors)
                    .entries
                    .sectors
                    .next_multiple_of(ALIGNMENT_SECTORS);
                region.extensions.push(Partition {
                    kind: Kind::ENTRIES,
                    first: table.end(),
                    sectors,
                });
            }
            return Some(region);
        }
        let log = table.partition(Kind::LOG)?;
        let usual = Region::of(disk_sectors);
        if usual.signed.first == log.end() {
            return Some(usual);
        }
        // The disk has grown since.
        let grown = Region::at(log.end(), log.sectors / (SHARE - 1));
        (grown.entries.end() <= disk_sectors).then_some(grown)
    }

    /// All partitions, for the partition table.
    pub fn partitions(self) -> Vec<Partition> {
        [&[self.signed, self.entries], &self.extensions[..]].concat()
    }

    /// The partitions of the signature log and the entry log.
    pub fn parts(self) -> [Part; 2] {
        let part = |of: Partition, mark, extensions| Part {
            first: of.first,
            sectors: of.sectors,
            mark,
            extensions,
        };
        let extensions = self
            .extensions
            .iter()
            .map(|it| Partition { first: it.first - self.entries.first, ..*it });
        [part(self.signed, 0, Vec::new()), part(self.entries, ENTRIES_MARK, extensions.collect())]
    }
}

impl Part {
    /// The partitions that extend this one, counted from its first sector.
    pub fn extensions(&self) -> &[Partition] {
        &self.extensions
    }

    /// The first sector on the disk.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The size in sectors.
    pub fn sectors(&self) -> u64 {
        self.sectors
    }

    /// Translates a request of the store into a request to the disk.
    pub(super) fn outward(&self, mut request: BlockRequest) -> BlockRequest {
        request.tag |= self.mark;
        request.operation = moved(request.operation, |sector| sector + self.first);
        request
    }

    /// Translates a completion back for the store; returns it unchanged if it belongs to another partition.
    pub(super) fn inward(
        &self,
        mut ended: BlockCompletion,
    ) -> Result<BlockCompletion, BlockCompletion> {
        if ended.tag & ENTRIES_MARK != self.mark {
            return Err(ended);
        }
        ended.tag &= !self.mark;
        ended.operation = moved(ended.operation, |sector| sector - self.first);
        Ok(ended)
    }
}

fn moved(operation: Operation, by: impl Fn(u64) -> u64) -> Operation {
    match operation {
        Operation::Read { sector, sectors } => Operation::Read { sector: by(sector), sectors },
        Operation::Write { sector, sectors } => Operation::Write { sector: by(sector), sectors },
        Operation::Flush => Operation::Flush,
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, NodeId};
    use block::SECTOR_BYTES;
    use store::{Config, Output, Store};

    use super::*;

    /// The first sectors of a disk after a store has formatted it with these other partitions.
    fn front(disk_sectors: u64, others: Vec<Partition>) -> Vec<u8> {
        let config = Config {
            cluster: ClusterId(1),
            node: NodeId::new(1).unwrap(),
            capacity_sectors: disk_sectors,
            wanted_kinds: &[],
            may_format: true,
            has_snapshots: true,
            others,
        };
        let mut store = Store::new(config, Pool::on_heap(1, 64 * 1024)).unwrap();
        let mut front = vec![0; Region::FRONT_SECTORS as usize * SECTOR_BYTES];
        while let Some(output) = store.poll_output() {
            let Output::Request(BlockRequest { tag, operation, buffer }) = output else { continue };
            if let Operation::Write { sector, sectors } = operation {
                let start = sector as usize * SECTOR_BYTES;
                let length = sectors as usize * SECTOR_BYTES;
                if let Some(room) = front.get_mut(start..start + length) {
                    room.copy_from_slice(&buffer.as_ref().unwrap()[..length]);
                }
            }
            let ended = BlockCompletion { tag, operation, buffer, result: Ok(()) };
            store.handle_completion(ended, base::Instant::ORIGIN);
        }
        front
    }

    #[test]
    fn a_disk_tells_where_the_part_is_also_when_it_has_grown() {
        let region = Region::of(8192);
        let with = front(8192, region.clone().partitions());
        let without = front(8192, Vec::new());
        for sectors in [8192, 10_000, 100_000] {
            let more = Partition { kind: Kind::ENTRIES, first: 8192, sectors: 17_216 };
            let extensions = Vec::from_iter((sectors == 100_000).then_some(more));
            assert_eq!(Region::find(&with, sectors, true), Some(Region { extensions, ..region }));
            assert_eq!(Region::find(&without, sectors, true), None);
        }
        let empty = vec![0; with.len()];
        assert_eq!(Region::find(&empty, 8192, true), Some(region));
        assert_eq!(Region::find(&empty, 8192, false), None);
    }

    /// A superblock of format 3 contains the size of the replicated log, but no partition table.
    #[test]
    fn on_a_disk_of_format_3_it_is_behind_the_log() {
        let superblock = |log: u64| {
            let sizes = [log, log / 8, (16 + (24 << 11)).min(log / 8)].map(u64::to_le_bytes);
            let mut sector = [b"COTERIE\0\x03\0\0\0\x01\0\0\0", &7_u64.to_le_bytes()[..]].concat();
            sector.extend(sizes.concat());
            sector.extend(base::checksum::crc32c(&sector).to_le_bytes());
            sector.resize(SECTOR_BYTES, 0);
            sector
        };
        let find = |log, sectors| Region::find(&superblock(log), sectors, true);
        assert_eq!(find(Region::of(4099).signed.first, 4099), Some(Region::of(4099)));
        for sectors in [8192, 10_000, 100_000] {
            assert_eq!(find(6144, sectors), Some(Region::of(8192)));
        }
        assert_eq!(find(8192, 8192), None, "all of it is the log's");
    }

    #[test]
    fn what_goes_out_comes_back_and_nothing_else_does() {
        let region = Region::of(4099);
        let [signed, entries] = region.parts();
        assert_eq!((signed.first(), signed.sectors(), entries.sectors()), (3075, 256, 768));
        for operation in [
            Operation::Read { sector: 0, sectors: 2 },
            Operation::Write { sector: 255, sectors: 1 },
            Operation::Flush,
        ] {
            for (part, other, range) in
                [(&signed, &entries, 3075..3331), (&entries, &signed, 3331..4099)]
            {
                let out = part.outward(BlockRequest { tag: 5, operation, buffer: None });
                if let Operation::Read { sector, .. } | Operation::Write { sector, .. } =
                    out.operation
                {
                    assert!(range.contains(&sector));
                }
                let ended = |tag, operation| {
                    let buffer = None;
                    let result = Ok(());
                    BlockCompletion { tag, operation, buffer, result }
                };
                let back = other.inward(ended(out.tag, out.operation)).expect_err("another's");
                let back = part.inward(back).expect("it is its own");
                assert_eq!((back.tag, back.operation), (5, operation));
            }
        }
    }
}
