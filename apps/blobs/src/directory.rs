//! The layout of the partition: a directory with one entry of 4 KiB for each blob, and then blocks.
//!
//! ```text
//! entry:  magic "COTBLOB1"   slot in the directory (u16)   digest   size (u32)   blocks (u16 each)
//!         CRC-32C of all that (u32)
//! ```
//!
//! A blob of more than 16 MiB lists its blocks in a further block, its *list*. In their place, the entry has
//! the number of that block (u16) and the CRC-32C of the list (u32). Release 0.2.0 takes it for a free entry.
//!
//! Integers are little-endian. Any other content is a free entry, so a partition needs no formatting. The
//! number of entries follows from the size of the partition, which therefore must not change. Further
//! partitions have only blocks, whose numbers continue those of the first.

use alloc::vec::Vec;
use core::ops::Range;

use base::checksum::crc32c;
use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits::{BLOB_MAX_BYTES, BLOBS_MAX};
use block::SECTOR_BYTES;
use crypto::Digest;

/// The unit in which blobs are stored, read and sent. Disk buffers must have at least this size.
pub const BLOCK_BYTES: usize = 16 * 1_024;
/// Disks write this much at once, so a torn write damages no other entry.
pub(crate) const ENTRY_BYTES: usize = 4 * 1_024;

const MAGIC: &[u8; 8] = b"COTBLOB1";
/// The directory takes at most one part in so many of the partition.
const DIRECTORY_PART: u64 = 32;
const BLOCK_SECTORS: u64 = (BLOCK_BYTES / SECTOR_BYTES) as u64;
const ENTRY_SECTORS: u64 = (ENTRY_BYTES / SECTOR_BYTES) as u64;

/// Up to this size, the entry itself lists the blocks.
pub(crate) const DIRECT_MAX_BYTES: usize = 16 << 20;

const _: () = assert!(50 + 2 * DIRECT_MAX_BYTES.div_ceil(BLOCK_BYTES) <= ENTRY_BYTES);
const _: () = assert!(2 * BLOB_MAX_BYTES.div_ceil(BLOCK_BYTES) <= BLOCK_BYTES);

/// The number of blocks that a blob of this size takes on the disk.
pub fn blocks_for(size_bytes: u32) -> usize {
    let size_bytes = size_bytes as usize;
    size_bytes.div_ceil(BLOCK_BYTES) + usize::from(size_bytes > DIRECT_MAX_BYTES)
}

/// Consecutive blocks.
#[derive(Clone, Copy, Debug)]
struct Extent {
    first_sector: u64,
    blocks: u64,
}

/// How the partitions are divided.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    first_sector: u64,
    pub(crate) entries: u16,
    /// Invariant: the extents have at least so many.
    pub(crate) blocks: u16,
    extents: Vec<Extent>,
}

impl Layout {
    /// The layout of these ranges of sectors. Space beyond 1 GiB is not used.
    pub(crate) fn new(partitions: &[Range<u64>]) -> Layout {
        let first = partitions.first().cloned().unwrap_or_default();
        let entries =
            ((first.end - first.start) / DIRECTORY_PART / ENTRY_SECTORS).min(BLOBS_MAX as u64);
        let behind_directory = first.start + entries * ENTRY_SECTORS..first.end;
        let extents =
            Vec::from_iter([&behind_directory].into_iter().chain(partitions.iter().skip(1)).map(
                |it| Extent { first_sector: it.start, blocks: (it.end - it.start) / BLOCK_SECTORS },
            ));
        let blocks: u64 = extents.iter().map(|it| it.blocks).sum();
        Layout {
            first_sector: first.start,
            entries: entries as u16,
            blocks: blocks.try_into().unwrap_or(u16::MAX),
            extents,
        }
    }

    pub(crate) fn entry_sector(&self, slot: u16) -> u64 {
        self.first_sector + u64::from(slot) * ENTRY_SECTORS
    }

    pub(crate) fn block_sector(&self, block: u16) -> u64 {
        let mut rest = u64::from(block);
        for Extent { first_sector, blocks } in &self.extents {
            if rest < *blocks {
                return first_sector + rest * BLOCK_SECTORS;
            }
            rest -= blocks;
        }
        unreachable!("block {block} was taken from the layout, or checked against it")
    }
}

/// Where a blob is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) slot: u16,
    pub(crate) size_bytes: u32,
    /// The blocks of the blob's content, followed by the block of its list, if it has one.
    pub(crate) blocks: Vec<u16>,
}

impl Entry {
    pub(crate) fn has_list(&self) -> bool {
        self.size_bytes as usize > DIRECT_MAX_BYTES
    }

