//! The machine's area: 24 KiB of the node's data that belong to the machine rather than to the cluster. It
//! has the settings that an operator has changed, and the end of the log of the previous run.
//!
//! Each of the two is a [`Register`] of two slots, which are written in turn:
//!
//! ```text
//! magic "COTAREA1"   checksum of the rest (u32)   sequence (u64)   length (u16)   text
//! ```
//!
//! Any other content is an empty slot, so the area needs no formatting.

mod last_log;
mod overrides;
#[cfg(test)]
mod tests;

use base::checksum::crc32c;
use base::codec::Reader;
use block::SECTOR_BYTES;

pub use last_log::{Ending, LastLog, LogTail};
pub use overrides::{Overrides, Trial, WORDS_MAX_BYTES};

/// The register of the [`Overrides`].
pub const SETTINGS: Register = Register { offset: 0, slot_bytes: 4 * 1024 };
/// The register of the [`LastLog`].
pub const LOG: Register = Register { offset: 2 * SETTINGS.slot_bytes, slot_bytes: 8 * 1024 };
/// The size of the area.
pub const BYTES: usize = LOG.offset + 2 * LOG.slot_bytes;

const MAGIC: &[u8; 8] = b"COTAREA1";
/// Where the bytes begin that the checksum covers.
const CHECKED_FROM: usize = MAGIC.len() + size_of::<u32>();
const HEAD_BYTES: usize = CHECKED_FROM + size_of::<u64>() + size_of::<u16>();

/// A text that survives a torn write, because the write goes to the slot with the older version.
#[derive(Clone, Copy, Debug)]
pub struct Register {
    offset: usize,
    /// The size of a slot, which is a multiple of 4 KiB.
    pub slot_bytes: usize,
}

/// The content of a register. By default, it was never written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Version<'a> {
    /// The number of the version, from 1.
    pub sequence: u64,
    /// What was written.
    pub text: &'a str,
}

impl Register {
    /// The size of the longest text.
    const fn room(self) -> usize {
        self.slot_bytes - HEAD_BYTES
    }

    /// The newest intact version in the bytes of an area.
    pub fn read(self, area: &[u8]) -> Version<'_> {
        let slots = area.get(self.offset..).unwrap_or_default().chunks(self.slot_bytes).take(2);
        slots.filter_map(decode).max_by_key(|it| it.sequence).unwrap_or_default()
    }

    /// The first sector of the slot for this version, counted from the start of the area.
    pub fn sector(self, sequence: u64) -> u64 {
        ((self.offset + (sequence % 2) as usize * self.slot_bytes) / SECTOR_BYTES) as u64
    }

    /// Fills a slot with a version whose text consists of these parts. It allocates nothing.
    ///
    /// # Panics
    /// If the text does not fit.
    fn encode(self, sequence: u64, parts: &[&[u8]], slot: &mut [u8]) {
        let slot = &mut slot[..self.slot_bytes];
        let length: usize = parts.iter().map(|it| it.len()).sum();
        let head = [&MAGIC[..], &[0; 4], &sequence.to_le_bytes(), &(length as u16).to_le_bytes()];
        let mut end = 0;
        for part in head.iter().chain(parts) {
            slot[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        slot[end..].fill(0);
        let checksum = crc32c(&slot[CHECKED_FROM..end]);
        slot[MAGIC.len()..CHECKED_FROM].copy_from_slice(&checksum.to_le_bytes());
    }
}

fn decode(slot: &[u8]) -> Option<Version<'_>> {
    let mut reader = Reader::new(slot.strip_prefix(MAGIC)?);
    let checksum = reader.u32().ok()?;
    // The number must have room to grow.
    let sequence = reader.u64().ok().filter(|it| *it < u64::MAX / 2)?;
    let length = reader.u16().ok()?;
    let text = str::from_utf8(reader.bytes(length.into()).ok()?).ok()?;
    let is_intact = checksum == crc32c(&slot[CHECKED_FROM..HEAD_BYTES + text.len()]);
    is_intact.then_some(Version { sequence, text })
}
