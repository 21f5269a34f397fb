//! The last step of an upgrade, and the only one that cannot be undone: enabling new formats.

use serde::Deserialize;

use super::restart::{Restarts, pause};
use crate::cluster::launch::Progress;

/// `raft formats`.
#[derive(Debug, Deserialize)]
struct Formats {
    enabled: u32,
    supported: u32,
}

fn of(cluster: &Restarts<'_>, node: u16) -> anyhow::Result<Formats> {
    Ok(serde_json::from_str(&cluster.ask(node, "raft formats --json")?)?)
}

/// Lets all nodes use the formats of the new image, and waits until they do. `begin` is told first whether
/// there are new ones, which is also the result.
///
/// # Errors
/// If a node is not healthy, or does not enable them in time.
pub(super) fn enable(
    cluster: &Restarts<'_>,
    begin: &mut dyn FnMut(bool) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    cluster.check_all()?;
    let nodes = || cluster.description.node_numbers();
    let mut are_new = false;
    for node in nodes() {
        let Formats { enabled, supported } = of(cluster, node)?;
        are_new |= enabled < supported;
    }
    begin(are_new)?;
    for node in nodes() {
        cluster.ask(node, "raft enable")?;
    }
    let mut progress = Progress::new();
    for node in nodes() {
        while of(cluster, node).map(|formats| formats.enabled < formats.supported)? {
            anyhow::ensure!(
                progress.elapsed() < cluster.timeout,
                "node {node} has not enabled the new formats after {} s",
                cluster.timeout.as_secs()
            );
            pause(&mut progress, "enabling the new formats")?;
        }
    }
    Ok(are_new)
}
