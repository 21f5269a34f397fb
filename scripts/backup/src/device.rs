//! Disks, as far as this crate needs them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use block::{BlockCompletion, BlockError, BlockRequest, Operation, SECTOR_BYTES};

/// A disk. Transfers consist of whole sectors, and stay within it.
pub trait Device {
    /// The disk's size.
    fn sectors(&self) -> u64;

    /// Whether a node writes to it between one read and the next.
    fn is_in_use(&self) -> bool {
        false
    }

    /// Fills `bytes` from this sector on.
    ///
    /// # Errors
    /// If the disk fails.
    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Writes `bytes` from this sector on. The owner makes them durable.
    ///
    /// # Errors
    /// If the disk fails.
    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()>;
}

impl<D: Device + ?Sized> Device for &mut D {
    fn sectors(&self) -> u64 {
        (**self).sectors()
    }

    fn is_in_use(&self) -> bool {
        (**self).is_in_use()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        (**self).read(sector, bytes)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        (**self).write(sector, bytes)
    }
}

/// An image or a block device. A file that cannot seek has no sectors.
impl Device for File {
    fn sectors(&self) -> u64 {
        Seek::seek(&mut &*self, SeekFrom::End(0)).unwrap_or(0) / SECTOR_BYTES as u64
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, sector * SECTOR_BYTES as u64)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, sector * SECTOR_BYTES as u64)
    }
}

/// A disk in memory, on which only written sectors take space.
#[derive(Clone, Debug)]
pub struct Sparse {
    pub(crate) sectors: u64,
    /// The sectors that were written.
    pub written: BTreeMap<u64, [u8; SECTOR_BYTES]>,
}

impl Sparse {
    /// An empty disk of this size.
    pub fn new(sectors: u64) -> Sparse {
        Sparse { sectors, written: BTreeMap::new() }
    }

    /// Copies the written sectors over `bytes`, which begin at the sector `first`.
    fn cover(&self, first: u64, bytes: &mut [u8]) {
        let (sectors, _) = bytes.as_chunks_mut();
        for (sector, content) in self.written.range(first..first + sectors.len() as u64) {
            sectors[(sector - first) as usize] = *content;
        }
    }
}

impl Device for Sparse {
    fn sectors(&self) -> u64 {
        self.sectors
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        bytes.fill(0);
        self.cover(sector, bytes);
        Ok(())
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.written.extend((sector..).zip(bytes.as_chunks().0.iter().copied()));
        Ok(())
    }
}

/// A view of a disk that keeps writes in memory: recovery writes, but the disk must not change.
pub(crate) struct Overlay<'a> {
    below: &'a dyn Device,
    changes: Sparse,
}

impl Overlay<'_> {
    /// A view of this size. What a truncated disk lacks reads as zeros.
    pub(crate) fn new(below: &dyn Device, sectors: u64) -> Overlay<'_> {
        Overlay { below, changes: Sparse::new(sectors) }
    }
}

impl Device for Overlay<'_> {
    fn sectors(&self) -> u64 {
        self.changes.sectors
    }

    fn is_in_use(&self) -> bool {
        self.below.is_in_use()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        let left = self.below.sectors().saturating_sub(sector) * SECTOR_BYTES as u64;
        let (present, absent) = bytes.split_at_mut(left.min(bytes.len() as u64) as usize);
        if !present.is_empty() {
            self.below.read(sector, present)?;
        }
        absent.fill(0);
        self.changes.cover(sector, bytes);
        Ok(())
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.changes.write(sector, bytes)
    }
}

/// Executes a request whose sectors are counted from `first`.
pub(crate) fn execute(
    device: &mut dyn Device,
    first: u64,
    request: BlockRequest,
) -> io::Result<BlockCompletion> {
    let BlockRequest { tag, operation, mut buffer } = request;
    let mut result = Ok(());
    if let Operation::Read { sector, sectors } | Operation::Write { sector, sectors } = operation {
        let start = first.saturating_add(sector);
        let is_within = start.saturating_add(sectors.into()) <= device.sectors();
        let bytes = buffer.as_mut().and_then(|it| it.get_mut(..sectors as usize * SECTOR_BYTES));
        match (bytes.filter(|_| is_within), operation) {
            (Some(bytes), Operation::Read { .. }) => device.read(start, bytes)?,
            (Some(bytes), _) => device.write(start, bytes)?,
            (None, _) => result = Err(BlockError::OutOfRange),
        }
    }
    Ok(BlockCompletion { tag, operation, buffer, result })
}
