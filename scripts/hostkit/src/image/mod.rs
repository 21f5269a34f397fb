//! The image that a command boots: built by `scripts/image` in a checkout, and otherwise embedded.

pub mod embedded;
mod features;
mod released;

use std::fs::File;
use std::io::{Read, stderr};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;

use crate::file;
pub use crate::source::{Source, provide, root};
use crate::state_dir::StateDir;
use embedded::Embedded;
pub use features::Feature;

const ELF_MAGIC: [u8; 4] = *b"\x7fELF";

/// What `scripts/image` can build.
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
}

/// Which of this command's images the nodes of a cluster boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Variant {
    /// The image for users.
    Standard,
    /// The image whose nodes can be made Byzantine. Only a checkout has it.
    Adversary,
}

impl Variant {
    /// All variants.
    pub const ALL: [Variant; 2] = [Variant::Standard, Variant::Adversary];

    /// The path of the image from the root of a checkout.
    pub fn in_checkout(self) -> &'static Path {
        Path::new(match self {
            Variant::Standard => "target/coterie-node",
            Variant::Adversary => "target/coterie-adversary",
        })
    }

    /// What has to be built for this variant.
    pub fn image(self) -> Image {
        match self {
            Variant::Standard => Image::Quick,
            Variant::Adversary => Image::Adversary,
        }
    }
}

/// The image inside the program, unless that of a checkout applies.
pub fn embedded() -> Option<Embedded> {
    match crate::source::provided().filter(|_| root().is_err())? {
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
pub fn path(state: &StateDir, variant: Variant) -> anyhow::Result<PathBuf> {
    let Some(embedded) = embedded() else { return Ok(root()?.join(variant.in_checkout())) };
    anyhow::ensure!(
        variant == Variant::Standard,
        "the test image is not installed; run 'scripts/cluster up --adversary' in a checkout"
    );
    Ok(state.path()?.join(embedded::FOLDER).join(embedded.file_name()))
}

/// Builds or unpacks the image of this command, unless it is up to date, and returns its absolute path.
///
/// # Errors
/// If that fails.
pub fn prepare(state: &StateDir, variant: Variant) -> anyhow::Result<PathBuf> {
    let path = path(state, variant)?;
    match embedded() {
        Some(embedded) => embedded.unpack(&path)?,
        None => build(variant.image())?,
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
    read(image).is_ok_and(|image| image.knows_setting(name))
}

/// Whether the image in this file has a feature. False if the file cannot be read.
pub fn has_feature(image: &Path, feature: Feature) -> bool {
    read(image).is_ok_and(|image| image.has_feature(feature))
}

/// Checks that a file is an image at all.
///
/// # Errors
/// If it is missing, cannot be read, or is no ELF file.
pub fn check(image: &Path) -> anyhow::Result<()> {
    let path = image.display();
    anyhow::ensure!(image.is_file(), "there is no image at {path}");
    let start = file::read_start(image, ELF_MAGIC.len() as u64);
    let start = start.with_context(|| format!("cannot read {path}"))?;
    anyhow::ensure!(start == ELF_MAGIC, "{path} is not an image: it is not an ELF file");
    Ok(())
}

/// Reads an image that is to be written to bootable disks: the `given` one, or else that of this command.
///
/// # Errors
/// If the file is no image, or the image cannot boot from a disk.
pub fn read_bootable(state: &StateDir, given: Option<&Path>) -> anyhow::Result<Vec<u8>> {
    let path = match given {
        Some(path) => path.into(),
        None => prepare(state, Variant::Standard)?,
    };
    check(&path)?;
    let image = read(&path)?;
    anyhow::ensure!(
        image.has_feature(Feature::BootDisk),
        "{} is damaged, or too old to boot from a disk",
        path.display()
    );
    Ok(image.content.clone())
}

/// An image file.
pub struct Loaded {
    version: FileVersion,
    /// The bytes of the file.
    pub content: Vec<u8>,
    /// The [`id`] of the content.
    pub id: String,
    /// Where the list of settings starts in the content, or the end of the content if there is none.
    settings_at: usize,
    /// The features that the image lists; `None` if it has no list.
    listed: Option<Vec<Feature>>,
}

/// Changes whenever a file is replaced or written.
#[derive(PartialEq, Eq)]
struct FileVersion {
    device: u64,
    inode: u64,
    bytes: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl Loaded {
    fn knows_setting(&self, name: &str) -> bool {
        node::image_has_setting(&self.content[self.settings_at..], name)
    }

    fn has_feature(&self, feature: Feature) -> bool {
        match &self.listed {
            Some(listed) => listed.contains(&feature),
            None => released::guess(self, feature),
        }
    }
}

/// Reads an image, unless it is the same as the last time: every start of a node asks.
///
/// # Errors
/// If the file cannot be read.
pub fn read(path: &Path) -> std::io::Result<Arc<Loaded>> {
    static LAST: Mutex<Option<Arc<Loaded>>> = Mutex::new(None);
    let mut file = File::open(path)?;
    let about = file.metadata()?;
    let version = FileVersion {
        device: about.dev(),
        inode: about.ino(),
        bytes: about.size(),
        changed_s: about.ctime(),
        changed_ns: about.ctime_nsec(),
    };
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(loaded) = last.as_ref().filter(|loaded| loaded.version == version) {
        return Ok(loaded.clone());
    }
    let mut content = Vec::new();
    file.read_to_end(&mut content)?;
    let settings_at =
        memchr::memmem::find(&content, node::settings_marker()).unwrap_or(content.len());
    let listed = features::listed(&content);
    let loaded = Loaded { version, id: id(&content), content, settings_at, listed };
    Ok(last.insert(Arc::new(loaded)).clone())
}

/// Identifies an image: the beginning of its SHA-256 digest.
pub fn id(content: &[u8]) -> String {
    format!("{:.16}", crypto::Digest::of(content).to_string())
}
