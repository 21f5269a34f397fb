//! Keeps the connections that are made for containers away from the nodes of the cluster.

use alloc::format;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};

use net::addresses::{GATEWAY_IP, cluster_ip, is_on_cluster};
use service::{Nic, OutsideError};

use super::Clients;
use super::protocol::Kind;
use super::streams::nic_for;
use crate::settings::Settings;

/// What a node knows about the addresses around it, beyond its own.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    /// The addresses of the nodes on a routed network.
    pub(super) nodes: Vec<Ipv4Addr>,
    /// The router of the NIC for clients.
    router: Option<Ipv4Addr>,
}

impl Surroundings {
    pub(super) fn new(settings: &Settings) -> Surroundings {
        let router = settings.outside.and_then(|it| it.gateway).map(Into::into);
        Surroundings { nodes: Vec::new(), router }
    }
}

impl Clients {
    /// Sets all addresses that the nodes of a routed network are known or said to have.
    pub(crate) fn set_node_addresses(&mut self, addresses: Vec<Ipv4Addr>) {
        self.surroundings.nodes = addresses;
    }

    /// Checks that an address, to which the name `host` has led, is outside the cluster. Returns the NIC that
    /// leads there.
    pub(super) fn check_outside(&self, host: &str, to: SocketAddrV4) -> Result<Nic, OutsideError> {
        let nic = nic_for((*to.ip()).into(), self.is_routed);
        if self.is_node(host, to) || self.leads_to_node(nic, to) {
            return Err(OutsideError::Cluster);
        }
        // In a local cluster, the NIC for clients leads nowhere, and the gateway leads to other machines.
        Ok(if self.stack(nic).is_none() || self.is_local() { Nic::Cluster } else { nic })
    }

    /// Whether clients reach the nodes through the loopback interface of one host.
    fn is_local(&self) -> bool {
        self.gate.nodes().iter().any(|(_, url)| url.starts_with("http://127.0.0.1:"))
    }

    fn is_node(&self, host: &str, to: SocketAddrV4) -> bool {
        let ip = *to.ip();
        // A node that is about to join is no member yet.
        let is_node_port = Kind::PORTS.contains(&to.port()) || self.listener(to.port()).is_some();
        let is_member = self.gate.nodes().iter().any(|(node, _)| cluster_ip(*node) == ip);
        let is_on_own_network = !self.is_routed && is_on_cluster(ip.into()) && ip != GATEWAY_IP;
        is_on_own_network && (is_member || is_node_port)
            || self.stacks.iter().any(|(_, stack)| stack.address() == Some(ip))
            || self.surroundings.nodes.contains(&ip)
            || [host, &format!("{ip}")].iter().any(|it| self.gate.is_given_to_nodes(it))
    }

    /// Whether the address is a port of a local cluster's host that is forwarded to a node. The gateway
    /// refuses the forwarded ports that nodes do not know.
    fn leads_to_node(&self, nic: Nic, to: SocketAddrV4) -> bool {
        match nic {
            Nic::Cluster if *to.ip() == GATEWAY_IP && !self.is_routed => {
                let url = format!("http://127.0.0.1:{}", to.port());
                self.gate.nodes().iter().any(|(_, it)| *it == url)
            }
            // QEMU's own router stands for all ports of the host.
            _ => Some(*to.ip()) == self.surroundings.router && self.is_local(),
        }
    }
}
