//! The blobs on the disk.
//!
//! A blob exists once its entry does, and that is written after its blocks are durable. Requests go to the
//! disk one at a time and in order. So space can be reused as soon as it is given up, and the replicated log
//! never waits behind more than one block.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use base::LiteMap;
use base::checksum::crc32c;
use base::limits::BLOB_MAX_BYTES;
use block::{BlockCompletion, BlockRequest, Operation, SECTOR_BYTES};
use bytes::Bytes;
use crypto::{Digest, Hasher};
use pool::Pool;

use crate::directory::{BLOCK_BYTES, ENTRY_BYTES, Entry, Layout, Usage};

/// So many blocks of one blob may wait for the disk.
const WRITE_BEHIND_MAX: usize = 2;

/// Identifies a write or a read. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Id(pub u64);

/// What has happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The directory was read. Until then, the store seems empty and takes nothing.
    Opened,
    /// A block of this write is on the disk, so there is room for more.
    Writable(Id),
    /// A write has ended, and its blob with this digest is durable, or it has failed.
    Written(Id, Result<Digest, Error>),
    /// A read has ended. Only the digest of the whole blob tells whether the bytes are intact.
    Read(Id, Result<Bytes, Error>),
}

/// Why a blob cannot be written, read or fetched.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The directory has not been read yet.
    #[error("this node is still reading its disk")]
    Opening,
    /// It has more than [`BLOB_MAX_BYTES`].
    #[error("it is too large")]
    TooLarge,
    /// No block or no entry is free.
    #[error("there is no room on the disk")]
    Full,
    /// There is no such blob, block or write.
    #[error("there is no copy")]
    Missing,
    /// The disk has reported an error.
    #[error("the disk has reported an error")]
    Disk,
    /// What another node has sent has another digest.
    #[error("the copy is damaged")]
    Damaged,
    /// The other node does not answer, or too slowly.
    #[error("the other node does not answer")]
    Timeout,
}

/// A blob that is being written.
struct Draft {
    entry: Entry,
    /// `None` if the writer computes the digest.
    hasher: Option<Hasher>,
    /// The start of the next block.
    tail: Vec<u8>,
    /// The number of its blocks that wait for the disk.
    queued: usize,
}

/// What a request to the disk is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Open {
        slot: u16,
    },
    Block(Id),
    /// A step of a commit, and the last one.
    Prepare(Id),
    Commit(Id, Digest),
    Read(Id, usize),
    Erase,
}

struct Job {
    purpose: Purpose,
    operation: Operation,
    bytes: Vec<u8>,
}

/// An entry of the directory whose list of blocks is being read.
#[derive(Debug)]
struct Unlisted {
    digest: Digest,
    entry: Entry,
    /// The checksum that the list must have.
    checksum: u32,
}

/// The blobs on a partition. Drain [`Store::poll_request`] and [`Store::poll_event`] after every other call.
pub struct Store {
    layout: Layout,
    pool: Pool,
    /// The tag of all requests.
    tag: u64,
    is_open: bool,
    unlisted: Option<Unlisted>,
    blobs: LiteMap<Digest, Entry>,
    drafts: LiteMap<Id, Draft>,
    slots: Usage,
    blocks: Usage,
    jobs: VecDeque<Job>,
    in_flight: Option<Purpose>,
    last_id: Id,
    events: VecDeque<Event>,
}

impl Store {
    /// Starts to read the partition of so many sectors that begins at `first_sector`. The store needs one
    /// buffer of `pool` for itself, with at least [`BLOCK_BYTES`]. All of its requests have this tag.
    pub fn new(first_sector: u64, sectors: u64, pool: Pool, tag: u64) -> Store {
        Store::on(core::slice::from_ref(&(first_sector..first_sector + sectors)), pool, tag)
    }

