//! Networking between nodes, and with clients.
//!
//! - [`links`]: reliable messages between nodes, directly on Ethernet frames.
//! - [`routes`]: carries their frames over an ordinary IP network.
//! - [`host`]: all other traffic of a NIC: ARP, DHCP, ping, and TCP connections of clients (smoltcp).
//! - [`device`]: smoltcp's device, with checksum and segmentation offloads.
//! - [`http`]: parsing of HTTP/1.1 requests, and encoding of responses.
//!
//! All of them work without a NIC or a clock: frames, bytes and the time are passed in, and frames and bytes
//! come out.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod addresses;
pub mod device;
pub mod host;
pub mod http;
pub mod links;
mod packet;
pub mod routes;
