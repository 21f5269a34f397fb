//! Copies of the images that the nodes have booted. The original may be replaced at any time, by a build or a
//! package, and an upgrade needs the old one to go back.
//!
//! Paths are relative to the cluster's folder, which must be the working directory.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::machine;
use crate::{file, image};

const FOLDER: &str = "images";

fn link(node: u16) -> PathBuf {
    machine::node_folder(node).join("image")
}

/// Where the copy of an image with this content is, or would be.
pub(super) fn path_of(content: &[u8]) -> PathBuf {
    Path::new(FOLDER).join(image::id(content))
}

/// Keeps a copy of an image, and returns its path. Equal images have the same one.
///
/// # Errors
/// If the image cannot be read, or the copy cannot be written.
pub(super) fn keep(image: &Path) -> anyhow::Result<PathBuf> {
    let loaded = image::read(image).with_context(|| format!("cannot read {}", image.display()))?;
    let copy = Path::new(FOLDER).join(&loaded.id);
    if !copy.exists() {
        fs::create_dir_all(FOLDER)
            .and_then(|()| file::replace(&copy, &loaded.content, file::SHARED))
            .with_context(|| format!("cannot keep a copy of {}", image.display()))?;
    }
    Ok(copy)
}

/// Records that a node boots this image. If that fails, for example on a full disk, its image is unknown.
pub(super) fn record(node: u16, image: &Path) {
    let _ = fs::remove_file(link(node));
    if let Ok(copy) = keep(image) {
        let _ = symlink(Path::new("..").join(copy), link(node));
    }
}

/// The copy of the image that a node has booted last. Unknown if an earlier launcher has started it.
pub(super) fn of(node: u16) -> Option<PathBuf> {
    let copy = Path::new(FOLDER).join(fs::read_link(link(node)).ok()?.file_name()?);
    copy.exists().then_some(copy)
}

/// The copy in a cluster's folder that had this path before the folder was moved.
pub(super) fn find(folder: &Path, before: &Path) -> Option<PathBuf> {
    let copy = Path::new(FOLDER).join(before.file_name()?);
    Some(folder.join(&copy)).filter(|now| before.ends_with(&copy) && now.exists())
}

/// Deletes all copies but these.
pub(super) fn retain(needed: &[PathBuf]) {
    for entry in fs::read_dir(FOLDER).into_iter().flatten().flatten() {
        if !needed.iter().any(|path| path.ends_with(entry.path())) {
            // It is tried again at the next start of a node.
            let _ = fs::remove_file(entry.path());
        }
    }
}
