//! Tells when entries have taken so long that the node should see to its heartbeats before the next one.
//!
//! Each entry is limited, but a short one can ask for milliseconds of work, and hundreds are committed at
//! once. Work is counted in the steps of scripts. It has no effect on the state.

use super::KvMachine;

/// About 3 ms under emulation.
const PAUSE_AFTER_STEPS: usize = lua::STEPS_MAX as usize / 4;
const KEY_STEPS: usize = 16;

impl KvMachine {
    /// Whether the work since [`handle_pause`](Self::handle_pause) is enough.
    #[inline]
    pub fn needs_pause(&self) -> bool {
        self.work >= PAUSE_AFTER_STEPS
    }

    /// The node has done other things.
    #[inline]
    pub fn handle_pause(&mut self) {
        self.work = 0;
    }

    /// Runs a read that shares its code with entries. Its work does not count, or readers could keep the node
    /// from applying any.
    pub fn beside_entries<T>(&mut self, read: impl FnOnce(&mut KvMachine) -> T) -> T {
        let work = self.work;
        let result = read(self);
        self.work = work;
        result
    }

    /// Counts the work of visiting so many keys.
    pub fn spend_on_keys(&mut self, keys: usize) {
        self.work += keys * KEY_STEPS;
    }

    pub(super) fn spend_on_bytes(&mut self, bytes: usize) {
        self.work += bytes / 4;
    }
}
