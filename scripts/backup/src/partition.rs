//! Finds a node's data on a disk that may also have a boot loader.

use std::io;

use block::SECTOR_BYTES;
use bootdisk::mbr;

use crate::device::Device;

/// The part of a disk that a node keeps its data in: a partition of a bootable disk, or else the whole disk.
#[derive(Debug)]
pub struct DataPartition<D> {
    disk: D,
    first: u64,
    /// Invariant: the partition ends within the disk.
    sectors: u64,
}

impl<D: Device> DataPartition<D> {
    /// Reads the partition table, if there is one. The boot loader's files need not be intact.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub fn of(disk: D) -> io::Result<DataPartition<D>> {
        let all = disk.sectors();
        let mut table = [0; SECTOR_BYTES];
        if all > 0 {
            disk.read(0, &mut table)?;
        }
        let data = mbr::read(&table).into_iter().find(|it| it.kind == mbr::DATA);
        let (first, end) = data.map_or((0, all), |it| (it.first, it.end().min(all)));
        Ok(DataPartition { disk, first, sectors: end.saturating_sub(first) })
    }
}

impl<D: Device> Device for DataPartition<D> {
    fn sectors(&self) -> u64 {
        self.sectors
    }

    fn is_in_use(&self) -> bool {
        self.disk.is_in_use()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.disk.read(self.first + sector, bytes)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.write(self.first + sector, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sparse;

    fn bootable(sectors: u64) -> Sparse {
        let (mut disk, mut table) = (Sparse::new(sectors), [0; SECTOR_BYTES]);
        mbr::Partition { index: 0, kind: mbr::SYSTEM, first: 10, sectors: 90 }.write(&mut table);
        mbr::Partition { index: 1, kind: mbr::DATA, first: 100, sectors: 50 }.write(&mut table);
        disk.write(0, &table).unwrap();
        disk.write(101, &[7; SECTOR_BYTES]).unwrap();
        disk
    }

    #[test]
    fn the_data_is_found_as_far_as_the_disk_has_it() {
        let mut sector = [0; SECTOR_BYTES];
        DataPartition::of(bootable(200)).unwrap().read(1, &mut sector).unwrap();
        assert_eq!(sector, [7; SECTOR_BYTES]);
        let size = |disk| DataPartition::of(disk).unwrap().sectors();
        assert_eq!([200, 120, 50].map(|it| size(bootable(it))), [50, 20, 0]);
        assert_eq!([0, 30].map(|it| size(Sparse::new(it))), [0, 30]);
    }
}
