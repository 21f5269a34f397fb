//! A client for ACME (RFC 8555), without I/O: orders the certificate of one host name.
//!
//! The challenge is `http-01`. Its answer is the token and the [`thumbprint`] of the account's key, so a
//! server can give it without knowing of the order.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod http;
mod order;
mod signing;
#[cfg(test)]
mod tests;

pub use http::{Reader, Request, Response, Url};
pub use order::{Failure, Order, Progress};
pub use signing::thumbprint;
