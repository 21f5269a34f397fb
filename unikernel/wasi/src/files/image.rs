//! The files of an image, which are in the module's custom section [`FILES_SECTION`].
//!
//! ```text
//! section   entries, up to its end, in ascending order of parent and then name
//! entry     parent: u32       0 for the root, or the number of an earlier entry, counted from 1
//!           is a directory: u8
//!           name, contents    each a u32 length and the bytes; a directory has no contents
//! ```
//!
//! Numbers are little-endian. The order lets all processes search the section itself.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::limits::{WASI_IMAGE_FILES_MAX, WASI_NAME_MAX_BYTES, WASM_MODULE_MAX_BYTES};
use wasm::{FILES_SECTION, Module};

use super::{Inode, KV, Kind, NET, ROOT};

/// The inode of the first entry.
pub(super) const FIRST: Inode = 4;

/// The directories that every process has.
const BUILT_IN: [(Inode, &[u8]); 2] = [(KV, b"kv"), (NET, b"net")];

/// What a file in `/dev` does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Device {
    Null,
    Zero,
    Random,
    Log,
}

const DEVICES: [(&[u8], Device); 7] = [
    (b"null", Device::Null),
    (b"random", Device::Random),
    (b"stderr", Device::Log),
    (b"stdin", Device::Null),
    (b"stdout", Device::Log),
    (b"urandom", Device::Random),
    (b"zero", Device::Zero),
];

/// The files of an image cannot be encoded or decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ImageError {
    /// The section does not have the format.
    #[error("the section with the image's files is malformed")]
    Malformed,
    /// A name is empty, too long, `.` or `..`, or contains `/` or NUL; or it is `/kv` or `/net`.
    #[error("a file of the image has an invalid name, or is /kv or /net")]
    InvalidName,
    /// Two entries have the same path.
    #[error("two files of the image have the same path")]
    Repeated,
    /// There are too many entries or bytes.
    #[error(
        "an image has at most {WASI_IMAGE_FILES_MAX} files and directories and {} MiB: \
         leave out those that the program does not read",
        WASM_MODULE_MAX_BYTES >> 20
    )]
    TooLarge,
}

/// Clones share everything.
#[derive(Clone)]
pub(crate) struct Image {
    pub(crate) module: Arc<Module>,
    /// Where in the section each entry begins.
    offsets: Arc<Vec<u32>>,
    /// `/tmp`, `/dev` and the devices, unless the section has those names. Their inodes come last.
    defaults: Arc<Vec<Entry<'static>>>,
}

#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) parent: Inode,
    pub(super) kind: Kind,
    pub(super) name: &'a [u8],
    pub(super) contents: &'a [u8],
}

impl<'a> Entry<'a> {
    fn decode(r: &mut Reader<'a>) -> Result<Entry<'a>, DecodeError> {
        let number = Inode::from(r.u32()?);
        Ok(Entry {
            parent: if number == 0 { ROOT } else { FIRST + number - 1 },
            kind: if r.bool()? { Kind::Directory } else { Kind::File },
            name: r.length_prefixed(usize::MAX)?,
            contents: r.length_prefixed(usize::MAX)?,
        })
    }

    fn directory(name: &'a [u8]) -> Entry<'a> {
        Entry { parent: ROOT, kind: Kind::Directory, name, contents: &[] }
    }
}

impl Image {
    pub(crate) fn new(module: Arc<Module>) -> Result<Image, ImageError> {
        let section = module.files().unwrap_or_default();
        let mut image =
            Image { module: module.clone(), offsets: Arc::default(), defaults: Arc::default() };
        let mut reader = Reader::new(section);
        let mut previous = (0, &[][..]);
        while reader.remaining() > 0 {
            let offset = section.len() - reader.remaining();
            let entry = Entry::decode(&mut reader).map_err(|_| ImageError::Malformed)?;
            check_entry(entry.parent == ROOT, entry.name, image.offsets.len())?;
            let has_parent = image.is_directory(entry.parent);
            let is_in_order = previous < (entry.parent, entry.name);
            if !has_parent
                || !is_in_order
                || entry.kind == Kind::Directory && !entry.contents.is_empty()
            {
                return Err(ImageError::Malformed);
            }
            previous = (entry.parent, entry.name);
            Arc::get_mut(&mut image.offsets).expect("it has no clone yet").push(offset as u32);
        }
        image.add_default(Entry::directory(b"tmp"));
        let parent = image.add_default(Entry::directory(b"dev"));
        if image.is_directory(parent) {
            for (name, _) in DEVICES {
                image.add_default(Entry {
                    parent,
                    kind: Kind::CharacterDevice,
                    name,
                    contents: &[],
                });
            }
        }
        Ok(image)
    }

    /// Returns the inode that has the name afterwards.
    fn add_default(&mut self, entry: Entry<'static>) -> Inode {
        self.find(entry.parent, entry.name).unwrap_or_else(|| {
            Arc::get_mut(&mut self.defaults).expect("it has no clone yet").push(entry);
            self.end() - 1
        })
    }

    pub(super) fn has_defaults(&self) -> bool {
        !self.defaults.is_empty()
    }

    /// For a process that release 0.2.0 has started, whose own files may have those names and inodes.
    pub(super) fn drop_defaults(&mut self) {
        self.defaults = Arc::default();
    }

    fn first_default(&self) -> Inode {
        FIRST + self.offsets.len() as Inode
    }

    /// The inode after the last entry.
    pub(super) fn end(&self) -> Inode {
        self.first_default() + self.defaults.len() as Inode
    }

    fn is_directory(&self, inode: Inode) -> bool {
        self.entry(inode).is_some_and(|entry| entry.kind == Kind::Directory)
    }

    pub(super) fn device(&self, inode: Inode) -> Option<Device> {
        let entry = self.entry(inode).filter(|entry| entry.kind == Kind::CharacterDevice)?;
        DEVICES.iter().find(|(name, _)| *name == entry.name).map(|(_, device)| *device)
    }

    pub(super) fn entry(&self, inode: Inode) -> Option<Entry<'_>> {
        match inode {
            0 => None,
            ROOT => Some(Entry::directory(b"")),
            KV | NET => Some(Entry::directory(BUILT_IN[(inode - KV) as usize].1)),
            _ => match inode.checked_sub(self.first_default()) {
                Some(index) => self.defaults.get(index as usize).copied(),
                None => self.entry_at(self.offsets[(inode - FIRST) as usize]),
            },
        }
    }

    fn entry_at(&self, offset: u32) -> Option<Entry<'_>> {
        Entry::decode(&mut Reader::new(&self.module.files()?[offset as usize..])).ok()
    }

