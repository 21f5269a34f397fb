//! Separates small blocks from large ones: small blocks are allocated in spans, which are taken from the area
//! of the large blocks.
//!
//! In a single area, a few hundred small long-lived blocks would end up everywhere, and leave no contiguous
//! space of 1 MiB in a heap that is half empty. An empty span is returned to the area of the large blocks.

use core::alloc::Layout;
use core::fmt;
use core::ptr::NonNull;

use talc::DefaultBinning;
use talc::base::binning::Binning;
use talc::base::{CHUNK_UNIT, Talc};
use talc::source::{Manual, Source};

use crate::TAG_BYTES;
use crate::pages::{self, PAGE_BYTES, Pages, TRAILER_OFFSET, Trailer};

/// Size and alignment of a span.
pub(crate) const SPAN_BYTES: usize = 16 * 1024;
/// The layout for allocating a span, without the tag that talc adds.
const SPAN: Layout = match Layout::from_size_align(SPAN_BYTES - TAG_BYTES, SPAN_BYTES) {
    Ok(layout) => layout,
    Err(_) => panic!("the alignment is a power of two"),
};
/// The size of the address range in which spans can be tracked, unless it is widened.
const WINDOW_BYTES: usize = 4 << 30;
/// Maximum size of a block in a span, including its tag. With a lower limit, blocks that are often long-lived
/// (tree nodes, small tables) would lie among the large ones; with a higher one, spans are poorly utilized.
const SMALL_MAX_BYTES: usize = 512;

/// The size of the small area's free lists. Rounded to [`CHUNK_UNIT`], where every block starts, it leaves no
/// room for another block, which would lie outside of all spans.
const LISTS: Layout = talc::min_first_heap_layout::<DefaultBinning>();

#[inline]
fn is_small(layout: Layout) -> bool {
    layout.size() <= SMALL_MAX_BYTES - TAG_BYTES && layout.align() <= CHUNK_UNIT
}

pub(crate) struct Areas {
    /// The area of the small blocks, which takes its memory from the area of the large ones.
    small: Talc<Spans, DefaultBinning>,
    pages: Pages,
}

/// The area of the large blocks, and the positions of the spans in it.
pub(crate) struct Spans {
    pub(crate) large: Talc<Manual, DefaultBinning>,
    /// The address after all of its memory.
    end: usize,
    /// A bitmap of the spans with a [`Trailer`], indexed by address.
    is_span: [u64; WINDOW_BYTES / SPAN_BYTES / 64],
    /// A longer one that takes its place.
    wide: Option<&'static mut [u64]>,
    /// An empty span that is kept, to avoid allocating and returning one repeatedly.
    spare: Option<NonNull<u8>>,
}

impl Areas {
    pub(crate) const fn new() -> Areas {
        let is_span = [0; WINDOW_BYTES / SPAN_BYTES / 64];
        let spans = Spans { large: Talc::new(Manual), end: 0, is_span, wide: None, spare: None };
        Areas { small: Talc::new(spans), pages: Pages::new() }
    }

    /// See [`crate::Heap::widen`].
    pub(crate) fn widen(&mut self, bitmap: &'static mut [u64]) {
        assert!(!self.small.is_metadata_established(), "the heap has no memory yet");
        assert!(bitmap.len().is_power_of_two(), "the window is a power of two");
        bitmap.fill(0);
        self.small.source.wide = Some(bitmap);
    }

    /// Adds memory; returns `false` if it is too small to be used.
    ///
    /// # Safety
    /// Nobody else uses it, and all memory is within the window.
    pub(crate) unsafe fn give(&mut self, start: NonNull<u8>, bytes: usize) -> bool {
        // SAFETY: as the caller says.
        if unsafe { self.small.source.large.claim(start.as_ptr(), bytes) }.is_none() {
            return false;
        }
        self.small.source.end = self.small.source.end.max(start.addr().get() + bytes);
        if !self.small.is_metadata_established() {
            // SAFETY: the size is not zero, and the memory is given to nobody else.
            unsafe {
                if let Some(memory) = self.small.source.large.allocate(LISTS) {
                    self.small.claim(memory.as_ptr(), LISTS.size());
                }
            }
        }
        true
    }

    pub(crate) fn allocate(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        if (layout.align(), layout.size()) == (PAGE_BYTES, PAGE_BYTES)
            && let Some(page) = self.pages.allocate(&mut self.small.source)
        {
            return Some(page);
        }
        // SAFETY: nobody allocates nothing.
        let block = unsafe {
            // If one area has no space for the block, the other may still have some.
            if is_small(layout) {
                let block = self.small.allocate(layout);
                block.or_else(|| self.small.source.large.allocate(layout))
            } else {
                let block = self.small.source.large.allocate(layout);
                block.or_else(|| self.small.try_allocate(layout))
            }
        };
        // The store takes back what containers have freed, although other pages keep their groups.
        block.or_else(|| pages::fits(layout).then(|| self.pages.take_free()).flatten())
    }

