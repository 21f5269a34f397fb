//! Calls that open, create, remove and rename by path.

use alloc::vec::Vec;

use base::limits::WASI_PATH_MAX_BYTES;

use super::descriptors::{READ, WRITE, flags_from};
use super::{Arguments, Context, Halt, Outcome, SEARCH_FUEL};
use crate::descriptors::{Descriptor, NONBLOCK, Target};
use crate::errno::{Errno, require};
use crate::files::{Inode, Location};
use crate::store::Operation;

/// The flags of `path_open`.
#[derive(Clone, Copy)]
pub(super) struct Opening {
    pub(super) creates: bool,
    pub(super) wants_directory: bool,
    pub(super) is_exclusive: bool,
    pub(super) truncates: bool,
    writes: bool,
}

impl Opening {
    fn new(flags: u64, rights: u64) -> Result<Opening, Errno> {
        let [creates, wants_directory, is_exclusive, truncates] =
            [1, 2, 4, 8].map(|bit| flags & bit != 0);
        let (writes, is_exclusive) = (rights & WRITE != 0, is_exclusive && creates);
        require(
            flags < 16 && !(creates && wants_directory) && (writes || !truncates),
            Errno::Inval,
        )?;
        Ok(Opening { creates, wants_directory, is_exclusive, truncates, writes })
    }
}

impl Context<'_> {
    /// Reads a path, and pays for following it and for changing a directory.
    pub(super) fn path(&mut self, address: u64, length: u64) -> Outcome<Vec<u8>> {
        require(length <= WASI_PATH_MAX_BYTES as u64, Errno::NameTooLong)?;
        let path = self.read(address, length)?;
        self.charge(2 * path.len() + 2 * SEARCH_FUEL * path.split(|byte| *byte == b'/').count());
        self.charge_tables();
        Ok(path)
    }

    pub(super) fn directory(&self, fd: u64) -> Result<Inode, Errno> {
        match self.system.descriptors.get(fd)?.target {
            Target::Directory { inode, .. } => Ok(inode),
            _ => Err(Errno::NotDir),
        }
    }

    pub(super) fn resolve<'a>(&self, fd: u64, path: &'a [u8]) -> Result<Location<'a>, Errno> {
        self.system.files.resolve(self.directory(fd)?, path)
    }

    fn open_inode(&mut self, inode: Inode, how: Opening) -> Result<Target, Errno> {
        require(!how.is_exclusive, Errno::Exist)?;
        if self.system.files.metadata(inode).is_directory {
            require(!how.writes && !how.creates, Errno::IsDir)?;
            return Ok(Target::Directory { inode, is_preopened: false });
        }
        require(!how.wants_directory, Errno::NotDir)?;
        if how.truncates {
            self.system.files.resize(inode, 0, self.system.clock.calendar())?;
        }
        Ok(Target::File(inode))
    }

    /// The rest of a blocking `path_open` of a service, whose descriptor is the call's progress less 1.
    fn await_connection(&mut self) -> Outcome<u64> {
        let fd = self.system.call.progress - 1;
        match self.system.streams.writable(self.stream(fd)?) {
            Err(Errno::Again) => Err(Halt::Block),
            Err(Errno::ConnRefused) => self.close(fd).and(Err(Errno::ConnRefused.into())),
            _ => Ok(fd),
        }
    }

    fn remove(&mut self, [fd, path, length, ..]: Arguments, is_directory: bool) -> Outcome<u64> {
        let path = self.path(path, length)?;
        match self.resolve(fd, &path)? {
            Location::Found { entry: None, .. } if is_directory => return Err(Errno::Inval.into()),
            Location::Found { inode, .. } => {
                self.system.files.remove(inode, is_directory)?;
                self.system.release_inode(inode);
            }
            Location::Free { .. } => return Err(Errno::NoEnt.into()),
            Location::Key(_) | Location::Service(_) if is_directory => {
                return Err(Errno::NotDir.into());
            }
            Location::Key(key) => _ = self.ask(Operation::Delete, key, &[])?,
            Location::Service(_) => return Err(Errno::Perm.into()),
        }
        Ok(0)
    }
}