    /// The first entry that does not come before this name.
    fn seek(&self, parent: Inode, name: &[u8]) -> Inode {
        let is_before = |entry: Entry<'_>| (entry.parent, entry.name) < (parent, name);
        FIRST
            + self.offsets.partition_point(|it| self.entry_at(*it).is_some_and(is_before)) as Inode
    }

    pub(super) fn find(&self, parent: Inode, name: &[u8]) -> Option<Inode> {
        let is_it = |entry: Entry<'_>| (entry.parent, entry.name) == (parent, name);
        let mut candidates =
            [KV, NET, self.seek(parent, name)].into_iter().chain(self.first_default()..self.end());
        candidates.find(|it| self.entry(*it).is_some_and(is_it))
    }

    /// The entries of a directory from inode `from` on, in ascending order.
    pub(super) fn children(&self, parent: Inode, from: Inode) -> impl Iterator<Item = Inode> {
        let first = if parent == ROOT { KV } else { self.seek(parent, b"") };
        let is_child =
            move |inode: &Inode| self.entry(*inode).is_some_and(|it| it.parent == parent);
        let defaults = (self.first_default().max(from)..self.end()).filter(is_child);
        (first.max(from)..self.first_default()).take_while(is_child).chain(defaults)
    }
}

pub(super) fn is_valid_name(name: &[u8]) -> bool {
    let is_plain = !matches!(name, b"" | b"." | b"..");
    is_plain && name.len() <= WASI_NAME_MAX_BYTES && !name.iter().any(|it| matches!(it, b'/' | 0))
}

fn check_entry(is_in_root: bool, name: &[u8], earlier: usize) -> Result<(), ImageError> {
    if !is_valid_name(name) || is_in_root && BUILT_IN.iter().any(|(_, taken)| *taken == name) {
        return Err(ImageError::InvalidName);
    }
    if earlier < WASI_IMAGE_FILES_MAX { Ok(()) } else { Err(ImageError::TooLarge) }
}

/// Adds files to the binary of a module that has none yet. Each is a path such as `etc/hosts` and its
/// contents, or `None` for a directory. Parent directories are added, and the order does not matter.
///
/// # Errors
/// If a path is invalid or repeated, or the image would exceed a limit. The binary is unchanged then.
pub fn append_files(
    binary: &mut Vec<u8>,
    files: &[(&str, Option<&[u8]>)],
) -> Result<(), ImageError> {
    let mut section = Vec::new();
    write_leb128(&mut section, FILES_SECTION.len());
    section.extend_from_slice(FILES_SECTION.as_bytes());
    // Breadth first: the number of each directory, and the paths within it.
    let mut directories = alloc::collections::VecDeque::from([(0, files.to_vec())]);
    let mut count = 0;
    while let Some((parent, mut paths)) = directories.pop_front() {
        paths.sort_by_key(|(path, _)| first_name(path));
        for group in paths.chunk_by(|a, b| first_name(a.0) == first_name(b.0)) {
            let name = first_name(group[0].0);
            check_entry(parent == 0, name.as_bytes(), count)?;
            let contents =
                group.iter().find_map(|(path, contents)| contents.filter(|_| *path == name));
            if contents.is_some() && group.len() > 1 {
                return Err(ImageError::Repeated);
            }
            let bytes = contents.unwrap_or_default();
            // With the fields of the entry and the header of the section.
            if binary.len() + section.len() + name.len() + bytes.len() + 18 > WASM_MODULE_MAX_BYTES
            {
                return Err(ImageError::TooLarge);
            }
            let mut writer = Writer::new(&mut section);
            writer.u32(parent).bool(contents.is_none());
            writer.length_prefixed(name.as_bytes()).length_prefixed(bytes);
            count += 1;
            let inner = group.iter().filter_map(|(path, it)| Some((path.split_once('/')?.1, *it)));
            directories.push_back((count as u32, inner.collect()));
        }
    }
    binary.push(0);
    write_leb128(binary, section.len());
    binary.append(&mut section);
    Ok(())
}

fn first_name(path: &str) -> &str {
    path.split_once('/').map_or(path, |(name, _)| name)
}

pub(crate) fn write_leb128(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}
