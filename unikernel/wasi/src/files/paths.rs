//! What a path refers to.

use alloc::vec::Vec;

use base::limits::{
    KEY_MAX_BYTES, MESH_NAME_MAX_BYTES, WASI_NAME_MAX_BYTES, WASI_PATH_MAX_BYTES, WASI_SYMLINKS_MAX,
};

use super::{Files, Inode, KV, Kind, NET, Place};
use crate::errno::{Errno, require};
use crate::heap;

#[derive(Clone, Copy)]
pub(crate) enum Location<'a> {
    /// `entry` has the name, and differs from `inode` if it is a hard link. There is no `place` if the path
    /// ends with `.` or `..`.
    Found { inode: Inode, entry: Inode, place: Option<Place<'a>> },
    /// A free name. Only a directory can have it if the path ends with a slash.
    Free { place: Place<'a>, has_slash: bool },
    /// Everything after `/kv/`.
    Key(&'a [u8]),
    /// Everything after `/net/`.
    Service(&'a [u8]),
}

/// When a symbolic link at the end of a path is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Follow {
    Always,
    BeforeSlash,
    /// For calls that work on the name itself.
    Never,
}

/// A path, into which the targets of symbolic links are inserted as they are met.
pub(crate) struct Path {
    bytes: Vec<u8>,
    /// The number of links so far, and the total size of their targets.
    links: usize,
    inserted_bytes: usize,
}

impl Path {
    pub(crate) fn new(bytes: Vec<u8>) -> Path {
        Path { bytes, links: 0, inserted_bytes: 0 }
    }

    /// Continues with a target after the name that ends at `end`.
    fn insert(&mut self, end: usize, target: &[u8]) -> Result<(), Errno> {
        self.links += 1;
        self.inserted_bytes += target.len();
        require(self.links <= WASI_SYMLINKS_MAX, Errno::Loop)?;
        require(self.inserted_bytes <= WASI_PATH_MAX_BYTES, Errno::NameTooLong)?;
        check_path(target)?;
        let mut bytes = heap::buffer(target.len() + self.bytes.len() - end)?;
        bytes.extend_from_slice(target);
        bytes.extend_from_slice(&self.bytes[end..]);
        self.bytes = bytes;
        Ok(())
    }
}

impl Files {
    /// Follows a path from a directory, which neither it nor a link can leave. `on_link` gets each target.
    pub(crate) fn resolve<'a>(
        &self,
        start: Inode,
        path: &'a mut Path,
        follow: Follow,
        on_link: &mut dyn FnMut(&[u8]),
    ) -> Result<Location<'a>, Errno> {
        check_path(&path.bytes)?;
        require(!self.metadata(start).is_removed(), Errno::NoEnt)?;
        let mut parent = start;
        let mut at = 0;
        loop {
            let rest = &path.bytes[at..];
            let end = at + rest.iter().take_while(|byte| **byte != b'/').count();
            let next = end + path.bytes[end..].iter().take_while(|byte| **byte == b'/').count();
            let is_last = next == path.bytes.len();
            let has_slash = next > end;
            let (entry, has_place) = match &path.bytes[at..end] {
                b"." => (Some(parent), false),
                b".." if parent == start => return Err(Errno::Perm),
                b".." => (Some(self.metadata(parent).parent), false),
                _ if matches!(parent, KV | NET) => return outside(parent, &path.bytes[at..]),
                name if name.len() > WASI_NAME_MAX_BYTES => return Err(Errno::NameTooLong),
                name => (self.find(parent, name), true),
            };
            let Some(entry) = entry else {
                let place = (parent, &path.bytes[at..end]);
                return require(is_last, Errno::NoEnt)
                    .map(|()| Location::Free { place, has_slash });
            };
            let found = self.metadata(entry);
            let follows = follow == Follow::Always || has_slash && follow == Follow::BeforeSlash;
            if found.kind == Kind::Symlink && (follows || !is_last) {
                let target = self.read(found.target, 0, WASI_PATH_MAX_BYTES)?;
                on_link(&target);
                path.insert(end, &target)?;
                at = 0;
                continue;
            }
            require(found.is_directory() || !has_slash, Errno::NotDir)?;
            if is_last {
                let place = has_place.then_some((parent, &path.bytes[at..end]));
                return Ok(Location::Found { inode: found.target, entry, place });
            }
            parent = entry;
            at = next;
        }
    }
}

/// The longest name in `/net`: a scheme, a name of the DNS, and a port.
pub(crate) const ADDRESS_MAX_BYTES: usize = "https:".len() + 253 + ":65535".len();

/// What the rest of a path means in `/kv` or `/net`.
fn outside(directory: Inode, rest: &[u8]) -> Result<Location<'_>, Errno> {
    match directory {
        KV => require(is_key(rest), Errno::NameTooLong).map(|()| Location::Key(rest)),
        _ => require(is_service(rest), Errno::NoEnt).map(|()| Location::Service(rest)),
    }
}

/// For paths, and for the targets of symbolic links.
pub(crate) fn check_path(path: &[u8]) -> Result<(), Errno> {
    require(!path.contains(&0), Errno::Inval)?;
    require(*path.first().ok_or(Errno::NoEnt)? != b'/', Errno::Perm)
}

/// Whether a path can name this key.
pub(crate) fn is_key(key: &[u8]) -> bool {
    let is_relative = matches!(key.split(|byte| *byte == b'/').next(), Some(b"" | b"." | b".."));
    !is_relative && key.len() <= KEY_MAX_BYTES && !key.contains(&0)
}

/// Whether this could be the name of a service, or an address with colons. The owner knows which ones exist.
pub(crate) fn is_service(name: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:".contains(byte);
    let max = if name.contains(&b':') { ADDRESS_MAX_BYTES } else { MESH_NAME_MAX_BYTES };
    (1..=max).contains(&name.len()) && name.iter().all(is_plain)
}
