//! The buffers of a pool that are on other processors. They come back without the pool's lock: its owner
//! would have to wait if the host suspended another processor that held it.

use alloc::boxed::Box;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicBool, AtomicU64};

const BITS: usize = u64::BITS as usize;

/// One bit for each of 64 buffers.
#[derive(Debug, Default)]
struct Group {
    lent: AtomicU64,
    /// Invariant: a part of `lent`. These buffers have no handle, and are not in the free list.
    returned: AtomicU64,
}

/// The loans of a pool. A buffer is known by its index.
#[derive(Debug)]
pub(crate) struct Loans {
    is_used: AtomicBool,
    groups: Box<[Group]>,
}

impl Loans {
    pub(crate) fn new(buffers: usize) -> Loans {
        let groups = (0..buffers.div_ceil(BITS)).map(|_| Group::default()).collect();
        Loans { is_used: false.into(), groups }
    }

    /// Whether any buffer has ever been lent.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// Whatever passes the buffer to another processor also orders these writes before its reads.
    pub(crate) fn lend(&self, index: usize) {
        if !self.is_used() {
            self.is_used.store(true, Relaxed);
        }
        self.groups[index / BITS].lent.fetch_or(1 << (index % BITS), Relaxed);
    }

    /// Takes a buffer whose handle is gone, if it is lent. Returns whether it was.
    pub(crate) fn take_back(&self, index: usize) -> bool {
        let (group, bit) = (&self.groups[index / BITS], 1 << (index % BITS));
        let is_lent = group.lent.load(Relaxed) & bit != 0;
        if is_lent {
            group.returned.fetch_or(bit, Release);
        }
        is_lent
    }

    /// Ends the loans of the buffers that have come back, and passes each of them to `free`.
    pub(crate) fn collect(&self, mut free: impl FnMut(usize)) {
        for (number, group) in self.groups.iter().enumerate() {
            if group.returned.load(Relaxed) == 0 {
                continue;
            }
            let mut bits = group.returned.swap(0, Acquire);
            group.lent.fetch_and(!bits, Relaxed);
            while bits != 0 {
                free(number * BITS + bits.trailing_zeros() as usize);
                bits &= bits - 1;
            }
        }
    }
}
