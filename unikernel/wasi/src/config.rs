//! What the owner chooses for a process.

use alloc::vec::Vec;

use base::limits;
use wasm::InstantiateError;

use crate::heap::{self, OutOfMemory};
use crate::meter::Rate;

/// How a process starts.
#[derive(Clone, Copy, Default, Debug)]
pub struct Config<'a> {
    /// Its arguments, beginning with the name of the program.
    pub arguments: &'a [&'a str],
    /// Its environment, as `NAME=VALUE`.
    pub environment: &'a [&'a str],
    /// The number of its listeners. Listener 0 is descriptor 3; the root directory follows the last one.
    pub listeners: usize,
    /// The calendar time at the start, in nanoseconds since 1970.
    pub unix_nanos: u64,
    /// What it may use.
    pub limits: Limits,
}

/// What a process may use. Nothing is allocated in advance. The maximums are in [`base::limits`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Memory, stack and tables.
    pub runtime: wasm::Limits,
    /// Fuel: beyond it, the process waits. `None` is unlimited.
    pub cpu: Option<Rate>,
    /// Bytes to and from streams and the store, together: beyond it, they are not ready.
    pub bandwidth: Option<Rate>,
    /// Open descriptors, including the initial ones: beyond it, `EMFILE`.
    pub descriptors: usize,
    /// Streams to the process, and streams from it, each: beyond it, a refusal or `ENOBUFS`.
    pub streams: usize,
    /// The buffer of each direction of a stream: beyond it, the sender waits.
    pub stream_buffer_bytes: usize,
    /// Written blocks of files, at 4 KiB each: beyond it, `ENOSPC`.
    pub file_bytes: usize,
    /// Files and directories that were created, and those of the image that were changed: then `ENOSPC`.
    pub inodes: usize,
    /// Output: beyond it, the oldest is dropped.
    pub log_bytes: usize,
}

/// A process cannot be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StartError {
    /// This setting is too small or too large.
    #[error("{0} is out of range")]
    OutOfRange(&'static str),
    /// An argument or a variable contains a NUL, or a variable is not `NAME=VALUE`.
    #[error("an argument or variable contains a NUL, or a variable is not NAME=VALUE")]
    InvalidString,
    /// A secret cannot be added.
    #[error("the secrets do not fit the limits on files, or the image has a file in their place")]
    Secret,
    /// The module does not fit the limits, or the allocator has no room.
    #[error(transparent)]
    Instance(InstantiateError),
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            runtime: wasm::Limits::default(),
            cpu: None,
            bandwidth: None,
            descriptors: limits::WASI_DESCRIPTORS_DEFAULT,
            streams: limits::WASI_STREAMS_DEFAULT,
            stream_buffer_bytes: limits::WASI_STREAM_BUFFER_DEFAULT_BYTES,
            file_bytes: limits::WASI_FILES_DEFAULT_BYTES,
            inodes: limits::WASI_INODES_DEFAULT,
            log_bytes: limits::WASI_LOG_DEFAULT_BYTES,
        }
    }
}

impl Limits {
    /// The total size of the values that one instance may have open: a quarter of the memory, because a value
    /// is copied several times on its way. It is at least 128 KiB, and at most the store's largest value.
    pub fn value_bytes(&self) -> usize {
        let quarter = usize::try_from(self.runtime.touched_bytes / 4).unwrap_or(usize::MAX);
        quarter.clamp(limits::WASI_VALUES_MIN_BYTES, limits::STORED_VALUE_MAX_BYTES)
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        let is_valid = |rate: Rate| rate.per_second > 0 && rate.burst > 0;
        let buffers = 1..=limits::WASI_STREAM_BUFFER_MAX_BYTES;
        in_range(self.cpu.is_none_or(is_valid), "the CPU limit")?;
        in_range(self.bandwidth.is_none_or(is_valid), "the bandwidth limit")?;
        in_range(self.descriptors <= limits::WASI_DESCRIPTORS_MAX, "the limit on descriptors")?;
        in_range(self.streams <= limits::WASI_STREAMS_MAX, "the limit on streams")?;
        in_range(buffers.contains(&self.stream_buffer_bytes), "the size of a stream's buffer")?;
        in_range(self.file_bytes <= limits::WASI_FILES_MAX_BYTES, "the limit on files")?;
        in_range(self.inodes <= limits::WASI_INODES_MAX, "the limit on inodes")?;
        in_range(self.log_bytes <= limits::WASI_LOG_MAX_BYTES, "the size of the log")
    }
}

impl Config<'_> {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        self.limits.check()?;
        in_range(self.listeners <= limits::WASI_LISTENERS_MAX, "the number of listeners")?;
        // The standard streams, the listeners and the root directory.
        in_range(3 + self.listeners < self.limits.descriptors, "the limit on descriptors")?;
        let has_name = |variable: &&str| variable.bytes().position(|it| it == b'=') > Some(0);
        if self.environment.iter().all(has_name) { Ok(()) } else { Err(StartError::InvalidString) }
    }
}

/// The strings as a program receives them: each ends with a NUL.
pub(crate) fn join(strings: &[&str], what: &'static str) -> Result<Vec<u8>, StartError> {
    let length = strings.iter().map(|string| string.len() + 1).sum();
    in_range(length <= limits::WASI_STRINGS_MAX_BYTES, what)?;
    let mut joined = heap::buffer(length)?;
    for string in strings {
        if string.as_bytes().contains(&0) {
            return Err(StartError::InvalidString);
        }
        joined.extend_from_slice(string.as_bytes());
        joined.push(0);
    }
    Ok(joined)
}

fn in_range(condition: bool, what: &'static str) -> Result<(), StartError> {
    if condition { Ok(()) } else { Err(StartError::OutOfRange(what)) }
}

impl From<OutOfMemory> for StartError {
    fn from(_: OutOfMemory) -> StartError {
        StartError::Instance(InstantiateError::OutOfMemory)
    }
}
