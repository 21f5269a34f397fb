//! The ports of the host for etcd clients.
//!
//! Clients replace their endpoints by those in the member list, so a node cannot just do without a port that
//! is taken, perhaps by an etcd. Instead, the first node that starts chooses ports that are free for all, and
//! the others follow. The cluster's folder must be the working directory.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gateway::Forward;
use node::ETCD_PORT;

use super::process::{self, Role, Running};
use super::state::Description;
use super::{machine, mesh, ports, remote, supervisor};
use crate::{image, script};

/// The setting that names them. An image without it does not serve etcd clients.
pub const SETTING: &str = "coterie.etcd_urls";
/// The distance from a node's Redis port, where etcd's own port is not used.
const OFFSET: u16 = 4_000;
/// The last resort, above the ports of all usual clusters.
const SPARE: std::ops::Range<u16> = 16_000..17_000;
/// A machine that was just stopped releases it together with its other ports, which were checked before.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

fn record(node: u16) -> PathBuf {
    machine::node_folder(node).join("etcd-port")
}

/// The port that a node of the cluster in this folder got at its latest start, if any.
pub fn recorded(folder: &Path, node: u16) -> Option<u16> {
    let port = fs::read_to_string(folder.join(record(node))).ok()?.parse().ok();
    port.filter(|port| *port > node)
}

/// Node N of a cluster with this port base has this port + N, unless one is taken or `--etcd-port` is given.
pub fn default_base(port_base: u16) -> u16 {
    if port_base == ports::FIRST { ETCD_PORT - 1 } else { port_base + OFFSET }
}

pub(super) fn forward(node: u16) -> Option<Forward> {
    recorded(Path::new("."), node).map(|host_port| Forward { host_port, node_port: ETCD_PORT })
}

/// Where a node serves etcd clients, also in a remote cluster, if that is known.
pub fn address(node: u16) -> Option<SocketAddr> {
    match remote::current() {
        Some(remote) => remote.port(node, ETCD_PORT),
        None => Some(([127, 0, 0, 1], forward(node)?.host_port).into()),
    }
}

/// The base of the nodes that are running.
fn current_base(description: &Description) -> Option<u16> {
    base_of(description, &process::running(Path::new(".")))
}

fn base_of(description: &Description, running: &Running) -> Option<u16> {
    let mut nodes = description.node_numbers().filter(|it| running.contains_key(&Role::Node(*it)));
    nodes.find_map(|node| Some(forward(node)?.host_port - node))
}

/// The kernel parameter, followed by a space, to go with a node's other `settings`.
pub(super) fn setting(description: &Description, node: u16, settings: &str) -> String {
    if settings.contains(SETTING) || !image::knows_setting(&description.image, SETTING) {
        return String::new();
    }
    let base = forward(node).map(|it| it.host_port - node).or_else(|| current_base(description));
    base.map(|base| format!("{SETTING}=http://127.0.0.1:{{{base}+id}} ")).unwrap_or_default()
}

/// Says why a port is not available.
fn obstacles() -> anyhow::Result<impl Fn(u16) -> Option<String>> {
    let clusters = ports::clusters()?;
    Ok(move |port| match clusters.iter().find(|(_, it)| mesh::port::is_wanted(it, port)) {
        Some((folder, _)) => Some(format!("port {port} belongs to cluster '{}'", folder.name())),
        None => (!ports::is_free(port, RELEASE_TIMEOUT)).then(|| format!("port {port} is in use")),
    })
}

/// A base for all nodes, and the reason if it is not the wanted one.
fn choose(
    description: &Description,
    obstacle: &dyn Fn(u16) -> Option<String>,
) -> (u16, Option<String>) {
    let Description { port_base, etcd_port, .. } = *description;
    let wanted = etcd_port.map_or(default_base(port_base), |port| port - 1);
    let check = |base: u16| description.node_numbers().find_map(|node| obstacle(base + node));
    let Some(reason) = check(wanted) else { return (wanted, None) };
    let mut others = [port_base + OFFSET].into_iter().chain(SPARE.step_by(ports::STEP.into()));
    others.find(|base| check(*base).is_none()).map_or((wanted, None), |base| (base, Some(reason)))
}

