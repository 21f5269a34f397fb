//! Tests of the block driver with a simulated disk and split rings.

/// Additional features of the device.
const RINGS: u64 = 0;

#[path = "blk/cases.rs"]
mod cases;
#[path = "blk/large_sectors.rs"]
mod large_sectors;
