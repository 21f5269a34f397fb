//! What backups need of the state machine, beside snapshots.

use alloc::vec::Vec;

use super::KvMachine;

impl KvMachine {
    /// Copies of all keys with their values, including expired ones that are not removed yet.
    pub fn items(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let cells = self.keyspace.cells();
        let items = self.keyspace.table().used().flat_map(|bucket| self.keyspace.items(bucket));
        items.map(|item| {
            let [key, value] = [cells.key(item), cells.value(item)];
            (key.collect::<Vec<_>>().concat(), value.collect::<Vec<_>>().concat())
        })
    }

    /// Forgets which writes were executed, for a new cluster. Its nodes count their starts from the
    /// beginning, so their writes would be taken for repetitions.
    pub fn forget_sessions(&mut self) {
        self.sessions.clear();
    }
}