fn restart() -> String {
    let [down, up] = ["down", "up"].map(script::on_this_cluster);
    format!("run '{down}' and '{up}'")
}

/// Decides which port a node gets that is about to start.
///
/// # Errors
/// If the decision cannot be saved.
pub(super) fn claim(description: &Description, node: u16, running: &Running) -> anyhow::Result<()> {
    // It may not exist.
    let _ = fs::remove_file(record(node));
    if !image::knows_setting(&description.image, SETTING) {
        return Ok(());
    }
    let obstacle = obstacles()?;
    let current = base_of(description, running);
    let (base, reason) =
        current.map_or_else(|| choose(description, &obstacle), |base| (base, None));
    let port = base.saturating_add(node);
    if let Some(reason) = reason {
        eprintln!(
            "warning: {reason}, so etcd clients must use other ports, such as 127.0.0.1:{port}. To move \
             back, free the port and {}; to stay, add '--etcd-port {}' to the latter",
            restart(),
            base + 1
        );
    }
    if let Some(reason) = obstacle(port) {
        eprintln!(
            "warning: {reason}, so node {node} starts without its etcd port. The member list still \
             names it; to move all nodes to free ports, {}",
            restart()
        );
        return Ok(());
    }
    // One that forwards such a port already is recent enough.
    if description.has_gateway() && current.is_none() {
        supervisor::stop_if_outdated()?;
    }
    Ok(fs::write(record(node), port.to_string())?)
}

/// Checks the port that the running nodes would name for a new one.
///
/// # Errors
/// If it is taken.
pub(super) fn check_new(description: &Description, node: u16) -> anyhow::Result<()> {
    let port = current_base(description).map(|base| base.saturating_add(node));
    let Some(reason) = port.and_then(obstacles()?) else { return Ok(()) };
    let [down, up] = ["down", "up --etcd-port PORT"].map(script::on_this_cluster);
    anyhow::bail!(
        "{reason}, but node {node} needs it for etcd clients; free it, or move the cluster with \
         '{down}' and '{up}'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::members::NUMBER_MAX;
    use crate::cluster::up::{check_etcd_port, check_port_base};

    #[test]
    fn all_nodes_move_if_the_port_of_one_is_taken() {
        let first = |port_base, etcd_port, taken: &[u16]| {
            let nodes = [1, 3].into();
            let cluster = Description { nodes, port_base, etcd_port, ..Description::example("a") };
            let (base, reason) = choose(&cluster, &|it| taken.contains(&it).then(String::new));
            (base + 1, reason.is_some())
        };
        assert_eq!(first(7_100, None, &[2_380]), (2_379, false));
        assert_eq!(first(7_200, None, &[]), (11_201, false));
        assert_eq!(first(7_200, Some(2_379), &[]), (2_379, false));
        assert_eq!(first(7_100, None, &[2_381]), (11_101, true));
        assert_eq!(first(7_100, Some(5_000), &[5_000, 11_103, 16_001]), (16_101, true));
        assert_eq!(first(7_100, None, &Vec::from_iter(0..u16::MAX)), (2_379, false));
    }

    #[test]
    fn all_node_numbers_have_a_port() {
        let valid =
            [0, 1_023, 1_024, 65_000, 65_001, u16::MAX].map(|it| check_etcd_port(it).is_ok());
        assert_eq!(valid, [false, false, true, true, false, false]);
        let highest = (0..=u16::MAX).rfind(|base| check_port_base(*base).is_ok()).unwrap();
        assert!(default_base(highest).max(65_000).checked_add(NUMBER_MAX).is_some());
    }
}
