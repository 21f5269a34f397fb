//! Deletes many keys in steps, so that the node can send its heartbeats in between.
//!
//! The entry that asks for it is not complete until the last step. Until then no other entry is applied, no
//! snapshot begins, and no read that must see the entry is released. The steps are the same on all nodes.

use alloc::vec::Vec;

use base::LogIndex;
use keyspace::{CellId, Keys};

use super::events::Event;
use super::{APPLICATIONS_VERSION, KvMachine};

/// From version 12 on, more keys than this are deleted in steps.
const AT_ONCE_MAX: usize = 1_024;
/// A step deletes about so many short keys.
const STEP_WORK: usize = 512;
/// Each so many bytes of a key count like another key, because keys are compared and copied.
const KEY_BYTES_PER_WORK: usize = 256;

/// What the last entry has yet to delete.
#[derive(Debug)]
pub(super) enum Deletion {
    /// The keys from `start` on, up to `end` if there is one.
    Range { start: Vec<u8>, end: Option<Vec<u8>> },
    /// The keys of the lease with this ID, and then the lease.
    Lease(u64, Event),
    /// The lease with this ID had expired when the entry began. The entry's request has still seen its keys,
    /// so they are deleted in a revision of their own.
    Expiry(u64),
}

impl KvMachine {
    /// Whether so many keys are deleted in steps.
    pub fn needs_steps(&self, keys: usize) -> bool {
        keys > AT_ONCE_MAX && self.settings.version >= APPLICATIONS_VERSION
    }

    /// Whether the last entry has deleted only a part of its keys so far. [`reclaim`](Self::reclaim) goes on.
    #[inline]
    pub fn is_deleting(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Deletes the keys of a range in steps. The current entry must neither write nor read any of them.
    pub fn delete_range(&mut self, start: &[u8], end: Option<&[u8]>) {
        let Some(first) = self.keyspace.present(Keys::Range(start, end)).next() else { return };
        // This gives the entry its revision.
        self.remove(first, Event::Del);
        self.postpone(Deletion::Range { start: start.into(), end: end.map(Vec::from) });
    }

    /// Whether an item is a lease whose keys are deleted in steps.
    pub(super) fn is_large_lease(&self, item: CellId) -> bool {
        self.keyspace.lease_of(item).is_some_and(|lease| self.needs_steps(lease.keys))
    }

    /// Deletes a [large](Self::is_large_lease) lease with its keys.
    pub(super) fn revoke_in_steps(&mut self, lease: CellId) {
        let first = self.keyspace.keys_of_lease(lease).next();
        self.remove(first.expect("the lease is large"), Event::Del);
        self.postpone(Deletion::Lease(self.keyspace.id_of(lease), Event::Del));
    }

    /// Lets a [large](Self::is_large_lease) lease expire after the request of the current entry.
    pub(super) fn expire_in_steps(&mut self, lease: CellId) {
        self.postpone(Deletion::Expiry(self.keyspace.id_of(lease)));
    }

    fn postpone(&mut self, deletion: Deletion) {
        self.deletions.push(deletion);
        self.completed = LogIndex(self.applied.0 - 1);
    }

    /// Whether there is a step to do. Steps wait while the list of changes would grow without a bound.
    #[inline]
    pub(super) fn can_delete_more(&self) -> bool {
        self.is_deleting() && !self.keyspace.has_many_changes_to_free()
    }

    /// Does one step of the last deletion, so an expiry comes after those of the request.
    #[cold]
    pub(super) fn delete_more(&mut self) {
        let Some(deletion) = self.deletions.pop() else { return };
        let rest = match deletion {
            Deletion::Range { start, end } => {
                let items =
                    self.step_of(&mut self.keyspace.present(Keys::Range(&start, end.as_deref())));
                items.iter().for_each(|item| self.remove(*item, Event::Del));
                (!items.is_empty()).then_some(Deletion::Range { start, end })
            }
            Deletion::Lease(id, event) => self.empty_lease(id, event),
            Deletion::Expiry(id) => self.begin_expiry(id),
        };
        self.deletions.extend(rest);
        self.seal();
        if !self.is_deleting() {
            self.completed = self.applied;
        }
    }

    /// The first few of some items.
    fn step_of(&self, items: &mut dyn Iterator<Item = CellId>) -> Vec<CellId> {
        let mut step = Vec::new();
        let mut work = 0;
        while work < STEP_WORK
            && let Some(item) = items.next()
        {
            work += 1 + self.keyspace.cells().key_bytes(item) / KEY_BYTES_PER_WORK;
            step.push(item);
        }
        step
    }

    /// Deletes some keys of a lease, or else the lease. Returns what is left to do.
    fn empty_lease(&mut self, id: u64, event: Event) -> Option<Deletion> {
        let lease = self.keyspace.lease(id)?;
        let items = self.step_of(&mut self.keyspace.keys_of_lease(lease.item));
        if items.is_empty() {
            self.keyspace.remove(lease.item);
            return None;
        }
        items.iter().for_each(|item| self.remove(*item, event));
        if event == Event::Expired {
            self.counters.expired += items.len() as u64;
        }
        Some(Deletion::Lease(id, event))
    }

    /// Begins another revision, unless the request has renewed or removed the lease.
    fn begin_expiry(&mut self, id: u64) -> Option<Deletion> {
        let item = self.keyspace.lease(id)?.item;
        if self.deadline_of(Some(item)) > self.clock_ms() {
            return None;
        }
        self.history.lead += 1;
        self.keyspace.begin_entry(self.entry_version());
        Some(Deletion::Lease(id, Event::Expired))
    }
}
