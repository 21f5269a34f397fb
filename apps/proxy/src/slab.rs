//! A table that gives its values small numbers.

use alloc::boxed::Box;
use alloc::vec::Vec;

/// Values are boxed, so a vacant slot is small, and a value can be taken out cheaply to work on it.
pub(crate) struct Slab<T> {
    slots: Vec<Option<Box<T>>>,
    /// The number that was freed last is used first, which keeps its timer in use.
    vacant: Vec<u32>,
}

impl<T> Slab<T> {
    pub(crate) fn new() -> Slab<T> {
        Slab { slots: Vec::new(), vacant: Vec::new() }
    }

    /// Reserves a number, for [`Slab::put`] or [`Slab::free`].
    pub(crate) fn reserve(&mut self) -> u32 {
        self.vacant.pop().unwrap_or_else(|| {
            self.slots.push(None);
            (self.slots.len() - 1) as u32
        })
    }

    pub(crate) fn put(&mut self, index: u32, value: Box<T>) {
        self.slots[index as usize] = Some(value);
    }

    /// Takes a value out. Its number stays reserved.
    pub(crate) fn take(&mut self, index: u32) -> Option<Box<T>> {
        self.slots.get_mut(index as usize)?.take()
    }

    /// Frees a reserved number that has no value.
    pub(crate) fn free(&mut self, index: u32) {
        debug_assert!(self.slots[index as usize].is_none());
        self.vacant.push(index);
    }

    pub(crate) fn get(&self, index: u32) -> Option<&T> {
        self.slots.get(index as usize)?.as_deref()
    }

    pub(crate) fn get_mut(&mut self, index: u32) -> Option<&mut T> {
        self.slots.get_mut(index as usize)?.as_deref_mut()
    }

    /// The next number in a cycle through a table that is not empty.
    pub(crate) fn after(&self, index: u32) -> u32 {
        (index + 1) % self.slots.len() as u32
    }

    /// How many numbers are reserved.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(&self.slots).filter_map(|(index, slot)| Some((index, slot.as_deref()?)))
    }

    /// The size of the table without its values.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<usize>() + self.vacant.capacity() * size_of::<u32>()
    }
}
