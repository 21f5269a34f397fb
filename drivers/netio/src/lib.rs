//! Packet processing between a NIC and a TCP/IP stack, independent of any device.
//!
//! - [`FlowKey`] identifies the flow of a frame; [`Toeplitz`] hashes it as NICs do (RSS).
//! - [`Steering`] selects the core that handles a frame, and moves flows to the cores that consume them (RFS)
//!   without ever reordering one.
//! - [`FlowTable`] tracks traffic, rate and latency of each flow.
//! - [`Classes`] selects the next [`NetworkPacket`] to send: eight strict priorities, with optional shaping.
//! - [`OffloadEngine`] segments and merges TCP packets where the NIC does not.
//! - [`NetStatistics`] and [`NicOffloads`] describe a NIC, and [`ZeroCopyPath`] how its frames are
//!   transported.
//!
//! Time is always an argument: nanoseconds (`u64`) of one monotonic clock. Nothing allocates after its
//! construction, and all limits are in [`limits`].
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod classes;
mod flows;
mod key;
pub mod limits;
mod nic;
mod offload;
mod packet;
mod path;
mod steering;
#[cfg(test)]
mod testing;
mod toeplitz;

pub use classes::{
    Class, ClassConfig, ClassStatistics, Classes, RejectedPacket, RejectionCause, Shape,
};
pub use flows::{FlowMetadata, FlowStatistics, FlowTable};
pub use histogram::{Latencies, LatencyHistogram};
pub use key::FlowKey;
pub use nic::{Names, NetStatistics, NicOffloads, OffloadCounts};
pub use offload::{
    MergeStatistics, OffloadEngine, OffloadSet, OffloadStatus, OffloadUse, Outgoing,
    PartialChecksum, SegmentError, SegmentKind, Segmentation, TransmitOffload,
};
pub use packet::NetworkPacket;
pub use path::ZeroCopyPath;
pub use steering::{Core, Steering, SteeringStatistics};
pub use toeplitz::{KEY_BYTES, MICROSOFT_KEY, Toeplitz};
