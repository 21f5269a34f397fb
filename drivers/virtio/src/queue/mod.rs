//! Virtqueues, split and packed (Virtio 1.3, sections 2.7 and 2.8).
//!
//! The two formats differ in their memory layout, not in their function; [`Queue`] supports both. Packed
//! rings are used if they are enabled in the hypervisor (QEMU: `-global virtio-net-pci.packed=on`, and the
//! same for `virtio-blk-pci`).
//!
//! A buffer is added as a chain of [`Segment`]s together with a *token*, the value that owns the memory. The
//! token is stored in a table next to the ring until the device has used the chain, and is returned in a
//! [`Completion`]. Completions may arrive in any order.
//!
//! Three things make the queue fast. New chains are only published once per burst, by [`Queue::publish`],
//! which returns whether the device needs a notification. Completions are polled in memory instead of using
//! interrupts: [`Queue::arm`] enables an interrupt only when the driver is about to sleep. And the device's
//! index is only read again after all published completions were processed (split), or when there is none
//! (packed).
//!
//! Two things make it safe. All data needed to find or free a chain is stored where the device cannot write.
//! And every number from the device is checked: a violation results in a [`QueueError`].

#[cfg(test)]
mod bursts;
mod either;
mod event;
mod layout;
mod packed;
mod packed_ring;
#[cfg(test)]
mod races;
mod ring;
mod slots;
mod split;
#[cfg(test)]
mod tests;

pub use either::{Queue, RingFormat};
pub use event::notification_wanted;
pub use layout::{RingLayout, SIZE_MAX};

/// The addresses of a ring, to be passed to the device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RingAddresses {
    /// The descriptors.
    pub descriptors: u64,
    /// The driver area: the available ring, or the driver's event suppression structure.
    pub driver: u64,
    /// The device area: the used ring, or the device's event suppression structure.
    pub device: u64,
}

/// How the device uses a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The device only reads it.
    DeviceReads,
    /// The device only writes it.
    DeviceWrites,
}

/// A memory range for the device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Segment {
    /// The device address of its first byte.
    pub address: u64,
    /// Its size in bytes.
    pub length: u32,
    /// How the device uses it.
    pub direction: Direction,
}

impl Segment {
    /// Number of bytes that the device may write.
    #[inline]
    fn writable_bytes(&self) -> u32 {
        match self.direction {
            Direction::DeviceReads => 0,
            Direction::DeviceWrites => self.length,
        }
    }
}

/// How notifications are suppressed, in both directions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suppression {
    /// With an index: a notification is sent when it is passed (`VIRTIO_F_EVENT_IDX`).
    EventIndex,
    /// With a flag that disables notifications.
    Flags,
}

/// A chain that the device has used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Completion<T> {
    /// The owner of the memory.
    pub token: T,
    /// Number of bytes written according to the device; 0 for a chain without writable segments. It may be
    /// more than they hold: Cloud Hypervisor counts the data of a disk write, for example.
    pub written: u32,
}

/// A protocol violation by the device. Everything that it writes afterwards is ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QueueError {
    /// It reports more completions than there are pending chains.
    #[error("the device reported more completions than requests")]
    IndexJump,
    /// It completes a descriptor that does not exist.
    #[error("the device completed a descriptor that does not exist")]
    UnknownDescriptor,
    /// It completes a descriptor that is not the head of a pending chain: it was never made available, or is
    /// already completed.
    #[error("the device completed a descriptor that it does not own")]
    NotOutstanding,
}
