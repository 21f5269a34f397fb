//! Files for work that may take minutes: every access reports progress, and notices Ctrl-C.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context;
use backup::{Backup, Device};

use crate::cluster::launch::Progress;
use crate::interrupt;

/// A backup in a file.
pub(super) type Opened = Backup<BufReader<Watched>>;

/// Progress is reported whenever this many more bytes were read or written.
const STEP_BYTES: u64 = 256 << 20;

thread_local! {
    /// What the command is doing, and how many bytes that has moved.
    static ACTIVITY: RefCell<(Progress, String, u64)> = RefCell::new((Progress::new(), String::new(), 0));
}

/// Names the step that begins now.
pub(super) fn announce(step: &str) {
    ACTIVITY.with_borrow_mut(|(_, text, bytes)| (*text, *bytes) = (step.into(), 0));
}

/// The step has moved this many more bytes.
///
/// # Errors
/// After Ctrl-C.
pub(in crate::cluster) fn advance(more: usize) -> io::Result<()> {
    ACTIVITY.with_borrow_mut(|(progress, text, bytes)| {
        *bytes += more as u64;
        match (*bytes / STEP_BYTES * STEP_BYTES) >> 20 {
            0 => progress.show(text),
            mib => progress.show(&format!("{text} ({mib} MiB)")),
        }
    });
    interrupt::check().map_err(io::Error::other)
}

/// A file whose accesses count as progress.
#[derive(Debug)]
pub struct Watched(pub File);

impl Read for Watched {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = Read::read(&mut self.0, bytes)?;
        advance(count).map(|()| count)
    }
}

impl Write for Watched {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        advance(bytes.len())?;
        Write::write(&mut self.0, bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Seek for Watched {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

impl Device for Watched {
    fn sectors(&self) -> u64 {
        self.0.sectors()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        advance(bytes.len())?;
        Device::read(&self.0, sector, bytes)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        advance(bytes.len())?;
        Device::write(&mut self.0, sector, bytes)
    }
}

/// A temporary file for its owner alone. It is deleted unless it is published.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    destination: PathBuf,
}

impl Draft {
    /// A file that will replace `destination`, unless that is something else than a backup.
    pub(super) fn create(destination: &Path) -> anyhow::Result<Draft> {
        let name = || format!("{}", destination.display());
        let destination = match fs::canonicalize(destination) {
            Ok(existing) => check_replaceable(&existing).map(|()| existing).with_context(name)?,
            Err(error) if error.kind() == ErrorKind::NotFound => destination.to_owned(),
            Err(error) => return Err(error).with_context(name),
        };
        Draft::beside(&destination).with_context(name)
    }

    /// A file in the same folder as `destination`.
    pub fn beside(destination: &Path) -> io::Result<Draft> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let (process, number) = (std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let path = destination.with_file_name(format!("coterie-{process}-{number}.partial"));
        let file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Draft { file, path, destination: destination.to_owned() })
    }

    /// Its temporary name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Another handle, which outlives the name.
    pub fn file(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Gives it its name, durably.
    pub fn publish(self) -> anyhow::Result<()> {
        rename(&self.path, &self.destination)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // It is gone if it was published.
        let _ = fs::remove_file(&self.path);
    }
}

fn check_replaceable(path: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(path.is_file(), "not a file; name the file that is to be written");
    let start = crate::file::read_start(path, 512)?;
    // Any file of age begins in the same way.
    let is_encrypted = start.starts_with(backup::ENVELOPE_MAGIC.as_bytes())
        && memchr::memmem::find(&start, b"coterie-signature").is_some();
    anyhow::ensure!(
        start.is_empty() || start.starts_with(backup::FILE_MAGIC) || is_encrypted,
        "the file exists, and is not a backup; delete it, or choose another name"
    );
    Ok(())
}

/// A file without a name, in the working directory: `/tmp` may be too small.
pub(in crate::cluster) fn scratch() -> anyhow::Result<File> {
    let file = Draft::beside(Path::new("scratch")).and_then(|draft| draft.file());
    file.context("cannot create a temporary file in the cluster's folder")
}

/// The same in the state directory, for commands without a cluster.
pub(super) fn scratch_in_state() -> anyhow::Result<File> {
    let home = crate::cluster::state_dir::state_home()?;
    fs::create_dir_all(&home)?;
    Ok(Draft::beside(&home.join("scratch"))?.file()?)
}

/// Renames a file or a folder, durably.
pub fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::rename(from, to).with_context(|| format!("{}", to.display()))?;
    to.parent().map_or(Ok(()), sync)
}

/// Makes a file or the entries of a folder durable.
pub fn sync(path: &Path) -> anyhow::Result<()> {
    File::open(path).and_then(|it| it.sync_all()).with_context(|| format!("{}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_draft_replaces_only_a_backup_and_only_when_it_is_published() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let count = || fs::read_dir(folder.path()).unwrap().count();
        drop(Draft::create(&path).unwrap());
        assert_eq!(count(), 0);
        fs::write(&path, "something else").unwrap();
        let error = format!("{:#}", Draft::create(&path).unwrap_err());
        assert!(error.contains("is not a backup"), "{error}");
        assert!(Draft::create(folder.path()).is_err() && Draft::create(&path.join("x")).is_err());
        fs::write(&path, backup::FILE_MAGIC).unwrap();
        let draft = Draft::create(&path).unwrap();
        draft.file().unwrap().write_all(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), backup::FILE_MAGIC);
        draft.publish().unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"new".to_vec(), 1));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
