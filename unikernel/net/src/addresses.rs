//! Addresses of nodes. They are derived from the node ID, so no address resolution is needed.

use core::net::IpAddr;

use base::NodeId;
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
