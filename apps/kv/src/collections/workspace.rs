//! What a command for collections works with: the keys, the limits of its entry, and the changes it has made.
//!
//! A command changes private versions of collections. The state machine stores them once the command has
//! succeeded, so an error leaves everything as it was.

use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use bytes::Bytes;
use keyspace::{CellId, Keyspace, Kind};

use super::collection::Collection;
use super::packed::Packed;
use crate::command::{Call, CommandError};
use crate::machine::Event;

// These numbers decide which entries take effect, so a change needs a cluster version.
/// The steps that the collections of one entry may take: enough for the longest command.
pub const STEPS_MAX: usize = 12 << 20;
/// The steps for adding, changing or removing an element of a tree.
pub const CHANGE_STEPS: usize = 256;
/// The steps for finding an element of a tree, or for copying one into a reply.
pub const LOOKUP_STEPS: usize = 48;
/// So many bytes are copied in a step.
pub const BYTES_PER_STEP: usize = 8;

const TOO_COSTLY: CommandError =
    CommandError::Other("ERR too many elements are concerned at once: divide the work into parts");

/// What the collections of an entry or a read have used so far; the same on all nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Work, in the steps of scripts.
    pub steps: usize,
    /// The part of `steps` that has converted collections of release 0.3.0. It is not a script's fault.
    pub conversion_steps: usize,
    /// For a script: what `steps` may grow to beside `conversion_steps`.
    pub steps_max: Option<usize>,
    /// An upper bound for the cells that trees have grown by.
    pub cells: usize,
    /// The number of random choices.
    pub choices: u64,
}

/// What a command has to observe.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The time of the cluster's clock.
    pub clock_ms: u64,
    /// Whether the cluster has trees. Without them, the limits are those of release 0.3.0.
    pub has_trees: bool,
    /// Whether the result must be packed, because the store has no room for a tree.
    pub packs: bool,
    /// Whether the entry has no other command.
    pub is_alone: bool,
    /// [`Usage::cells`] may grow up to this.
    pub cells_max: usize,
    /// Whether `cells_max` is all the room that the store has.
    pub is_nearly_full: bool,
    /// Makes the random choices of entries differ.
    pub seed: u64,
}

impl Rules {
    /// Whether a large collection becomes a tree.
    pub(super) fn makes_trees(self) -> bool {
        self.has_trees && !self.packs
    }
}

/// The new content of a key.
#[derive(Debug)]
pub enum Content {
    /// The key is deleted.
    Nothing,
    /// A small collection.
    Packed(Packed),
    /// A large one, which must be given back to the keyspace.
    Tree(keyspace::Collection),
}

/// How a command has changed a key.
#[derive(Debug)]
pub struct Change {
    pub key: Bytes,
    pub kind: Kind,
    /// The item that the key has had.
    pub item: Option<CellId>,
    pub content: Content,
    /// Whether the content has nothing to do with the old one, so that the key loses its deadline.
    pub is_replaced: bool,
    /// Where elements were cut out that are still in the index.
    pub gap: Option<usize>,
    /// The first event is that of the write.
    pub events: &'static [Event],
}

/// The surroundings of one command.
pub struct Workspace<'a> {
    pub call: &'a Call,
    pub rules: Rules,
    pub(super) keyspace: RefCell<&'a mut Keyspace>,
    pub(super) usage: Cell<Usage>,
    pub(super) changes: RefCell<Vec<Change>>,
}

impl<'a> Workspace<'a> {
    pub fn new(call: &'a Call, keyspace: &'a mut Keyspace, rules: Rules, usage: Usage) -> Self {
        let keyspace = RefCell::new(keyspace);
        Workspace { call, rules, keyspace, usage: Cell::new(usage), changes: RefCell::default() }
    }

    /// The changes in the order of their events, and the usage including that of the command.
    pub fn finish(self) -> (Vec<Change>, Usage) {
        (self.changes.into_inner(), self.usage.get())
    }

    /// The item of a key, and its kind.
    pub(super) fn find(&self, key: &[u8]) -> Option<(CellId, Kind)> {
        let keyspace = self.keyspace.borrow();
        keyspace.get(key, self.rules.clock_ms).map(|item| (item, keyspace.cells().kind(item)))
    }

    /// The collection of a key, which is empty if the key does not exist.
    pub(super) fn open(&self, key: &Bytes, kind: Kind) -> Result<Collection<'_, 'a>, CommandError> {
        match self.find(key) {
            Some((_, other)) if other != kind => Err(CommandError::WrongType),
            found => Collection::open(self, key, kind, found.map(|(item, _)| item)),
        }
    }

    /// The collection of a key that may be of any of these kinds.
    pub(super) fn open_any(
        &self,
        key: &Bytes,
        kinds: &[Kind],
    ) -> Result<Collection<'_, 'a>, CommandError> {
        let kind = self.find(key).map(|(_, kind)| kind).filter(|kind| kinds.contains(kind));
        self.open(key, kind.unwrap_or(kinds[0]))
    }

    /// Counts work, and fails if the entry has done too much.
    pub(super) fn spend(&self, steps: usize) -> Result<(), CommandError> {
        let usage = self.usage.get();
        let steps = usage.steps.saturating_add(steps);
        self.usage.set(Usage { steps, ..usage });
        let fits = steps <= STEPS_MAX
            && usage.steps_max.is_none_or(|max| steps - usage.conversion_steps <= max);
        if fits || !self.rules.has_trees { Ok(()) } else { Err(TOO_COSTLY) }
    }

    /// Counts cells that trees are about to take, and fails if the entry cannot have them.
    pub(super) fn allocate(&self, cells: usize) -> Result<(), CommandError> {
        let usage = self.usage.get();
        match usage.cells + cells {
            cells if cells <= self.rules.cells_max => {
                self.usage.set(Usage { cells, ..usage });
                Ok(())
            }
            _ => Err(self.lack_of_room()),
        }
    }

    pub(super) fn lack_of_room(&self) -> CommandError {
        CommandError::Other(match self.rules.is_nearly_full {
            true => crate::machine::OUT_OF_MEMORY_TEXT,
            false => "ERR too much data is changed at once: divide it into several parts",
        })
    }

    /// A random number below `end`. Within an entry, all nodes choose the same ones.
    pub(super) fn choose(&self, end: usize) -> usize {
        let usage = self.usage.get();
        self.usage.set(Usage { choices: usage.choices + 1, ..usage });
        (keyspace::siphash(self.rules.seed, usage.choices, &[]) % end as u64) as usize
    }
}