    fn content_blocks(&self) -> usize {
        (self.size_bytes as usize).div_ceil(BLOCK_BYTES)
    }

    /// The numbers of the blocks of its content.
    pub(crate) fn encode_list(&self) -> Vec<u8> {
        let mut list = Vec::new();
        for block in self.blocks.iter().take(self.content_blocks()) {
            Writer::new(&mut list).u16(*block);
        }
        list
    }

    /// Takes the blocks of its content from the start of `bytes`, and returns that part.
    pub(crate) fn decode_list<'a>(&mut self, bytes: &'a [u8]) -> Result<&'a [u8], DecodeError> {
        let list = Reader::new(bytes).bytes(2 * self.content_blocks())?;
        let own = self.blocks.pop();
        self.blocks.extend(list.as_chunks().0.iter().map(|it| u16::from_le_bytes(*it)).chain(own));
        Ok(list)
    }

    pub(crate) fn encode(&self, digest: Digest) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ENTRY_BYTES);
        let mut writer = Writer::new(&mut bytes);
        writer.bytes(MAGIC).u16(self.slot).bytes(&digest.0).u32(self.size_bytes);
        match self.blocks.last().filter(|_| self.has_list()) {
            Some(block) => writer.u16(*block).u32(crc32c(&self.encode_list())),
            None => writer.bytes(&self.encode_list()),
        };
        let checksum = crc32c(&bytes);
        Writer::new(&mut bytes).u32(checksum);
        bytes.resize(ENTRY_BYTES, 0);
        bytes
    }

    /// The entry that was read from this slot, and the checksum of its list, if that has yet to be read.
    pub(crate) fn decode(
        bytes: &[u8],
        slot: u16,
    ) -> Result<(Digest, Entry, Option<u32>), DecodeError> {
        let mut reader = Reader::new(bytes);
        ensure(reader.bytes(MAGIC.len())? == MAGIC && reader.u16()? == slot)?;
        let digest = Digest::decode(&mut reader)?;
        let size_bytes = reader.u32()?;
        ensure(size_bytes as usize <= BLOB_MAX_BYTES)?;
        let mut entry = Entry { slot, size_bytes, blocks: Vec::new() };
        let mut list = None;
        if entry.has_list() {
            entry.blocks.push(reader.u16()?);
            list = Some(reader.u32()?);
        } else {
            entry.decode_list(reader.bytes(2 * entry.content_blocks())?)?;
        }
        let checksum = crc32c(&bytes[..bytes.len() - reader.remaining()]);
        ensure(reader.u32()? == checksum)?;
        Ok((digest, entry, list))
    }

    /// The block with this index, and how many of its bytes belong to the blob.
    pub(crate) fn block(&self, index: u32) -> Option<(u16, usize)> {
        let block = *self.blocks.get(index as usize)?;
        Some((block, block_bytes(self.size_bytes, index))).filter(|(_, length)| *length > 0)
    }
}

/// The length of the block with this index, in a blob of this size.
pub(crate) fn block_bytes(size_bytes: u32, index: u32) -> usize {
    (size_bytes as usize).saturating_sub(index as usize * BLOCK_BYTES).min(BLOCK_BYTES)
}

/// Which entries or blocks are in use.
#[derive(Debug)]
pub(crate) struct Usage {
    is_used: Vec<bool>,
    /// Everything before this is in use.
    next: usize,
    free: usize,
}

impl Usage {
    pub(crate) fn new(count: u16) -> Usage {
        Usage { is_used: alloc::vec![false; count.into()], next: 0, free: count.into() }
    }

    pub(crate) fn free(&self) -> usize {
        self.free
    }

    /// Takes the first free one.
    pub(crate) fn take(&mut self) -> Option<u16> {
        self.next += self.is_used[self.next..].iter().position(|is_used| !is_used)?;
        let number = self.next as u16;
        self.claim(&[number]).then_some(number)
    }

    /// Takes all of these, or none if one does not exist or is in use.
    pub(crate) fn claim(&mut self, numbers: &[u16]) -> bool {
        for (claimed, number) in numbers.iter().enumerate() {
            let Some(is_used @ false) = self.is_used.get_mut(usize::from(*number)) else {
                self.release(&numbers[..claimed]);
                return false;
            };
            *is_used = true;
            self.free -= 1;
        }
        true
    }

    pub(crate) fn release(&mut self, numbers: &[u16]) {
        for number in numbers.iter().copied().map(usize::from) {
            self.is_used[number] = false;
            self.next = self.next.min(number);
            self.free += 1;
        }
    }
}
