//! The mesh port of each node. Unlike its other ports it is optional: a node starts without it if it is
//! taken, and gives it up to a cluster that needs it for Redis or HTTP.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gateway::Forward;

use crate::cluster::api::Nodes;
use crate::cluster::state::{Description, MESH_OFFSET};
use crate::cluster::{machine, ports, status};

/// A machine that was just stopped releases it together with its other ports, which were checked before.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

/// A file that exists while a node does without the port.
fn marker(node: u16) -> PathBuf {
    machine::node_folder(node).join("no-mesh-port")
}

/// The port that a node has, unless it is taken.
pub(in crate::cluster) fn wanted(base: u16, node: u16) -> u16 {
    base + MESH_OFFSET + node
}

/// The mesh port of a node of the cluster in the working directory, if it has one.
pub(in crate::cluster) fn forward(description: &Description, node: u16) -> Option<Forward> {
    let host_port = description.mesh_port(node);
    (!marker(node).exists()).then_some(Forward { host_port, node_port: mesh::MESH_PORT })
}

impl Nodes {
    /// The mesh port of the node that has served the latest request, or else that of another one that runs.
    pub fn mesh_port(&self, description: &Description) -> Option<u16> {
        let asked =
            description.node_numbers().find(|it| description.http_port(*it) == self.latest());
        let others = std::iter::once_with(|| status::of(description)).flatten();
        let others = others.filter(|it| it.raft.is_some()).map(|it| it.node);
        Some(asked.into_iter().chain(others).find_map(|node| forward(description, node))?.host_port)
    }
}

/// Whether no program listens on the mesh port of a node.
pub(in crate::cluster) fn is_free(base: u16, node: u16) -> bool {
    ports::is_free(wanted(base, node), RELEASE_TIMEOUT)
}

/// Decides whether a node that is about to start gets its port.
///
/// # Errors
/// If the decision cannot be saved.
pub(in crate::cluster) fn claim(description: &Description, node: u16) -> anyhow::Result<()> {
    let port = description.mesh_port(node);
    let clusters = ports::clusters()?;
    let reason = match clusters.iter().find(|(_, other)| other.requires_port(port)) {
        Some((folder, _)) => format!("belongs to cluster '{}'", folder.name()),
        None if !is_free(description.port_base, node) => "is in use".into(),
        None if marker(node).exists() => return Ok(fs::remove_file(marker(node))?),
        None => return Ok(()),
    };
    eprintln!("warning: port {port} {reason}, so node {node} starts without its mesh port");
    Ok(fs::write(marker(node), "")?)
}

/// Takes a port from the node that has it as its mesh port, if there is one. Its supervisor closes it.
///
/// # Errors
/// If the clusters cannot be listed.
pub(in crate::cluster) fn evict(port: u16) -> anyhow::Result<()> {
    for (folder, other) in ports::clusters()? {
        // QEMU keeps the ports that it forwards.
        let Some(node) = node_at(&other, port).filter(|_| other.has_gateway()) else { continue };
        if mark(folder.path(), node) {
            let name = folder.name();
            eprintln!("warning: node {node} of cluster '{name}' gives up its mesh port {port}");
        }
    }
    Ok(())
}

/// The node that wants this mesh port.
pub(super) fn node_at(description: &Description, port: u16) -> Option<u16> {
    description.node_numbers().find(|node| description.mesh_port(*node) == port)
}

/// Returns whether the node had its port until now.
fn mark(folder: &Path, node: u16) -> bool {
    fs::File::create_new(folder.join(marker(node))).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::members::NUMBER_MAX;
    use crate::cluster::up::check_port_base;

    #[test]
    fn every_port_base_has_room_for_mesh_ports() {
        assert_eq!(wanted(7_100, 3), 9_103);
        let highest = (0..=u16::MAX).rfind(|base| check_port_base(*base).is_ok()).unwrap();
        assert!(highest.checked_add(MESH_OFFSET + NUMBER_MAX).is_some());
    }

    #[test]
    fn a_port_that_is_in_use_is_noticed() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port() - MESH_OFFSET - 1, 1));
    }
}
