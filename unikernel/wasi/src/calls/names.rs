//! Calls that create, link, rename and remove by path.

use base::limits::WASI_PATH_MAX_BYTES;

use super::paths::follow_from;
use super::{Arguments, Context, Outcome, SEARCH_FUEL};
use crate::errno::{Errno, require};
use crate::files::{Follow, Inode, Kind, Location, Place, check_path};
use crate::rights;
use crate::store::Operation;

// The target of a symbolic link is written at once or not at all.
const _: () = assert!(WASI_PATH_MAX_BYTES <= wasm::CHUNK_BYTES);

/// Where something new goes. `outside` is the error in `/kv` and `/net`.
fn vacant(location: Location<'_>, is_directory: bool, outside: Errno) -> Result<Place<'_>, Errno> {
    match location {
        Location::Found { .. } => Err(Errno::Exist),
        Location::Free { has_slash: true, .. } if !is_directory => Err(Errno::NoEnt),
        Location::Free { place, .. } => Ok(place),
        Location::Key(_) | Location::Service(_) => Err(outside),
    }
}

impl Context<'_> {
    fn create(
        &mut self,
        [fd, path, length]: [u64; 3],
        kind: Kind,
        contents: &[u8],
    ) -> Outcome<u64> {
        let mut path = self.path(path, length)?;
        let location = self.resolve(fd, &mut path, Follow::Never)?;
        let place = vacant(location, kind == Kind::Directory, Errno::Perm)?;
        self.system.files.create(place, kind, contents, self.system.clock.calendar())?;
        Ok(0)
    }

    fn remove(&mut self, [fd, path, length, ..]: Arguments, is_directory: bool) -> Outcome<u64> {
        let mut path = self.path(path, length)?;
        match self.resolve(fd, &mut path, Follow::Never)? {
            Location::Found { place: None, .. } if is_directory => return Err(Errno::Inval.into()),
            Location::Found { inode, entry, .. } => self.unlink(inode, entry, is_directory)?,
            Location::Free { .. } => return Err(Errno::NoEnt.into()),
            Location::Key(_) | Location::Service(_) if is_directory => {
                return Err(Errno::NotDir.into());
            }
            Location::Key(key) => _ = self.ask(Operation::Delete, key, &[])?,
            Location::Service(_) => return Err(Errno::Perm.into()),
        }
        Ok(0)
    }

    fn unlink(&mut self, inode: Inode, entry: Inode, is_directory: bool) -> Outcome<()> {
        self.system.files.remove(entry, is_directory, self.system.clock.calendar())?;
        self.system.release_inode(inode);
        Ok(())
    }
}

pub(super) fn path_create_directory(
    context: &mut Context<'_>,
    [fd, path, length, ..]: Arguments,
) -> Outcome<u64> {
    context.create([fd, path, length], Kind::Directory, &[])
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

pub(super) fn path_symlink(
    context: &mut Context<'_>,
    [target, target_length, fd, path, length, ..]: Arguments,
) -> Outcome<u64> {
    context.permit(fd, rights::SYMLINK)?;
    let target = context.path_bytes(target, target_length)?;
    check_path(&target)?;
    context.create([fd, path, length], Kind::Symlink, &target)
}

/// As in POSIX, a target that does not fit is cut off.
pub(super) fn path_readlink(
    context: &mut Context<'_>,
    [fd, path, length, buffer, room, ..]: Arguments,
) -> Outcome<u64> {
    context.check(buffer, room)?;
    let mut path = context.path(path, length)?;
    match context.resolve(fd, &mut path, Follow::BeforeSlash)? {
        Location::Found { inode, .. } if context.system.files.is_a(inode, Kind::Symlink) => {
            let target = context.system.files.read(inode, 0, room as usize)?;
            context.write(buffer, &target).map(|()| target.len() as u64)
        }
        Location::Free { .. } => Err(Errno::NoEnt.into()),
        _ => Err(Errno::Inval.into()),
    }
}

pub(super) fn path_link(
    context: &mut Context<'_>,
    [old_fd, lookup, old, old_length, new_fd, new, new_length, ..]: Arguments,
) -> Outcome<u64> {
    context.permit(new_fd, rights::LINK_TARGET)?;
    let (mut old, mut new) = (context.path(old, old_length)?, context.path(new, new_length)?);
    let old = context.resolve(old_fd, &mut old, follow_from(lookup))?;
    let new = context.resolve(new_fd, &mut new, Follow::Never)?;
    let inode = match old {
        Location::Found { inode, .. } => Ok(inode),
        Location::Free { .. } => Err(Errno::NoEnt),
        Location::Key(_) | Location::Service(_) => Err(Errno::Xdev),
    }?;
    let place = vacant(new, false, Errno::Xdev)?;
    context.system.files.link(inode, place, context.system.clock.calendar())?;
    Ok(0)
}

pub(super) fn path_rename(
    context: &mut Context<'_>,
    [old_fd, old, old_length, new_fd, new, new_length, ..]: Arguments,
) -> Outcome<u64> {
    context.permit(new_fd, rights::RENAME_TARGET)?;
    let (mut old, mut new) = (context.path(old, old_length)?, context.path(new, new_length)?);
    let old = context.resolve(old_fd, &mut old, Follow::Never)?;
    let new = context.resolve(new_fd, &mut new, Follow::Never)?;
    let entry = match old {
        Location::Found { entry, place, .. } => {
            require(place.is_some(), Errno::Busy).map(|()| entry)
        }
        Location::Free { .. } => Err(Errno::NoEnt),
        Location::Key(_) | Location::Service(_) => Err(Errno::Xdev),
    }?;
    if let (Location::Found { inode, .. }, Location::Key(key)) = (old, new)
        && context.system.files.is_a(inode, Kind::File)
    {
        context.store_file(inode, key)?;
        return context.unlink(inode, entry, false).map(|()| 0);
    }
    let files = &context.system.files;
    let is_directory = files.metadata(entry).is_directory();
    let place = match new {
        Location::Found { place, .. } => place.ok_or(Errno::Busy),
        Location::Free { has_slash: true, .. } if !is_directory => Err(Errno::NotDir),
        Location::Free { place, .. } => Ok(place),
        Location::Key(_) | Location::Service(_) => Err(Errno::Xdev),
    }?;
    context
        .charge(SEARCH_FUEL * (files.ancestors(entry).count() + files.ancestors(place.0).count()));
    let now = context.system.clock.calendar();
    if let Some(replaced) = context.system.files.rename(entry, place, now)? {
        context.system.release_inode(replaced);
    }
    Ok(0)
}
