//! Whole pages, which are allocated in *groups*.
//!
//! A page from talc would take two, because of its alignment and its tag. A group is a few spans from the
//! area of the large blocks. Its last page has its header, and the others are given out. A group without
//! pages in use is returned.

use core::alloc::Layout;
use core::ptr::NonNull;

use talc::base::CHUNK_UNIT;

use crate::TAG_BYTES;
use crate::areas::{SPAN_BYTES, Spans};

pub(crate) const PAGE_BYTES: usize = 4_096;
/// The sizes of groups in spans. The second fits into the hole that a bank of the store leaves.
const SIZES: [usize; 6] = [16, 15, 8, 4, 2, 1];

/// The last bytes of each span that the bitmap marks. They tell a span of small blocks, whose trailer is
/// `None`, from the end of a group.
pub(crate) type Trailer = Option<NonNull<Group>>;
/// Where the trailer is in its span.
pub(crate) const TRAILER_OFFSET: usize = SPAN_BYTES - CHUNK_UNIT;

pub(crate) struct Group {
    start: NonNull<u8>,
    spans: usize,
    /// A bit for each free page.
    free: u64,
    /// Its neighbours in the list of groups with free pages.
    previous: Option<NonNull<Group>>,
    next: Option<NonNull<Group>>,
}

impl Group {
    fn all_pages(spans: usize) -> u64 {
        (1 << (spans * SPAN_BYTES / PAGE_BYTES - 1)) - 1
    }

    fn layout(spans: usize) -> Layout {
        Layout::from_size_align(spans * SPAN_BYTES - TAG_BYTES, SPAN_BYTES).expect("it is small")
    }
}

/// Invariant: each group is valid and used by nobody else, and is in the list exactly if it has a free page.
pub(crate) struct Pages {
    with_room: Option<NonNull<Group>>,
    /// The size of all groups.
    spans: usize,
}

/// Whether a page can serve as a block with this layout.
#[inline]
pub(crate) fn fits(layout: Layout) -> bool {
    layout.size().max(layout.align()) <= PAGE_BYTES
}

impl Pages {
    pub(crate) const fn new() -> Pages {
        Pages { with_room: None, spans: 0 }
    }

    /// A page from an existing group, or else from a new one.
    #[inline(never)]
    pub(crate) fn allocate(&mut self, area: &mut Spans) -> Option<NonNull<u8>> {
        if self.with_room.is_none() {
            // A node that needs few pages sets few aside.
            let most = (self.spans / 2).max(1);
            SIZES
                .into_iter()
                .filter(|spans| *spans <= most)
                .find_map(|spans| self.add_group(area, spans));
        }
        self.take_free()
    }

    /// A page from an existing group.
    #[inline(never)]
    pub(crate) fn take_free(&mut self) -> Option<NonNull<u8>> {
        let mut header = self.with_room?;
        // SAFETY: by the invariant. The page is within the group.
        unsafe {
            let group = header.as_mut();
            let page = group.start.add(group.free.trailing_zeros() as usize * PAGE_BYTES);
            group.free &= group.free - 1;
            if group.free == 0 {
                self.unlink(header);
            }
            Some(page)
        }
    }

    fn add_group(&mut self, area: &mut Spans, spans: usize) -> Option<()> {
        // SAFETY: the size is not zero. The header and the trailer are in the last page of the new block.
        unsafe {
            let start = area.large.allocate(Group::layout(spans))?;
            let last_span = start.add((spans - 1) * SPAN_BYTES);
            let header = last_span.add(SPAN_BYTES - PAGE_BYTES).cast::<Group>();
            header.write(Group {
                start,
                spans,
                free: Group::all_pages(spans),
                previous: None,
                next: None,
            });
            area.mark(last_span, Some(header));
            self.link(header);
        }
        self.spans += spans;
        Some(())
    }

    /// The group in which a block is, if it is a page.
    #[inline]
    pub(crate) fn group_of(area: &mut Spans, block: NonNull<u8>) -> Option<NonNull<Group>> {
        if !block.addr().get().is_multiple_of(PAGE_BYTES) {
            return None;
        }
        // SAFETY: by the invariant.
        area.next_trailer(block, SIZES[0]).filter(|group| unsafe { group.as_ref() }.start <= block)
    }

    /// # Safety
    /// The page is from this group, and is not used any more.
    #[inline(never)]
    pub(crate) unsafe fn deallocate(
        &mut self,
        area: &mut Spans,
        mut header: NonNull<Group>,
        page: NonNull<u8>,
    ) {
        // SAFETY: by the invariant, and as the caller says.
        unsafe {
            let Group { start, spans, free, .. } = *header.as_ref();
            let with_page = free | 1 << (page.byte_offset_from_unsigned(start) / PAGE_BYTES);
            header.as_mut().free = with_page;
            if free == 0 {
                self.link(header);
            }
            if with_page == Group::all_pages(spans) {
                self.unlink(header);
                self.spans -= spans;
                area.unmark(header.addr().get());
                area.large.deallocate(start.as_ptr(), Group::layout(spans));
            }
        }
    }

    /// # Safety
    /// The group is not in the list.
    unsafe fn link(&mut self, mut header: NonNull<Group>) {
        let next = self.with_room.replace(header);
        // SAFETY: by the invariant.
        unsafe {
            header.as_mut().previous = None;
            header.as_mut().next = next;
            if let Some(mut next) = next {
                next.as_mut().previous = Some(header);
            }
        }
    }

    /// # Safety
    /// The group is in the list.
    unsafe fn unlink(&mut self, header: NonNull<Group>) {
        // SAFETY: by the invariant.
        unsafe {
            let Group { previous, next, .. } = *header.as_ref();
            *previous.map_or(&mut self.with_room, |mut it| &mut it.as_mut().next) = next;
            if let Some(mut next) = next {
                next.as_mut().previous = previous;
            }
        }
    }
}
