//! Looks at all disks of the machine before the node runs: finds user data, and chooses the node's own.

use alloc::string::String;
use alloc::vec::Vec;

use block::{BlockDevice, BlockError, BlockRequest, Operation, SECTOR_BYTES};
use bootdisk::area::{self, LastLog, LogTail, Overrides};
use bootdisk::{Layout, Medium, Record, UserData};
use node::{BootDisk, Hardware, ImageSlot, MachineArea, Settings};
use platform::power::Exit;
use pool::{Pool, Region};
use store::{Claim, Partition, Table};
use virtio::blk::{Unit, WithoutFlush};
use virtio::transport::{Purpose, Transport};
use virtio::{InitError, VirtioBlk};

use crate::device_error::DeviceError;
use crate::{note, refuse};

const SECTOR: u64 = SECTOR_BYTES as u64;
const FRONT_BYTES: usize = Table::FRONT_SECTORS as usize * SECTOR_BYTES;
/// Disks are read in aligned pieces of this size, which a disk buffer holds.
const CHUNK_BYTES: u64 = 16 * 1024;

/// A block device or a SCSI controller, and its disks.
pub type Controller<T> = (VirtioBlk<T>, Vec<Unit>);

/// Access to a disk that waits for each request, because nothing else is running yet.
struct Blocking<'a, D> {
    disk: &'a mut D,
    blocks: &'a Pool,
    /// The offset and the content of the piece that was read last.
    chunk: Option<(u64, Vec<u8>)>,
    has_failed: bool,
}

impl<'a, D: BlockDevice> Blocking<'a, D> {
    fn new(disk: &'a mut D, blocks: &'a Pool) -> Self {
        Blocking { disk, blocks, chunk: None, has_failed: false }
    }

    /// Returns the buffer, which begins with `content` before the operation.
    fn execute(
        &mut self,
        operation: Operation,
        content: &[u8],
    ) -> Result<pool::PacketBuffer, BlockError> {
        let mut buffer = self.blocks.allocate().ok_or(BlockError::Device)?;
        buffer[..content.len()].copy_from_slice(content);
        let request = BlockRequest { tag: 0, operation, buffer: Some(buffer) };
        self.disk.submit(request).map_err(|_| BlockError::Device)?;
        loop {
            if let Some(ended) = self.disk.poll() {
                return ended.result.and(ended.buffer.ok_or(BlockError::Device));
            }
            core::hint::spin_loop();
        }
    }

    /// Writes whole sectors durably, or stops the machine.
    fn write(&mut self, sector: u64, content: &[u8]) {
        self.chunk = None;
        let write = Operation::Write { sector, sectors: (content.len() / SECTOR_BYTES) as u32 };
        let written = self
            .execute(write, content)
            .map(drop)
            .and_then(|()| self.execute(Operation::Flush, &[]));
        written.map(drop).unwrap_or_else(|error| refuse(Exit::Disk, &error));
    }

    /// The sectors from this one on that would hold a partition table, or nothing.
    fn front(&mut self, sector: u64) -> Vec<u8> {
        self.read(sector * SECTOR, FRONT_BYTES).unwrap_or_default()
    }
}

impl<D: BlockDevice> Medium for Blocking<'_, D> {
    fn read(&mut self, offset: u64, bytes: usize) -> Option<Vec<u8>> {
        let (mut found, capacity) =
            (Vec::new(), self.disk.capacity_sectors().saturating_mul(SECTOR));
        let end = offset.checked_add(bytes as u64).filter(|end| *end <= capacity)?;
        for start in (offset / CHUNK_BYTES * CHUNK_BYTES..end).step_by(CHUNK_BYTES as usize) {
            let length = CHUNK_BYTES.min(capacity - start);
            if self.chunk.as_ref().is_none_or(|(at, _)| *at != start) {
                let read =
                    Operation::Read { sector: start / SECTOR, sectors: (length / SECTOR) as u32 };
                let buffer =
                    self.execute(read, &[]).inspect_err(|_| self.has_failed = true).ok()?;
                self.chunk = Some((start, buffer[..length as usize].to_vec()));
            }
            let (_, chunk) = self.chunk.as_ref()?;
            found.extend_from_slice(
                &chunk[offset.saturating_sub(start) as usize..length.min(end - start) as usize],
            );
        }
        Some(found)
    }
}

/// A disk that could be read.
struct Candidate {
    controller: usize,
    unit: Unit,
    layout: Option<Layout>,
    /// The first sectors of its data.
    front: Vec<u8>,
}

impl Candidate {
    fn sectors(&self) -> u64 {
        self.layout.as_ref().map_or(self.unit.sectors, |it| it.data.end - it.data.start)
    }
}

