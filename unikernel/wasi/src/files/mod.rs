//! The file system of a process: the files of its image, and on top of them what it has changed.
//!
//! A [`Node`] exists only for an inode that was created or changed, and hides the image's entry with the same
//! number. It has one parent and one name. A hard link is a node of its own that refers to the file's.

mod blocks;
mod contents;
mod image;
mod names;
mod paths;
mod saving;

use alloc::vec::Vec;

pub(crate) use blocks::Blocks;
#[cfg(feature = "testing")]
pub(crate) use image::write_leb128;
pub(crate) use image::{Device, Image};
pub use image::{ImageError, append_files};
pub(crate) use names::Place;
pub(crate) use paths::{ADDRESS_MAX_BYTES, Follow, Location, Path, check_path, is_key, is_service};

use crate::errno::{Errno, require};
use crate::heap;

/// The number of a file or directory. Numbers are never reused.
pub(crate) type Inode = u64;

/// The parent of what has been removed.
const NOWHERE: Inode = 0;
pub(crate) const ROOT: Inode = 1;
pub(crate) const KV: Inode = 2;
pub(crate) const NET: Inode = 3;

pub(crate) struct Files {
    image: Image,
    /// Sorted by inode.
    nodes: Vec<Node>,
    nodes_max: usize,
    /// The nodes that have a parent, sorted by parent and name.
    names: Vec<Inode>,
    next_inode: Inode,
    /// The root has no node, so that it does not count against the limit.
    root_times: Times,
    pub(crate) blocks: Blocks,
}

/// The types of files, with the numbers of WASI.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Kind {
    CharacterDevice = 2,
    Directory = 3,
    #[default]
    File = 4,
    Socket = 6,
    /// Its contents are its target.
    Symlink = 7,
}

/// In nanoseconds since 1970.
#[derive(Clone, Copy, Default)]
pub(crate) struct Times {
    pub(crate) accessed: u64,
    pub(crate) modified: u64,
    /// Of the contents or the metadata.
    pub(crate) changed: u64,
}

#[derive(Default)]
struct Node {
    inode: Inode,
    parent: Inode,
    name: Vec<u8>,
    /// The inode that the name stands for: its own, unless this is a hard link.
    target: Inode,
    /// The number of other nodes that have it as their target.
    hard_links: u32,
    kind: Kind,
    size: u64,
    times: Times,
    /// How many bytes of the image's file show through where no block was written.
    inherited: usize,
    /// The index within the file and the slot of each written block, sorted.
    blocks: Vec<(u32, u32)>,
}

/// What is known about an inode.
#[derive(Clone, Copy, Default)]
pub(crate) struct Metadata<'a> {
    pub(crate) parent: Inode,
    pub(crate) name: &'a [u8],
    pub(crate) target: Inode,
    /// The number of its names.
    pub(crate) links: u32,
    pub(crate) kind: Kind,
    pub(crate) size: u64,
}

impl Metadata<'_> {
    pub(crate) fn is_removed(&self) -> bool {
        self.links == 0
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }
}

impl Times {
    fn note_modification(&mut self, now: u64) {
        self.modified = now;
        self.changed = now;
    }
}

impl Files {
    pub(crate) fn new(image: Image, nodes_max: usize, blocks: Blocks) -> Files {
        let next_inode = image.end();
        let root_times = Times::default();
        Files {
            image,
            nodes: Vec::new(),
            nodes_max,
            names: Vec::new(),
            next_inode,
            root_times,
            blocks,
        }
    }

    /// The number of nodes, to which the work of listing or changing a directory is proportional.
    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Without the blocks themselves.
    pub(crate) fn heap_bytes(&self) -> usize {
        let owned = |node: &Node| node.name.capacity() + 8 * node.blocks.capacity();
        let tables = self.nodes.capacity() * size_of::<Node>() + 8 * self.names.capacity();
        tables + self.blocks.heap_bytes() + self.nodes.iter().map(owned).sum::<usize>()
    }

    /// Where a node is in `nodes`, or where it would have to be inserted.
    fn position(&self, inode: Inode) -> Result<usize, usize> {
        self.nodes.binary_search_by_key(&inode, |node| node.inode)
    }

    /// Where a name is in `names`, or where it would have to be inserted.
    fn position_of_name(&self, parent: Inode, name: &[u8]) -> Result<usize, usize> {
        self.names.binary_search_by(|inode| {
            let other = self.metadata(*inode);
            (other.parent, other.name).cmp(&(parent, name))
        })
    }

    /// Whether an inode exists, has this type, and is not merely a hard link.
    pub(crate) fn is_a(&self, inode: Inode, kind: Kind) -> bool {
        let metadata = self.metadata(inode);
        inode != NOWHERE && (metadata.target, metadata.kind) == (inode, kind)
    }

