//! smoltcp with the loss recovery of the crate `recovery`. `build.rs` provides the source.
#![no_std]
#![forbid(unsafe_code)]
#![allow(warnings, reason = "the code is not ours")]

extern crate alloc;

/// The sizes of its tables.
pub mod config {
    pub const ASSEMBLER_MAX_SEGMENT_COUNT: usize = 4;
    pub const IFACE_MAX_ADDR_COUNT: usize = 2;
    pub const IFACE_MAX_PREFIX_COUNT: usize = 1;
    pub const IFACE_MAX_ROUTE_COUNT: usize = 2;
    pub const IFACE_MAX_SIXLOWPAN_ADDRESS_CONTEXT_COUNT: usize = 4;
    pub const IFACE_NEIGHBOR_CACHE_COUNT: usize =
        if cfg!(feature = "iface-neighbor-cache-count-128") { 128 } else { 8 };
    pub const IPV6_HBH_MAX_OPTIONS: usize = 4;
    pub const FRAGMENTATION_BUFFER_SIZE: usize = 1500;
    pub const REASSEMBLY_BUFFER_COUNT: usize = 1;
    pub const REASSEMBLY_BUFFER_SIZE: usize = 1500;
}

include!(concat!(env!("OUT_DIR"), "/src/lib.rs"));