/// All disks.
pub struct Survey<T: Transport> {
    controllers: Vec<VirtioBlk<T>>,
    /// In the order of the bus.
    disks: Vec<Result<Candidate, DeviceError>>,
    /// What they have for the node. Later ones take precedence.
    pub user_data: Vec<UserData>,
}

impl<T: Transport> Survey<T> {
    /// Reads the first sectors of each disk, and its user data.
    #[optimize(size)]
    pub fn of(
        found: Vec<Result<Controller<T>, InitError>>,
        blocks: &Pool,
        allocate: &mut dyn FnMut(usize) -> Option<Region>,
    ) -> Survey<T> {
        let mut survey =
            Survey { controllers: Vec::new(), disks: Vec::new(), user_data: Vec::new() };
        let unusable = |error| DeviceError::Unusable("disk", error);
        for controller in found {
            let Ok((mut driver, units)) =
                controller.map_err(|it| survey.disks.push(Err(unusable(it))))
            else {
                continue;
            };
            for unit in units {
                let selected = driver.select(&unit, &mut *allocate).map_err(unusable);
                let disk = selected
                    .and_then(|()| survey.examine(Blocking::new(&mut driver, blocks), unit));
                survey.disks.push(disk);
            }
            survey.controllers.push(driver);
        }
        survey
    }

    fn examine(
        &mut self,
        mut disk: Blocking<'_, VirtioBlk<T>>,
        unit: Unit,
    ) -> Result<Candidate, DeviceError> {
        let (mut front, mut layout) = (disk.front(0), None);
        if Table::find(&front).is_none() {
            let sectors = disk.disk.capacity_sectors();
            layout = Layout::find(&mut disk, sectors);
            let found = bootdisk::find_user_data(&mut disk)
                .or(Err("the user data is damaged, or larger than 64 KiB"));
            let found = found.and_then(|it| it.as_deref().map(UserData::parse).transpose());
            let place = if layout.is_some() { 0 } else { self.user_data.len() };
            self.user_data
                .splice(place..place, found.unwrap_or_else(|error| refuse(Exit::Settings, &error)));
            front = layout.as_ref().map_or(front, |it| disk.front(it.data.start));
        }
        let candidate = Candidate { controller: self.controllers.len(), unit, layout, front };
        if disk.has_failed { Err(DeviceError::Unreadable) } else { Ok(candidate) }
    }

    /// Checks that one of the disks is bootable.
    ///
    /// # Errors
    /// If none is, with what is wrong with the first disk that could not be examined.
    pub fn expect_bootable(self) -> Result<(), DeviceError> {
        if self.disks.iter().flatten().any(|disk| disk.layout.is_some()) {
            return Ok(());
        }
        let missing = "bootable disk on virtio-blk or virtio-scsi";
        let problem = self.disks.into_iter().find_map(Result::err);
        Err(problem.unwrap_or(DeviceError::Missing(Purpose::Disks, missing)))
    }

    /// The disk with the strongest [`Claim`]. Of several, it is a bootable one, or else the first.
    ///
    /// # Errors
    /// If there is none, or the choice might be wrong.
    #[optimize(size)]
    pub fn choose(mut self, settings: &Settings) -> Result<Disk<T>, DeviceError> {
        let without_flush =
            if settings.without_flush { WithoutFlush::Accept } else { WithoutFlush::Refuse };
        // Only seeds are read-only on purpose.
        let is_harmless =
            |it: &DeviceError| matches!(it, DeviceError::Unusable(_, InitError::ReadOnly));
        let (count, mut problem) = (self.disks.len(), None);
        let mut best: Option<((Claim, bool), usize, Candidate)> = None;
        for (number, disk) in (1..).zip(self.disks) {
            let check = |it: Candidate| it.unit.check_writable(without_flush).map(|()| it);
            let disk = match disk
                .and_then(|it| check(it).map_err(|error| DeviceError::Unusable("disk", error)))
            {
                Ok(disk) => disk,
                Err(error) => {
                    problem = problem.filter(|it| !is_harmless(it)).or(Some(error));
                    continue;
                }
            };
            let claim = Claim::of(&disk.front, disk.sectors(), settings.cluster, settings.id);
            // A node that is given another number must not move to a scratch disk.
            let is_other = claim == Claim::Other && disk.layout.is_some();
            let rank = (if is_other { Claim::Unreadable } else { claim }, disk.layout.is_some());
            match best.as_ref().map(|(rank, ..)| *rank) {
                Some((Claim::Own, _)) if claim == Claim::Own => return Err(DeviceError::TwoDisks),
                Some(other) if other >= rank => {}
                _ => best = Some((rank, number, disk)),
            }
        }
        // A disk that cannot be used may be the one with the data.
        let is_safe = |claim| claim == Claim::Own || problem.as_ref().is_none_or(is_harmless);
        let Some(((claim, _), number, chosen)) = best.filter(|((claim, _), ..)| is_safe(*claim))
        else {
            return Err(problem.unwrap_or(DeviceError::Missing(
                Purpose::Disks,
                "disk on virtio-blk or virtio-scsi",
            )));
        };
        if count > 1 {
            note(&format_args!("using disk {number} of {count}"));
        }
        let mut driver = self.controllers.swap_remove(chosen.controller);
        driver
            .select(&chosen.unit, |_| None)
            .map_err(|error| DeviceError::Unusable("disk", error))?;
        let Candidate { layout, front, .. } = chosen;
        let data = layout.as_ref().map_or(0..driver.capacity_sectors(), |it| it.data.clone());
        let (first, sectors) = (data.start, data.end - data.start);
        Ok(Disk { driver, first, sectors, front, layout, claim })
    }
}

