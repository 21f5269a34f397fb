//! The assignment of traffic to classes, all of it in this table:
//!
//! | class | name | what |
//! |---|---|---|
//! | 0 | heartbeats | link messages without retransmission: Raft heartbeats and their replies |
//! | 1 | votes | the urgent lane of links: Raft votes, ledger votes and certificates, membership |
//! | 2 | acknowledgements | acknowledgements of links |
//! | 3 | neighbours | ARP and ICMP, without which no host is reachable or can be diagnosed |
//! | 4 | log | the bulk lane of links: log entries, snapshots, ledger batches |
//! | 5 | redis | replies to Redis clients |
//! | 6 | http | HTTP responses and metrics |
//! | 7 | other | the mesh, and everything else |
//!
//! All frames of a lane are in the same class: they are numbered, and reordered frames would be considered
//! lost.

use base::limits::{
    BULK_FRAMES_MAX, HTTP_FRAMES_MAX, NEIGHBOUR_FRAMES_MAX, OTHER_FRAMES_MAX, REDIS_FRAMES_MAX,
    SHAPE_BURST_MIN_BYTES, SHAPE_MAX_MBIT_PER_SECOND, URGENT_FRAMES_MAX,
};
use net::addresses::{ETCD_PORT, HTTP_PORT, RESP_PORT};
use net::links::Urgency;
use netio::limits::CLASSES;
use netio::{Class, ClassConfig, FlowKey, Shape};

/// The source of packets. Classes with the same origin share a queue limit; a full origin does not block
/// others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Links, except for bulk frames.
    Urgent,
    /// Bulk frames of links.
    Bulk,
    /// ARP and ICMP of the network stacks.
    Neighbours,
    /// Replies to Redis and etcd clients.
    Redis,
    /// Responses to HTTP clients.
    Http,
    /// All other frames of the network stacks.
    Other,
}

impl Origin {
    /// Maximum number of queued packets from this origin.
    pub(super) const fn frames_max(self) -> usize {
        match self {
            Origin::Urgent => URGENT_FRAMES_MAX,
            Origin::Bulk => BULK_FRAMES_MAX,
            Origin::Neighbours => NEIGHBOUR_FRAMES_MAX,
            Origin::Redis => REDIS_FRAMES_MAX,
            Origin::Http => HTTP_FRAMES_MAX,
            Origin::Other => OTHER_FRAMES_MAX,
        }
    }

    /// The origin of packets from this local port.
    pub fn of_service(port: u16) -> Origin {
        CLASS[class_of_service(port).number() as usize].origin
    }
}

const fn class(number: u8) -> Class {
    Class::new(number).expect("there are eight")
}

const HEARTBEATS: Class = Class::FIRST;
const VOTES: Class = class(1);
const ACKNOWLEDGEMENTS: Class = class(2);
const NEIGHBOURS: Class = class(3);
const LOG: Class = class(4);
const REDIS: Class = class(5);
const HTTP: Class = class(6);
pub(super) const OTHER: Class = Class::LAST;

/// Local ports of services, and the classes of their packets.
const SERVICES: [(u16, Class); 3] = [(RESP_PORT, REDIS), (HTTP_PORT, HTTP), (ETCD_PORT, REDIS)];

/// What a class is for.
#[derive(Clone, Copy)]
pub(super) struct ClassPlan {
    /// The name in reports.
    pub(super) name: &'static str,
    pub(super) origin: Origin,
}

/// All classes, in the order of their numbers.
pub(super) const CLASS: [ClassPlan; CLASSES] = [
    ClassPlan { name: "heartbeats", origin: Origin::Urgent },
    ClassPlan { name: "votes", origin: Origin::Urgent },
    ClassPlan { name: "acknowledgements", origin: Origin::Urgent },
    ClassPlan { name: "neighbours", origin: Origin::Neighbours },
    ClassPlan { name: "log", origin: Origin::Bulk },
    ClassPlan { name: "redis", origin: Origin::Redis },
    ClassPlan { name: "http", origin: Origin::Http },
    ClassPlan { name: "other", origin: Origin::Other },
];

/// Converts rates in Mbit/s to bytes per second.
pub(super) const BYTES_PER_MBIT: u64 = 125_000;

/// IP protocol numbers of ICMP and ICMPv6 (IANA).
const ICMP: [u8; 2] = [1, 58];

pub(super) fn class_of_link(urgency: Urgency) -> Class {
    match urgency {
        Urgency::Datagram => HEARTBEATS,
        Urgency::Urgent => VOTES,
        Urgency::Acknowledgement => ACKNOWLEDGEMENTS,
        Urgency::Bulk => LOG,
    }
}

/// The class of a frame from the network stack for clients; `flow` is `None` if it is not IP.
pub(super) fn class_of_client(flow: Option<&FlowKey>) -> Class {
    let Some(flow) = flow else { return NEIGHBOURS };
    if ICMP.contains(&flow.protocol) {
        return NEIGHBOURS;
    }
    flow.ports.map_or(OTHER, |(port, _)| class_of_service(port))
}

fn class_of_service(port: u16) -> Class {
    let service = SERVICES.iter().find(|(service, _)| *service == port);
    service.map_or(OTHER, |(_, class)| *class)
}

/// Each class may use the whole queue limit of its origin.
pub(super) fn configs() -> [ClassConfig; CLASSES] {
    CLASS.map(|class| ClassConfig { frames_max: class.origin.frames_max(), shape: None })
}

/// A rate limit of this many Mbit/s. The burst size is ten milliseconds at that rate, but at least a few
/// frames. Returns `None` if the rate is zero or too high.
pub(super) fn shape_of(mbit: u64) -> Option<Shape> {
    if mbit > SHAPE_MAX_MBIT_PER_SECOND {
        return None;
    }
    let bytes_per_second = mbit * BYTES_PER_MBIT;
    Shape::new(bytes_per_second, (bytes_per_second / 100).max(SHAPE_BURST_MIN_BYTES))
}
