//! The errors of `wasi:http`, with which streams can fail too.

use crate::abi::Lower;
use crate::system::Errno;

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
    /// For a scheme other than `http` and `https`, because this case can say what to do.
    Internal = 38,
}

impl Lower for Error {
    const ALIGN: u32 = 8;
    const SIZE: u32 = 32;
    fn store(self, at: u32) {
        (self as u8).store(at);
        // The payloads of these cases are all options.
        let advice = "the scheme must be http or https";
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
