//! `wasi:http`, over HTTP/1.1.

mod client;
mod connection;
mod fields;
mod incoming;
mod messages;
mod outgoing;
mod server;

use alloc::rc::Rc;
use alloc::vec::Vec;

use http1::{Invalid, LineEnd};
pub use server::{handle_events, serve, stop, subscribe};

use crate::abi::{Lower, exports};
use crate::channel::Channel;
use crate::io::{Failure, StreamError};
use crate::system::Errno;

/// Maximum size of a head, and of trailers. The mesh allows half as much, and adds some fields.
const BLOCK_MAX_BYTES: usize = 32 * 1_024;

/// The cases of `error-code` that occur.
#[derive(Clone, Copy, Debug)]
pub enum Error {
    DestinationNotFound = 2,
    ConnectionRefused = 6,
    ConnectionTerminated = 7,
    ConnectionTimeout = 8,
    ConnectionReadTimeout = 9,
    ConnectionLimitReached = 11,
    RequestBodySize = 17,
    RequestUriInvalid = 19,
    ResponseIncomplete = 25,
    ResponseBodySize = 28,
    Protocol = 35,
    /// For a scheme other than `http`, because this case can say what to do.
    Internal = 38,
}

impl Lower for Error {
    const ALIGN: u32 = 8;
    const SIZE: u32 = 32;
    fn store(self, at: u32) {
        (self as u8).store(at);
        // The payloads of these cases are all options.
        let advice = "only services of the mesh can be reached, without TLS: use http://NAME/";
        matches!(self, Error::Internal).then_some(advice).store(at + Self::ALIGN);
    }
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Error {
        match errno {
            Errno::CONNREFUSED => Error::ConnectionRefused,
            Errno::TIMEDOUT => Error::ConnectionTimeout,
            _ => Error::ConnectionTerminated,
        }
    }
}

impl From<Error> for StreamError {
    fn from(error: Error) -> StreamError {
        StreamError::Failed(Failure::Http(error))
    }
}

exports! { "wasi:http/types":
    "http-error-code"(failure: Rc<Failure>) -> memory {
        if let Failure::Http(error) = *failure { Some(error) } else { None }
    }
}

/// Finds a head or trailers at the start of a channel's input, and looks at each byte once.
#[derive(Default)]
struct BlockReader {
    scanned_bytes: usize,
}

impl BlockReader {
    fn take(&mut self, channel: &Channel) -> Result<Option<Vec<u8>>, Invalid> {
        let input = channel.input.borrow();
        let (start, end) = (self.scanned_bytes, input.len().min(BLOCK_MAX_BYTES));
        let found = http1::find_block_end(&input[..start], &input[start..end], LineEnd::CrLf)?;
        drop(input);
        self.scanned_bytes = if found.is_some() { 0 } else { end };
        match found {
            None if end == BLOCK_MAX_BYTES => Err(Invalid::TOO_LARGE),
            _ => Ok(found.map(|length| channel.take_input(start + length))),
        }
    }
}
