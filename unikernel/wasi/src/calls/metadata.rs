//! Calls that read and change sizes and times. A file has one time, that of its last modification.

use super::{Arguments, Context, Kind, Outcome};
use crate::descriptors::Target;
use crate::errno::{Errno, require};
use crate::files::{Inode, Location};
use crate::store::Operation;

/// Flags of the calls that set times.
const ACCESSED: u64 = 1;
const ACCESSED_NOW: u64 = 2;
const MODIFIED: u64 = 4;
const MODIFIED_NOW: u64 = 8;

/// Programs take two files with the same number for one, so keys get numbers that rarely collide.
pub(super) fn inode_of_key(key: &[u8]) -> Inode {
    1 << 62 | Inode::from(base::checksum::crc32c(key))
}

impl Context<'_> {
    pub(super) fn kind_of(&self, inode: Inode) -> Kind {
        if self.system.files.metadata(inode).is_directory { Kind::Directory } else { Kind::File }
    }

    fn describe_inode(&mut self, result: u64, inode: Inode) -> Outcome<u64> {
        let metadata = self.system.files.metadata(inode);
        let (links, size, time) =
            (u64::from(!metadata.is_removed()), metadata.size, metadata.modified);
        let words = [1, inode, self.kind_of(inode) as u64, links, size, time, time, time];
        self.write_words(result, &words).map(|()| 0)
    }

    fn describe(&mut self, result: u64, kind: Kind, inode: Inode, size: usize) -> Outcome<u64> {
        self.write_words(result, &[0, inode, kind as u64, 1, size as u64, 0, 0, 0]).map(|()| 0)
    }

    fn set_times(&mut self, inode: Inode, modified: u64, flags: u64) -> Outcome<u64> {
        let has_both = |both: u64| flags & both == both;
        let is_ambiguous = has_both(ACCESSED | ACCESSED_NOW) || has_both(MODIFIED | MODIFIED_NOW);
        require(flags < 16 && !is_ambiguous, Errno::Inval)?;
        if flags & (MODIFIED | MODIFIED_NOW) != 0 {
            let time = if flags & MODIFIED != 0 { modified } else { self.system.clock.calendar() };
            self.system.files.set_modified(inode, time)?;
        }
        Ok(0)
    }
}

pub(super) fn fd_filestat_get(
    context: &mut Context<'_>,
    [fd, result, ..]: Arguments,
) -> Outcome<u64> {
    match context.system.descriptors.get(fd)?.target {
        Target::File(inode) | Target::Directory { inode, .. } => {
            context.describe_inode(result, inode)
        }
        Target::Key(ref open) => {
            let (inode, size) = (inode_of_key(&open.key), open.value.len());
            context.charge(open.key.len());
            context.describe(result, Kind::File, inode, size)
        }
        ref other => context.describe(result, other.kind(), 0, 0),
    }
}

pub(super) fn path_filestat_get(
    context: &mut Context<'_>,
    [fd, _, path, length, result, ..]: Arguments,
) -> Outcome<u64> {
    let path = context.path(path, length)?;
    match context.resolve(fd, &path)? {
        Location::Found { inode, .. } => context.describe_inode(result, inode),
        Location::Free { .. } => Err(Errno::NoEnt.into()),
        Location::Key(key) => {
            let size = context.ask(Operation::Get, key, &[])?.len();
            context.describe(result, Kind::File, inode_of_key(key), size)
        }
        Location::Service(_) => context.describe(result, Kind::Socket, 0, 0),
    }
}

pub(super) fn fd_filestat_set_size(
    context: &mut Context<'_>,
    [fd, size, ..]: Arguments,
) -> Outcome<u64> {
    context.charge_tables();
    let descriptor = context.system.descriptors.get(fd)?;
    require(descriptor.can_write, Errno::Badf)?;
    match descriptor.target {
        Target::File(inode) => {
            context.system.files.resize(inode, size, context.system.clock.calendar())?
        }
        Target::Key(_) => context.resize_key(fd, size)?,
        _ => return Err(Errno::Inval.into()),
    }
    Ok(0)
}

pub(super) fn fd_filestat_set_times(
    context: &mut Context<'_>,
    [fd, _, modified, flags, ..]: Arguments,
) -> Outcome<u64> {
    context.charge_tables();
    let inode = context.system.descriptors.get(fd)?.inode().ok_or(Errno::Perm)?;
    context.set_times(inode, modified, flags)
}

pub(super) fn path_filestat_set_times(
    context: &mut Context<'_>,
    [fd, _, path, length, _, modified, flags, ..]: Arguments,
) -> Outcome<u64> {
    let path = context.path(path, length)?;
    match context.resolve(fd, &path)? {
        Location::Found { inode, .. } => context.set_times(inode, modified, flags),
        Location::Free { .. } => Err(Errno::NoEnt.into()),
        Location::Key(_) | Location::Service(_) => Err(Errno::Perm.into()),
    }
}
