//! Addresses of nodes. On the cluster's own network they are derived from the node ID, so no address
//! resolution is needed.

use core::fmt;
use core::net::IpAddr;

use base::NodeId;
pub use smoltcp::wire::EthernetAddress as Mac;
use smoltcp::wire::{EthernetAddress, Ipv4Address};

/// The MAC address of a node's NIC on the cluster network: 02:77:00:00 and the node ID.
pub fn cluster_mac(node: NodeId) -> EthernetAddress {
    let [high, low] = node.get().to_be_bytes();
    EthernetAddress([0x02, 0x77, 0x00, 0x00, high, low])
}

/// The MAC address of a node's NIC on the client network: 02:77:01:00 and the node ID.
pub fn outside_mac(node: NodeId) -> EthernetAddress {
    let [high, low] = node.get().to_be_bytes();
    EthernetAddress([0x02, 0x77, 0x01, 0x00, high, low])
}

/// The node with this MAC address.
pub fn node_of_mac(mac: [u8; 6]) -> Option<NodeId> {
    match mac {
        [0x02, 0x77, 0x00, 0x00, high, low] => NodeId::new(u16::from_be_bytes([high, low])),
        _ => None,
    }
}

/// The IPv4 address of a node on the cluster network: 10.77.0.I.
pub fn cluster_ip(node: NodeId) -> Ipv4Address {
    let [high, low] = node.get().to_be_bytes();
    Ipv4Address::new(10, 77, high, low)
}

/// The IPv4 address of the gateway, through which nodes reach the host. It is that of the unused node ID 0,
/// because nodes have all others. smoltcp treats the lowest address of a network like any other.
pub const GATEWAY_IP: Ipv4Address = Ipv4Address::new(10, 77, 0, 0);

/// The MAC address of the gateway.
pub const GATEWAY_MAC: EthernetAddress = EthernetAddress([0x02, 0x77, 0x00, 0x00, 0x00, 0x00]);

/// Whether an address is on the cluster network.
pub fn is_on_cluster(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if address.octets()[..3] == [10, 77, 0])
}

/// Prefix length of the cluster network.
pub const CLUSTER_PREFIX: u8 = 24;

/// Source and destination UDP port of frames between nodes.
pub const LINK_PORT: u16 = 7077;
/// The TCP port for Redis clients.
pub const RESP_PORT: u16 = 6379;
/// The TCP port for HTTP clients.
pub const HTTP_PORT: u16 = 80;
/// The TCP port for etcd clients.
pub const ETCD_PORT: u16 = 2379;

/// The place of a NIC in an IPv4 network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attachment {
    /// Its address.
    pub address: Ipv4Address,
    /// The prefix length of its subnet, up to 32.
    pub prefix: u8,
    /// The router to other networks. It is a neighbour, even if it is outside of the subnet.
    pub gateway: Option<Ipv4Address>,
}

impl Attachment {
    /// Parses `A.B.C.D/PREFIX[,GATEWAY]`.
    pub fn parse(text: &str) -> Option<Attachment> {
        let unicast = |text: &str| text.parse().ok().filter(|it| base::host::is_unicast(*it));
        let (network, gateway) = match text.split_once(',') {
            Some((network, gateway)) => (network, Some(unicast(gateway)?)),
            None => (text, None),
        };
        let (address, prefix) = network.split_once('/')?;
        let prefix = prefix.parse().ok().filter(|prefix| *prefix <= 32)?;
        Some(Attachment { address: unicast(address)?, prefix, gateway })
    }

    /// The neighbour that takes packets for this address. The subnet comes first, then the narrowest of
    /// `routes`, and then the gateway.
    pub fn next_hop(self, routes: &[Route], to: Ipv4Address) -> Option<Ipv4Address> {
        let is_in = |network: Ipv4Address, prefix: u8| {
            (to.to_bits() ^ network.to_bits()).leading_zeros() >= prefix.into()
        };
        if is_in(self.address, self.prefix) {
            return Some(to);
        }
        let routes = routes.iter().filter(|it| is_in(it.network, it.prefix));
        routes.max_by_key(|it| it.prefix).map(|it| it.router.unwrap_or(to)).or(self.gateway)
    }
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)?;
        self.gateway.map_or(Ok(()), |gateway| write!(f, ",{gateway}"))
    }
}

/// The way to a network other than the subnet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    /// The first address of the network.
    pub network: Ipv4Address,
    /// Its prefix length, up to 32.
    pub prefix: u8,
    /// The neighbour that takes its packets; `None` if its machines are neighbours themselves.
    pub router: Option<Ipv4Address>,
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{} ", self.network, self.prefix)?;
        match self.router {
            Some(router) => write!(f, "via {router}"),
            None => f.write_str("on the link"),
        }
    }
}
