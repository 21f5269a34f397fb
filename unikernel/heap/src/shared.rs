//! The heap of all processors. It keeps serving if the host suspends a processor that holds its lock.
//!
//! Freeing never waits for the lock. An allocation waits for [`PATIENCE`], and then takes its memory from the
//! *standby*, which is a second, small heap. Only when that is full too does it wait for the holder.

use core::alloc::Layout;
use core::ptr::NonNull;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use core::time::Duration;

use spin::{MutexGuard, Once};

use crate::arena::Arena;
use crate::{Heap, Status};

/// Far less than a heartbeat, but more than the time slices of a busy host. Long-lived blocks would fill the
/// standby if each of those led to its use.
pub const PATIENCE: Duration = Duration::from_millis(20);
const STANDBY_MIN_BYTES: usize = 128 << 10;
const _: () = assert!(size_of::<Standby>() < STANDBY_MIN_BYTES / 2);

/// Who wants memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The first processor, on which the cluster depends.
    First,
    /// Any other. It leaves half of the standby to the first.
    Worker,
}

/// How the lock has affected the processors.
#[derive(Clone, Copy, Debug)]
pub struct Contention {
    /// How long the first processor has waited for the lock.
    pub waited: Duration,
    /// The number of allocations that the standby has served.
    pub standby_allocations: u64,
}

struct Standby {
    arena: Arena,
    clock: fn() -> Duration,
    /// Whether somebody has lost patience with the current holder of the main lock.
    is_needed: AtomicBool,
}

/// A [`Heap`] for several processors. The first one uses it directly, and each other one through its
/// [`Reserve`](crate::Reserve). Any of them may free any block.
pub struct SharedHeap {
    pub(crate) main: Arena,
    standby: Once<&'static Standby>,
    /// The address and the length of the standby's memory.
    standby_start: AtomicUsize,
    standby_bytes: AtomicUsize,
    waited_ns: AtomicU64,
    standby_allocations: AtomicU64,
}

impl Default for SharedHeap {
    fn default() -> SharedHeap {
        SharedHeap::new()
    }
}

impl SharedHeap {
    /// Creates a heap without memory: every allocation fails.
    pub const fn new() -> SharedHeap {
        SharedHeap {
            main: Arena::new(),
            standby: Once::new(),
            standby_start: AtomicUsize::new(0),
            standby_bytes: AtomicUsize::new(0),
            waited_ns: AtomicU64::new(0),
            standby_allocations: AtomicU64::new(0),
        }
    }

