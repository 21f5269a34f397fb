//! The durable log: records, snapshots and a hard state that survive a crash. Damage is detected and
//! reported.
//!
//! [`Store`] is a value without I/O, like every service: it emits [`block::BlockRequest`]s and takes their
//! completions. It knows nothing about consensus: a record has an index, a term, a kind and bytes.
//!
//! # Disk layout
//!
//! ```text
//! sector 0        partition table     sector 24       its copy
//! sector 1        superblock          sector 25       its copy
//! sectors 8, 32   hard state, even    sectors 16, 40  hard state, odd      (each written twice)
//! sectors 56 …    headers             64 bytes each, 8 to a sector, a ring: the header of index i is at
//!                                     place (i - 1) mod places
//! after that      two snapshot areas  of equal size
//! after that      bodies              [header copy | payload | padding to 8] …, every batch from a fresh
//!                                     sector, a ring
//! ```
//!
//! That is *format 4*. The partition table divides the disk: one partition belongs to the store, others to
//! the caller ([`Config::others`]), and a sixteenth is left free for future services. The superblock contains
//! the position of each area. All positions are relative to the start of the partition, except those in the
//! table. Headers take 8 % of the partition, each snapshot area 32 %, and bodies the rest.
//!
//! The previous *format 3* has no table. The superblock is in its place, and the areas follow from the size:
//! headers and snapshots have an eighth each, snapshots at most 24 MiB. Such a disk is used as it is, and the
//! version that created it can still open it, until [`Store::convert`] adds a table and a superblock with the
//! existing areas. A store without snapshots uses this format, too.
//!
//! # Growth
//!
//! When the store starts on a disk of format 4 that has at least doubled in size, it moves to the new space,
//! which is divided like that of a new disk (see the module `moving`). The old space becomes free.
//!
//! # Records
//!
//! A header contains the position, length and checksum of its body; the checksum of the previous header; and
//! its batch: an ascending number, and the first and last index. Headers are stored apart from bodies, so
//! that a log can be scanned without reading the bodies. Each body starts with a copy of its header, so that
//! a sector of headers that was torn while another one was added can be restored.
//!
//! Both rings wrap around at any point, in the middle of a batch or of a record. So no gaps have to be
//! accounted for, batches are never trimmed, the free space is a single number, and recovery looks for the
//! next batch in one place. Only the code that splits transfers into requests handles the wrap-around.
//! Positions on the disk are positions in the ring, so they never outgrow their fields.
//!
//! # Writing
//!
//! Everything that is pending when the disk becomes idle is written as one batch: bodies, headers, hard
//! state, then one flush, and only then [`Output::Persisted`]. The sector of the hard state also contains the
//! previous durable batch, the end of the log at that point, and the first record. Sectors with live bodies
//! or headers are never overwritten, except for the last sector of headers.
//!
//! [`Store::keep_notes`] adds a few kilobytes of the caller to the next hard state.
//!
//! # Compaction
//!
//! [`Store::compact`] removes the beginning of the log, but no more than a durable snapshot covers. The hard
//! state then contains the *front*, which is the checksum that the first header must refer to. The space is
//! only reused when that is durable: until then, recovery after a crash needs everything that the previous
//! hard state refers to. With a store without snapshots ([`Config::has_snapshots`]) the caller decides what
//! can be removed. [`Store::reset_log`] empties the log with a single such write; the front is then computed
//! from the index and the term at which it ends. Compaction and truncation wait for a pending read, and later
//! reads wait for them.
//!
//! # Snapshots
//!
//! A snapshot is written in chunks, concurrently with the log, to the area that does not contain the newest
//! one. It becomes the current snapshot when its head is durable (see the module `snapshot` for the format).
//! The log waits for at most one snapshot block.
//!
//! A snapshot from another node may belong to a log that this node does not have. It is installed in two
//! steps: it becomes durable, and then [`Store::reset_log`] empties the log. Recovery completes this after a
//! crash in between. A snapshot of this node's own log is recognized by the record with the same index and
//! term in the log.
//!
//! # Recovery
//!
//! Let the *marker* be the content of the newest hard state: batch m was durable, the log contained indices f
//! to e, checksum and position of the last header's copy, and the end of the bodies. Every header contains
//! the checksum and the position of the previous one, so the marker authenticates the whole log.
//!
//! 1. The headers from f to e are read and checked against the chain. If one is unreadable or not part of the
//!    chain (torn while its neighbour was written, or overwritten by an incomplete batch), its copy is found
//!    through its successor. If the copy is unusable, too, that is **damage**, unless the newest snapshot
//!    covers the record: then the log starts after that snapshot. After e, only as many headers are examined
//!    as two batches can have written.
//! 2. If batch m + 1 was written, it starts where the bodies ended. Batch numbers ascend, so leftovers of an
//!    earlier lap are not mistaken for it. If it is complete (headers, chain, payloads), it counts, and
//!    becomes the marker. There can be two such batches, but not three.
//! 3. If it is incomplete it was **torn**: it was never reported as durable, and is dropped. But if a later
//!    batch was started, this one was durable once, so this is damage.
//! 4. The newest complete snapshot is compared with the log. If the log does not reach back to it, records in
//!    between are missing, which is damage: the newest snapshot cannot be read. If the log contains the
//!    snapshot's record, the log is kept. Otherwise the snapshot was not installed completely, and the log is
//!    emptied.
//!
//! Damage is reported with its position, and never treated as missing data: a node that forgets its promises
//! harms the others. Payloads of older batches, and blocks of snapshots, are verified whenever they are read,
//! and in the background by [`Store::scrub`]. When nothing has been written for a while the marker is
//! updated, so that later damage in the last batch is not mistaken for a torn write.
//!
//! A disk may occasionally return the wrong sector. So everything is read a second time before data is
//! considered lost or damaged, or the end of the log is accepted.
//!
//! # Repair
//!
//! [`Output::Damaged`] reports a record whose header has survived. A caller that has an intact copy can pass
//! it to [`Store::repair`], which overwrites the damaged record if the copy matches the checksum in the
//! header. [`Store::fall_back`] continues with the previous snapshot if the current one is damaged; if there
//! is none, [`Store::doubt_snapshot`] allows its replacement by another one of the same record. A header that
//! does not match its successor is read from its copy, and its sector is rewritten (`finding`); if the copy
//! is damaged, too, the store stops.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod anatomy;
mod batch;
mod bodies;
mod claim;
mod error;
mod extensions;
mod finding;
mod hard_state;
mod header;
mod layout;
mod moving;
mod notes;
mod output;
mod reading;
mod ready;
mod recovery;
mod scan;
mod snapshot;
mod steps;
mod store;
mod superblock;
mod table;
mod transfer;
mod usage;
mod volume;
mod writing;

pub use claim::Claim;
pub use error::{
    CompactError, Damage, Failure, PersistError, ReadError, RepairError, ResetError, SnapshotError,
    Where,
};
pub use hard_state::HardState;
pub use layout::{Config, ConfigError};
pub use notes::NOTES_MAX_BYTES;
pub use output::{Output, Record, Recovered, Status};
pub use snapshot::{SNAPSHOT_BLOCK_BYTES, SnapshotMeta, StoredSnapshot};
pub use store::Store;
pub use table::{Kind, Partition, Table, room_before_services};
