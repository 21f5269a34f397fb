//! Creates and controls clusters of virtual machines.

pub mod accel;
pub mod allowed;
pub mod api;
pub mod append;
pub mod backup;
mod boot;
mod booted;
pub mod client;
pub mod config;
mod confinement;
pub mod console;
pub mod containers;
mod copies;
pub mod disks;
pub mod down;
pub mod etcd_ports;
pub mod handover;
pub mod hosts;
pub mod keys;
pub mod launch;
pub mod link_keys;
pub mod machine;
pub mod master_key;
pub mod members;
pub mod membership;
pub mod mesh;
pub mod moved;
pub mod network;
pub mod nodes;
pub mod overview;
pub mod paused;
pub mod ports;
pub mod process;
pub mod qmp;
pub mod remote;
pub mod removal;
mod replicas;
mod resolver;
pub mod serial_log;
mod socket;
mod starts;
pub mod state;
pub mod state_dir;
pub mod status;
mod strays;
pub mod supervisor;
pub mod token;
pub mod tracing;
pub mod trust;
pub mod up;
pub mod upgrade;

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::{image, script};
use process::Role;
use state::{Description, Folder};

/// Checks for QEMU, and builds or unpacks the image that `up` boots, unless the user provides one.
fn build_image(options: &up::Options) -> anyhow::Result<()> {
    accel::require_qemu()?;
    if options.image.is_none() {
        image::prepare(options.is_adversary)?;
    }
    Ok(())
}

/// Loads the cluster's description and changes to its folder.
///
/// # Errors
/// If the cluster does not exist.
pub fn enter(folder: &Folder) -> anyhow::Result<Description> {
    if let Some(description) = remote::current().and_then(remote::Remote::description) {
        return folder.enter().map(|()| description.clone());
    }
    let description = folder.load()?.with_context(|| {
        let up = script::on_cluster(folder.name(), "up");
        format!("cluster '{}' does not exist; create it with '{up}'", folder.name())
    })?;
    folder.enter()?;
    confinement::protect(&description);
    serial_log::limit_all(description.node_numbers());
    Ok(description)
}

/// The same, with a lock that keeps others from changing the cluster.
pub fn change(mut folder: Folder) -> anyhow::Result<(Folder, Description)> {
    let description = enter(&folder)?;
    folder.lock()?;
    Ok((folder, description))
}

/// Whether the machine of a node runs, or answers if it is remote. The cluster's folder must be the working
/// directory.
pub fn is_running(node: u16) -> bool {
    match remote::current() {
        Some(remote) => remote.answers(node),
        None => process::running(Path::new(".")).contains_key(&Role::Node(node)),
    }
}

/// Makes a path from the command line absolute.
pub fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    std::path::absolute(path).with_context(|| format!("{}", path.display()))
}
