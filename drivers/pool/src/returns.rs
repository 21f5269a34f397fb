//! Returns several buffers to their pool at once.

use core::mem::ManuallyDrop;

use crate::buffer::Base;
use crate::{BURST, PacketBuffer, Pool};

/// Collects buffers that are returned to their pool, to take the pool's lock only once for many of them. They
/// are returned when the collection is full, when a buffer of another pool is added, and when it is dropped.
#[derive(Debug, Default)]
pub struct Returns {
    /// The pool of the collected buffers, which exists as long as they are in use.
    pool: Option<ManuallyDrop<Pool>>,
    /// Invariant: empty if there is no pool; otherwise each is in use, and has no handle any more.
    bases: heapless::Vec<Base, BURST>,
}

impl Returns {
    /// Adds a buffer.
    #[inline]
    pub fn push(&mut self, buffer: PacketBuffer) {
        let (pool, base) = buffer.into_parts();
        let is_same = self.pool.as_ref().is_some_and(|own| own.is_same(&pool));
        if !is_same {
            core::hint::cold_path();
            self.give_back();
            self.pool = Some(pool);
        }
        self.bases.push(base).expect("it is never full here");
        if self.bases.is_full() {
            core::hint::cold_path();
            self.give_back();
        }
    }

    /// Returns all collected buffers now.
    pub fn give_back(&mut self) {
        if let Some(pool) = self.pool.take() {
            let keeper = pool.give_back(&self.bases);
            self.bases.clear();
            // This may drop the last handle of the pool.
            drop(keeper);
        }
    }
}

impl Drop for Returns {
    #[inline]
    fn drop(&mut self) {
        self.give_back();
    }
}
