//! A TCP proxy between the host's loopback interface and the Ethernet of a cluster.
//!
//! The gateway is a station on the cluster's network, with smoltcp as its TCP. It forwards ports of the host
//! to a [`Node`] or to any of them, and lets nodes connect to the allowed ports of the host. Half-close,
//! resets and back pressure pass through in both directions. So does DNS over UDP. A connection that a node
//! makes for a container may also lead to another machine, but never back to a node.
//!
//! [`Gateway::run`] is one thread around one `epoll`, and visits only connections that have something to do.
//! Other threads control it through a [`Handle`]. The network cannot tell a paused machine from a dead one,
//! so connections never time out: the owner of the machines reports when one starts or ends.
#![forbid(unsafe_code)]

mod connection;
mod dns;
mod event_loop;
mod exposed;
mod frames;
mod listeners;
mod pacer;
mod peer;
mod poller;
mod stack;
mod uplink;
mod way_out;

use std::net::Ipv4Addr;

pub use event_loop::{Gateway, Handle};
pub use pacer::WINDOW_FRAMES;
pub use uplink::Port;

/// A [`Forward`] to this port of a node also carries UDP. Nodes send their own queries to this port of the
/// gateway.
pub const DNS_PORT: u16 = 53;

/// The addresses of the gateway or of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Station {
    /// Its MAC address.
    pub mac: [u8; 6],
    /// Its IP address.
    pub ip: Ipv4Addr,
}

/// A port of the host that leads to a port of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Forward {
    /// The port on 127.0.0.1.
    pub host_port: u16,
    /// The port of the node.
    pub node_port: u16,
}

/// A node that the gateway serves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// Its number.
    pub id: u16,
    /// Its addresses.
    pub station: Station,
    /// The ports of the host that lead to it.
    pub forwards: Vec<Forward>,
}
