//! What processors send each other.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use base::Duration;
use net::host::{Addressing, Counters};
use netio::NetStatistics;
use pool::Frame;
use security::Issuer;
use service::{Letter, Permit, Window};
use telemetry::Sampling;
use traffic::Flow;

use crate::Layout;

/// The most parcels that are ever on their way from one processor to another.
pub const PARCELS_MAX: usize = RECEIVED_MAX + TRANSMITTED_MAX + NOTICES_MAX + Window::LETTERS;
const RECEIVED_MAX: usize = 88;
pub(crate) const TRANSMITTED_MAX: usize = 32;
/// For orders in one direction, and for reports in the other.
pub(crate) const NOTICES_MAX: usize = 2;

/// The window for the received frames that one processor passes to another. All of them together leave the
/// processor buffers to receive, even if the others stand still.
pub(crate) fn window_for_frames(layout: &Layout, from: usize) -> Window {
    let lent_max = if from == 0 { Layout::BUFFERS } else { Layout::BUFFERS / 4 };
    Window::new((lent_max / layout.workers).min(RECEIVED_MAX))
}

/// A message from one processor to another.
#[derive(Debug)]
pub struct Parcel(pub(crate) Content);

#[derive(Debug)]
pub(crate) enum Content {
    /// A frame that the NIC has given to another processor than its owner.
    Received(Frame, #[expect(dead_code, reason = "it is only held")] Permit),
    /// A frame that the first processor has to send.
    Transmitted(Frame, Permit),
    Orders(Box<Orders>),
    Report(Box<Report>),
    Letter(Letter),
}

impl Parcel {
    /// The frame in it, which must be [lent](Frame::lend) before it really changes processors.
    pub fn frame(&self) -> Option<&Frame> {
        let (Content::Received(frame, _) | Content::Transmitted(frame, _)) = &self.0 else {
            return None;
        };
        Some(frame)
    }
}

/// What shards have to know about their node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// The address of the NIC.
    pub addressing: Addressing,
    /// The ports of the service.
    pub ports: Vec<u16>,
    /// The host names for which visitors get no certificate, because they belong to management.
    pub reserved_hosts: Vec<String>,
    /// The date of the node's [`Instant::ORIGIN`](base::Instant::ORIGIN), in minutes since 1970.
    pub origin_unix_minutes: u64,
    /// Which requests are traced.
    pub sampling: Sampling,
    /// Whether frames have to leave through the first processor, because their class has a rate limit.
    pub is_shaped: bool,
}

/// From the first processor to a shard.
#[derive(Debug)]
pub(crate) struct Orders {
    pub(crate) setup: Option<Setup>,
    pub(crate) issuer: Option<Issuer>,
    /// Copies of the frames that [concern all stacks](net::host::concerns_all_stacks).
    pub(crate) frames: Vec<Vec<u8>>,
    pub(crate) _permit: Permit,
}

/// From a shard to the first processor, while the shard has traffic.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) figures: Figures,
    pub(crate) flows: Vec<Flow>,
    /// The lines for the log about handshakes that have failed.
    pub(crate) failures: Vec<String>,
    pub(crate) _permit: Permit,
}

/// What a processor has done with the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    /// The time in which its shard has worked.
    pub busy: Duration,
    /// The counters of its own queue pair, if it has one.
    pub queue: Option<NetStatistics>,
    /// The frames that the NIC has given to it, and that it has passed to their owners.
    pub passed: u64,
    /// Further such frames that it has dropped, because their owners had too many.
    pub dropped: u64,
    /// The counters of its stack.
    pub stack: Counters,
    /// Its current clients.
    pub clients: usize,
    /// Its current outgoing connections.
    pub outgoing: usize,
    /// The clients for which it had no room.
    pub rejected: u64,
    /// The connections that it has closed because TLS had no memory.
    pub evicted: u64,
    /// The handshakes of TLS that it has completed.
    pub handshakes: u64,
    /// Those that have failed.
    pub failed_handshakes: u64,
}
