//! Tests of the network driver with a simulated NIC and split rings.

/// Additional features of the device.
const RINGS: u64 = 0;

#[path = "net/cases.rs"]
mod cases;
#[path = "net/link.rs"]
mod link;
#[path = "net/sizes.rs"]
mod sizes;
