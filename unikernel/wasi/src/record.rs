//! The fields of a saved state. They are not inlined, since there are many and none is hot.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::codec::{Reader, Writer};
use crypto::Digest;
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

    pub(crate) fn optional(&mut self, number: Option<u64>) -> &mut Saver {
        self.flag(number.is_some());
        number.into_iter().fold(self, Saver::number)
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

/// Reads what a [`Saver`] wrote. After a failure every field is zero or empty, and the caller asks for the
/// failure once: an early return for each field would take far more code.
pub(crate) struct Loader<'a> {
    reader: Reader<'a>,
    failure: Option<SnapshotError>,
    /// Release 0.2.0 wrote it: without links, devices, most rights and times, and the awaited listeners.
    pub(crate) is_version_2: bool,
}

impl<'a> Loader<'a> {
    pub(crate) fn new(record: &'a [u8]) -> Loader<'a> {
        Loader { reader: Reader::new(record), failure: None, is_version_2: false }
    }

    /// The first failure. It takes precedence over any error that is due to the zeros after it.
    pub(crate) fn outcome(&self) -> Result<()> {
        self.failure.map_or(Ok(()), Err)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.reader.remaining() == 0
    }

    #[inline(never)]
    fn fail<T: Default>(&mut self, error: SnapshotError) -> T {
        self.failure.get_or_insert(error);
        self.reader.rest();
        T::default()
    }

    #[inline(never)]
    pub(crate) fn number(&mut self) -> u64 {
        self.reader.u64().unwrap_or_else(|_| self.fail(Damaged))
    }

    /// A number that is going to be increased.
    #[inline(never)]
    pub(crate) fn counter(&mut self) -> u64 {
        let counter = self.number();
        if counter < COUNTER_MAX { counter } else { self.fail(Inconsistent("counter")) }
    }

    /// A number on which there is the limit `what`.
    #[inline(never)]
    pub(crate) fn count(&mut self, limit: usize, what: &'static str) -> usize {
        let count = self.number();
        if count <= limit as u64 { count as usize } else { self.fail(TooLarge(what)) }
    }

    #[inline(never)]
    pub(crate) fn tag(&mut self) -> u8 {
        self.reader.u8().unwrap_or_else(|_| self.fail(Damaged))
    }

    #[inline(never)]
    pub(crate) fn flag(&mut self) -> bool {
        self.reader.bool().unwrap_or_else(|_| self.fail(Damaged))
    }

    pub(crate) fn optional(&mut self) -> Option<u64> {
        self.flag().then(|| self.number())
    }

    #[inline(never)]
    pub(crate) fn digest(&mut self) -> Digest {
        Digest::decode(&mut self.reader).unwrap_or_else(|_| self.fail(Damaged))
    }

    pub(crate) fn slice(&mut self, limit: usize, what: &'static str) -> &'a [u8] {
        let length = self.count(limit, what);
        self.reader.bytes(length).unwrap_or_else(|_| self.fail(Damaged))
    }

    #[inline(never)]
    pub(crate) fn bytes(&mut self, limit: usize, what: &'static str) -> Vec<u8> {
        heap::copy(self.slice(limit, what))
            .unwrap_or_else(|_| self.fail(SnapshotError::OutOfMemory))
    }
}

/// Fails with an invalid `what` unless the condition holds.
pub(crate) fn check(condition: bool, what: &'static str) -> Result<()> {
    if condition { Ok(()) } else { Err(Inconsistent(what)) }
}
