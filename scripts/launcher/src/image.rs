//! The image that a command boots: built by `scripts/image` in a checkout, and otherwise embedded.

pub(crate) mod embedded;

use std::fs::File;
use std::io::{Read, stderr};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use anyhow::Context;

use crate::cluster::{moved, state_dir};
use embedded::Embedded;

/// Where a program gets its image from.
#[derive(Clone, Copy)]
pub enum Source {
    /// From the checkout at this path, in which it was built.
    Checkout(&'static str),
    /// It contains the image.
    Embedded {
        /// The file that machines boot.
        image: &'static [u8],
        /// An ELF file with the names of its functions, or nothing.
        symbols: &'static [u8],
    },
}

static SOURCE: OnceLock<Source> = OnceLock::new();

/// Sets the source of this program's image.
pub fn provide(source: Source) {
    SOURCE.get_or_init(|| source);
}

/// Which image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Image {
    /// What nodes boot: the shipped image if that is up to date, else one that is built faster.
    Quick,
    /// The shipped image.
    Release,
    /// The shipped image and the packet generator.
    Generator,
    /// Nodes that can be made Byzantine, for tests.
    Adversary,
    /// The packet generator for several processors.
    Smp,
}

/// The root of the checkout: that of the script which has started the program, or the one it was built in.
///
/// # Errors
/// If the program has no checkout, like an installed one.
pub fn root() -> anyhow::Result<PathBuf> {
    match (std::env::var_os("COTERIE_ROOT"), SOURCE.get()) {
        (Some(root), _) => Ok(root.into()),
        (None, Some(Source::Checkout(root))) => Ok(root.into()),
        (None, _) => anyhow::bail!("this needs a checkout; run it through a script in scripts/"),
    }
}

/// The image inside the program, unless that of a checkout applies.
pub(crate) fn embedded() -> Option<Embedded> {
    match *SOURCE.get().filter(|_| root().is_err())? {
        Source::Embedded { image, symbols } => Some(Embedded { image, symbols }),
        Source::Checkout(_) => None,
    }
}

/// The ID of the image inside the program, unless that of a checkout applies.
pub fn embedded_id() -> Option<String> {
    embedded().map(|image| image.id())
}

/// Where the image of this command is, or will be once [`prepare`] has run.
///
/// # Errors
/// If there is no state directory, or this image is only available in a checkout.
pub fn path(is_adversary: bool) -> anyhow::Result<PathBuf> {
    let Some(embedded) = embedded() else { return Ok(moved::image_path(&root()?, is_adversary)) };
    anyhow::ensure!(
        !is_adversary,
        "the test image is not installed; run 'scripts/cluster up --adversary' in a checkout"
    );
    Ok(state_dir::state_home()?.join(embedded::FOLDER).join(embedded.file_name()))
}

/// Builds or unpacks the image of this command, unless it is up to date, and returns its absolute path.
///
/// # Errors
/// If that fails.
pub fn prepare(is_adversary: bool) -> anyhow::Result<PathBuf> {
    let path = path(is_adversary)?;
    match embedded() {
        Some(embedded) => embedded.unpack(&path)?,
        None => build(if is_adversary { Image::Adversary } else { Image::Quick })?,
    }
    Ok(path)
}

/// Builds an image of the checkout unless it is up to date.
///
/// # Errors
/// If the build fails. The script has printed why.
pub fn build(image: Image) -> anyhow::Result<()> {
    let root = root()?;
    let options: &[&str] = match image {
        Image::Quick => &["--quietly", "--quick"],
        Image::Release => &["--quietly", "--node"],
        Image::Generator => &["--quietly"],
        Image::Adversary => &["--quietly", "--adversary"],
        Image::Smp => &["--quietly", "--smp"],
    };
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
    read(image)
        .is_ok_and(|image| node::image_has_setting(&image.content[image.settings_at..], name))
}

/// An image file.
pub(crate) struct Loaded {
    /// The device, inode, size and time of change of the file.
    version: [i128; 5],
    pub(crate) content: Vec<u8>,
    /// See [`id`].
    pub(crate) id: String,
    /// Where its list of settings starts, or its end if it has none.
    settings_at: usize,
}

/// Reads an image, unless it is the same as the last time: every start of a node asks.
///
/// # Errors
/// If the file cannot be read.
pub(crate) fn read(path: &Path) -> std::io::Result<Arc<Loaded>> {
    static LAST: Mutex<Option<Arc<Loaded>>> = Mutex::new(None);
    let mut file = File::open(path)?;
    let about = file.metadata()?;
    let version = [
        about.dev().into(),
        about.ino().into(),
        about.size().into(),
        about.ctime().into(),
        about.ctime_nsec().into(),
    ];
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(loaded) = last.as_ref().filter(|loaded| loaded.version == version) {
        return Ok(loaded.clone());
    }
    let mut content = Vec::new();
    file.read_to_end(&mut content)?;
    let settings_at =
        memchr::memmem::find(&content, node::settings_marker()).unwrap_or(content.len());
    Ok(last.insert(Arc::new(Loaded { version, id: id(&content), content, settings_at })).clone())
}

/// Identifies an image: the beginning of its SHA-256 digest.
pub fn id(content: &[u8]) -> String {
    format!("{:.16}", crypto::Digest::of(content).to_string())
}
