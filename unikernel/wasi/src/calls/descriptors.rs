//! Calls that inspect, move, accept and close descriptors.

use super::pool::PoolAdvice;
use super::{Arguments, Context, Halt, Outcome, keyvalue};
use crate::descriptors::{ALL_FLAGS, Descriptor, NONBLOCK, Target};
use crate::errno::{Errno, require};
use crate::files::Kind;
use crate::rights::{self, Rights};
use crate::streams::StreamId;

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
            Target::Nothing | Target::Log | Target::Device(_) => Kind::CharacterDevice,
            Target::Listener(_) | Target::Stream(_) => Kind::Socket,
            Target::File(_) | Target::Key(_) => Kind::File,
            Target::Directory { .. } => Kind::Directory,
        }
    }

    fn applicable_rights(&self) -> Rights {
        match self {
            Target::Nothing | Target::Log => rights::OF_TERMINAL,
            Target::Listener(_) => rights::OF_SOCKET | rights::OF_DIRECTORY,
            Target::Stream(_) => rights::OF_SOCKET,
            Target::File(_) | Target::Device(_) | Target::Key(_) => rights::OF_FILE,
            Target::Directory { .. } => rights::OF_DIRECTORY,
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

    /// The size of a file, device or key. Nothing else has positions.
    pub(super) fn size(&self, fd: u64) -> Result<u64, Errno> {
        match &self.system.descriptors.get(fd)?.target {
            Target::File(inode) => Ok(self.system.files.metadata(*inode).size),
            Target::Device(_) => Ok(0),
            Target::Key(open) => Ok(open.value.len() as u64),
            Target::Directory { .. } => Err(Errno::Badf),
            _ => Err(Errno::Spipe),
        }
    }

    /// Go makes its standard descriptors non-blocking, and then looks for directories. Its `net.FileListener`
    /// does not do that for a listener, whose `accept` would then stop all goroutines.
    fn adapt_listener_to_go(&mut self, fd: u64, listener: u8) -> Result<(), Errno> {
        let descriptors = &mut self.system.descriptors;
        let never_blocks = |fd| descriptors.get(fd).is_ok_and(|it| it.flags & NONBLOCK != 0);
        if (0..3).all(never_blocks) && !self.system.streams.has_waited_on(listener.into()) {
            descriptors.get_mut(fd)?.flags |= NONBLOCK;
        }
        Ok(())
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
        // The value of a key still counts against the limit of the worker that has opened it.
        let opener = descriptor.opener;
        context.system.descriptors.put(to, descriptor, opener);
    }
    Ok(0)
}

pub(super) fn fd_advise(
    context: &mut Context<'_>,
    [fd, offset, length, advice, ..]: Arguments,
) -> Outcome<u64> {
    if keyvalue::ADVICE.contains(&advice) {
        return context.advise_store(advice, offset, length).map(|()| 0);
    }
    if let Some(advice) = PoolAdvice::from_number(advice) {
        return context.advise_pool(fd, advice, offset != 0).map(|()| 0);
    }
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
    let head = descriptor.target.kind() as u64 | u64::from(descriptor.flags) << 16;
    let rights = descriptor.rights & descriptor.target.applicable_rights();
    context.write_words(result, &[head, rights.into(), descriptor.inheritable.into()]).map(|()| 0)
}

pub(super) fn fd_fdstat_set_rights(
    context: &mut Context<'_>,
    [fd, rights, inheritable, ..]: Arguments,
) -> Outcome<u64> {
    let descriptor = context.system.descriptors.get_mut(fd)?;
    let applicable = descriptor.target.applicable_rights();
    require(rights & !u64::from(descriptor.rights & applicable) == 0, Errno::NotCapable)?;
    require(inheritable & !u64::from(descriptor.inheritable) == 0, Errno::NotCapable)?;
    descriptor.rights &= rights as Rights | !applicable;
    descriptor.inheritable = inheritable as Rights;
    Ok(0)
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
        Target::Listener(listener) => {
            context.adapt_listener_to_go(fd, listener)?;
            Ok(1)
        }
        _ => Err(Errno::Badf.into()),
    }
}

pub(super) fn fd_prestat_dir_name(
    context: &mut Context<'_>,
    [fd, buffer, length, ..]: Arguments,
) -> Outcome<u64> {
    let target = &context.system.descriptors.get(fd)?.target;
    // Zig ignores the tag, and panics unless it gets a name. This one is empty.
    if let Target::Listener(_) = target {
        return Ok(0);
    }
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
    let only_tells = (delta, whence) == (0, FROM_CURRENT) && descriptor.may(rights::TELL);
    require(only_tells || descriptor.may(rights::SEEK), Errno::NotCapable)?;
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
    fd_seek(context, [fd, 0, FROM_CURRENT, 0, 0, 0, 0, 0, 0])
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
    let inherited = descriptor.inheritable;
    let flags = flags_from(flags)?;
    let accepted = context.system.descriptors.vacancy()?;
    context.system.streams.note_waiting(listener);
    if context.connections_at(listener) == 0 {
        return Err(if_empty);
    }
    let id = context.system.streams.accept(listener).ok_or(if_empty)?;
    let descriptor = Descriptor::new(Target::Stream(id), flags, inherited, 0);
    context.system.descriptors.put(accepted, descriptor, context.task.slot);
    Ok(accepted)
}

pub(super) fn sock_shutdown(context: &mut Context<'_>, [fd, how, ..]: Arguments) -> Outcome<u64> {
    let id = context.stream(fd)?;
    require((1..=3).contains(&how), Errno::Inval)?;
    context.system.streams.shut_down(id, how & 1 != 0, how & 2 != 0);
    Ok(0)
}
