//! Replaces files so that neither a crash nor another command ever sees a part of one.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use anyhow::Context;

/// Permissions of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// Permissions of any other file, less the user's umask.
pub const SHARED: u32 = 0o666;

/// Options for opening a file that is private if it is created.
pub fn private() -> OpenOptions {
    let mut options = File::options();
    options.mode(PRIVATE);
    options
}

/// Creates a folder that only its owner may enter, and likewise those above it that are missing.
///
/// # Errors
/// If that fails.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Reads at most so many bytes of a file, which may be a pipe or a device.
///
/// # Errors
/// If that fails.
pub fn read_start(path: &Path, limit: u64) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Deletes a file, if it exists.
///
/// # Errors
/// If it is still there.
pub fn remove_if_present(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).context(format!("{}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Creates or replaces a file, atomically and durably. It has this `mode` before it has any content.
///
/// # Errors
/// If it cannot be written. No new file is left behind.
pub fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let folder = Path::new(".").join(path.parent().unwrap_or(path));
    let draft = folder.join(format!(".coterie-{}.new", nix::unistd::gettid()));
    // There is none, unless a thread with this number was killed here.
    let _ = fs::remove_file(&draft);
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&draft)?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&draft, path)).inspect_err(|_| _ = fs::remove_file(&draft))?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_as_a_whole_or_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("folder")).unwrap();
        let path = folder.path().join("n".repeat(255));
        replace(&path, b"the old content", SHARED).unwrap();
        fs::write(folder.path().join(format!(".coterie-{}.new", nix::unistd::gettid())), "left")
            .unwrap();
        replace(&path, b"new", PRIVATE).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, PRIVATE);
        assert!(replace(&folder.path().join("folder"), b"new", SHARED).is_err());
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 2, "a draft is left");
    }
}
