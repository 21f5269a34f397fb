//! The file system of a process: the files of its image, and on top of them what it has changed.
//!
//! There are no links, so an inode has one parent and one name. A [`Node`] exists only for an inode that
//! was created or changed, and hides the image's entry with the same number.

mod blocks;
mod contents;
mod image;
mod paths;
mod saving;

use alloc::rc::Rc;
use alloc::vec::Vec;

pub(crate) use blocks::Blocks;
pub(crate) use image::Image;
#[cfg(feature = "testing")]
pub(crate) use image::write_leb128;
pub use image::{ImageError, append_files};
pub(crate) use paths::{Location, is_key, is_service};

use crate::errno::{Errno, require};
use crate::heap;
use crate::program::Program;

/// The number of a file or directory. Numbers are never reused.
pub(crate) type Inode = u64;

/// The parent of what has been removed.
const NOWHERE: Inode = 0;
pub(crate) const ROOT: Inode = 1;
pub(crate) const KV: Inode = 2;
pub(crate) const NET: Inode = 3;

pub(crate) struct Files {
    program: Rc<Program>,
    /// Sorted by inode.
    nodes: Vec<Node>,
    nodes_max: usize,
    /// The nodes that have a parent, sorted by parent and name.
    names: Vec<Inode>,
    next_inode: Inode,
    pub(crate) blocks: Blocks,
}

#[derive(Default)]
struct Node {
    inode: Inode,
    parent: Inode,
    name: Vec<u8>,
    is_directory: bool,
    size: u64,
    modified: u64,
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
    pub(crate) is_directory: bool,
    pub(crate) size: u64,
    /// In nanoseconds since 1970.
    pub(crate) modified: u64,
}

impl Metadata<'_> {
    pub(crate) fn is_removed(&self) -> bool {
        self.parent == NOWHERE
    }
}

impl Files {
    pub(crate) fn new(program: Rc<Program>, nodes_max: usize, blocks: Blocks) -> Files {
        let next_inode = program.image.end();
        Files { program, nodes: Vec::new(), nodes_max, names: Vec::new(), next_inode, blocks }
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

    /// The same for `names`.
    fn position_of_name(&self, parent: Inode, name: &[u8]) -> Result<usize, usize> {
        self.names.binary_search_by(|inode| {
            let other = self.metadata(*inode);
            (other.parent, other.name).cmp(&(parent, name))
        })
    }

    pub(crate) fn exists(&self, inode: Inode) -> bool {
        self.position(inode).is_ok() || self.program.image.entry(inode).is_some()
    }

    /// An inode that does not exist is described as an empty file that was removed.
    pub(crate) fn metadata(&self, inode: Inode) -> Metadata<'_> {
        if let Ok(position) = self.position(inode) {
            let Node { parent, ref name, is_directory, size, modified, .. } = self.nodes[position];
            return Metadata { parent, name, is_directory, size, modified };
        }
        self.program.image.entry(inode).map_or_else(Metadata::default, |entry| Metadata {
            parent: entry.parent,
            name: entry.name,
            is_directory: entry.is_directory,
            size: entry.contents.len() as u64,
            modified: 0,
        })
    }

    fn find(&self, parent: Inode, name: &[u8]) -> Option<Inode> {
        match self.position_of_name(parent, name) {
            Ok(position) => Some(self.names[position]),
            Err(_) => {
                self.program.image.find(parent, name).filter(|it| self.position(*it).is_err())
            }
        }
    }

    /// The lowest inode in a directory from `from` on. This order is not disturbed by changes to others.
    pub(crate) fn next_child(&self, parent: Inode, from: Inode) -> Option<Inode> {
        let shared =
            self.program.image.children(parent, from).find(|it| self.position(*it).is_err());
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
        let Metadata { parent, name, is_directory, size, .. } = self.metadata(inode);
        let (name, inherited) = (heap::copy(name)?, size as usize);
        self.insert(Node { inode, parent, name, is_directory, size, inherited, ..Node::default() })
    }

    /// Creates an empty file or directory under a name that is free.
    pub(crate) fn create(
        &mut self,
        (parent, name): (Inode, &[u8]),
        is_directory: bool,
        modified: u64,
    ) -> Result<Inode, Errno> {
        let (inode, name) = (self.next_inode, heap::copy(name)?);
        self.insert(Node { inode, parent, name, is_directory, modified, ..Node::default() })?;
        self.next_inode += 1;
        Ok(inode)
    }

    pub(crate) fn set_modified(&mut self, inode: Inode, modified: u64) -> Result<(), Errno> {
        let position = self.own(inode)?;
        self.nodes[position].modified = modified;
        Ok(())
    }

    /// Removes the name of a file, or of an empty directory. [Release](Self::release) it unless it is open.
    pub(crate) fn remove(&mut self, inode: Inode, is_directory: bool) -> Result<(), Errno> {
        self.check_removal(inode, is_directory)?;
        let position = self.own(inode)?;
        self.remove_name(position);
        Ok(())
    }

    fn check_removal(&self, inode: Inode, is_directory: bool) -> Result<(), Errno> {
        let mismatch = if is_directory { Errno::NotDir } else { Errno::IsDir };
        require(self.metadata(inode).is_directory == is_directory, mismatch)?;
        require(inode >= image::FIRST, Errno::Busy)?;
        require(!is_directory || self.next_child(inode, 0).is_none(), Errno::NotEmpty)
    }

    /// Frees an inode that is not open, if it has been removed.
    pub(crate) fn release(&mut self, inode: Inode) {
        let Some(position) =
            self.position(inode).ok().filter(|it| self.nodes[*it].parent == NOWHERE)
        else {
            return;
        };
        self.resize_node(position, 0);
        // Otherwise the node remains, to hide the image's entry.
        if inode >= self.program.image.end() {
            self.nodes.remove(position);
        }
    }

    /// Moves an inode, and returns the one that it has replaced, for [release](Self::release).
    pub(crate) fn rename(
        &mut self,
        inode: Inode,
        (parent, name): (Inode, &[u8]),
    ) -> Result<Option<Inode>, Errno> {
        require(inode >= image::FIRST, Errno::Busy)?;
        let replaced = self.find(parent, name);
        if replaced == Some(inode) {
            return Ok(None);
        }
        require(!self.ancestors(parent).any(|ancestor| ancestor == inode), Errno::Inval)?;
        if let Some(replaced) = replaced {
            self.check_removal(replaced, self.metadata(inode).is_directory)?;
        }
        // Everything that can fail comes before the first visible change.
        let name = heap::copy(name)?;
        self.own(inode)?;
        if let Some(replaced) = replaced {
            let position = self.own(replaced)?;
            self.remove_name(position);
        }
        let position = self.own(inode)?;
        self.remove_name(position);
        (self.nodes[position].parent, self.nodes[position].name) = (parent, name);
        self.add_name(position);
        Ok(replaced)
    }

    /// An inode and the directories above it, except the root. It ends even if a forged snapshot has a cycle.
    pub(crate) fn ancestors(&self, inode: Inode) -> impl Iterator<Item = Inode> {
        core::iter::successors(Some(inode), |inode| Some(self.metadata(*inode).parent))
            .take_while(|inode| *inode > ROOT)
            .take(self.nodes.len() + self.program.image.end() as usize)
    }
}