    pub(crate) fn device(&self, inode: Inode) -> Option<Device> {
        self.image.device(inode)
    }

    /// An inode that does not exist is described as an empty file that was removed.
    pub(crate) fn metadata(&self, inode: Inode) -> Metadata<'_> {
        if let Ok(position) = self.position(inode) {
            let Node { parent, ref name, target, hard_links, kind, size, .. } =
                self.nodes[position];
            let links = hard_links + u32::from(parent != NOWHERE);
            return Metadata { parent, name, target, links, kind, size };
        }
        self.image.entry(inode).map_or_else(Metadata::default, |entry| Metadata {
            parent: entry.parent,
            name: entry.name,
            target: inode,
            links: 1,
            kind: entry.kind,
            size: entry.contents.len() as u64,
        })
    }

    /// They are 0 for what is unchanged in the image.
    pub(crate) fn times(&self, inode: Inode) -> Times {
        match self.position(inode) {
            Ok(position) => self.nodes[position].times,
            Err(_) if inode == ROOT => self.root_times,
            Err(_) => Times::default(),
        }
    }

    pub(crate) fn times_mut(&mut self, inode: Inode) -> Result<&mut Times, Errno> {
        if inode == ROOT {
            return Ok(&mut self.root_times);
        }
        self.own(inode).map(|position| &mut self.nodes[position].times)
    }

    #[cfg(feature = "testing")]
    pub(crate) fn clear_times(&mut self) {
        self.root_times = Times::default();
        self.nodes.iter_mut().for_each(|node| node.times = Times::default());
    }

    /// Reading must not use up nodes, so what is unchanged in the image keeps its time.
    pub(crate) fn note_access(&mut self, inode: Inode, now: u64) {
        match self.position(inode) {
            Ok(position) => self.nodes[position].times.accessed = now,
            Err(_) if inode == ROOT => self.root_times.accessed = now,
            Err(_) => {}
        }
    }

    fn find(&self, parent: Inode, name: &[u8]) -> Option<Inode> {
        match self.position_of_name(parent, name) {
            Ok(position) => Some(self.names[position]),
            Err(_) => self.image.find(parent, name).filter(|it| self.position(*it).is_err()),
        }
    }

    /// The lowest inode in a directory from `from` on. This order is not disturbed by changes to others.
    pub(crate) fn next_child(&self, parent: Inode, from: Inode) -> Option<Inode> {
        let shared = self.image.children(parent, from).find(|it| self.position(*it).is_err());
        let (Ok(first) | Err(first)) = self.position(from);
        let own = self.nodes[first..].iter().find(|node| node.parent == parent);
        shared.into_iter().chain(own.map(|node| node.inode)).min()
    }

    /// Adds a node whose name is free, and returns its position.
    fn insert(&mut self, node: Node) -> Result<usize, Errno> {
        require(self.nodes.len() < self.nodes_max, Errno::NoSpc)?;
        heap::reserve(&mut self.nodes, 1)?;
        heap::reserve(&mut self.names, 1)?;
        let (Ok(position) | Err(position)) = self.position(node.inode);
        self.nodes.insert(position, node);
        self.add_name(position);
        Ok(position)
    }

    fn add_name(&mut self, position: usize) {
        let node = &self.nodes[position];
        if let (Err(position), true) =
            (self.position_of_name(node.parent, &node.name), node.parent != NOWHERE)
        {
            self.names.insert(position, node.inode);
        }
    }

    /// Takes a node out of its directory.
    fn remove_name(&mut self, position: usize) {
        if let Ok(position) =
            self.position_of_name(self.nodes[position].parent, &self.nodes[position].name)
        {
            self.names.remove(position);
        }
        self.nodes[position].parent = NOWHERE;
    }

    /// The position of the node of an inode, which is made from the image's entry if there is none yet.
    fn own(&mut self, inode: Inode) -> Result<usize, Errno> {
        require(inode >= image::FIRST, Errno::Perm)?;
        if let Ok(position) = self.position(inode) {
            return Ok(position);
        }
        let Metadata { parent, name, target, kind, size, .. } = self.metadata(inode);
        let name = heap::copy(name)?;
        let inherited = size as usize;
        self.insert(Node { inode, parent, name, target, kind, size, inherited, ..Node::default() })
    }

    /// An inode and the directories above it, except the root. It ends even if a forged snapshot has a cycle.
    pub(crate) fn ancestors(&self, inode: Inode) -> impl Iterator<Item = Inode> {
        core::iter::successors(Some(inode), |inode| Some(self.metadata(*inode).parent))
            .take_while(|inode| *inode > ROOT)
            .take(self.nodes.len() + self.image.end() as usize)
    }
}
