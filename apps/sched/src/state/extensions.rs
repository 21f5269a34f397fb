//! What was added to the format after release 0.2.0.
//!
//! Until a command with an extension is accepted, the state behaves and is saved exactly as in that release.
//! A node proposes such a command only when all members support it. The same holds for the latest extensions
//! and release 0.3.0.

use alloc::rc::Rc;

use base::codec::{Codec, DecodeError, Decoded, Reader, Writer};

use super::{Cause, Command, Exit, Reason, State, Step};
use crate::SchedulingStrategy;

/// The largest image without extensions.
pub(crate) const SMALL_IMAGE_MAX_BYTES: u32 = 16 << 20;
/// The first byte of a snapshot in which the extensions follow the released part.
pub(super) const EXTENDED_FORMAT: u8 = 3;
/// The first byte of a snapshot in which the latest extensions follow those.
pub(super) const LATEST_FORMAT: u8 = 4;

impl Command {
    /// What it uses that release 0.2.0 does not know, in words.
    pub fn extension(&self) -> Option<&'static str> {
        const OTHER: &str = "the extensions of the scheduler";
        let is_new = |exit: Exit| exit.without_extensions() != Some(exit);
        let is_new_step = |step: &Step| match step {
            Step::Move { reason, .. } | Step::Evict { reason, .. } => *reason == Reason::Spread,
            Step::RollBack { cause: Cause::Ended { exit }, .. } => is_new(*exit),
            Step::RollBack { cause, .. } => *cause == Cause::NotListening,
            _ => false,
        };
        match self {
            _ if self.latest_extension().is_some() => self.latest_extension(),
            Command::PutImage { size_bytes: ..=SMALL_IMAGE_MAX_BYTES, .. } => None,
            Command::PutImage { .. } | Command::PutLargeImage { .. } => Some("large images"),
            Command::PutContainer { specification: it, .. } => match it.policy.strategy {
                _ if it.template.has_identity() => self.identity_extension(),
                _ if it.template.keeps_running() => Some("without_majority"),
                _ if it.template.restart_after().is_some() => Some("check.restart_after"),
                strategy => (strategy == SchedulingStrategy::Spread).then_some("spreading"),
            },
            Command::Scale { .. } => Some("scale"),
            Command::Restart { .. } => Some("restart"),
            Command::Extend | Command::Rejoin { .. } => Some(OTHER),
            Command::Report { replicas, .. } => replicas
                .iter()
                .any(|it| it.has_listened || it.last_exit.is_some_and(is_new))
                .then_some(OTHER),
            Command::Plan { steps, .. } => steps.iter().any(is_new_step).then_some(OTHER),
            _ => None,
        }
    }

    /// What the command uses that release 0.3.0 does not know, in words.
    pub fn latest_extension(&self) -> Option<&'static str> {
        match self {
            Command::PutContainer { specification, .. } => specification.template.latest_setting(),
            Command::RollBack { .. } | Command::KeepRevisions | Command::ReleaseImage { .. } => {
                Some("rollback")
            }
            _ => None,
        }
    }

    /// What the command uses that needs the version of the cluster that has users, in words.
    pub fn identity_extension(&self) -> Option<&'static str> {
        let Command::PutContainer { specification, .. } = self else { return None };
        specification.template.has_identity().then_some("users and secrets")
    }

    /// What to propose instead while some members lack extensions, so that what has worked keeps working.
    pub fn fallback(&self) -> Option<Command> {
        let fallback = match self {
            &Command::PutLargeImage { ref name, digest, size_bytes, members, .. } => {
                Command::PutImage { name: name.clone(), digest, size_bytes, members }
            }
            Command::PutContainer { name, specification } if self.extension().is_some() => {
                let mut specification = specification.clone();
                specification.policy.strategy = SchedulingStrategy::BestFit;
                Command::PutContainer { name: name.clone(), specification }
            }
            _ => return None,
        };
        fallback.extension().is_none().then_some(fallback)
    }
}

impl State {
    /// Whether a command with an [extension](Command::extension) has been accepted.
    pub fn is_extended(&self) -> bool {
        self.is_extended
    }

    /// Whether a command with one of the [latest extensions](Command::latest_extension) has been accepted.
    pub fn keeps_revisions(&self) -> bool {
        self.keeps_revisions
    }

    /// Appends the timetables, and the previous revisions. Both count as settings.
    pub(super) fn write_latest_extensions(&self, writer: &mut Writer<'_>) {
        self.containers.values().filter_map(|it| it.timetable).for_each(|it| it.write(writer));
        self.previous_revisions.write(writer);
    }

    pub(super) fn read_latest_extensions(&mut self, reader: &mut Reader<'_>) -> Decoded<()> {
        self.keeps_revisions = true;
        for container in self.containers.values_mut().filter(|it| !it.is_deleted) {
            if container.revision(container.stable).ok_or(DecodeError)?.template.schedule.is_some()
            {
                container.timetable = Some(Codec::read(reader)?);
            }
        }
        self.previous_revisions = Codec::read(reader)?;
        Ok(())
    }

    /// Appends the further fields of all records, in the order of those.
    pub(crate) fn write_extensions(&self, writer: &mut Writer<'_>) {
        self.images.values().for_each(|image| image.code_bytes.write(writer));
        for container in self.containers.values() {
            container.previous.write(writer.u32(container.listens_since));
            container.vacancies.write(writer);
            let vacated = container.vacancies.iter().map(|it| &it.replica);
            for it in container.replicas.values().map(|it| &**it).chain(vacated) {
                writer.u32(it.last_exit_unix_seconds).u8(it.crashes).u8(it.restart_requests);
            }
        }
    }

    pub(super) fn read_extensions(&mut self, reader: &mut Reader<'_>) -> Decoded<()> {
        self.is_extended = true;
        for (_, image) in self.images.iter_mut() {
            image.code_bytes = reader.u32()?;
        }
        for container in self.containers.values_mut() {
            container.listens_since = reader.u32()?;
            container.previous = Codec::read(reader)?;
            container.vacancies = Codec::read(reader)?;
            let vacated = container.vacancies.iter_mut().map(|it| &mut it.replica);
            for it in container.replicas.values_mut().map(|it| &mut **it).chain(vacated) {
                it.last_exit_unix_seconds = reader.u32()?;
                it.crashes = reader.u8()?;
                it.restart_requests = reader.u8()?;
            }
            for revision in container.revisions.iter_mut().filter_map(Rc::get_mut) {
                revision.code_bytes =
                    self.images.get(&revision.digest).ok_or(DecodeError)?.code_bytes;
            }
        }
        Ok(())
    }
}