    /// Like [`Store::new`], for the sectors of a partition and of those that extend it. Later starts may add
    /// partitions at the end of the list.
    pub fn on(partitions: &[Range<u64>], pool: Pool, tag: u64) -> Store {
        let layout = Layout::new(partitions);
        let mut store = Store {
            pool,
            tag,
            is_open: false,
            unlisted: None,
            blobs: LiteMap::new(),
            drafts: LiteMap::new(),
            slots: Usage::new(layout.entries),
            blocks: Usage::new(layout.blocks),
            layout,
            jobs: VecDeque::new(),
            in_flight: None,
            last_id: Id(0),
            events: VecDeque::new(),
        };
        store.open_from(0);
        store
    }

    /// The digests of all blobs.
    pub fn digests(&self) -> impl Iterator<Item = Digest> {
        self.blobs.keys().copied()
    }

    /// The size of a blob, if it exists.
    pub fn size_bytes(&self, digest: &Digest) -> Option<u32> {
        self.blobs.get(digest).map(|entry| entry.size_bytes)
    }

    /// The room for all blobs together.
    pub fn capacity_bytes(&self) -> u64 {
        self.layout.blocks as u64 * BLOCK_BYTES as u64
    }

    /// The room for further blobs, each of which takes whole blocks.
    pub fn free_bytes(&self) -> u64 {
        (self.blocks.free() * BLOCK_BYTES) as u64
    }

    /// The number of further blobs that the directory can list.
    pub fn free_entries(&self) -> usize {
        self.slots.free()
    }

    /// Begins a blob, which must be [committed](Store::commit) or [aborted](Store::abort).
    ///
    /// # Errors
    /// If the store is not open, or has its maximum number of blobs.
    pub fn begin(&mut self) -> Result<Id, Error> {
        if !self.is_open {
            return Err(Error::Opening);
        }
        let slot = self.slots.take().ok_or(Error::Full)?;
        let entry = Entry { slot, size_bytes: 0, blocks: Vec::new() };
        let id = self.next_id();
        self.drafts
            .insert(id, Draft { entry, hasher: Some(Hasher::new()), tail: Vec::new(), queued: 0 });
        Ok(id)
    }

    /// The writer hashes the bytes anyway, so [`Store::commit`] takes its digest on trust.
    pub fn skip_hashing(&mut self, id: Id) {
        if let Some(draft) = self.drafts.get_mut(&id) {
            draft.hasher = None;
        }
    }

    /// Appends some of `bytes`, and returns how many. After 0, [`Event::Writable`] follows.
    ///
    /// # Errors
    /// If there is no room for them, or the write has ended.
    pub fn write(&mut self, id: Id, bytes: &[u8]) -> Result<usize, Error> {
        let draft = self.drafts.get_mut(&id).ok_or(Error::Missing)?;
        if bytes.len() > BLOB_MAX_BYTES - draft.entry.size_bytes as usize {
            return Err(Error::TooLarge);
        }
        if draft.queued == WRITE_BEHIND_MAX || bytes.is_empty() {
            return Ok(0);
        }
        if draft.tail.is_empty() {
            draft.entry.blocks.push(self.blocks.take().ok_or(Error::Full)?);
            draft.tail.reserve_exact(BLOCK_BYTES);
        }
        let taken = &bytes[..bytes.len().min(BLOCK_BYTES - draft.tail.len())];
        draft.tail.extend_from_slice(taken);
        if let Some(hasher) = &mut draft.hasher {
            hasher.update(taken);
        }
        draft.entry.size_bytes += taken.len() as u32;
        if draft.tail.len() == BLOCK_BYTES {
            self.write_tail(id);
        }
        Ok(taken.len())
    }

    /// Ends a write. [`Event::Written`] follows, unless it has come before.
    ///
    /// # Errors
    /// If the digest is not the expected one, the disk is full, or the write has ended. It is aborted then.
    pub fn commit(&mut self, id: Id, expected: Digest) -> Result<(), Error> {
        self.write_tail(id);
        let draft = self.drafts.get_mut(&id).ok_or(Error::Missing)?;
        if draft.hasher.take().is_some_and(|hasher| hasher.finish() != expected) {
            self.abort(id);
            return Err(Error::Damaged);
        }
        let mut list = None;
        if draft.entry.has_list() {
            let Some(block) = self.blocks.take() else {
                self.abort(id);
                return Err(Error::Full);
            };
            draft.entry.blocks.push(block);
            list = Some((self.layout.block_sector(block), draft.entry.encode_list()));
        }
        let slot = draft.entry.slot;
        let entry = draft.entry.encode(expected);
        if let Some((sector, list)) = list {
            self.push_write(Purpose::Prepare(id), sector, list);
        }
        self.flush(Purpose::Prepare(id));
        self.push_write(Purpose::Prepare(id), self.layout.entry_sector(slot), entry);
        self.flush(Purpose::Commit(id, expected));
        Ok(())
    }

