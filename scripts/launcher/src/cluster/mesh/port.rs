//! The mesh and DNS ports of each node. Unlike its other ports they are optional: a node starts without one
//! that is taken, and gives it up to a cluster that needs it more.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use gateway::Forward;

use crate::cluster::api::Nodes;
use crate::cluster::state::Description;
use crate::cluster::{machine, ports, remote, status};

/// A machine that was just stopped releases it together with its other ports, which were checked before.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

/// A kind of optional port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) struct Optional {
    name: &'static str,
    /// The distance from a node's Redis port.
    pub(in crate::cluster) offset: u16,
    node_port: u16,
}

pub(in crate::cluster) const MESH: Optional =
    Optional { name: "mesh", offset: 2_000, node_port: mesh::MESH_PORT };
pub(in crate::cluster) const DNS: Optional =
    Optional { name: "DNS", offset: 3_000, node_port: dns::PORT };
pub(in crate::cluster) const ALL: [Optional; 2] = [MESH, DNS];

impl Optional {
    /// A file that exists while a node does without the port.
    fn marker(self, node: u16) -> PathBuf {
        machine::node_folder(node).join(format!("no-{}-port", self.name.to_lowercase()))
    }

    /// The port that a node has, unless it is taken.
    pub(in crate::cluster) fn wanted(self, base: u16, node: u16) -> u16 {
        base + self.offset + node
    }

    fn is_offered(self, description: &Description) -> bool {
        self != DNS || description.has_gateway()
    }

    /// The port of a node of the cluster in the working directory, if it has one.
    pub(in crate::cluster) fn forward(
        self,
        description: &Description,
        node: u16,
    ) -> Option<Forward> {
        let forward = Forward {
            host_port: self.wanted(description.port_base, node),
            node_port: self.node_port,
        };
        (self.is_offered(description) && !self.marker(node).exists()).then_some(forward)
    }

    /// The same as an address, also for a remote cluster.
    pub(in crate::cluster) fn address(
        self,
        description: &Description,
        node: u16,
    ) -> Option<SocketAddr> {
        match remote::current() {
            Some(remote) => remote.port(node, self.node_port),
            None => Some(([127, 0, 0, 1], self.forward(description, node)?.host_port).into()),
        }
    }

    /// Whether no program listens on the port of a node.
    pub(in crate::cluster) fn is_free(self, base: u16, node: u16) -> bool {
        let port = self.wanted(base, node);
        ports::is_free(port, RELEASE_TIMEOUT)
            && (self != DNS || UdpSocket::bind(("127.0.0.1", port)).is_ok())
    }

    /// The node that wants this port.
    pub(super) fn node_at(self, description: &Description, port: u16) -> Option<u16> {
        description.node_numbers().find(|node| self.wanted(description.port_base, *node) == port)
    }

    /// Whether a cluster has a better right to this port.
    fn yields_to(self, other: &Description, port: u16) -> bool {
        let has_other_use =
            MESH.node_at(other, port).is_some() || other.exposed.contains_key(&port);
        other.requires_port(port) || self == DNS && has_other_use
    }

    fn claim(self, description: &Description, node: u16) -> anyhow::Result<()> {
        let (port, marker) = (self.wanted(description.port_base, node), self.marker(node));
        let clusters = ports::clusters()?;
        let reason = match clusters.iter().find(|(_, other)| self.yields_to(other, port)) {
            Some((folder, _)) => format!("belongs to cluster '{}'", folder.name()),
            None if !self.is_free(description.port_base, node) => "is in use".into(),
            None if marker.exists() => return Ok(fs::remove_file(marker)?),
            None => return Ok(()),
        };
        eprintln!(
            "warning: port {port} {reason}, so node {node} starts without its {} port",
            self.name
        );
        Ok(fs::write(marker, "")?)
    }
}

impl Nodes {
    /// The mesh port of the node that has served the latest request, or else that of another one that runs.
    pub fn mesh_port(&self, description: &Description) -> Option<SocketAddr> {
        let asked = description.node_numbers().find(|it| description.http(*it) == self.latest());
        let others = std::iter::once_with(|| status::of(description)).flatten();
        let others = others.filter(|it| it.raft.is_some()).map(|it| it.node);
        asked.into_iter().chain(others).find_map(|node| MESH.address(description, node))
    }
}

/// Whether a cluster uses this port when it runs, other than for etcd clients.
pub(in crate::cluster) fn is_wanted(description: &Description, port: u16) -> bool {
    DNS.yields_to(description, port) || DNS.node_at(description, port).is_some()
}

/// Decides which of its ports a node gets that is about to start.
///
/// # Errors
/// If the decision cannot be saved.
pub(in crate::cluster) fn claim(description: &Description, node: u16) -> anyhow::Result<()> {
    ALL.iter()
        .filter(|it| it.is_offered(description))
        .try_for_each(|it| it.claim(description, node))
}

/// Takes a port from the node for which it is optional, if there is one. Its supervisor closes it.
///
/// # Errors
/// If the clusters cannot be listed.
pub(in crate::cluster) fn evict(port: u16) -> anyhow::Result<()> {
    // QEMU keeps the ports that it forwards.
    for (folder, other) in ports::clusters()?.iter().filter(|(_, other)| other.has_gateway()) {
        for kind in ALL {
            if let Some(node) = kind.node_at(other, port)
                && fs::File::create_new(folder.path().join(kind.marker(node))).is_ok()
            {
                let (name, kind) = (folder.name(), kind.name);
                eprintln!(
                    "warning: node {node} of cluster '{name}' gives up its {kind} port {port}"
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::members::NUMBER_MAX;
    use crate::cluster::up::check_port_base;

    #[test]
    fn every_port_base_has_room_for_optional_ports() {
        assert_eq!(ALL.map(|it| it.wanted(7_100, 3)), [9_103, 10_103]);
        let highest = (0..=u16::MAX).rfind(|base| check_port_base(*base).is_ok()).unwrap();
        assert!(ALL.iter().all(|it| highest.checked_add(it.offset + NUMBER_MAX).is_some()));
    }

    #[test]
    fn a_port_that_is_in_use_is_noticed() {
        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        for (kind, address) in
            [(MESH, tcp.local_addr()), (DNS, tcp.local_addr()), (DNS, udp.local_addr())]
        {
            assert!(!kind.is_free(address.unwrap().port() - kind.offset - 1, 1));
        }
    }

    #[test]
    fn a_dns_port_yields_to_all_other_ports_of_a_cluster() {
        let yields = [7_101, 8_101, 9_101, 10_101]
            .map(|port| DNS.yields_to(&Description::example("a"), port));
        assert_eq!(yields, [true, true, true, false]);
    }
}
