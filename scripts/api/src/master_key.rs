//! The master key of a running cluster, and the copies that are kept of it. Nodes only get keys that are
//! derived from it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use hostkit::file;
use hostkit::state_dir::StateDir;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::nodes;
pub use backup::{MasterKey, PublicKey};

/// No file with a key is longer.
const FILE_MAX_BYTES: u64 = 4_096;
/// In the state directory: the keys of backups, which outlive their clusters.
const KEPT: &str = ".keys";

/// Reads a file with a key.
///
/// # Errors
/// If it has none. The message does not quote it.
pub fn read(path: &Path) -> anyhow::Result<MasterKey> {
    let key = file::read_start(path, FILE_MAX_BYTES);
    let parse = |bytes: Vec<u8>| {
        MasterKey::parse(&String::from_utf8_lossy(&bytes))
            .context("not the master key of a cluster")
    };
    key.and_then(parse).with_context(|| format!("{}", path.display()))
}

/// Reads a file with a public key.
///
/// # Errors
/// If it has none. The message does not quote it.
pub fn read_public(path: &Path) -> anyhow::Result<PublicKey> {
    let parse = |bytes: Vec<u8>| {
        PublicKey::parse(&String::from_utf8_lossy(&bytes))
            .context("not the whole output of 'key public'")
    };
    file::read_start(path, FILE_MAX_BYTES)
        .and_then(parse)
        .with_context(|| format!("{}", path.display()))
}

/// The key in the `given` file of `--key`; or else the cluster's own, if this computer has it.
///
/// # Errors
/// If a file has no key.
pub fn current(cluster: &dyn Cluster, given: Option<&Path>) -> anyhow::Result<Option<MasterKey>> {
    match given {
        Some(path) => read(path).map(Some),
        None => cluster.master_key(),
    }
}

/// Checks that this is the key of the running cluster, and returns `GET /v1/security`.
///
/// # Errors
/// If it is another, or no node tells.
pub fn check(cluster: &dyn Cluster, key: &MasterKey) -> anyhow::Result<Value> {
    let status = nodes::document(nodes::ask(cluster, "/v1/security", None)?)?;
    let used = status["master_key_in_use"].as_str().context("the cluster's nodes have no keys")?;
    ensure!(
        key.sealing().generations().any(|it| it.name().to_string() == used),
        "the cluster has the master key {used}, and this is {}; name the right file with --key",
        key.name()
    );
    Ok(status)
}

/// Replaces the key where [`current`] finds it. Returns the path of a copy.
///
/// # Errors
/// If it cannot be written.
pub fn replace(
    cluster: &dyn Cluster,
    given: Option<&Path>,
    key: &MasterKey,
) -> anyhow::Result<PathBuf> {
    let kept = keep(cluster.folder().state_dir(), key)?;
    if let Some(path) = given.filter(|it| it.is_file()).map(fs::canonicalize).transpose()? {
        // A copy that is kept for old backups must stay what it is.
        if path.parent() != fs::canonicalize(&kept)?.parent() {
            file::replace(&path, key.to_text().as_bytes(), file::PRIVATE)
                .with_context(|| format!("{}", path.display()))?;
        }
    }
    cluster.store_master_key(key)?;
    Ok(kept)
}

/// Keeps a copy that `down --wipe` does not delete, and returns its path.
///
/// # Errors
/// If it cannot be written.
pub fn keep(state: &StateDir, key: &MasterKey) -> anyhow::Result<PathBuf> {
    let folder = state.path()?.join(KEPT);
    let path = folder.join(key.name());
    file::create_private_folder(&folder)
        .and_then(|()| file::replace(&path, key.to_text().as_bytes(), file::PRIVATE))
        .with_context(|| format!("{}", path.display()))?;
    Ok(path)
}

/// The keys that were kept.
///
/// # Errors
/// If the user has no home directory.
pub fn kept(state: &StateDir) -> anyhow::Result<Vec<MasterKey>> {
    let files = fs::read_dir(state.path()?.join(KEPT)).into_iter().flatten().flatten();
    Ok(files.filter_map(|it| read(&it.path()).ok()).collect())
}
