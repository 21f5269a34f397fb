//! The pool: equal buffers in one memory region, and a stack of free ones.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::ManuallyDrop;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicU64, Ordering};

use spin::Mutex;

use crate::buffer::Base;
use crate::loans::Loans;
use crate::{BURST, Frame, PAGE_BYTES, PacketBuffer, Region};

/// A fixed number of equal buffers. Clones share the same pool, and are cheap.
#[derive(Clone, Debug)]
pub struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The memory of all buffers.
    region: Region,
    /// The difference between device addresses and addresses of the processor, modulo 2^64.
    to_device: u64,
    buffer_bytes: usize,
    buffers: usize,
    state: Mutex<State>,
    loans: Loans,
    exhausted: AtomicU64,
    copied_bytes: AtomicU64,
}

#[derive(Debug)]
struct State {
    /// Free buffers; the capacity is reserved at the start, so that it never allocates again.
    ///
    /// Invariant: a buffer is in here once, in exactly one live `PacketBuffer`, or a loan that has come back.
    free: Vec<Base>,
    /// A single handle that represents all buffers in use: counting each of them would take two atomic
    /// operations per packet.
    ///
    /// Invariant: present exactly if some buffer is not in `free`.
    keeper: Option<Pool>,
}

/// Statistics of a pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolStatistics {
    /// Total number of buffers.
    pub buffers: usize,
    /// Number of free buffers.
    pub free: usize,
    /// Number of failed allocations.
    pub exhausted: u64,
    /// Payload bytes that the processor has copied into or out of buffers.
    pub copied_bytes: u64,
}

impl Pool {
    /// Creates a pool of as many buffers of `buffer_bytes` as fit in `region`.
    ///
    /// # Panics
    /// If `buffer_bytes` is zero, 4 GiB or more, or not a multiple of [`PAGE_BYTES`], or the region is
    /// smaller than one buffer.
    pub fn new(region: Region, buffer_bytes: usize) -> Pool {
        assert!(
            buffer_bytes > 0 && buffer_bytes.is_multiple_of(PAGE_BYTES),
            "buffers must consist of whole pages"
        );
        assert!(u32::try_from(buffer_bytes).is_ok(), "buffers must be smaller than 4 GiB");
        let buffers = region.length() / buffer_bytes;
        assert!(buffers > 0, "the region is smaller than a buffer");
        // SAFETY: the offset of a buffer that the region holds.
        let base = |index| Base(unsafe { region.base().add(index * buffer_bytes) });
        // Reversed, so that the first allocated buffer is the first one in memory, which makes dumps easier
        // to read.
        let free = (0..buffers).rev().map(base).collect();
        let to_device = region.device_address().wrapping_sub(region.base().addr().get() as u64);
        Pool(Arc::new(Shared {
            region,
            to_device,
            buffer_bytes,
            buffers,
            state: Mutex::new(State { free, keeper: None }),
            loans: Loans::new(buffers),
            exhausted: AtomicU64::new(0),
            copied_bytes: AtomicU64::new(0),
        }))
    }

    /// Creates a pool on the heap, for hosts and tests.
    ///
    /// # Panics
    /// Like [`Pool::new`].
    pub fn on_heap(buffers: usize, buffer_bytes: usize) -> Pool {
        Pool::new(Region::on_heap(buffers * buffer_bytes), buffer_bytes)
    }

    /// Allocates a buffer; `None` (which is counted) if there is no free one.
    ///
    /// Its content is that of its last owner.
    #[inline]
    pub fn allocate(&self) -> Option<PacketBuffer> {
        let mut state = self.0.state.lock();
        let base = state.free.pop();
        if base.is_none() {
            self.0.exhausted.fetch_add(1, Ordering::Relaxed);
        } else if state.keeper.is_none() {
            state.keeper = Some(self.clone());
        }
        drop(state);
        base.map(|base| self.buffer(base))
    }

