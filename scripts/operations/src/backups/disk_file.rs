//! The disk of a node as a file or a block device: raw or qcow2, bootable or not.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use api::activity;
use backup::DataPartition;
use hostkit::file::Draft;
use hostkit::state_dir::StateDir;
use nix::fcntl::{FcntlArg, fcntl};

use super::files;

/// The first bytes of a qcow2 file.
const QCOW2_MAGIC: [u8; 4] = *b"QFI\xfb";

/// A lock that conflicts with every other one.
const WHOLE_FILE: libc::flock = libc::flock {
    l_type: libc::F_WRLCK as libc::c_short,
    l_whence: libc::SEEK_SET as libc::c_short,
    l_start: 0,
    l_len: 0,
    l_pid: 0,
};

/// Opens a disk for reading. A qcow2 file is first converted into a temporary file in the state directory.
///
/// # Errors
/// If a machine uses the disk, or it cannot be read.
pub fn open(state: &StateDir, path: &Path) -> anyhow::Result<DataPartition<File>> {
    let file = open_unused(path)?;
    let raw = if files::begins_with(&file, &QCOW2_MAGIC) { convert(state, path)? } else { file };
    Ok(DataPartition::of(raw)?)
}

fn convert(state: &StateDir, path: &Path) -> anyhow::Result<File> {
    let raw = Draft::beside(&files::scratch_folder(state)?.join("disk"))?;
    let mut command = Command::new("qemu-img");
    // With a relative path, a colon in the name would select a protocol.
    command
        .args(["convert", "-f", "qcow2", "-O", "raw"])
        .arg(hostkit::file::absolute(path)?)
        .arg(raw.path());
    activity::announce("converting the disk");
    files::run(&mut command).context("qemu-img, of the package qemu-utils, cannot convert it")?;
    Ok(raw.file()?)
}

/// Opens an image unless it is locked, as QEMU does with those that it uses.
fn open_unused(path: &Path) -> anyhow::Result<File> {
    let file = File::open(path)?;
    let mut lock = WHOLE_FILE;
    fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock))?;
    let is_unused = lock.l_type == libc::F_UNLCK as libc::c_short;
    anyhow::ensure!(
        is_unused,
        "a running machine is using this disk; stop the machine or use a copy"
    );
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// QEMU locks bytes from 100 on.
    #[test]
    fn a_disk_in_use_is_refused() {
        let (machine, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        let l_type = libc::F_RDLCK as libc::c_short;
        let lock = libc::flock { l_type, l_start: 100, l_len: 1, ..WHOLE_FILE };
        fcntl(&machine, FcntlArg::F_OFD_SETLK(&lock)).unwrap();
        let error = open_unused(&path).unwrap_err().to_string();
        assert!(error.contains("a running machine is using this disk"), "{error}");
        drop(machine);
        open_unused(&path).unwrap();
    }
}
