//! The fields of a saved state. They are not inlined, since there are many and none is hot.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::codec::{Reader, Writer};
use wasm::SnapshotError::{self, Damaged, Inconsistent, TooLarge};

use crate::heap::{self, OutOfMemory};

pub(crate) type Result<T> = core::result::Result<T, SnapshotError>;

/// No counter gets this far, so one that is below it cannot overflow.
pub(crate) const COUNTER_MAX: u64 = 1 << 62;

/// Writes fields, and remembers whether there was room for them.
#[derive(Default)]
pub(crate) struct Saver {
    record: Vec<u8>,
    has_failed: bool,
}

impl Saver {
    #[inline(never)]
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Saver {
        match heap::reserve(&mut self.record, bytes.len()) {
            Ok(()) => _ = Writer::new(&mut self.record).bytes(bytes),
            Err(OutOfMemory) => self.has_failed = true,
        }
        self
    }

    #[inline(never)]
    pub(crate) fn number(&mut self, number: u64) -> &mut Saver {
        self.raw(&number.to_le_bytes())
    }

    pub(crate) fn count(&mut self, count: usize) -> &mut Saver {
        self.number(count as u64)
    }

    #[inline(never)]
    pub(crate) fn tag(&mut self, tag: u8) -> &mut Saver {
        self.raw(&[tag])
    }

    pub(crate) fn flag(&mut self, flag: bool) -> &mut Saver {
        self.tag(flag.into())
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Saver {
        self.count(bytes.len()).raw(bytes)
    }

    /// As `bytes` writes it.
    pub(crate) fn ring(&mut self, ring: &VecDeque<u8>) -> &mut Saver {
        self.count(ring.len()).raw(ring.as_slices().0).raw(ring.as_slices().1)
    }

    pub(crate) fn written(&self) -> &[u8] {
        &self.record
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        if self.has_failed { Err(SnapshotError::OutOfMemory) } else { Ok(self.record) }
    }
}

/// Reads what a [`Saver`] wrote.
pub(crate) struct Loader<'a>(pub(crate) Reader<'a>);

impl<'a> Loader<'a> {
    #[inline(never)]
    pub(crate) fn number(&mut self) -> Result<u64> {
        Ok(self.0.u64()?)
    }

    /// A number that is going to be increased.
    #[inline(never)]
    pub(crate) fn counter(&mut self) -> Result<u64> {
        let counter = self.number()?;
        check(counter < COUNTER_MAX, "counter").map(|()| counter)
    }

    /// A number on which there is the limit `what`.
    #[inline(never)]
    pub(crate) fn count(&mut self, limit: usize, what: &'static str) -> Result<usize> {
        let count = self.number()?;
        if count <= limit as u64 { Ok(count as usize) } else { Err(TooLarge(what)) }
    }

    #[inline(never)]
    pub(crate) fn tag(&mut self) -> Result<u8> {
        Ok(self.0.u8()?)
    }

    #[inline(never)]
    pub(crate) fn flag(&mut self) -> Result<bool> {
        Ok(self.0.bool()?)
    }

    pub(crate) fn slice(&mut self, limit: usize, what: &'static str) -> Result<&'a [u8]> {
        let length = self.count(limit, what)?;
        self.0.bytes(length).map_err(|_| Damaged)
    }

    #[inline(never)]
    pub(crate) fn bytes(&mut self, limit: usize, what: &'static str) -> Result<Vec<u8>> {
        Ok(heap::copy(self.slice(limit, what)?)?)
    }
}

/// Fails with an invalid `what` unless the condition holds.
pub(crate) fn check(condition: bool, what: &'static str) -> Result<()> {
    if condition { Ok(()) } else { Err(Inconsistent(what)) }
}
