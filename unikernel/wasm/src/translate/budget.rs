//! Accounts for the memory and the work of a translation.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Result, at_most};
use crate::error::Problem;
use crate::module::Span;

pub(super) struct Budget {
    pub(super) heap_bytes: usize,
    heap_limit: usize,
    /// If the module is only measured, the size of what is left out.
    pub(super) omitted_bytes: Option<usize>,
    /// Done in the current call of `feed`, in units of about one instruction.
    pub(super) work: usize,
}

impl Budget {
    pub(super) fn new(heap_limit: usize) -> Budget {
        // Spans have 32 bits.
        Budget {
            heap_bytes: 0,
            heap_limit: heap_limit.min(u32::MAX as usize),
            omitted_bytes: None,
            work: 0,
        }
    }

    pub(super) fn spare_bytes(&self) -> usize {
        self.heap_limit - self.heap_bytes
    }

    /// Whether the module is only measured. If so, counts a part of it that is left out.
    pub(super) fn omit(&mut self, bytes: usize) -> bool {
        self.omitted_bytes.as_mut().map(|omitted| *omitted += bytes).is_some()
    }

    /// Accounts for an allocation that is about to be made.
    pub(super) fn take(&mut self, bytes: usize) -> Result<()> {
        at_most(self.heap_bytes.saturating_add(bytes), self.heap_limit, "bytes once translated")?;
        self.heap_bytes += bytes;
        self.work += bytes / 256;
        Ok(())
    }

    /// Accounts for the growth of an array that lacks `missing` items, and returns how many to add.
    #[cold]
    #[inline(never)]
    fn growth(&mut self, capacity: usize, missing: usize, item_bytes: usize) -> Result<usize> {
        let ahead = (capacity / 4 + 8).min(self.spare_bytes() / 8 / item_bytes);
        let growth = missing.max(ahead);
        self.take(growth.saturating_mul(item_bytes))?;
        Ok(growth)
    }

    pub(super) fn reserve<T>(&mut self, vec: &mut Vec<T>, additional: usize) -> Result<()> {
        let spare = vec.capacity() - vec.len();
        if additional > spare {
            let growth = self.growth(vec.capacity(), additional - spare, size_of::<T>())?;
            vec.try_reserve_exact(spare + growth).map_err(|_| Problem::OutOfMemory)?;
        }
        Ok(())
    }

    pub(super) fn push<T>(&mut self, vec: &mut Vec<T>, item: T) -> Result<()> {
        self.reserve(vec, 1).map(|()| vec.push(item))
    }

    pub(super) fn insert<T>(&mut self, vec: &mut Vec<T>, index: usize, item: T) -> Result<()> {
        self.reserve(vec, 1)?;
        self.work += (vec.len() - index) / 32;
        vec.insert(index, item);
        Ok(())
    }

    /// The item at `index`, after adding default values up to it.
    pub(super) fn entry<'a, T: Default>(
        &mut self,
        vec: &'a mut Vec<T>,
        index: usize,
    ) -> Result<&'a mut T> {
        if index >= vec.len() {
            self.reserve(vec, index + 1 - vec.len())?;
            vec.resize_with(index + 1, T::default);
        }
        Ok(&mut vec[index])
    }

    pub(super) fn push_str(&mut self, strings: &mut String, text: &str) -> Result<Span> {
        let spare = strings.capacity() - strings.len();
        if text.len() > spare {
            let growth = self.growth(strings.capacity(), text.len() - spare, 1)?;
            strings.try_reserve_exact(spare + growth).map_err(|_| Problem::OutOfMemory)?;
        }
        strings.push_str(text);
        Ok(Span::new(strings.len() - text.len(), text.len()))
    }

    /// Gives back the spare capacity of an array.
    pub(super) fn shrink<T>(&mut self, vec: &mut Vec<T>) {
        let before = vec.capacity();
        vec.shrink_to_fit();
        self.heap_bytes -= (before - vec.capacity()) * size_of::<T>();
    }

    pub(super) fn shrink_str(&mut self, strings: &mut String) {
        let before = strings.capacity();
        strings.shrink_to_fit();
        self.heap_bytes -= before - strings.capacity();
    }

    pub(super) fn release<T>(&mut self, vec: &mut Vec<T>) {
        vec.clear();
        self.shrink(vec);
    }
}
