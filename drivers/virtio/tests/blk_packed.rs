//! Tests of the block driver with a simulated disk and packed rings.

/// Additional features of the device.
const RINGS: u64 = virtio::fake::PACKED;

#[path = "blk/cases.rs"]
mod cases;
#[path = "blk/large_sectors.rs"]
mod large_sectors;
