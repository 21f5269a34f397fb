//! The server side of one connection with gRPC, or with the JSON gateway that etcd has on the same port.
//!
//! The owner sees only validated protobuf, whether the client speaks gRPC, or JSON over HTTP/1.1 or HTTP/2.
//!
//! # Driving a connection
//! A [`Connection`] does no I/O and has no timers. Its owner repeats three steps until none makes progress:
//!
//! 1. It passes bytes to [`Connection::receive`], and keeps those that were not taken.
//! 2. It handles the events of [`Connection::poll_event`] until there are none. Any other method that changes
//!    the connection can cause events too.
//! 3. It sends [`Connection::output`], and reports how much has left to [`Connection::advance_output`].
//!
//! A call is gone after [`Connection::finish`] or [`Connection::respond`], and with [`Event::Cancelled`]. All
//! methods accept a call that is gone, and do nothing.
//!
//! # Memory
//! Requests are collected in 256 KiB for small messages and 1 MiB for large ones, or in up to
//! [`MESSAGE_MAX_BYTES`] for a single one. Those that find no room wait in the windows of HTTP/2, up to
//! 1 MiB, which is enough for some hundred large requests.
//! Responses are limited by the owner, which heeds [`Connection::has_room`].
//!
//! # Calls that the connection fails
//! | cause | code | text, where clients know it |
//! |---|---|---|
//! | an unknown method, without any event; a compressed message | `Unimplemented` | |
//! | a message above [`MESSAGE_MAX_BYTES`] | `InvalidArgument` | `etcdserver: request is too large` |
//! | too much waits in the windows | `ResourceExhausted` | `etcdserver: too many requests` |
//! | invalid JSON; an incomplete, missing or surplus message | `InvalidArgument` | |
//! | invalid protobuf | `Internal` | |
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod call;
mod connection;
mod gateway;
mod inbox;
mod send;
mod serial;
mod status;
mod wire;

use http1::RequestHead;
use protobuf::Schema;

pub use connection::Connection;
pub use inbox::Pressure;
pub use status::{Code, Status};

/// Maximum size of a client's message as protobuf.
pub const MESSAGE_MAX_BYTES: usize = base::limits::ETCD_REQUEST_MAX_BYTES;

/// Maximum number of concurrent calls. Go's clients put all of theirs on one connection.
pub const CALLS_MAX: usize = 1_024;

/// The size of the prefix of a message, which has a flag for compression and the length.
pub const PREFIX_BYTES: usize = 5;

/// A method that clients can call.
pub struct Method {
    /// The method's path in gRPC: `/package.Service/Name`.
    pub path: &'static str,
    /// The method's paths in the gateway, after `/v3/`, `/v3beta/` or `/v3alpha/`.
    pub gateway_paths: &'static [&'static str],
    /// What the client sends.
    pub request: &'static Schema,
    /// What the server sends.
    pub response: &'static Schema,
    /// Whether the client sends any number of messages instead of one.
    pub streams_requests: bool,
    /// Whether the server sends any number of messages instead of one.
    pub streams_responses: bool,
}

/// Identifies a call within its connection. Later calls have higher numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CallId(pub u32);

/// What has happened on a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A call has begun. Its body has not been read, so refusing it is cheap.
    Call {
        /// The new call.
        call: CallId,
        /// An index into the methods of the connection.
        method: usize,
        /// The head of the request, with the metadata.
        head: RequestHead,
        /// Whether the client speaks gRPC, and not JSON through the gateway.
        is_grpc: bool,
    },
    /// Any other request, which [`Connection::respond`] answers. Its body is dropped.
    Page {
        /// The new request.
        call: CallId,
        /// The head of the request.
        head: RequestHead,
    },
    /// A message has arrived, or a stream of them has ended. It is not repeated for a message that is left.
    Readable(CallId),
    /// [`Connection::has_room`] was false, and is true now.
    Writable(CallId),
    /// The client has given up the call, or the connection has failed it.
    Cancelled(CallId),
}

/// Whether a request of HTTP/2 is a call of gRPC with protobuf.
#[inline]
pub fn is_grpc(head: &RequestHead) -> bool {
    let content_type = head.fields.get("content-type");
    head.method == "POST"
        && matches!(content_type, Some(b"application/grpc" | b"application/grpc+proto"))
}

/// What precedes an uncompressed message of this length.
#[inline]
pub fn prefix(length: u32) -> [u8; PREFIX_BYTES] {
    // The byte before the length is 0, which is the flag of an uncompressed message.
    let [_, _, _, prefix @ ..] = u64::from(length).to_be_bytes();
    prefix
}
