//! Finds keys without their names: those of a bucket, or a random one.

use base::limits;

use super::cells::CellId;
use super::hash::siphash;
use super::item::Kind;
use super::keyspace::Keyspace;
use super::table::Bucket;

/// `RANDOMKEY` tries this many times to find a key that is not expired.
const RANDOM_TRIES: u64 = 64;

impl Keyspace {
    /// The keys of the selected database in a bucket, including expired ones, but not those that are too long
    /// for Redis commands.
    pub fn items(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        self.keys_and_leases(bucket).filter(|item| self.is_listed(*item))
    }

    /// The keys of all databases in a bucket, including expired and long ones.
    pub fn all_items(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        self.keys_and_leases(bucket).filter(|item| self.cells.kind(*item) != Kind::Lease)
    }

    pub(super) fn keys_and_leases(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        let items = self.live.items(&self.cells, bucket);
        items.filter(|item| !self.cells.is_stale(*item) && !self.is_flushed(*item))
    }

    /// Whether an item has a key that a Redis command could name in the selected database.
    fn is_listed(&self, item: CellId) -> bool {
        let cells = &self.cells;
        cells.kind(item) != Kind::Lease
            && cells.key_bytes(item) <= limits::KEY_MAX_BYTES
            && cells.database(item) == self.selected
    }

    /// A random key of the selected database that is not expired at `clock_ms`, if there is one.
    pub fn random(&mut self, clock_ms: u64) -> Option<CellId> {
        let tries = RANDOM_TRIES.min(self.len_of(self.selected) as u64);
        self.random_tries += tries;
        let is_visible = |item: &CellId| {
            !self.cells.is_stale(*item)
                && !self.is_flushed(*item)
                && self.is_listed(*item)
                && self.cells.deadline_ms(*item) > clock_ms
        };
        let mut start = None;
        for attempt in self.random_tries - tries..self.random_tries {
            let number = siphash(clock_ms, attempt + 1, &[]) % self.live.len() as u64;
            let item = self.live.nth(&self.cells, number as usize)?;
            if is_visible(&item) {
                return Some(item);
            }
            start = Some(self.live.bucket_of(self.cells.tag(item)));
        }
        // Most items are expired, or in other databases.
        let after = |bucket: &Bucket| self.live.next_used(bucket + 1);
        let buckets = core::iter::successors(start, after)
            .chain(self.live.used().take_while(|it| Some(*it) < start));
        buckets.flat_map(|bucket| self.live.items(&self.cells, bucket)).find(is_visible)
    }
}
