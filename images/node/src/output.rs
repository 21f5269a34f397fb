//! The outputs of a node.

use alloc::boxed::Box;
use alloc::vec::Vec;

use block::BlockRequest;
use kv::Reply;
use pool::Frame;
use service::{Job, Nic, Stop};

/// ID of a request made with [`crate::Node::execute`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// An action for the caller. It can be carried out immediately, in any order.
#[derive(Debug)]
pub enum Output {
    /// Send a frame.
    Transmit(Nic, Frame),
    /// Submit a request to the disk.
    Disk(BlockRequest),
    /// Run a job on the processor with this number, and return it with [`crate::Node::handle_job`]. That
    /// processor is not the first, and has no other job.
    Job(usize, Box<dyn Job>),
    /// Deliver a parcel to the shard on the processor with this number, after the earlier ones.
    Parcel(usize, shard::Parcel),
    /// Write to the console.
    Console(Vec<u8>),
    /// The reply to a request made with [`crate::Node::execute`].
    Answer(RequestId, Reply),
    /// Stop. This is the last output.
    Stop(Stop),
}