/// The node's disk.
pub struct Disk<T: Transport> {
    /// It counts sectors from the start of the disk.
    pub driver: VirtioBlk<T>,
    /// The first sector of the data, which is sector 0 to the node.
    pub first: u64,
    /// The size of the data.
    pub sectors: u64,
    /// The first sectors of the data.
    pub front: Vec<u8>,
    layout: Option<Layout>,
    claim: Claim,
}

impl<T: Transport> Disk<T> {
    /// Reads the machine's area, and takes a trial of settings off the disk. Also returns the log of this
    /// run, which is still empty. `None` if the disk has no area, or is not the node's to write.
    #[optimize(size)]
    pub fn open_area(
        &mut self,
        settings: &Settings,
        given: Vec<String>,
        has_identity: bool,
        blocks: &Pool,
    ) -> Option<(MachineArea, LogTail)> {
        let partitions = match self.claim {
            Claim::Own => Table::find(&self.front)?.partitions,
            Claim::Empty if settings.may_format => {
                Hardware::partitions(&self.front, self.sectors, has_identity)
            }
            _ => return None,
        };
        let first_sector = store::room_before_services(&partitions, area::BYTES as u64 / SECTOR)?;
        let (start, mut disk) =
            (self.first + first_sector, Blocking::new(&mut self.driver, blocks));
        let mut bytes = disk.read(start * SECTOR, area::BYTES)?;
        let is_used = area::SETTINGS.read(&bytes).sequence + area::LOG.read(&bytes).sequence > 0;
        // An image that is copied onto a disk leaves the rest of that as it was.
        if self.claim == Claim::Empty && is_used {
            bytes.fill(0);
            disk.write(start, &bytes);
        }
        let mut overrides = Overrides::read(&bytes);
        let trial = overrides.trial.take();
        if trial.is_some() {
            overrides = overrides.followed_by(&overrides.confirmed, None);
            disk.write(start + overrides.sector(), &overrides.encode());
        }
        let check =
            |given: &[String], words: &str| Settings::with_overrides(given, words).map(drop);
        let last_log = LastLog::read(&bytes);
        Some((
            MachineArea { first_sector, overrides, trial, given, check, last_log },
            LogTail::after(&bytes),
        ))
    }

    /// Makes a bootable disk ready, whose services have these partitions. Returns its images, if the machine
    /// has booted from one of them.
    #[optimize(size)]
    pub fn prepare(
        &mut self,
        partitions: &mut dyn Iterator<Item = Partition>,
        settings: &Settings,
        blocks: &Pool,
        start: Option<bootdisk::Start>,
    ) -> Option<BootDisk> {
        let (layout, mut disk) = (self.layout.take()?, Blocking::new(&mut self.driver, blocks));
        // An image that is copied onto a larger disk leaves the rest of that as it was.
        for sector in partitions
            .filter(|_| self.claim == Claim::Empty && settings.may_format)
            .map(|it| self.first + it.first)
        {
            match Claim::of(&disk.front(sector), u64::MAX, settings.cluster, settings.id) {
                Claim::Other => refuse(Exit::Disk, &USED_BEFORE),
                Claim::Foreign => disk.write(sector, &[0; 64 * SECTOR_BYTES]),
                Claim::Empty | Claim::Unreadable | Claim::Own => {}
            }
        }
        if let Some(table) = &layout.grown {
            disk.write(0, table);
        }
        let record = Record::decode(&disk.read(layout.record * SECTOR, SECTOR_BYTES)?);
        let slots = layout.slots.map(|it| ImageSlot {
            first_sector: it.start.wrapping_sub(self.first),
            sectors: it.end - it.start,
        });
        Some(BootDisk {
            start: start?,
            slots,
            record_sector: layout.record.wrapping_sub(self.first),
            record,
        })
    }
}

const USED_BEFORE: &str = "the disk has remains of another node: erase all of it, for example with \
                           blkdiscard, and write the image again";