    /// Gives up a write. Nothing more is reported about it.
    pub fn abort(&mut self, id: Id) {
        let Some(draft) = self.drafts.remove(&id) else { return };
        self.jobs.retain(|job| job.purpose.draft() != Some(id));
        // It may have been committed, and its entry written.
        self.erase(&draft.entry);
    }

    /// Reads the block with this index. [`Event::Read`] follows.
    ///
    /// # Errors
    /// If there is no such block.
    pub fn read(&mut self, digest: &Digest, index: u32) -> Result<Id, Error> {
        let found = self.blobs.get(digest).and_then(|entry| entry.block(index));
        let (block, length) = found.ok_or(Error::Missing)?;
        let id = self.next_id();
        self.push_read(Purpose::Read(id, length), self.layout.block_sector(block), length);
        Ok(id)
    }

    /// Removes a blob. Reads that have begun still get its bytes. A crash may bring it back.
    pub fn remove(&mut self, digest: &Digest) {
        if let Some(entry) = self.blobs.remove(digest) {
            self.erase(&entry);
        }
    }

    /// The next request to the disk.
    pub fn poll_request(&mut self) -> Option<BlockRequest> {
        let job = self.jobs.front().filter(|_| self.in_flight.is_none())?;
        let mut buffer = None;
        if job.operation != Operation::Flush {
            buffer.insert(self.pool.allocate()?)[..job.bytes.len()].copy_from_slice(&job.bytes);
        }
        let Job { purpose, operation, .. } = self.jobs.pop_front()?;
        self.in_flight = Some(purpose);
        Some(BlockRequest { tag: self.tag, operation, buffer })
    }