    /// Allocates up to `count` buffers, at most [`BURST`]. It is counted if there are fewer. Buffers that are
    /// not taken from the result are returned to the pool.
    #[inline]
    pub fn allocate_burst(&self, count: usize) -> Burst<'_> {
        let count = count.min(BURST);
        // Filled in place, because moving it would copy it.
        let mut burst = Burst { pool: self, bases: heapless::Vec::new() };
        let mut state = self.0.state.lock();
        let first = state.free.len().saturating_sub(count);
        burst.bases.extend_from_slice(&state.free[first..]).expect("no more than a burst");
        state.free.truncate(first);
        if burst.bases.len() < count {
            self.0.exhausted.fetch_add(1, Ordering::Relaxed);
        }
        if !burst.bases.is_empty() && state.keeper.is_none() {
            state.keeper = Some(self.clone());
        }
        drop(state);
        burst
    }

    /// Creates the handle of a buffer that was just taken from the free list.
    #[inline]
    fn buffer(&self, base: Base) -> PacketBuffer {
        // SAFETY: the copy is never dropped, and does not outlive the keeper, which is there until the
        // last buffer has come back.
        let pool = unsafe { core::ptr::read(self) };
        let pool = ManuallyDrop::new(pool);
        // SAFETY: it was just taken from the free list.
        unsafe { PacketBuffer::new(pool, base) }
    }

    /// Allocates an empty frame with the default headroom; `None` (which is counted) if there is no free
    /// buffer.
    pub fn allocate_frame(&self) -> Option<Frame> {
        self.allocate().map(Frame::new)
    }

    /// Number of free buffers.
    pub fn free(&self) -> usize {
        self.0.state.lock().free.len()
    }

    /// Size of each buffer.
    #[inline]
    pub fn buffer_bytes(&self) -> usize {
        self.0.buffer_bytes
    }

    /// Counts payload bytes that the processor has copied.
    pub fn count_copied(&self, bytes: usize) {
        self.0.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The statistics.
    pub fn statistics(&self) -> PoolStatistics {
        PoolStatistics {
            buffers: self.0.buffers,
            free: self.free(),
            exhausted: self.0.exhausted.load(Ordering::Relaxed),
            copied_bytes: self.0.copied_bytes.load(Ordering::Relaxed),
        }
    }

    /// The device address of `base`, which must be in one of the buffers.
    #[inline]
    pub(crate) fn device_address_of(&self, base: NonNull<u8>) -> u64 {
        (base.addr().get() as u64).wrapping_add(self.0.to_device)
    }

    /// Whether both are handles of the same pool.
    #[inline]
    pub(crate) fn is_same(&self, other: &Pool) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn index_of(&self, Base(base): Base) -> usize {
        (base.addr().get() - self.0.region.base().addr().get()) / self.0.buffer_bytes
    }

    /// See [`Frame::lend`].
    pub(crate) fn lend(&self, base: Base) {
        self.0.loans.lend(self.index_of(base));
    }

    /// Makes the [lent](Frame::lend) buffers that have been dropped free again.
    pub fn collect_loans(&self) {
        self.0.loans.collect(|index| {
            // SAFETY: the offset of a buffer that the region holds.
            let base = Base(unsafe { self.0.region.base().add(index * self.0.buffer_bytes) });
            // The caller has a handle of the pool, so this is not the last one.
            drop(self.make_free(&[base]));
        });
    }

    /// Takes buffers whose handles are gone. If they are the last ones in use, the caller receives the handle
    /// that represented them, and must drop it when nothing in the pool is borrowed any more.
    #[inline]
    pub(crate) fn give_back(&self, bases: &[Base]) -> Option<Pool> {
        if self.0.loans.is_used() { self.give_back_each(bases) } else { self.make_free(bases) }
    }

    #[inline(never)]
    fn give_back_each(&self, bases: &[Base]) -> Option<Pool> {
        let mut own = heapless::Vec::<Base, BURST>::new();
        own.extend(bases.iter().copied().filter(|it| !self.0.loans.take_back(self.index_of(*it))));
        if own.is_empty() { None } else { self.make_free(&own) }
    }

    #[inline]
    fn make_free(&self, bases: &[Base]) -> Option<Pool> {
        let mut state = self.0.state.lock();
        state.free.extend_from_slice(bases);
        debug_assert!(state.free.len() <= self.0.buffers, "a buffer was returned twice");
        if state.free.len() == self.0.buffers { state.keeper.take() } else { None }
    }
}

/// Buffers that were allocated together, and have no handles yet.
#[derive(Debug)]
pub struct Burst<'a> {
    pool: &'a Pool,
    /// Invariant: each was taken from the free list, and has no handle yet.
    bases: heapless::Vec<Base, BURST>,
}

impl Iterator for Burst<'_> {
    type Item = PacketBuffer;

    #[inline]
    fn next(&mut self) -> Option<PacketBuffer> {
        self.bases.pop().map(|base| self.pool.buffer(base))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.bases.len(), Some(self.bases.len()))
    }
}

impl ExactSizeIterator for Burst<'_> {}

impl Drop for Burst<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.bases.is_empty() {
            // The borrower has a handle of the pool, so this is not the last one.
            drop(self.pool.give_back(&self.bases));
        }
    }
}
