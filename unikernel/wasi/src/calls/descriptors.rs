//! Calls that inspect, move, accept and close descriptors.

use super::{Arguments, Context, Halt, Kind, Outcome};
use crate::descriptors::{ALL_FLAGS, Descriptor, NONBLOCK, Target};
use crate::errno::{Errno, require};
use crate::streams::StreamId;

/// Rights. Only these two are enforced; the C library reads the other two to recognise a terminal.
pub(super) const READ: u64 = 1 << 1;
pub(super) const WRITE: u64 = 1 << 6;
const SEEK_AND_TELL: u64 = 1 << 2 | 1 << 5;
const ALL_RIGHTS: u64 = (1 << 30) - 1;

const FROM_START: u64 = 0;
const FROM_CURRENT: u64 = 1;
const FROM_END: u64 = 2;

const LAST_ADVICE: u64 = 5;

pub(super) fn flags_from(bits: u64) -> Result<u8, Errno> {
    require(bits <= ALL_FLAGS.into(), Errno::Inval).map(|()| bits as u8)
}

impl Target {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Target::Nothing | Target::Log => Kind::CharacterDevice,
            Target::Listener(_) | Target::Stream(_) => Kind::Socket,
            Target::File(_) | Target::Key(_) => Kind::File,
            Target::Directory { .. } => Kind::Directory,
        }
    }
}

impl Context<'_> {
    /// As in POSIX, the descriptor is closed even if this fails.
    pub(super) fn close(&mut self, fd: u64) -> Outcome<()> {
        self.charge_tables();
        let outcome = self.commit_truncation(fd);
        if outcome != Err(Halt::Block) {
            let descriptor = self.system.descriptors.take(fd)?;
            self.system.release(descriptor, false);
        }
        outcome
    }

    /// The size of a file or key. Nothing else has positions.
    pub(super) fn size(&self, fd: u64) -> Result<u64, Errno> {
        match &self.system.descriptors.get(fd)?.target {
            Target::File(inode) => Ok(self.system.files.metadata(*inode).size),
            Target::Key(open) => Ok(open.value.len() as u64),
            Target::Directory { .. } => Err(Errno::Badf),
            _ => Err(Errno::Spipe),
        }
    }

    pub(super) fn stream(&self, fd: u64) -> Result<StreamId, Errno> {
        match self.system.descriptors.get(fd)?.target {
            Target::Stream(id) => Ok(id),
            Target::Listener(_) => Err(Errno::NotConn),
            _ => Err(Errno::NotSock),
        }
    }
}

pub(super) fn fd_close(context: &mut Context<'_>, [fd, ..]: Arguments) -> Outcome<u64> {
    context.close(fd).map(|()| 0)
}

pub(super) fn fd_sync(context: &mut Context<'_>, [fd, ..]: Arguments) -> Outcome<u64> {
    context.commit_truncation(fd).map(|()| 0)
}

pub(super) fn fd_renumber(context: &mut Context<'_>, [from, to, ..]: Arguments) -> Outcome<u64> {
    context.system.descriptors.get(from)?;
    if from != to {
        context.commit_truncation(to)?;
        context.close(to)?;
        let descriptor = context.system.descriptors.take(from)?;
        context.system.descriptors.put(to, descriptor);
    }
    Ok(0)
}

pub(super) fn fd_advise(
    context: &mut Context<'_>,
    [fd, _, _, advice, ..]: Arguments,
) -> Outcome<u64> {
    context.size(fd)?;
    require(advice <= LAST_ADVICE, Errno::Inval)?;
    Ok(0)
}

/// Standard output looks like a terminal, so that C programs write each line at once.
pub(super) fn fd_fdstat_get(
    context: &mut Context<'_>,
    [fd, result, ..]: Arguments,
) -> Outcome<u64> {
    let descriptor = context.system.descriptors.get(fd)?;
    let kind = descriptor.target.kind();
    let unless = |has_it: bool, right: u64| if has_it { 0 } else { right };
    let missing = unless(descriptor.can_read, READ)
        | unless(descriptor.can_write, WRITE)
        | unless(kind == Kind::File, SEEK_AND_TELL);
    let head = kind as u64 | u64::from(descriptor.flags) << 16;
    context.write_words(result, &[head, ALL_RIGHTS & !missing, ALL_RIGHTS]).map(|()| 0)
}

pub(super) fn fd_fdstat_set_flags(
    context: &mut Context<'_>,
    [fd, flags, ..]: Arguments,
) -> Outcome<u64> {
    let descriptor = context.system.descriptors.get_mut(fd)?;
    descriptor.flags = flags_from(flags)?;
    Ok(0)
}

/// The result is a tag, and the length of the name in the upper half.
pub(super) fn fd_prestat_get(context: &mut Context<'_>, [fd, ..]: Arguments) -> Outcome<u64> {
    match context.system.descriptors.get(fd)?.target {
        Target::Directory { is_preopened: true, .. } => Ok(1 << 32),
        // The C library skips unknown tags, but stops looking for directories at the first `EBADF`.
        Target::Listener(_) => Ok(1),
        _ => Err(Errno::Badf.into()),
    }
}

pub(super) fn fd_prestat_dir_name(
    context: &mut Context<'_>,
    [fd, buffer, length, ..]: Arguments,
) -> Outcome<u64> {
    let target = &context.system.descriptors.get(fd)?.target;
    require(matches!(target, Target::Directory { is_preopened: true, .. }), Errno::Badf)?;
    require(length > 0, Errno::NameTooLong)?;
    context.write(buffer, b"/").map(|()| 0)
}

pub(super) fn fd_seek(
    context: &mut Context<'_>,
    [fd, delta, whence, ..]: Arguments,
) -> Outcome<u64> {
    let size = context.size(fd)?;
    let descriptor = context.system.descriptors.get_mut(fd)?;
    let origin = match whence {
        FROM_START => 0,
        FROM_CURRENT => descriptor.offset,
        FROM_END => size,
        _ => return Err(Errno::Inval.into()),
    };
    let offset = (origin as i64).checked_add(delta as i64).filter(|offset| *offset >= 0);
    descriptor.offset = offset.ok_or(Errno::Inval)? as u64;
    Ok(descriptor.offset)
}

pub(super) fn fd_tell(context: &mut Context<'_>, [fd, ..]: Arguments) -> Outcome<u64> {
    context.size(fd)?;
    Ok(context.system.descriptors.get(fd)?.offset)
}

pub(super) fn sock_accept(context: &mut Context<'_>, [fd, flags, ..]: Arguments) -> Outcome<u64> {
    context.charge_tables();
    let descriptor = context.system.descriptors.get(fd)?;
    let listener = match descriptor.target {
        Target::Listener(listener) => listener,
        Target::Stream(_) => return Err(Errno::Inval.into()),
        _ => return Err(Errno::NotSock.into()),
    };
    let if_empty = if descriptor.flags & NONBLOCK == 0 { Halt::Block } else { Errno::Again.into() };
    let (flags, accepted) = (flags_from(flags)?, context.system.descriptors.vacancy()?);
    context.system.streams.note_waiting(listener);
    let id = context.system.streams.accept(listener).ok_or(if_empty)?;
    context.system.descriptors.put(accepted, Descriptor::new(Target::Stream(id), flags));
    Ok(accepted)
}

pub(super) fn sock_shutdown(context: &mut Context<'_>, [fd, how, ..]: Arguments) -> Outcome<u64> {
    let id = context.stream(fd)?;
    require((1..=3).contains(&how), Errno::Inval)?;
    context.system.streams.shut_down(id, how & 1 != 0, how & 2 != 0);
    Ok(0)
}