    /// # Safety
    /// The block was allocated here with this layout, and is not used any more.
    pub(crate) unsafe fn deallocate(&mut self, block: NonNull<u8>, layout: Layout) {
        // SAFETY: as the caller says; the address tells which area it is from.
        unsafe {
            if let Some(group) = Pages::group_of(&mut self.small.source, block) {
                self.pages.deallocate(&mut self.small.source, group, block);
            } else if self.small.source.is_in_span(block) {
                self.small.deallocate(block.as_ptr(), layout);
            } else {
                self.small.source.large.deallocate(block.as_ptr(), layout);
            }
        }
    }

    /// Whether a block should be resized in place if possible. Small blocks are moved instead, which is
    /// faster than merging and splitting them.
    pub(crate) fn may_stay(old: Layout, new: Layout) -> bool {
        !is_small(old) && !is_small(new)
    }

    /// Resizes a block in place; returns whether that was possible. Shrinking always is.
    ///
    /// # Safety
    /// The block was allocated here with this layout; the new size is not zero.
    pub(crate) unsafe fn resize(
        &mut self,
        block: NonNull<u8>,
        layout: Layout,
        size: usize,
    ) -> bool {
        // SAFETY: as above.
        unsafe {
            if Pages::group_of(&mut self.small.source, block).is_some() {
                size <= PAGE_BYTES
            } else if self.small.source.is_in_span(block) {
                self.small.try_realloc_in_place(block.as_ptr(), layout, size)
            } else {
                self.small.source.large.try_realloc_in_place(block.as_ptr(), layout, size)
            }
        }
    }

    /// Returns the kept span to the large area.
    pub(crate) fn release_spare(&mut self) {
        self.small.source.release_spare();
    }
}

/// The words of a bitmap for a window of at least this size.
pub const fn bitmap_words(window_bytes: usize) -> usize {
    window_bytes.div_ceil(SPAN_BYTES * 64).next_power_of_two()
}

impl Spans {
    /// The word of the bitmap for an address, and its bit there.
    #[inline]
    fn bit_of(&mut self, address: usize) -> (&mut u64, u64) {
        let bitmap = self.wide.as_deref_mut().unwrap_or(&mut self.is_span);
        let index = address / SPAN_BYTES;
        (&mut bitmap[(index / 64) & (bitmap.len() - 1)], 1 << (index % 64))
    }

    #[inline]
    fn is_in_span(&mut self, block: NonNull<u8>) -> bool {
        let (word, bit) = self.bit_of(block.addr().get());
        *word & bit != 0
    }

    fn take(&mut self) -> Option<NonNull<u8>> {
        let span = match self.spare.take() {
            Some(span) => span,
            // SAFETY: the size is not zero.
            None => unsafe { self.large.allocate(SPAN) }?,
        };
        // SAFETY: the small area gets only what comes before the trailer.
        unsafe { self.mark(span, None) };
        Some(span)
    }

    /// # Safety
    /// The span is allocated, and nobody else uses its trailer until it is [unmarked](Spans::unmark).
    pub(crate) unsafe fn mark(&mut self, span: NonNull<u8>, trailer: Trailer) {
        // SAFETY: as the caller says.
        unsafe { span.add(TRAILER_OFFSET).cast().write(trailer) };
        let (word, bit) = self.bit_of(span.addr().get());
        *word |= bit;
    }

    pub(crate) fn unmark(&mut self, address: usize) {
        let (word, bit) = self.bit_of(address);
        *word &= !bit;
    }

    /// The trailer of the first marked span among so many, from that of a block on.
    #[inline(never)]
    pub(crate) fn next_trailer(&mut self, block: NonNull<u8>, spans: usize) -> Trailer {
        let first = block.addr().get() & !(SPAN_BYTES - 1);
        let mut addresses = (first..self.end).step_by(SPAN_BYTES).take(spans);
        let marked = addresses.find(|address| {
            let (word, bit) = self.bit_of(*address);
            *word & bit != 0
        })?;
        // SAFETY: `mark` has written it.
        unsafe { block.as_ptr().with_addr(marked + TRAILER_OFFSET).cast::<Trailer>().read() }
    }

    fn release_spare(&mut self) {
        if let Some(span) = self.spare.take() {
            // SAFETY: it was allocated with this layout, and is empty.
            unsafe { self.large.deallocate(span.as_ptr(), SPAN) };
        }
    }
}

impl fmt::Debug for Spans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spans").field("large", &self.large).finish_non_exhaustive()
    }
}

// SAFETY: nothing here uses the allocator whose source this is, other than through the argument. A span is
// claimed only while it belongs to the small area, and the end of a span stays where it is until it is empty.
unsafe impl Source for Spans {
    /// Talc reports when a span is empty.
    const TRACK_HEAP_END: bool = true;

    fn acquire<B: Binning>(talc: &mut Talc<Self, B>, _: Layout) -> Result<(), ()> {
        let span = talc.source.take().ok_or(())?;
        // SAFETY: the span was just taken from the large area for this.
        unsafe { talc.claim(span.as_ptr(), TRAILER_OFFSET) }.map(|_| ()).ok_or(())
    }

    unsafe fn resize(&mut self, free: *mut u8, end: *mut u8, is_all_free: bool) -> *mut u8 {
        if !is_all_free {
            return end;
        }
        let span = free.map_addr(|address| address & !(SPAN_BYTES - 1));
        self.unmark(span.addr());
        self.release_spare();
        self.spare = NonNull::new(span);
        free
    }
}
