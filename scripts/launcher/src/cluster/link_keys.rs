//! The keys that encrypt the links between nodes. The master key vouches for that of each node.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::{ClusterId, NodeId};
use crypto::LinkKey;
use serde::{Deserialize, Serialize};

use super::backup::collecting::cluster_id;
use super::master_key::{self, MasterKey};
use super::state::Description;
use super::status::NodeStatus;
use super::{append, keys};
use crate::{file, image};

const SETTING: &str = "coterie.links";
const EXTENSION: &str = "link";

/// What the nodes of a cluster are told about their links.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Links {
    /// The cluster is older than its keys. Its nodes find out when frames in clear are no longer needed.
    #[default]
    Mixed,
    /// They never speak in clear.
    Encrypted,
}

impl Links {
    /// Those of a new cluster.
    pub(super) fn of_image(image: &Path) -> Links {
        if image::knows_setting(image, SETTING) { Links::Encrypted } else { Links::Mixed }
    }

    /// Those of a new node, given what the others report.
    pub(super) fn among(self, nodes: &[NodeStatus]) -> Links {
        if reports(nodes).any(|(_, links)| links == "encrypted") { Links::Encrypted } else { self }
    }
}

/// The file of a node, in a cluster's folder.
pub fn path(folder: &Path, node: u16) -> PathBuf {
    keys::path(folder, node).with_extension(EXTENSION)
}

/// The setting of a node with a space after it, if it needs one.
pub(super) fn setting(description: &Description, node: u16) -> String {
    let is_needed = description.links == Links::Mixed
        && !append::of_node(&description.append, node).contains(SETTING)
        && image::knows_setting(&description.image, SETTING);
    if is_needed { format!("{SETTING}=mixed ") } else { String::new() }
}

/// Gives a node a key, unless it has a valid one.
///
/// # Errors
/// If the cluster's key is lost, or a file cannot be written.
pub fn ensure(folder: &Path, description: &Description, node: u16) -> anyhow::Result<()> {
    let (own, path) = (owner(description, node)?, path(folder, node));
    if fs::read(&path).is_ok_and(|mut file| LinkKey::take(own, &mut file).is_ok()) {
        return Ok(());
    }
    let key = issue(&master_key::ensure(folder)?, description, node)?;
    // It need not be durable: the next start replaces a damaged one.
    let written = file::private().write(true).create(true).truncate(true).open(&path);
    written.and_then(|mut file| file.write_all(&key)).with_context(|| format!("{}", path.display()))
}

/// Whether a node of the cluster in this folder has a key.
pub(super) fn exist(folder: &Path) -> bool {
    let is_of_link = |it: fs::DirEntry| it.path().extension().is_some_and(|it| it == EXTENSION);
    fs::read_dir(folder.join("keys")).is_ok_and(|all| all.flatten().any(is_of_link))
}

/// The file of a new key for a node.
///
/// # Errors
/// If the number or the cluster's ID is invalid.
pub fn issue(master: &MasterKey, description: &Description, node: u16) -> anyhow::Result<Vec<u8>> {
    Ok(master.issue(owner(description, node)?, keys::new_secret()?))
}

fn owner(description: &Description, node: u16) -> anyhow::Result<(ClusterId, NodeId)> {
    Ok((cluster_id(description)?, NodeId::new(node).context("invalid node number")?))
}

/// What the nodes that answer say about their links. Older versions say nothing.
fn reports(nodes: &[NodeStatus]) -> impl Iterator<Item = (u16, &str)> {
    nodes
        .iter()
        .filter_map(|it| Some((it.node, it.raft.as_ref()?["links"].as_str().unwrap_or("clear"))))
}

/// A line about the nodes that accept frames in clear, if there are any.
pub(super) fn warning(nodes: &[NodeStatus]) -> Option<String> {
    let with = |wanted| Vec::from_iter(reports(nodes).filter(|it| it.1 == wanted).map(|it| it.0));
    let (nodes, reason) = match (with("clear"), with("mixed")) {
        (clear, _) if !clear.is_empty() => (clear, "an older version, or no link key"),
        (_, mixed) if !mixed.is_empty() => {
            (mixed, "until all members are upgraded, and have answered")
        }
        _ => return None,
    };
    let nodes = super::membership::names(nodes);
    Some(format!(
        "warning: anybody on the cluster's network can pose as a member to {nodes} ({reason})\n"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::status::Health;

    #[test]
    fn keys_are_kept_repaired_and_never_mixed() {
        let (temporary, description) = (tempfile::tempdir().unwrap(), Description::example("a"));
        let folder = temporary.path();
        let key = |node| {
            ensure(folder, &description, node).map(|()| fs::read(path(folder, node)).unwrap())
        };
        let of_cluster = |key: &[u8]| key[33..65].to_vec();
        let first = key(1).unwrap();
        assert_eq!(key(1).unwrap(), first);
        for damaged in [&[][..], &first] {
            fs::write(path(folder, 2), damaged).unwrap();
            let second = key(2).unwrap();
            assert!(second != first && of_cluster(&second) == of_cluster(&first));
        }
        fs::remove_file(folder.join(master_key::FILE)).unwrap();
        assert_eq!(key(1).unwrap(), first);
        assert!(key(3).unwrap_err().to_string().contains("put it back"));
        [1, 2].into_iter().for_each(|node| fs::remove_file(path(folder, node)).unwrap());
        assert_ne!(of_cluster(&key(1).unwrap()), of_cluster(&first));
    }

    #[test]
    fn links_in_clear_are_reported() {
        let nodes = |links: &[Option<&str>]| {
            let status = |(node, links)| {
                let raft = json!({ "links": links });
                let (health, raft) = (Health::of_raft(&raft), Some(raft));
                NodeStatus { node, state: "running", pid: None, reason: None, raft, health }
            };
            Vec::from_iter((1..).zip(links).map(status))
        };
        let [clear, mixed, encrypted] = ["clear", "mixed", "encrypted"].map(Some);
        assert_eq!(warning(&nodes(&[encrypted])), None);
        assert!(warning(&nodes(&[encrypted, mixed])).unwrap().contains("node 2 (until"));
        assert!(warning(&nodes(&[None, mixed, clear])).unwrap().contains("3 (an older version"));
        assert_eq!(Links::Mixed.among(&nodes(&[mixed, None])), Links::Mixed);
        assert_eq!(Links::Mixed.among(&nodes(&[mixed, encrypted])), Links::Encrypted);
    }
}
