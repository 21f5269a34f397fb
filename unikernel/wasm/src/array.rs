//! A vector whose items can get pages of their own, so that a sandbox sees them and nothing else.

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};
use core::ptr::NonNull;

use sandbox::PAGE_BYTES;

use crate::heap::{self, OutOfMemory};

/// Whole pages that lie in an [`Array`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Pages {
    address: usize,
    pub(crate) count: usize,
}

impl Pages {
    pub(crate) fn nth(self, index: usize) -> Option<NonNull<u8>> {
        let address = self.address + index * PAGE_BYTES;
        NonNull::new(core::ptr::with_exposed_provenance_mut(address)).filter(|_| index < self.count)
    }
}

/// It only grows. Until it is [isolated](Array::isolate), it takes no more memory than a vector.
#[derive(Default, Debug)]
pub(crate) struct Array<T> {
    /// The items begin at `start`.
    vec: Vec<T>,
    start: usize,
    /// Invariant: if it has pages, they begin with the items, and have only zeros behind them.
    pages: Pages,
}

impl<T: Copy + Default> Array<T> {
    const PER_PAGE: usize = PAGE_BYTES / size_of::<T>();

    /// How many items it has room for, without what isolating it has added.
    pub(crate) fn capacity(&self) -> usize {
        if self.pages.count > 0 { self.len() } else { self.vec.capacity() }
    }

    /// What isolating it has added to its size, in bytes.
    pub(crate) fn padding_bytes(&self) -> usize {
        (self.vec.capacity() - self.capacity()) * size_of::<T>()
    }

    /// Makes room for `additional` items, with amortised growth.
    pub(crate) fn reserve(&mut self, additional: usize) -> Result<(), OutOfMemory> {
        if self.is_full_at(self.len() + additional) {
            heap::reserve(&mut self.vec, additional)?;
        }
        Ok(())
    }

    /// Appends zeros until there are at least `length` items, without spare capacity.
    pub(crate) fn extend_to(&mut self, length: usize) -> Result<(), OutOfMemory> {
        self.is_full_at(length);
        heap::extend_to(&mut self.vec, self.start + length)
    }

    /// Appends items for which there is [room](Array::reserve).
    pub(crate) fn append(&mut self, count: usize, item: T) {
        self.vec.resize(self.vec.len() + count, item);
    }

    /// Whether so many items do not fit its pages, which it then gives up.
    fn is_full_at(&mut self, length: usize) -> bool {
        let is_full = length > self.pages.count * Self::PER_PAGE;
        if is_full {
            self.pack();
        }
        is_full
    }

    /// Gives up its pages, if it has some.
    pub(crate) fn pack(&mut self) {
        if core::mem::take(&mut self.pages).count > 0 {
            self.vec.drain(..core::mem::take(&mut self.start));
            self.vec.shrink_to_fit();
        }
    }

    /// Moves the items to pages of their own, unless they are there. They stay until it outgrows those.
    #[inline]
    pub(crate) fn isolate(&mut self) -> Result<Pages, OutOfMemory> {
        if self.pages.count == 0 && !self.is_empty() {
            self.move_to_pages()?;
        }
        Ok(self.pages)
    }

    #[cold]
    fn move_to_pages(&mut self) -> Result<(), OutOfMemory> {
        let (length, count) = (self.len(), self.len().div_ceil(Self::PER_PAGE));
        let mut vec: Vec<T> = Vec::new();
        heap::extend_to(&mut vec, (count + 1) * Self::PER_PAGE)?;
        let address = vec.as_mut_ptr().expose_provenance();
        let skipped_bytes = address.next_multiple_of(PAGE_BYTES) - address;
        self.start = skipped_bytes / size_of::<T>();
        vec.truncate(self.start + length);
        vec[self.start..].copy_from_slice(&self.vec);
        self.vec = vec;
        self.pages = Pages { address: address + skipped_bytes, count };
        Ok(())
    }
}

impl<T> Deref for Array<T> {
    type Target = [T];

    #[inline(always)]
    fn deref(&self) -> &[T] {
        self.vec.get(self.start..).unwrap_or_default()
    }
}

impl<T> DerefMut for Array<T> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut [T] {
        self.vec.get_mut(self.start..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_outlast_moves_to_pages_and_back() {
        let mut array = Array::<u32>::default();
        assert_eq!(array.isolate().unwrap().nth(0), None);
        for length in 1..2_100 {
            array.reserve(1).unwrap();
            array.append(1, length);
            let pages = array.isolate().unwrap();
            assert_eq!(pages.count, (length as usize).div_ceil(1_024));
            assert_eq!(pages.nth(0).unwrap().addr().get(), array.as_ptr().addr());
            assert!(array.as_ptr().addr().is_multiple_of(PAGE_BYTES));
        }
        assert!(array.padding_bytes() >= PAGE_BYTES);
        array.pack();
        assert!(array.iter().copied().eq(1..2_100));
        assert_eq!((array.capacity(), array.padding_bytes()), (2_099, 0));
    }
}
