//! What a node reads from disks before it has settings: its own bootable disk, the volumes on which
//! platforms pass user data, and the machine's [`area`]. `docs/internals/boot-disk.md` describes the layout.
//!
//! The readers of FAT and ISO 9660 only find files. Libraries for these do not tell where on the disk a file
//! is, which an upgrade needs.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod area;
mod fat;
mod iso;
pub mod mbr;
mod record;
#[cfg(test)]
mod tests;
mod user_data;
mod volume;

use alloc::vec::Vec;
use core::ops::Range;

use block::SECTOR_BYTES;

pub use record::{RECORD_BYTES, Record, Slot, Start, TRIAL_SECONDS_MAX};
pub use user_data::{KEYS_SETTING, LINK_KEY_SETTING, USER_DATA_MAX_BYTES, UserData};
use volume::Volume;

/// The label of the partition with the boot loader and the images.
pub const LABEL: &str = "COTERIE";
/// The label of a NoCloud volume.
pub const SEED_LABEL: &str = "CIDATA";
/// The label of a config drive of OpenStack.
const CONFIG_DRIVE_LABEL: &str = "CONFIG-2";
/// The file with the user data, on a bootable disk and on a NoCloud volume.
pub const USER_DATA_FILE: &str = "user-data";
/// The folder of the images, which are named like their slots.
pub const FOLDER: &str = "coterie";
/// The file in [`FOLDER`] that holds the [`Record`].
pub const RECORD_FILE: &str = "grubenv";

const SECTOR: u64 = SECTOR_BYTES as u64;

/// A disk that is read synchronously.
pub trait Medium {
    /// Reads `bytes` bytes from the byte `offset` on. Returns `None` if the disk ends before, or fails.
    fn read(&mut self, offset: u64, bytes: usize) -> Option<Vec<u8>>;
}

impl Medium for &[u8] {
    fn read(&mut self, offset: u64, bytes: usize) -> Option<Vec<u8>> {
        Some(self.get(usize::try_from(offset).ok()?..)?.get(..bytes)?.to_vec())
    }
}

/// Where the parts of a bootable disk are, in sectors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    /// The node's data, with the free space behind it.
    pub data: Range<u64>,
    /// If the disk has grown: its first sector, with the new size of the data partition in the table.
    pub grown: Option<Vec<u8>>,
    /// The images, in the order of [`Slot::ALL`].
    pub slots: [Range<u64>; 2],
    /// The first sector of the record.
    pub record: u64,
}

impl Layout {
    /// Reads the layout of a disk of `sectors` sectors. `None` unless it is one of our bootable disks.
    pub fn find(medium: &mut dyn Medium, sectors: u64) -> Option<Layout> {
        let mut table = medium.read(0, SECTOR_BYTES)?;
        let partitions = mbr::read(&table);
        let of_kind = |kind| partitions.iter().find(|it| it.kind == kind && it.first < sectors);
        let system = of_kind(mbr::SYSTEM)?;
        let data = of_kind(mbr::DATA)?;
        let volume = Volume::open(medium, system.first * SECTOR).filter(|it| it.label == LABEL)?;
        // A file that is written must not reach into another partition.
        let mut find = |name: &str| match &volume.find(medium, &[FOLDER, name])?[..] {
            [only] if only.end / SECTOR <= system.end().min(data.first) => {
                Some(only.start / SECTOR..only.end / SECTOR).filter(|it| !it.is_empty())
            }
            _ => None,
        };
        let slots = [find(Slot::A.name())?, find(Slot::B.name())?];
        let record = find(RECORD_FILE)?.start;
        let later = partitions.iter().map(|it| it.first).filter(|first| *first > data.first);
        let end = later.fold(sectors, u64::min);
        let grown = mbr::Partition { sectors: (end - data.first).min(u32::MAX.into()), ..*data };
        let has_grown = grown.sectors > data.sectors;
        grown.write(&mut table);
        Some(Layout { data: data.first..end, grown: has_grown.then_some(table), slots, record })
    }
}

/// The user data on a disk or in one of its partitions is larger than [`USER_DATA_MAX_BYTES`], or cannot be
/// read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unreadable;

/// The user data of a NoCloud volume, a config drive or a bootable disk, if this is one and has some.
///
/// # Errors
/// If the disk has a file with user data, but the file is too large or cannot be read.
pub fn find_user_data(medium: &mut dyn Medium) -> Result<Option<Vec<u8>>, Unreadable> {
    let partitions = mbr::read(&medium.read(0, SECTOR_BYTES).unwrap_or_default());
    // A volume may also fill the whole disk, without a partition table.
    for first in [0].into_iter().chain(partitions.iter().map(|it| it.first)) {
        let Some(volume) = Volume::open(medium, first * SECTOR) else { continue };
        let path: &[&str] = match volume.label.as_str() {
            LABEL | SEED_LABEL => &[USER_DATA_FILE],
            CONFIG_DRIVE_LABEL => &["openstack", "latest", "user_data"],
            _ => continue,
        };
        if let Some(extents) = volume.find(medium, path) {
            return volume::read(medium, &extents, USER_DATA_MAX_BYTES).map(Some).ok_or(Unreadable);
        }
    }
    Ok(None)
}
