//! `allow` and `deny`: the loopback ports of the host to which nodes may connect.

use std::io::{Write, stdout};

use super::state::{Description, Folder};
use super::{change, network, supervisor};
use crate::script;

/// Prints the allowed ports.
///
/// # Errors
/// If they cannot be printed.
pub fn list(description: &Description, is_json: bool) -> anyhow::Result<()> {
    let ports = &description.allowed_ports;
    match is_json {
        true => writeln!(stdout(), "{}", serde_json::to_string(ports)?)?,
        false => ports.iter().try_for_each(|port| writeln!(stdout(), "{port}"))?,
    }
    Ok(())
}

/// Opens a port to the nodes.
///
/// # Errors
/// If the cluster has no gateway, or cannot be changed.
pub fn allow(folder: Folder, port: u16) -> anyhow::Result<()> {
    let (folder, mut description) = change(folder)?;
    ensure_gateway(&description, "nodes reach the host")?;
    description.allowed_ports.insert(port);
    apply(&folder, &description)?;
    writeln!(
        stdout(),
        "nodes reach 127.0.0.1:{port} of the host at {}:{port}",
        network::GATEWAY.ip
    )?;
    Ok(())
}

/// Closes a port, and resets the connections to it.
///
/// # Errors
/// If the cluster cannot be changed.
pub fn deny(folder: Folder, port: u16) -> anyhow::Result<()> {
    let (folder, mut description) = change(folder)?;
    description.allowed_ports.remove(&port);
    apply(&folder, &description)?;
    writeln!(stdout(), "nodes cannot reach port {port} of the host")?;
    Ok(())
}

/// Checks that the cluster has a gateway, which `what` needs.
pub(super) fn ensure_gateway(description: &Description, what: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        description.has_gateway(),
        "{what} only through the gateway; run '{}' and then '{}'{}",
        script::on_this_cluster("down"),
        script::on_this_cluster("up --clients gateway"),
        if description.ovs_db.is_some() { " as root" } else { "" }
    );
    Ok(())
}

/// Saves a description, and lets a running gateway follow it.
pub(super) fn apply(folder: &Folder, description: &Description) -> anyhow::Result<()> {
    folder.save(description)?;
    if supervisor::is_running() { supervisor::reload(None) } else { Ok(()) }
}
