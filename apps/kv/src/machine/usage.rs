//! How much the store contains.

use base::limits;
use keyspace::CELL_BYTES;

use super::KvMachine;

impl KvMachine {
    /// Number of keys. Expired keys count until an entry removes them.
    pub fn len(&self) -> usize {
        self.keyspace.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of keys that have a deadline.
    pub fn deadlines(&self) -> usize {
        self.keyspace.deadlines()
    }

    /// Memory used by keys and values, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.keyspace.data_cells() * CELL_BYTES
    }

    /// Maximum memory for keys and values, in bytes. Until the cluster has agreed on a limit, the real one
    /// depends on the sizes of the values, and this is an approximation for long ones.
    pub fn memory_max_bytes(&self) -> usize {
        match self.settings.version {
            0 => limits::KV_FIRST_RELEASE_MAX_BYTES,
            _ => self.data_cells_max() * CELL_BYTES,
        }
    }

    /// Memory in use for data, in bytes, including what is about to be freed.
    pub fn memory_used_bytes(&self) -> usize {
        self.keyspace.cells().used() * CELL_BYTES
    }

    /// Memory of orphaned values, which only unsent replies need, in bytes.
    pub fn orphan_bytes(&self) -> usize {
        self.keyspace.orphan_cells() * CELL_BYTES
    }
}
