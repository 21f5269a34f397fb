//! The memory for compiled code and sandboxes, which all processors draw on.

use alloc::sync::Arc;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicU64, AtomicUsize};

use crate::heap::OutOfMemory;

/// Bounds the memory of all [caches](super::CodeCache) that share it, and of the sandboxes of their
/// instances. Without room, programs are interpreted.
#[derive(Default, Debug)]
pub struct CodeBudget {
    limit: AtomicUsize,
    used: AtomicUsize,
    refusals: AtomicU64,
}

impl CodeBudget {
    /// Sets the limit in bytes, which is 0 at first. What exceeds it stays until its instances
    /// [let go](crate::Instance::use_code) of it.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    /// The memory in use, in bytes.
    pub fn used_bytes(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// How often a function or an instance has stayed interpreted for lack of room.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }
}

/// A part of a budget, which returns to it on drop.
pub(super) struct Share {
    budget: Arc<CodeBudget>,
    bytes: usize,
}

impl Share {
    pub(super) fn new(budget: &Arc<CodeBudget>, bytes: usize) -> Result<Share, OutOfMemory> {
        let mut share = Share { budget: budget.clone(), bytes: 0 };
        share.resize(bytes).map(|()| share)
    }

    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), OutOfMemory> {
        let CodeBudget { limit, used, refusals } = &*self.budget;
        let resized = |used: usize| {
            Some(used - self.bytes + bytes).filter(|sum| *sum <= used.max(limit.load(Relaxed)))
        };
        if bytes != self.bytes && used.fetch_update(Relaxed, Relaxed, resized).is_err() {
            refusals.fetch_add(1, Relaxed);
            return Err(OutOfMemory);
        }
        self.bytes = bytes;
        Ok(())
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), OutOfMemory> {
        self.resize(self.bytes + bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Relaxed);
    }
}
