//! Tells when entries have taken so long that the node should see to its heartbeats before the next one.
//!
//! Each entry is limited, but a short one can ask for milliseconds of work, and hundreds are committed at
//! once. Work is counted in the steps of scripts. It has no effect on the state. It also tells how long a
//! replay would take, and how many such writes a node should admit.

use super::KvMachine;
use crate::command::Write;

/// The work after which the node pauses: about 3 ms under emulation.
const PAUSE_AFTER_STEPS: usize = 62_500;
/// The steps for visiting a key.
const KEY_STEPS: usize = 16;
/// So many bytes are copied in a step. A collection is parsed as well, at one byte per step.
const BYTES_PER_STEP: usize = 4;
/// Adding an element to a tree takes as long as going through so many bytes.
const WORD_WORK_BYTES: usize = 64;

impl KvMachine {
    /// Whether the work since [`handle_pause`](Self::handle_pause) is enough.
    #[inline]
    pub fn needs_pause(&self) -> bool {
        self.work >= PAUSE_AFTER_STEPS
    }

    /// The node has done other things. Returns the work since the last call.
    #[inline]
    pub fn handle_pause(&mut self) -> usize {
        core::mem::take(&mut self.work)
    }

    /// Guesses how many bytes a write has to go through beyond its own. A script counts like the last one.
    #[inline]
    pub(crate) fn work_bytes_of(&self, write: &Write) -> usize {
        match write {
            Write::Collection(call) => {
                self.length_with(call.key(), 0) + call.words.len() * WORD_WORK_BYTES
            }
            Write::Append { key, .. }
            | Write::SetRange { key, .. }
            | Write::SetBit { key, .. }
            | Write::Transfer { from: key, .. } => self.length_with(key, 0) / BYTES_PER_STEP,
            Write::Eval(_) => self.script_steps,
            _ => 0,
        }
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
        self.work += bytes / BYTES_PER_STEP;
    }
}