    /// Handles the completion of a request.
    pub fn handle_completion(&mut self, completion: BlockCompletion) {
        let Some(purpose) = self.in_flight.take() else { return };
        let bytes = completion.buffer.as_deref().filter(|_| completion.result.is_ok());
        match (purpose, purpose.draft()) {
            (Purpose::Open { slot }, _) => self.handle_entry(slot, bytes),
            (Purpose::Read(id, length), _) => {
                let block = bytes.map(|bytes| Bytes::copy_from_slice(&bytes[..length]));
                self.events.push_back(Event::Read(id, block.ok_or(Error::Disk)));
            }
            (_, Some(id)) if !self.drafts.contains_key(&id) => {}
            (_, Some(id)) if completion.result.is_err() => {
                self.abort(id);
                self.events.push_back(Event::Written(id, Err(Error::Disk)));
            }
            (Purpose::Block(id), _) => {
                self.drafts.entry(id).and_modify(|draft| draft.queued -= 1);
                self.events.push_back(Event::Writable(id));
            }
            (Purpose::Commit(id, digest), _) => self.handle_committed(id, digest),
            // An entry that could not be erased is at worst a damaged blob after the next start.
            (Purpose::Prepare(_) | Purpose::Erase, _) => {}
        }
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Checks that all space that is in use belongs to a blob or a write.
    ///
    /// # Panics
    /// If it does not, which is a bug.
    pub fn check_invariants(&self) {
        let (mut slots, mut blocks) =
            (Usage::new(self.layout.entries), Usage::new(self.layout.blocks));
        for entry in self.blobs.values().chain(self.drafts.values().map(|draft| &draft.entry)) {
            assert!(slots.claim(&[entry.slot]) && blocks.claim(&entry.blocks));
        }
        assert_eq!((slots.free(), blocks.free()), (self.slots.free(), self.blocks.free()));
    }

    fn open_from(&mut self, slot: u16) {
        if slot < self.layout.entries {
            self.push_read(Purpose::Open { slot }, self.layout.entry_sector(slot), ENTRY_BYTES);
        } else {
            self.is_open = true;
            self.events.push_back(Event::Opened);
        }
    }

    /// An unreadable entry counts as free: other nodes have its blob, too.
    fn handle_entry(&mut self, slot: u16, bytes: Option<&[u8]>) {
        let bytes = bytes.unwrap_or_default();
        if let Some(Unlisted { digest, mut entry, checksum }) = self.unlisted.take() {
            if entry.decode_list(bytes).map(crc32c) == Ok(checksum) {
                self.adopt(digest, entry);
            }
        } else if let Ok((digest, entry, list)) = Entry::decode(bytes, slot) {
            match list {
                None => self.adopt(digest, entry),
                Some(checksum) if entry.blocks[0] < self.layout.blocks => {
                    let sector = self.layout.block_sector(entry.blocks[0]);
                    self.unlisted = Some(Unlisted { digest, entry, checksum });
                    return self.push_read(Purpose::Open { slot }, sector, BLOCK_BYTES);
                }
                Some(_) => {}
            }
        }
        self.open_from(slot + 1);
    }

    fn adopt(&mut self, digest: Digest, entry: Entry) {
        if !self.blobs.contains_key(&digest) && self.blocks.claim(&entry.blocks) {
            self.slots.claim(&[entry.slot]);
            self.blobs.insert(digest, entry);
        } else {
            self.erase_slot(entry.slot);
        }
    }

    /// The new copy replaces an older one, which may be damaged.
    fn handle_committed(&mut self, id: Id, digest: Digest) {
        let Some(draft) = self.drafts.remove(&id) else { return };
        self.remove(&digest);
        self.blobs.insert(digest, draft.entry);
        self.events.push_back(Event::Written(id, Ok(digest)));
    }

    fn write_tail(&mut self, id: Id) {
        let Some(draft) = self.drafts.get_mut(&id).filter(|it| !it.tail.is_empty()) else { return };
        let bytes = core::mem::take(&mut draft.tail);
        let block = draft.entry.blocks.last();
        let sector = self.layout.block_sector(*block.expect("a tail has a block"));
        draft.queued += 1;
        self.push_write(Purpose::Block(id), sector, bytes);
    }

    fn erase(&mut self, entry: &Entry) {
        self.slots.release(&[entry.slot]);
        self.blocks.release(&entry.blocks);
        self.erase_slot(entry.slot);
    }

    fn erase_slot(&mut self, slot: u16) {
        self.push_write(Purpose::Erase, self.layout.entry_sector(slot), alloc::vec![0]);
        self.flush(Purpose::Erase);
    }

    fn push_read(&mut self, purpose: Purpose, sector: u64, length: usize) {
        let operation = Operation::Read { sector, sectors: length.div_ceil(SECTOR_BYTES) as u32 };
        self.jobs.push_back(Job { purpose, operation, bytes: Vec::new() });
    }

    fn push_write(&mut self, purpose: Purpose, sector: u64, mut bytes: Vec<u8>) {
        bytes.resize(bytes.len().next_multiple_of(SECTOR_BYTES), 0);
        let operation = Operation::Write { sector, sectors: (bytes.len() / SECTOR_BYTES) as u32 };
        self.jobs.push_back(Job { purpose, operation, bytes });
    }

    fn flush(&mut self, purpose: Purpose) {
        self.jobs.push_back(Job { purpose, operation: Operation::Flush, bytes: Vec::new() });
    }

    fn next_id(&mut self) -> Id {
        self.last_id.0 += 1;
        self.last_id
    }
}

impl Purpose {
    /// The write that it belongs to.
    fn draft(self) -> Option<Id> {
        match self {
            Purpose::Block(id) | Purpose::Prepare(id) | Purpose::Commit(id, _) => Some(id),
            Purpose::Open { .. } | Purpose::Read(..) | Purpose::Erase => None,
        }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({} blobs, {} writes)", self.blobs.len(), self.drafts.len())
    }
}
