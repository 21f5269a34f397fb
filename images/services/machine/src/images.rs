//! Writes an image beside the one that runs, has it tried, and keeps it if that is confirmed.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use block::SECTOR_BYTES;
use bootdisk::{Record, Start, TRIAL_SECONDS_MAX};
use bytes::Bytes;
use crypto::Hasher;
use net::http;
use service::{
    BootDisk, Effect, ErrorCode, ImageSlot, MachineEffect, NEXT_PART, Response, ServiceError,
    invalid, query,
};
use shell::Value;

use crate::job::{Job, Step};
use crate::{MachineService, conflict};

pub(crate) const TRIAL_SECONDS_DEFAULT: u64 = 120;
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// The ID of an image is the beginning of its digest.
const ID_DIGITS: usize = 16;
const SECTORS_PER_KIB: u64 = 1024 / SECTOR_BYTES as u64;
const NO_BOOT_DISK: &str =
    "this node gets its image from the hypervisor, not from its disk: replace it there";

/// An image that is being written.
pub(crate) struct Upload {
    /// The connection that sends the image.
    connection: u64,
    /// The offset of the next part, in bytes.
    offset: u64,
    hasher: Hasher,
}

/// The steps that replace the loader's record.
fn save(boot: &BootDisk, record: Record) -> [Step; 3] {
    let content = Bytes::from(record.encode()).slice(..SECTOR_BYTES);
    [Step::Write { sector: boot.record_sector, content }, Step::Flush, Step::Recorded(record)]
}

/// The boot disk, if its spare slot may be overwritten. During a trial, that slot has the only image that is
/// known to work.
fn with_free_slot(boot: &Option<BootDisk>) -> Result<&BootDisk, ServiceError> {
    let boot = boot.as_ref().ok_or(conflict(NO_BOOT_DISK))?;
    match boot.start.slot == boot.record.image {
        true => Ok(boot),
        false => Err(conflict("the image that runs is on trial: confirm it, or restart the node")),
    }
}

impl MachineService {
    /// Adds the images of the boot disk to the status.
    pub(crate) fn describe_images(&self, status: shell::Record) -> shell::Record {
        let boot = self.machine.boot.as_ref();
        let id =
            |slot: fn(&BootDisk) -> _| boot.and_then(|it| it.record.id(slot(it))).map(Value::text);
        let holds = |test: fn(&BootDisk) -> bool| boot.is_some_and(test);
        status
            .with("has_boot_disk", boot.is_some())
            .with("image", id(|it| it.start.slot))
            .with("spare_image", id(|it| it.start.slot.other()))
            .with("is_spare_newer", holds(|it| it.record.newest == Some(it.start.slot.other())))
            .with("is_on_trial", holds(|it| it.start.slot != it.record.image))
            .with("is_trial_next", holds(|it| it.record.trial.is_some()))
    }

    /// Writes a part of an image. The record names the image only while it is complete.
    pub(crate) fn upload(
        &mut self,
        digest: &[u8],
        part: http::BodyPart,
        content: &Bytes,
    ) -> Result<Job, ServiceError> {
        let boot = with_free_slot(&self.machine.boot)?;
        let http::BodyPart { connection, is_last, .. } = part;
        let offset = part.offset as u64;
        let slot = boot.start.slot.other();
        let mut steps = Vec::new();
        let mut record = Record { trial: None, newest: Some(slot), ..boot.record.clone() };
        record.ids[slot as usize] = None;
        if offset == 0 {
            if !content.starts_with(ELF_MAGIC) {
                return Err(invalid("an image is an ELF file"));
            }
            self.upload = Some(Upload { connection, offset, hasher: Hasher::new() });
            steps.extend(save(boot, record.clone()));
        }
        let upload = self.upload.take_if(|it| it.connection == connection && it.offset == offset);
        let mut upload = upload.ok_or(conflict("another upload has begun meanwhile"))?;
        let ImageSlot { first_sector, sectors } = boot.slots[slot as usize];
        let end = offset + content.len() as u64;
        if end > sectors * SECTOR_BYTES as u64 {
            let text =
                format_args!("the disk has room for an image of {} KiB", sectors / SECTORS_PER_KIB);
            return Err(ServiceError::of(ErrorCode::TooLarge, text));
        }
        let buffer_bytes = self.blocks.buffer_bytes();
        for start in (0..content.len()).step_by(buffer_bytes) {
            steps.push(Step::Write {
                sector: first_sector.wrapping_add((offset + start as u64) / SECTOR_BYTES as u64),
                content: content.slice(start..content.len().min(start + buffer_bytes)),
            });
        }
        upload.hasher.update(content);
        if !is_last {
            self.upload = Some(Upload { offset: end, ..upload });
            let response = Response::Http(Box::new(http::Response::text(NEXT_PART, "")));
            return Ok(Job { steps: steps.into(), response: Some(response) });
        }
        let found = upload.hasher.finish().to_string();
        if !found.as_bytes().eq_ignore_ascii_case(digest) {
            return Err(invalid(format_args!(
                "the image that has arrived has another digest, {found}"
            )));
        }
        record.ids[slot as usize] = Some(format!("{found:.ID_DIGITS$}"));
        Ok(Job::of(steps.into_iter().chain([Step::Flush]).chain(save(boot, record))))
    }

    /// Lets the next start try the spare image.
    pub(crate) fn begin_trial(&self, seconds: &[u8]) -> Result<Job, ServiceError> {
        let boot = with_free_slot(&self.machine.boot)?;
        let seconds = query::seconds("seconds", seconds, 1..=TRIAL_SECONDS_MAX.into())?;
        let slot = boot.start.slot.other();
        if boot.record.id(slot).is_none() {
            return Err(conflict("the disk has no spare image: upload one first"));
        }
        let trial =
            Start { slot, trial_seconds: Some(seconds.unwrap_or(TRIAL_SECONDS_DEFAULT) as u32) };
        Ok(Job::of(save(boot, Record { trial: Some(trial), ..boot.record.clone() })))
    }

    /// Lets all later starts boot the image that runs.
    pub(crate) fn confirm(&self) -> Result<Job, ServiceError> {
        let boot = self.machine.boot.as_ref().ok_or(conflict(NO_BOOT_DISK))?;
        let record = Record { image: boot.start.slot, trial: None, ..boot.record.clone() };
        Ok(Job::of(save(boot, record).into_iter().chain([Step::EndTrial])))
    }

    /// Tells the node that its image is confirmed, if that was on trial. Returns `None` without a boot disk.
    pub(crate) fn end_trial(&mut self) -> Option<()> {
        if self.machine.boot.as_mut()?.start.trial_seconds.take().is_some() {
            self.effects.extend([
                Effect::Machine(MachineEffect::EndTrial),
                Effect::Log(log::Level::Info, "the image is confirmed".into()),
            ]);
        }
        Some(())
    }
}
