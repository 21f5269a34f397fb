//! Feature negotiation and configuration of disks (Virtio 1.3, sections 5.2.3 and 5.2.4).

use block::SECTOR_BYTES;

use super::Unit;
use crate::device::{Device, InitError};
use crate::transport::Transport;

const FEATURE_SIZE_MAX: u64 = 1 << 1;
const FEATURE_READ_ONLY: u64 = 1 << 5;
const FEATURE_BLOCK_SIZE: u64 = 1 << 6;
const FEATURE_FLUSH: u64 = 1 << 9;
/// Features of disks that the driver accepts, in addition to the common ones.
pub(super) const FEATURES: u64 =
    FEATURE_SIZE_MAX | FEATURE_READ_ONLY | FEATURE_BLOCK_SIZE | FEATURE_FLUSH;

const OFFSET_CAPACITY: usize = 0;
const OFFSET_SIZE_MAX: usize = 8;
const OFFSET_BLOCK_SIZE: usize = 20;

/// What to do with a disk that does not support flush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WithoutFlush {
    /// Reject it: no write would certainly be durable.
    Refuse,
    /// Use it. A flush succeeds immediately, as the standard lets a driver assume (section 5.2.6.1).
    Accept,
}

/// Configuration of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlkConfig {
    /// Maximum number of descriptors in the ring, three for each request; the disk may support fewer.
    pub queue_size_max: u16,
    /// What to do with a disk that does not support flush.
    pub without_flush: WithoutFlush,
    /// While only writes are pending, up to this many of them share an interrupt.
    pub coalesced_writes: u16,
}

impl Default for BlkConfig {
    /// 42 concurrent requests, with flush.
    fn default() -> BlkConfig {
        BlkConfig { queue_size_max: 128, without_flush: WithoutFlush::Refuse, coalesced_writes: 1 }
    }
}

/// Maximum data size of a request.
pub(super) fn request_bytes_max<T: Transport>(device: &Device<T>) -> Result<usize, InitError> {
    if !device.has(FEATURE_SIZE_MAX) {
        return Ok(usize::MAX);
    }
    device.configuration::<u32>(OFFSET_SIZE_MAX).map(|bytes| bytes as usize)
}

/// The disk.
pub(super) fn unit<T: Transport>(device: &Device<T>) -> Result<Unit, InitError> {
    let block_bytes = match device.has(FEATURE_BLOCK_SIZE) {
        true => device.configuration(OFFSET_BLOCK_SIZE)?,
        false => SECTOR_BYTES as u32,
    };
    Ok(Unit {
        sectors: device.configuration_u64(OFFSET_CAPACITY)?,
        block_bytes,
        is_read_only: device.has(FEATURE_READ_ONLY),
        has_flush: device.has(FEATURE_FLUSH),
        address: None,
    })
}
