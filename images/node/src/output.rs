//! The outputs of a node.

use alloc::vec::Vec;

use block::BlockRequest;
use kv::Reply;
use pool::Frame;
use service::{Nic, Stop};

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
    /// Write to the console.
    Console(Vec<u8>),
    /// The reply to a request made with [`crate::Node::execute`].
    Answer(RequestId, Reply),
    /// Stop. This is the last output.
    Stop(Stop),
}