    /// Locks the heap, however long that takes. This is for giving it memory.
    pub fn lock(&self) -> MutexGuard<'_, Heap> {
        self.main.lock()
    }

    /// Sets so many bytes of the heap aside for good, as the standby. Call this before a second processor
    /// uses the heap. `clock` must be monotonic on each processor, and must not allocate.
    ///
    /// # Panics
    /// If the heap has a standby already, or lacks the memory, or if `bytes` is below 128 KiB.
    pub fn add_standby(&self, bytes: usize, clock: fn() -> Duration) {
        assert!(bytes >= STANDBY_MIN_BYTES && !self.standby.is_completed());
        let layout = Layout::from_size_align(bytes, align_of::<Standby>()).ok();
        let memory = layout.and_then(|it| self.lock().allocate(it)).expect("there is memory");
        let standby = Standby { arena: Arena::new(), clock, is_needed: AtomicBool::new(false) };
        // SAFETY: the block is aligned and long enough for the value, and is never freed. The rest of it
        // goes to the standby alone.
        let standby = unsafe {
            memory.cast().write(standby);
            let standby: &Standby = memory.cast().as_ref();
            let rest = memory.add(size_of::<Standby>());
            standby.arena.lock().give(rest, bytes - size_of::<Standby>());
            standby
        };
        self.standby.call_once(|| standby);
        self.standby_start.store(memory.addr().get(), Relaxed);
        self.standby_bytes.store(bytes, Relaxed);
    }

    /// The usage, in which the whole standby counts as in use. `None` while the lock's holder stands still.
    pub fn status(&self) -> Option<Status> {
        self.lock_patiently(Caller::First).map(|heap| heap.status())
    }

    /// The totals since the heap was created.
    pub fn contention(&self) -> Contention {
        Contention {
            waited: Duration::from_nanos(self.waited_ns.load(Relaxed)),
            standby_allocations: self.standby_allocations.load(Relaxed),
        }
    }

    /// Like [`Heap::allocate`], for the first processor.
    #[inline]
    pub fn allocate(&self, layout: Layout) -> Option<NonNull<u8>> {
        let memory = self.main.heap.try_lock().and_then(|mut heap| heap.allocate(layout));
        memory.or_else(|| self.allocate_slowly(layout))
    }

    /// The lock is taken, or the heap seems full because blocks have not been given back to it yet.
    #[cold]
    #[inline(never)]
    fn allocate_slowly(&self, layout: Layout) -> Option<NonNull<u8>> {
        match self.lock_patiently(Caller::First) {
            Some(mut heap) => heap.allocate(layout),
            None => self.allocate_in_standby(layout, Caller::First),
        }
    }

    /// Like [`Heap::deallocate`].
    ///
    /// # Safety
    /// It was allocated with this layout by this heap or one of its reserves, and is not used any more.
    #[inline(always)]
    pub unsafe fn deallocate(&self, memory: NonNull<u8>, layout: Layout) {
        if self.is_in_standby(memory) {
            // SAFETY: as the caller says.
            unsafe { self.deallocate_in_standby(memory, layout) };
        } else {
            // SAFETY: as the caller says.
            unsafe { self.main.deallocate(memory, layout) };
        }
    }

    /// # Safety
    /// As for [`SharedHeap::deallocate`].
    #[cold]
    #[inline(never)]
    unsafe fn deallocate_in_standby(&self, memory: NonNull<u8>, layout: Layout) {
        // SAFETY: as the caller says.
        unsafe { self.arena_of(memory).deallocate(memory, layout) };
    }

    /// Like [`Heap::reallocate`], for the first processor.
    ///
    /// # Safety
    /// As for [`SharedHeap::deallocate`], unless it returns `None`.
    #[inline(always)]
    pub unsafe fn reallocate(
        &self,
        memory: NonNull<u8>,
        layout: Layout,
        size: usize,
    ) -> Option<NonNull<u8>> {
        let heap = if self.is_in_standby(memory) { None } else { self.main.heap.try_lock() };
        // SAFETY: as the caller says.
        let moved = heap.and_then(|mut heap| unsafe { heap.reallocate(memory, layout, size) });
        // SAFETY: as the caller says, because the block is unchanged.
        moved.or_else(|| unsafe { self.reallocate_slowly(memory, layout, size) })
    }

    /// # Safety
    /// As for [`SharedHeap::reallocate`].
    #[cold]
    #[inline(never)]
    unsafe fn reallocate_slowly(
        &self,
        memory: NonNull<u8>,
        layout: Layout,
        size: usize,
    ) -> Option<NonNull<u8>> {
        if !self.is_in_standby(memory)
            && let Some(mut heap) = self.lock_patiently(Caller::First)
        {
            // SAFETY: as the caller says.
            return unsafe { heap.reallocate(memory, layout, size) };
        }
        let target = self.allocate_slowly(Layout::from_size_align(size, layout.align()).ok()?);
        // SAFETY: as the caller says, and the target is new.
        unsafe { self.relocate(memory, layout, size, target, |it| self.deallocate(it, layout)) }
    }

    /// Moves a block to a `target` of this size without holding a lock, and passes the old block to `free`.
    /// Without a target, resizes the block within its own heap, which always succeeds if it shrinks.
    ///
    /// # Safety
    /// As for [`SharedHeap::reallocate`], and nobody else uses the target.
    pub(crate) unsafe fn relocate(
        &self,
        memory: NonNull<u8>,
        layout: Layout,
        size: usize,
        target: Option<NonNull<u8>>,
        free: impl FnOnce(NonNull<u8>),
    ) -> Option<NonNull<u8>> {
        let Some(target) = target else {
            // SAFETY: as the caller says.
            return unsafe { self.arena_of(memory).lock().reallocate(memory, layout, size) };
        };
        // SAFETY: both are as long as the shorter size, and they are different blocks.
        unsafe { target.copy_from_nonoverlapping(memory, layout.size().min(size)) };
        free(memory);
        Some(target)
    }

    #[inline]
    pub(crate) fn is_in_standby(&self, memory: NonNull<u8>) -> bool {
        let offset = memory.addr().get().wrapping_sub(self.standby_start.load(Relaxed));
        offset < self.standby_bytes.load(Relaxed)
    }

    fn arena_of(&self, memory: NonNull<u8>) -> &Arena {
        self.standby.get().filter(|_| self.is_in_standby(memory)).map_or(&self.main, |it| &it.arena)
    }

    /// Locks the main heap, unless its holder stands still.
    pub(crate) fn lock_patiently(&self, caller: Caller) -> Option<MutexGuard<'_, Heap>> {
        let Some(standby) = self.standby.get() else { return Some(self.lock()) };
        let heap = match self.main.try_lock() {
            None if standby.is_needed.load(Relaxed) => return None,
            None => self.wait(standby, caller, PATIENCE),
            heap => heap,
        };
        standby.is_needed.store(heap.is_none(), Relaxed);
        heap
    }

    /// For a caller that has lost its patience.
    pub(crate) fn allocate_in_standby(
        &self,
        layout: Layout,
        caller: Caller,
    ) -> Option<NonNull<u8>> {
        let standby = self.standby.get()?;
        let mut heap = standby.arena.lock();
        let Status { in_use, capacity, .. } = heap.status();
        if (caller == Caller::First || in_use + layout.size() <= capacity / 2)
            && let Some(memory) = heap.allocate(layout)
        {
            self.standby_allocations.fetch_add(1, Relaxed);
            return Some(memory);
        }
        drop(heap);
        self.wait(standby, caller, Duration::MAX)?.allocate(layout)
    }

    /// Waits for the main lock, for up to so long.
    fn wait(
        &self,
        standby: &Standby,
        caller: Caller,
        limit: Duration,
    ) -> Option<MutexGuard<'_, Heap>> {
        let began = (standby.clock)();
        loop {
            // In this order, time in which the caller itself was suspended is not held against the holder.
            let waited = (standby.clock)().saturating_sub(began);
            let heap = self.main.try_lock();
            if heap.is_some() || waited >= limit {
                if caller == Caller::First {
                    self.waited_ns.fetch_add(waited.as_nanos() as u64, Relaxed);
                }
                return heap;
            }
            core::hint::spin_loop();
        }
    }
}
