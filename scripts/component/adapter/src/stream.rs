//! Streams and pollables, as files, sockets and bodies provide them. `io` exports their methods.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::Cell;

use crate::abi::{Slice, lower_as};
use crate::handles::{Own, own};
use crate::http_error;
use crate::system::Errno;
use crate::wait::Wait;

/// The most that one call reads or writes, except for a write to a key.
pub const TRANSFER_MAX_BYTES: usize = 128 * 1_024;

/// The resource `error`.
#[derive(Clone, Copy)]
pub enum Failure {
    System(Errno),
    Http(http_error::Error),
}

pub enum StreamError {
    Failed(Failure),
    Closed,
}

lower_as!(StreamError => Result<Own<Failure>, ()>, |it| match it {
    StreamError::Failed(failure) => Ok(own(failure)),
    StreamError::Closed => Err(()),
});

impl From<Errno> for StreamError {
    fn from(errno: Errno) -> StreamError {
        StreamError::Failed(Failure::System(errno))
    }
}

impl From<http_error::Error> for StreamError {
    fn from(error: http_error::Error) -> StreamError {
        StreamError::Failed(Failure::Http(error))
    }
}

pub trait Source {
    /// Whether a read returns bytes or an error.
    fn is_ready(&self, wait: &mut Wait) -> bool;
    fn read(&self, length: usize) -> Result<Vec<u8>, StreamError>;
}

/// What a sink has accepted counts as flushed.
pub trait Sink {
    fn room(&self, wait: &mut Wait) -> Result<usize, StreamError>;
    fn write(&self, bytes: &[u8]) -> Result<(), StreamError>;

    /// Writes bytes of the guest.
    fn write_from(&self, data: Slice) -> Result<(), StreamError> {
        self.write(&data.bytes())
    }
}

pub struct Stream<T: ?Sized> {
    pub inner: Box<T>,
    pub has_failed: Cell<bool>,
}

pub type Input = Stream<dyn Source>;
pub type Output = Stream<dyn Sink>;
pub struct Pollable(pub Box<dyn Fn(&mut Wait) -> bool>);

pub fn input(source: impl Source + 'static) -> Own<Input> {
    own(Stream { inner: Box::new(source), has_failed: Cell::new(false) })
}

pub fn output(sink: impl Sink + 'static) -> Own<Output> {
    own(Stream { inner: Box::new(sink), has_failed: Cell::new(false) })
}

pub fn pollable(is_ready: impl Fn(&mut Wait) -> bool + 'static) -> Own<Pollable> {
    own(Pollable(Box::new(is_ready)))
}

pub fn bounded(length: u64) -> usize {
    length.min(TRANSFER_MAX_BYTES as u64) as usize
}
