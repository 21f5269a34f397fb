//! The partition table in a master boot record. Unlike a GPT it has no copy at the end of the disk, which
//! firmware would restore into the middle of the data after the disk has grown.

use alloc::vec::Vec;

use block::SECTOR_BYTES;

/// The kind of an EFI system partition.
pub const SYSTEM: u8 = 0xef;
/// The kind for data without a file system.
pub const DATA: u8 = 0xda;
/// The size of the boot code, which the disk's signature and the table follow.
pub const CODE_BYTES: usize = 440;

const TABLE: usize = 446;
const ENTRY_BYTES: usize = 16;
const SIGNATURE: [u8; 2] = [0x55, 0xaa];
const ACTIVE: u8 = 0x80;
/// Stands for any position in cylinders, heads and sectors, which nobody uses.
const FAR: [u8; 3] = [0xfe, 0xff, 0xff];

/// An entry of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Partition {
    /// Its place in the table, from 0 to 3.
    pub index: usize,
    /// What it contains.
    pub kind: u8,
    /// Its first sector, below 2³².
    pub first: u64,
    /// Its size, below 2³².
    pub sectors: u64,
}

impl Partition {
    /// The sector after its end.
    pub fn end(self) -> u64 {
        self.first + self.sectors
    }

    /// Puts it into the first sector of a disk.
    ///
    /// # Panics
    /// If that is shorter than a sector.
    pub fn write(self, sector: &mut [u8]) {
        let status = if self.kind == SYSTEM { ACTIVE } else { 0 };
        let [first, sectors] = [self.first, self.sectors].map(|it| (it as u32).to_le_bytes());
        let entry = [&[status][..], &FAR, &[self.kind], &FAR, &first, &sectors].concat();
        sector[TABLE + self.index * ENTRY_BYTES..][..ENTRY_BYTES].copy_from_slice(&entry);
        sector[SECTOR_BYTES - 2..SECTOR_BYTES].copy_from_slice(&SIGNATURE);
    }
}

/// The partitions in the first sector of a disk; none if it has no table.
pub fn read(sector: &[u8]) -> Vec<Partition> {
    let table = sector.get(TABLE..SECTOR_BYTES).and_then(|it| it.strip_suffix(&SIGNATURE));
    let partition = |(index, entry): (usize, &[u8])| {
        let [first, sectors] = [8, 12].map(|at| crate::volume::number(entry, at, 4));
        Partition { index, kind: entry[4], first, sectors }
    };
    let entries = table.unwrap_or_default().chunks_exact(ENTRY_BYTES).enumerate().map(partition);
    entries.filter(|it| it.kind != 0 && it.first > 0 && it.sectors > 0).collect()
}
