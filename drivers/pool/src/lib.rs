//! Packet and disk buffers that devices access directly: allocated once, passed on by ownership, and never
//! copied.
//!
//! A [`Pool`] consists of equal, page-aligned buffers in memory with a known device address. Allocating a
//! buffer returns a [`PacketBuffer`]: its owner has exclusive access to the bytes, and dropping it returns
//! the buffer to the pool. A [`Frame`] is a buffer that contains a packet, with headroom for headers (in
//! particular the virtio header), so that a header never needs a second descriptor or a copy. A received
//! packet that spans several buffers is a [`FrameChain`].
//!
//! The size of the buffers depends on the pool: most packets fit in a page, and a small pool with buffers of
//! [`LARGE_BUFFER_BYTES`] is used for packets that the NIC segments.
//!
//! Both packets and disk blocks use these buffers. Each kind has a pool of its own, so that a flood of one
//! cannot starve the other.
//!
//! An empty pool is not an error: [`Pool::allocate`] returns `None`, and counts it.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod buffer;
mod chain;
mod frame;
mod loans;
mod pool;
mod region;
mod returns;

pub use buffer::PacketBuffer;
pub use chain::{CHAIN_FRAMES_MAX, FrameChain};
pub use frame::Frame;
pub use pool::{Burst, Pool, PoolStatistics};
pub use region::Region;
pub use returns::Returns;

/// Alignment of buffers: they start at a page boundary, and consist of whole pages.
pub const PAGE_BYTES: usize = 4096;

/// Default headroom of a [`Frame`]: space for the device's header and one more layer.
pub const HEADROOM_BYTES: usize = 128;

/// Size of a buffer for an IP packet of maximum size, 64 KiB, after the headroom.
pub const LARGE_BUFFER_BYTES: usize = 17 * PAGE_BYTES;

/// Maximum number of buffers that are allocated or returned under one lock.
pub const BURST: usize = 32;

// An Ethernet header with a tag, an IPv6 header, and the longest payload.
const _: () = assert!(HEADROOM_BYTES + 18 + 40 + 65_535 <= LARGE_BUFFER_BYTES);
// A packet of that size fits in a chain of pages with headroom.
const _: () = assert!(18 + 40 + 65_535 <= CHAIN_FRAMES_MAX * (PAGE_BYTES - HEADROOM_BYTES));
