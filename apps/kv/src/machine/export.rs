//! What backups need of the state machine, beside snapshots.

use alloc::vec::Vec;

use base::limits;
use keyspace::Kind;

use super::KvMachine;
use crate::collections::{Reading, readings};
use crate::command::CommandError;

impl KvMachine {
    /// Copies of all keys with their values, including expired ones that are not removed yet.
    pub fn items(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.typed_items().map(|(_, key, value)| (key, value))
    }

    /// For each of the [items](Self::items), the commands with which a client can check it. An error means
    /// that a collection is malformed. Keys that are too long for a command are left out.
    pub fn readings(&self) -> impl Iterator<Item = Result<Vec<Reading>, CommandError>> {
        self.typed_items()
            .filter(|(_, key, _)| key.len() <= limits::KEY_MAX_BYTES)
            .map(|(kind, key, value)| readings(kind, &key.into(), value.into()))
    }

    fn typed_items(&self) -> impl Iterator<Item = (Kind, Vec<u8>, Vec<u8>)> {
        let cells = self.keyspace.cells();
        let items = self.keyspace.table().used().flat_map(|bucket| self.keyspace.all_items(bucket));
        items.map(|item| {
            let [key, value] =
                [cells.key(item), cells.value(item)].map(|it| it.collect::<Vec<_>>().concat());
            (cells.kind(item), key, value)
        })
    }

    /// Forgets which writes were executed, for a new cluster. Its nodes count their starts from the
    /// beginning, so their writes would be taken for repetitions.
    pub fn forget_sessions(&mut self) {
        self.sessions.clear();
    }
}
