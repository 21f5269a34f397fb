//! Builds the image that a command boots, by `scripts/image`.

use std::io::stderr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

/// Which image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Image {
    /// What nodes boot, and the packet generator.
    Release,
    /// Nodes that can be made Byzantine, for tests.
    Adversary,
    /// The packet generator for several processors.
    Smp,
}

/// The root of the repository, as the scripts pass it on.
///
/// # Errors
/// If the program was not started by a script.
pub fn root() -> anyhow::Result<PathBuf> {
    let root = std::env::var_os("COTERIE_ROOT").context(
        "COTERIE_ROOT is not set; run scripts/cluster, scripts/bench or scripts/audit instead",
    )?;
    Ok(root.into())
}

/// Builds an image unless it is up to date.
///
/// # Errors
/// If the build fails. The script has printed why.
pub fn build(image: Image) -> anyhow::Result<()> {
    let root = root()?;
    let options: &[&str] = match image {
        Image::Release => &["--quietly"],
        Image::Adversary => &["--quietly", "--adversary"],
        Image::Smp => &["--quietly", "--smp"],
    };
    if image == Image::Release && !root.join("target/coterie-node").exists() {
        eprintln!("building the image; this takes two or three minutes the first time");
    }
    // Standard output is for the result of the command.
    let output = stderr().as_fd().try_clone_to_owned()?;
    let status = Command::new(root.join("scripts/image")).args(options).stdout(output).status();
    let status = status.context("cannot run scripts/image")?;
    anyhow::ensure!(status.success(), "cannot build the image: scripts/image failed ({status})");
    Ok(())
}

/// Whether the image in this file accepts a setting, such as `coterie.http`. It refuses to boot with any
/// other. False if the file cannot be read, or the image is too old to list its settings.
pub fn knows_setting(image: &Path, name: &str) -> bool {
    std::fs::read(image).is_ok_and(|file| node::image_has_setting(&file, name))
}
