//! The server side of one connection with gRPC, or with the JSON gateway that etcd has on the same port.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

mod status;

use protobuf::Schema;

pub use status::{Code, Status};

/// A method that clients can call.
pub struct Method {
    /// Its path in gRPC: `/package.Service/Name`.
    pub path: &'static str,
    /// Its paths in the gateway, after `/v3/`, `/v3beta/` or `/v3alpha/`.
    pub gateway_paths: &'static [&'static str],
    /// What the client sends.
    pub request: &'static Schema,
    /// What the server sends.
    pub response: &'static Schema,
    /// Whether the client sends any number of messages instead of one.
    pub streams_requests: bool,
    /// Whether the server does.
    pub streams_responses: bool,
}

/// Identifies a call within its connection. Later calls have higher numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CallId(pub u32);