pub(super) fn path_open(
    context: &mut Context<'_>,
    [directory, _, path, length, how, rights, _, flags, _]: Arguments,
) -> Outcome<u64> {
    let path = context.path(path, length)?;
    let location = context.resolve(directory, &path)?;
    if matches!(location, Location::Service(_)) && context.system.call.progress > 0 {
        return context.await_connection();
    }
    let (how, flags) = (Opening::new(how, rights)?, flags_from(flags)?);
    let fd = context.system.descriptors.vacancy()?;
    let target = match location {
        Location::Found { inode, .. } => context.open_inode(inode, how)?,
        Location::Free { entry, has_slash } => {
            require(how.creates, Errno::NoEnt)?;
            require(!has_slash, Errno::IsDir)?;
            Target::File(context.system.files.create(
                entry,
                false,
                context.system.clock.calendar(),
            )?)
        }
        Location::Key(key) => context.open_key(key, how)?,
        Location::Service(name) => {
            require(!how.wants_directory, Errno::NotDir)?;
            Target::Stream(context.system.streams.open(name)?)
        }
    };
    let (can_read, can_write) = (rights & READ != 0, how.writes);
    context
        .system
        .descriptors
        .put(fd, Descriptor { target, offset: 0, flags, can_read, can_write });
    if matches!(location, Location::Service(_)) && flags & NONBLOCK == 0 {
        context.system.call.progress = fd + 1;
        return Err(Halt::Block);
    }
    Ok(fd)
}

pub(super) fn path_create_directory(
    context: &mut Context<'_>,
    [fd, path, length, ..]: Arguments,
) -> Outcome<u64> {
    let path = context.path(path, length)?;
    match context.resolve(fd, &path)? {
        Location::Found { .. } => Err(Errno::Exist.into()),
        Location::Free { entry, .. } => {
            context.system.files.create(entry, true, context.system.clock.calendar())?;
            Ok(0)
        }
        Location::Key(_) | Location::Service(_) => Err(Errno::Perm.into()),
    }
}

pub(super) fn path_remove_directory(
    context: &mut Context<'_>,
    arguments: Arguments,
) -> Outcome<u64> {
    context.remove(arguments, true)
}

pub(super) fn path_unlink_file(context: &mut Context<'_>, arguments: Arguments) -> Outcome<u64> {
    context.remove(arguments, false)
}

/// Nothing is a symbolic link. `realpath` asks, and expects `EINVAL`.
pub(super) fn path_readlink(
    context: &mut Context<'_>,
    [fd, path, length, ..]: Arguments,
) -> Outcome<u64> {
    let path = context.path(path, length)?;
    let is_missing = matches!(context.resolve(fd, &path)?, Location::Free { .. });
    Err(if is_missing { Errno::NoEnt } else { Errno::Inval }.into())
}

pub(super) fn path_rename(
    context: &mut Context<'_>,
    [old_fd, old, old_length, new_fd, new, new_length, ..]: Arguments,
) -> Outcome<u64> {
    let (old, new) = (context.path(old, old_length)?, context.path(new, new_length)?);
    let inode = match context.resolve(old_fd, &old)? {
        Location::Found { inode, entry } => entry.map(|_| inode).ok_or(Errno::Busy),
        Location::Free { .. } => Err(Errno::NoEnt),
        Location::Key(_) | Location::Service(_) => Err(Errno::Xdev),
    }?;
    let is_directory = context.system.files.metadata(inode).is_directory;
    let entry = match context.resolve(new_fd, &new)? {
        Location::Found { entry, .. } => entry.ok_or(Errno::Busy),
        Location::Free { has_slash: true, .. } if !is_directory => Err(Errno::NotDir),
        Location::Free { entry, .. } => Ok(entry),
        Location::Key(_) | Location::Service(_) => Err(Errno::Xdev),
    }?;
    context.charge(SEARCH_FUEL * context.system.files.ancestors(entry.0).count());
    if let Some(replaced) = context.system.files.rename(inode, entry)? {
        context.system.release_inode(replaced);
    }
    Ok(0)
}
