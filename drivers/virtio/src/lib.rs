//! Drivers for virtio NICs and disks, with their own virtqueues (Virtio 1.3).
//!
//! The modules, from hardware to packets:
//!
//! 1. [`transport`] finds devices and accesses their registers. The trait, the types and the MMIO transport
//!    come from the `virtio-drivers` crate. The PCI transport is our own, because the one in the crate does
//!    not support MSI-X, accesses three registers per notification, and has unbounded waits.
//! 2. [`queue`] contains the virtqueues, split and packed: buffers are added with a token that owns them, and
//!    the tokens are returned on completion.
//! 3. [`net`] and [`blk`] are the drivers, for bursts of frames and for disk requests; [`rng`] reads a seed.
//!
//! The device is not trusted. Everything that it writes to a ring is checked against the driver's own records
//! before use. A device that violates the protocol is reset, reported as a [`Fault`], and never used again.
//! (A NIC that requests a reset is restarted instead.) The content of buffers cannot be protected, because a
//! device can access all memory.
//!
//! Buffers are never lost or duplicated: they return to their pool when the device has confirmed its reset.
//! If it never does they are leaked, because the device may still write to them.
#![cfg_attr(not(test), no_std)]

extern crate alloc;
#[cfg(feature = "fake")]
extern crate std;

pub mod blk;
mod device;
#[cfg(feature = "fake")]
pub mod fake;
mod memory;
pub mod net;
pub mod queue;
pub mod rng;
pub mod transport;

pub use blk::VirtioBlk;
pub use device::{Fault, InitError};
pub use net::{MultiQueueNet, VirtioNet};

// Rings and headers are little-endian, and are accessed in native byte order.
const _: () = assert!(cfg!(target_endian = "little"));
