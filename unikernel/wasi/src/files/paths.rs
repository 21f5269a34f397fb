//! What a path refers to.

use base::limits::{KEY_MAX_BYTES, MESH_NAME_MAX_BYTES, WASI_NAME_MAX_BYTES};

use super::{Files, Inode, KV, NET};
use crate::errno::{Errno, require};

#[derive(Clone, Copy)]
pub(crate) enum Location<'a> {
    /// A file or directory. It has no `entry` (parent and name) if the path ends with `.` or `..`.
    Found { inode: Inode, entry: Option<(Inode, &'a [u8])> },
    /// A free name. Only a directory can have it if the path ends with a slash.
    Free { entry: (Inode, &'a [u8]), has_slash: bool },
    /// Everything after `/kv/`.
    Key(&'a [u8]),
    /// Everything after `/net/`.
    Service(&'a [u8]),
}

impl Files {
    /// Follows a path from a directory, which it cannot leave.
    pub(crate) fn resolve<'a>(&self, start: Inode, path: &'a [u8]) -> Result<Location<'a>, Errno> {
        require(!path.contains(&0), Errno::Inval)?;
        require(self.metadata(start).is_directory, Errno::NotDir)?;
        require(!path.is_empty() && !self.metadata(start).is_removed(), Errno::NoEnt)?;
        require(path[0] != b'/', Errno::Perm)?;
        let (mut inode, mut entry, mut offset) = (start, None, 0);
        for name in path.split(|byte| *byte == b'/') {
            let rest = &path[offset..];
            offset += name.len() + 1;
            let directory = self.metadata(inode);
            require(directory.is_directory, Errno::NotDir)?;
            (inode, entry) = match name {
                b"" => continue,
                b"." => (inode, None),
                b".." if inode == start => return Err(Errno::Perm),
                b".." => (directory.parent, None),
                _ if inode == KV && is_key(rest) => return Ok(Location::Key(rest)),
                _ if inode == NET && is_service(rest) => return Ok(Location::Service(rest)),
                _ if inode == NET => return Err(Errno::NoEnt),
                _ if inode == KV || name.len() > WASI_NAME_MAX_BYTES => {
                    return Err(Errno::NameTooLong);
                }
                _ => match self.find(inode, name) {
                    Some(child) => (child, Some((inode, name))),
                    None => {
                        require(rest[name.len()..].iter().all(|byte| *byte == b'/'), Errno::NoEnt)?;
                        return Ok(Location::Free {
                            entry: (inode, name),
                            has_slash: rest != name,
                        });
                    }
                },
            };
        }
        Ok(Location::Found { inode, entry })
    }
}

/// Whether a path can name this key.
pub(crate) fn is_key(key: &[u8]) -> bool {
    let is_relative = matches!(key.split(|byte| *byte == b'/').next(), Some(b"" | b"." | b".."));
    !is_relative && key.len() <= KEY_MAX_BYTES && !key.contains(&0)
}

/// Whether this could be the name of a service. The owner knows which ones exist.
pub(crate) fn is_service(name: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    (1..=MESH_NAME_MAX_BYTES).contains(&name.len()) && name.iter().all(is_plain)
}
