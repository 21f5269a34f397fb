//! What backups need of the state machine, beside snapshots.

use alloc::vec::Vec;

use base::limits;
use keyspace::{CellId, Kind, WAITERS};

use super::KvMachine;
use crate::collections::{Reading, readings};
use crate::command::CommandError;

impl KvMachine {
    /// Copies of all keys with their values, including expired ones that are not removed yet. A key outside
    /// database 0 begins with `database N: `.
    pub fn items(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.typed_items().map(|(database, _, key, value)| match database {
            0 => (key, value),
            _ => ([alloc::format!("database {database}: ").into_bytes(), key].concat(), value),
        })
    }

    /// For each of the [items](Self::items), the commands with which a client can check it. An error means
    /// that a collection is malformed. Keys that are too long for a command are left out.
    pub fn readings(&self) -> impl Iterator<Item = Result<Vec<Reading>, CommandError>> {
        self.typed_items()
            .filter(|(_, _, key, _)| key.len() <= limits::KEY_MAX_BYTES)
            .map(|(database, kind, key, value)| readings(database, kind, &key.into(), value.into()))
    }

    fn all_items(&self) -> impl Iterator<Item = CellId> {
        self.keyspace.table().used().flat_map(|bucket| self.keyspace.all_items(bucket))
    }

    fn typed_items(&self) -> impl Iterator<Item = (u8, Kind, Vec<u8>, Vec<u8>)> {
        let cells = self.keyspace.cells();
        self.all_items().filter(|item| cells.database(*item) != WAITERS).map(|item| {
            let mut key = Vec::new();
            let mut value = Vec::new();
            cells.copy_key(item, &mut key);
            cells.whole_value(item).append_to(&mut value);
            (cells.database(item), cells.kind(item), key, value)
        })
    }

    /// Forgets which writes were executed or wait, for a new cluster. Its nodes count their starts from the
    /// beginning, so their writes would be taken for repetitions.
    pub fn forget_sessions(&mut self) {
        let is_waiter = |item: &CellId| self.keyspace.cells().database(*item) == WAITERS;
        for item in Vec::from_iter(self.all_items().filter(is_waiter)) {
            self.keyspace.remove(item);
        }
        self.sessions.clear();
    }
}
