//! The header of every frame between two nodes, called the envelope.
//!
//! As in smoltcp, a frame has two representations: [`Packet`] gives access to the fields in a buffer, and
//! [`Repr`] is the decoded header. [`Packet::new_checked`] only accepts complete frames of this version with
//! a valid checksum; after that no accessor panics. [`Packet::admit`] checks whether a frame is addressed to
//! this node. Every reason for a rejection is distinguished, so that operators can tell noise from a replay
//! or another cluster.
//!
//! ```text
//!  0  version      1  kind      2  service     3  flags (1 first, 2 last fragment)
//!  4  source (u16)              6  destination (u16)
//!  8  cluster (u64)
//! 16  epoch of the source (u32)               20  stream of the source (u32)
//! 24  epoch of the destination, 0 if unknown  28  lane (u8), zero (u8), length of the content (u16)
//! 32  sequence (u32)                          36  acknowledged stream (u32)
//! 40  next expected sequence (u32)            44  bitmap of the 32 frames after it (u32)
//! 48  length of the message (u32)             52  offset of the content in it (u32)
//! 56  trace id (u128)                         72  span id (u64)
//! 80  trace flags (u8), zero (3)              84  nonce of the source (u32)
//! 88  nonce of the destination, 0 if unknown  92  CRC-32C of everything else, content included (u32)
//! ```
//!
//! The epoch is the number of starts of a node; the nonce is drawn at each start. Only the nonce
//! distinguishes two machines with the same node ID that have started equally often.
//!
//! All numbers are little-endian.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

mod packet;
mod repr;
pub mod sealed;

pub use packet::{FrameError, HEADER_BYTES, Packet, source};
pub use repr::{Kind, Lane, Repr, ServiceId, TraceContext};

/// The protocol version of envelopes. Frames of encrypted links have [`sealed::VERSION`].
pub const VERSION: u8 = 2;
