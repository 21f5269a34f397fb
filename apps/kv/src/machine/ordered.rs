//! The store as an ordered key space with revisions and leases, for state machines that
//! [execute](super::Decision::Execute) their commands on it. Redis clients are told of these writes too.

use alloc::vec::Vec;

use base::LogIndex;
use keyspace::{CellId, Keyspace, Kind, Part, Properties};

use super::KvMachine;
use super::events::Event;

/// The lease of a key that has none.
const NO_LEASE: u64 = 0;

impl KvMachine {
    /// The keys, their history, and the leases.
    pub fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// The revision that has written an item, which is its [version](Self::version).
    pub fn revision_of(&self, item: CellId) -> u64 {
        self.version_of(Some(item)).0
    }

    /// Whether the history begins after this revision, although no key has changed in it or since. That is so
    /// after the keys have been ordered, and in a restored backup.
    pub fn is_blank_start(&self, revision: u64) -> bool {
        revision == self.keyspace.revisions().dropped
            && !self.keyspace.may_have_written_since(revision)
            && !self.history.has_removals_since(revision)
    }

    /// Orders some more keys. Returns false, and changes nothing, if the data would not fit once all are.
    pub fn order_more(&mut self) -> bool {
        let needed = self.keyspace.data_cells() + self.keyspace.unordered();
        let fits = needed <= Keyspace::beside_history(self.capacity());
        if fits {
            // A store that has never had a key lacks no history, and starts at revision 1 like a new etcd.
            let is_new = self.is_empty() && !self.history.has_removals();
            let revision = if is_new { LogIndex(0) } else { self.applied };
            // A node that catches up gets many of these entries at once.
            self.spend_on_keys(self.keyspace.unordered());
            self.keyspace.order_more(self.history.since, revision);
        }
        fits
    }

    /// By how many cells the data may grow.
    pub fn spare_cells(&self) -> usize {
        self.data_cells_max().saturating_sub(self.keyspace.data_cells())
    }

    /// Sets a key, and attaches it to `lease` unless that is 0. The caller has checked the limits.
    pub fn put_leased(&mut self, key: &[u8], value: Part<'_>, lease: u64) {
        let kind = match value {
            Part::ValueOf(item) => self.keyspace.cells().kind(item),
            _ => Kind::String,
        };
        if self.events.is_some() {
            self.note_put(Event::Set, key);
        }
        self.keyspace.put(key, &[value], Properties { kind, lease, ..Properties::PLAIN });
    }

    /// Creates or renews a lease that lasts `ttl` seconds. The caller has checked the limits.
    pub fn put_lease(&mut self, id: u64, ttl: u64) {
        self.keyspace.put_lease(id, ttl, self.clock_ms().saturating_add(ttl.saturating_mul(1000)));
    }

    /// Stores a parcel that lasts `ttl` seconds, and returns its ID. An entry may store only one. The caller
    /// has checked the limits.
    pub fn put_parcel(&mut self, bytes: &[u8], ttl: u64) -> u64 {
        let id = self.entry_version().0;
        self.spend_on_bytes(bytes.len());
        self.keyspace.put_parcel(id, bytes, self.clock_ms().saturating_add(ttl * 1000));
        id
    }

    /// Deletes a key, a parcel, or a lease with its keys. Many keys take [steps](Self::is_deleting).
    pub fn delete_item(&mut self, item: CellId) {
        self.spend_on_keys(1);
        if self.is_large_lease(item) {
            self.revoke_in_steps(item);
        } else {
            self.remove_key_or_lease(item, Event::Del);
        }
    }

    /// Removes a key, or a lease with its keys. Returns the number of keys that are gone.
    pub(super) fn remove_key_or_lease(&mut self, item: CellId, event: Event) -> usize {
        if self.keyspace.cells().kind(item) != Kind::Lease {
            self.remove(item, event);
            return 1;
        }
        let keys = Vec::from_iter(self.keyspace.keys_of_lease(item));
        self.spend_on_keys(keys.len());
        for key in &keys {
            self.remove(*key, event);
        }
        self.keyspace.remove(item);
        keys.len()
    }

    /// Prepares a write of Redis to an ordered key, and returns the lease that the key keeps. As with a
    /// deadline, a command that only edits the value leaves it.
    #[inline(never)]
    pub(super) fn lease_after(&mut self, key: &[u8], event: Event) -> u64 {
        let Some(item) = self.keyspace.item_of(key) else { return NO_LEASE };
        if self.deadline_of(Some(item)) <= self.clock_ms() {
            // Watchers see that it has expired.
            self.keyspace.remove(item);
            return NO_LEASE;
        }
        if event.replaces_value() { NO_LEASE } else { self.keyspace.cells().lease(item) }
    }

    /// See [`Keyspace::compact`]. If the revision is still to come, all before it are skipped.
    pub fn compact(&mut self, revision: u64) {
        self.history.lead += revision.saturating_sub(self.entry_version().0);
        self.keyspace.begin_entry(self.entry_version());
        self.keyspace.compact(revision);
    }

    /// See [`Keyspace::hold`].
    pub fn hold(&mut self, revision: Option<u64>) {
        self.keyspace.hold(revision);
    }

    /// Drops the history, for a new cluster. Clients of the old one must read everything again.
    pub fn forget_history(&mut self) {
        if self.keyspace.has_order() {
            self.keyspace.forget_history(self.entry_version());
        }
    }

    /// Fits the history to the capacity. This must follow every change of the data or of the capacity.
    #[inline]
    pub(super) fn seal(&mut self) {
        if self.keyspace.has_order() && self.restore.is_none() {
            self.keyspace.seal(self.capacity());
        }
    }
}
