//! Chooses the node's disk among those of the machine, which may have a cloud-init volume or scratch space.

use alloc::vec::Vec;

use block::{BlockDevice, BlockRequest, Operation, SECTOR_BYTES};
use node::Settings;
use platform::power::Exit;
use pool::Pool;
use store::{Claim, Table};
use virtio::InitError;

use crate::devices::DeviceError;
use crate::{note, refuse};

/// The disk with the strongest [`Claim`], or the first of several, and its first sectors. `found` has the
/// disks in the order of the bus.
///
/// # Errors
/// If there is none, or the choice might be wrong.
#[optimize(size)]
pub fn choose<D: BlockDevice>(
    found: Vec<Result<D, InitError>>,
    blocks: &Pool,
    settings: &Settings,
) -> Result<(D, Vec<u8>), DeviceError> {
    let (count, mut problem) = (found.len(), None);
    let mut best: Option<(Claim, usize, D, Vec<u8>)> = None;
    for (number, disk) in (1..).zip(found) {
        let mut disk = match disk {
            Ok(disk) => disk,
            Err(error) => {
                problem = problem.filter(|it| *it != InitError::ReadOnly).or(Some(error));
                continue;
            }
        };
        let front = read_front(&mut disk, blocks);
        let claim = Claim::of(&front, disk.capacity_sectors(), settings.cluster, settings.id);
        match best.as_ref().map(|(claim, ..)| *claim) {
            Some(Claim::Own) if claim == Claim::Own => return Err(DeviceError::TwoDisks),
            Some(other) if other >= claim => {}
            _ => best = Some((claim, number, disk, front)),
        }
    }
    // A disk that cannot be used may be the one with the data. Only seeds are read-only on purpose.
    let is_safe =
        |claim| claim == Claim::Own || matches!(problem, None | Some(InitError::ReadOnly));
    let Some((_, number, disk, front)) = best.filter(|(claim, ..)| is_safe(*claim)) else {
        let unusable = |error| DeviceError::Unusable("disk", error);
        return Err(problem.map_or(DeviceError::Missing("disk"), unusable));
    };
    if count > 1 {
        note(&format_args!("using disk {number} of {count}"));
    }
    Ok((disk, front))
}

/// Reads the first sectors of the disk, which contain the partition table, or nothing if it is too short.
/// This blocks, because nothing else is running yet.
fn read_front(disk: &mut impl BlockDevice, blocks: &Pool) -> Vec<u8> {
    if disk.capacity_sectors() < Table::FRONT_SECTORS {
        return Vec::new();
    }
    let operation = Operation::Read { sector: 0, sectors: Table::FRONT_SECTORS as u32 };
    let request = BlockRequest { tag: 0, operation, buffer: blocks.allocate() };
    if disk.submit(request).is_err() {
        refuse(Exit::Device, &"the disk takes no requests");
    }
    let ended = loop {
        match disk.poll() {
            Some(ended) => break ended,
            None => core::hint::spin_loop(),
        }
    };
    match (ended.result, ended.buffer) {
        (Ok(()), Some(buffer)) => buffer[..Table::FRONT_SECTORS as usize * SECTOR_BYTES].to_vec(),
        (Err(error), _) => refuse(Exit::Disk, &error),
        (Ok(()), None) => refuse(Exit::Disk, &"the disk has kept a buffer"),
    }
}
