//! The network of a node on several processors.
//!
//! A [`Shard`] is a TCP stack with TLS and with the [shard of a service](service::Shard), on a worker. Each
//! TCP connection belongs to one processor for its life. Whichever processor gets a frame from the NIC works
//! out its owner, and passes it on if that is another one. [`Shards`] does this for the first processor,
//! which also tells the shards about the node's address, ports and certificates.
//!
//! Like a node, a shard does no I/O. Processors exchange [`Parcel`]s, which their caller delivers in order.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod first;
mod layout;
mod owners;
mod parcel;
mod plan;
mod sessions;
mod shard;
mod sockets;

pub use first::{Delivery, Sharding, Shards};
pub use layout::Layout;
pub use parcel::{Figures, PARCELS_MAX, Parcel, Setup};
pub use plan::{Context, Plan};
pub use shard::{Output, Shard};
