//! Calls that read and change sizes and times.

use super::paths::follow_from;
use super::{Arguments, Context, Halt, Outcome, SEARCH_FUEL};
use crate::descriptors::Target;
use crate::errno::{Errno, require};
use crate::files::{Inode, Kind, Location, Metadata, Times};
use crate::rights;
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
    fn describe_inode(&mut self, result: u64, inode: Inode) -> Outcome<u64> {
        let Metadata { kind, links, size, .. } = self.system.files.metadata(inode);
        let Times { accessed, modified, changed } = self.system.files.times(inode);
        let words = [1, inode, kind as u64, links.into(), size, accessed, modified, changed];
        self.write_words(result, &words).map(|()| 0)
    }

    fn describe(&mut self, result: u64, kind: Kind, inode: Inode, size: usize) -> Outcome<u64> {
        self.write_words(result, &[0, inode, kind as u64, 1, size as u64, 0, 0, 0]).map(|()| 0)
    }

    fn set_times(&mut self, inode: Inode, [accessed, modified, flags]: [u64; 3]) -> Outcome<u64> {
        let has_both = |both: u64| flags & both == both;
        let is_ambiguous = has_both(ACCESSED | ACCESSED_NOW) || has_both(MODIFIED | MODIFIED_NOW);
        require(flags < 16 && !is_ambiguous, Errno::Inval)?;
        if flags != 0 {
            let now = self.system.clock.calendar();
            let times = self.system.files.times_mut(inode)?;
            // Two bits for each time choose: as it is, as given, or now.
            times.accessed = [times.accessed, accessed, now][(flags % MODIFIED) as usize];
            times.modified = [times.modified, modified, now][(flags / MODIFIED) as usize];
            times.changed = now;
        }
        Ok(0)
    }
}

pub(super) fn fd_filestat_get(
    context: &mut Context<'_>,
    [fd, result, ..]: Arguments,
) -> Outcome<u64> {
    match context.system.descriptors.get(fd)?.target {
        Target::File(inode) | Target::Device(inode) | Target::Directory { inode, .. } => {
            context.describe_inode(result, inode)
        }
        Target::Key(ref open) => {
            let inode = inode_of_key(&open.key);
            let size = open.value.len();
            context.charge(open.key.len());
            context.describe(result, Kind::File, inode, size)
        }
        ref other => context.describe(result, other.kind(), 0, 0),
    }
}

pub(super) fn path_filestat_get(
    context: &mut Context<'_>,
    [fd, lookup, path, length, result, ..]: Arguments,
) -> Outcome<u64> {
    let mut path = context.path(path, length)?;
    match context.resolve(fd, &mut path, follow_from(lookup))? {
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
    require(descriptor.may(rights::WRITE), Errno::Badf)?;
    match descriptor.target {
        Target::File(inode) => {
            context.system.files.resize(inode, size, context.system.clock.calendar())?
        }
        Target::Key(_) => context.resize_key(fd, size)?,
        _ => return Err(Errno::Inval.into()),
    }
    Ok(0)
}

/// Takes the blocks, one in each step, so that writing to the range cannot fail later.
pub(super) fn fd_allocate(
    context: &mut Context<'_>,
    [fd, offset, length, ..]: Arguments,
) -> Outcome<u64> {
    context.charge(2 * SEARCH_FUEL);
    context.size(fd)?;
    let system = &mut *context.system;
    let descriptor = system.descriptors.get(fd)?;
    require(descriptor.may(rights::WRITE), Errno::Badf)?;
    require(offset as i64 >= 0 && length as i64 > 0, Errno::Inval)?;
    let Target::File(inode) = descriptor.target else { return Err(Errno::NotSup.into()) };
    let start = offset + context.task.call.progress.min(length - 1);
    let end = offset + length;
    let reached = system.files.allocate(inode, start, end, system.clock.calendar())?;
    context.task.call.progress = reached - offset;
    if reached < end { Err(Halt::Continue) } else { Ok(0) }
}

pub(super) fn fd_filestat_set_times(
    context: &mut Context<'_>,
    [fd, accessed, modified, flags, ..]: Arguments,
) -> Outcome<u64> {
    context.charge_tables();
    let inode = context.system.descriptors.get(fd)?.inode().ok_or(Errno::Perm)?;
    context.set_times(inode, [accessed, modified, flags])
}

pub(super) fn path_filestat_set_times(
    context: &mut Context<'_>,
    [fd, lookup, path, length, accessed, modified, flags, ..]: Arguments,
) -> Outcome<u64> {
    let mut path = context.path(path, length)?;
    match context.resolve(fd, &mut path, follow_from(lookup))? {
        Location::Found { inode, .. } => context.set_times(inode, [accessed, modified, flags]),
        Location::Free { .. } => Err(Errno::NoEnt.into()),
        Location::Key(_) | Location::Service(_) => Err(Errno::Perm.into()),
    }
}
