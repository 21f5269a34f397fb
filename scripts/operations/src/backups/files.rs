//! The files of backups.

use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use api::activity::{self, Watched};
use backup::Backup;
use hostkit::file::{self, Draft};
use hostkit::interrupt;
use hostkit::state_dir::StateDir;

/// A backup in a file.
pub(super) type Opened = Backup<BufReader<Watched>>;

/// So many bytes at the start of a file tell whether it is a backup.
const START_BYTES: u64 = 512;
const BUFFER_BYTES: usize = 1 << 16;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const POLL_EVERY: Duration = Duration::from_millis(20);

/// Opens and verifies a backup that is not encrypted.
pub(super) fn open(file: File) -> anyhow::Result<Opened> {
    activity::announce("verifying the backup");
    Backup::open(BufReader::with_capacity(BUFFER_BYTES, Watched(file)))
}

/// Creates a file without a name in the state directory, for commands that have no cluster.
pub(super) fn scratch_in(state: &StateDir) -> anyhow::Result<File> {
    Ok(file::scratch(&scratch_folder(state)?)?)
}

/// The state directory, which is created if necessary.
pub(super) fn scratch_folder(state: &StateDir) -> anyhow::Result<PathBuf> {
    let folder = state.path()?;
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Whether a file begins with these bytes.
pub(super) fn begins_with(file: &File, magic: &[u8]) -> bool {
    let mut start = vec![0; magic.len()];
    file.read_exact_at(&mut start, 0).is_ok() && start == magic
}

/// Returns the content of a file that was compressed with gzip, and any other file as it is.
pub(super) fn decompress(state: &StateDir, file: File) -> anyhow::Result<File> {
    if !begins_with(&file, &GZIP_MAGIC) {
        return Ok(file);
    }
    let mut plain = scratch_in(state)?;
    activity::announce("decompressing the backup");
    run(Command::new("gzip").arg("-dc").stdin(file).stdout(plain.try_clone()?))
        .context("gzip cannot decompress it")?;
    plain.rewind()?;
    Ok(plain)
}

/// Runs a program that may take minutes, with progress. Its messages become the error.
pub(super) fn run(command: &mut Command) -> anyhow::Result<()> {
    let child = command.stderr(Stdio::piped()).spawn()?;
    let output = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| child.wait_with_output());
        while !waiting.is_finished() {
            // Ctrl-C reaches the program too, which then fails.
            let _ = activity::advance(0);
            std::thread::sleep(POLL_EVERY);
        }
        waiting.join().expect("waiting does not panic")
    })?;
    interrupt::check()?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Creates a file that will replace `destination`, unless that is something other than a backup.
pub(super) fn draft(destination: &Path) -> anyhow::Result<Draft> {
    let name = || format!("{}", destination.display());
    let destination = match fs::canonicalize(destination) {
        Ok(existing) => check_replaceable(&existing).map(|()| existing).with_context(name)?,
        Err(error) if error.kind() == ErrorKind::NotFound => destination.to_owned(),
        Err(error) => return Err(error).with_context(name),
    };
    Draft::beside(&destination).with_context(name)
}

fn check_replaceable(path: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(path.is_file(), "not a file; name the file that is to be written");
    let start = file::read_start(path, START_BYTES)?;
    // Any file of age begins in the same way.
    let is_encrypted = start.starts_with(backup::ENVELOPE_MAGIC.as_bytes())
        && memchr::memmem::find(&start, b"coterie-signature").is_some();
    anyhow::ensure!(
        start.is_empty() || start.starts_with(backup::FILE_MAGIC) || is_encrypted,
        "the file exists, and is not a backup; delete it, or choose another name"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_compressed_file_is_read_whole_or_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        let state = StateDir::at(folder.path().into());
        let read = |bytes: &[u8]| {
            let path = folder.path().join("input");
            fs::write(&path, bytes).unwrap();
            let file = decompress(&state, File::open(path).unwrap())?;
            anyhow::Ok(std::io::read_to_string(file)?)
        };
        let gzip = Command::new("sh").args(["-c", "echo content | gzip"]).output().unwrap().stdout;
        assert_eq!(read(&gzip).unwrap(), "content\n");
        assert_eq!([read(b"plain").unwrap(), read(b"").unwrap()], ["plain", ""]);
        let error = format!("{:#}", read(&gzip[..gzip.len() - 1]).unwrap_err());
        assert!(error.contains("gzip cannot decompress it"), "{error}");
    }

    #[test]
    fn a_draft_replaces_only_a_backup_and_only_when_it_is_published() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let count = || fs::read_dir(folder.path()).unwrap().count();
        drop(super::draft(&path).unwrap());
        assert_eq!(count(), 0);
        fs::write(&path, "something else").unwrap();
        let error = format!("{:#}", super::draft(&path).unwrap_err());
        assert!(error.contains("is not a backup"), "{error}");
        assert!(super::draft(folder.path()).is_err() && super::draft(&path.join("x")).is_err());
        fs::write(&path, backup::FILE_MAGIC).unwrap();
        let draft = super::draft(&path).unwrap();
        draft.file().unwrap().write_all(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), backup::FILE_MAGIC);
        draft.publish().unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"new".to_vec(), 1));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
