//! Where the master key of a cluster is kept. Nodes only get keys that are derived from it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
pub use backup::MasterKey;
use serde_json::Value;

use super::state::Description;
use super::{api, containers, keys, link_keys, remote, state_dir};
use crate::file;

/// Its file, in a cluster's folder.
pub const FILE: &str = "keys/master";
/// In the state directory: the keys of backups, which outlive their clusters.
const KEPT: &str = ".keys";

/// Reads a file with a key.
///
/// # Errors
/// If it has none. The message does not quote it.
pub fn read(path: &Path) -> anyhow::Result<MasterKey> {
    let key = file::read_start(path, 4_096);
    let parse = |bytes: Vec<u8>| {
        MasterKey::parse(&String::from_utf8_lossy(&bytes))
            .context("not the master key of a cluster")
    };
    key.and_then(parse).with_context(|| format!("{}", path.display()))
}

/// Makes this the key of the new cluster in the folder.
///
/// # Errors
/// If it cannot be written.
pub fn install(folder: &Path, key: &MasterKey) -> anyhow::Result<()> {
    file::create_private_folder(&folder.join("keys"))?;
    Ok(file::replace(&folder.join(FILE), key.to_text().as_bytes(), file::PRIVATE)?)
}

/// The key of the cluster in this folder, which is created with the first key of a node.
///
/// # Errors
/// If it is lost.
pub fn ensure(folder: &Path) -> anyhow::Result<MasterKey> {
    if !folder.join(FILE).exists() && !link_keys::exist(folder) {
        install(folder, &MasterKey::new(keys::new_secret()?))?;
    }
    read(&folder.join(FILE)).context(
        "cannot read the cluster's master key; put it back. Or stop all nodes and delete it together with \
         keys/*.link and keys/trusted.pem, which makes new keys and loses all secrets",
    )
}

/// The key in the file of `--key`; or else that of the cluster of this process, if it is known.
///
/// # Errors
/// If a file has no key.
pub fn current(given: Option<&Path>) -> anyhow::Result<Option<MasterKey>> {
    match (given, remote::current()) {
        (Some(path), _) => read(path).map(Some),
        (None, Some(remote)) => Ok(remote.access().key.as_deref().and_then(MasterKey::parse)),
        (None, None) => ensure(Path::new(".")).map(Some),
    }
}

/// Checks that this is the key of the running cluster, and returns `GET /v1/security`.
///
/// # Errors
/// If it is another, or no node tells.
pub fn check(description: &Description, key: &MasterKey) -> anyhow::Result<Value> {
    let status = containers::document(api::ask(description, "/v1/security", None)?)?;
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
pub fn replace(given: Option<&Path>, key: &MasterKey) -> anyhow::Result<PathBuf> {
    let kept = keep(key)?;
    if let Some(path) = given.filter(|it| it.is_file()).map(fs::canonicalize).transpose()? {
        // A copy that is kept for old backups must stay what it is.
        if path.parent() != fs::canonicalize(&kept)?.parent() {
            file::replace(&path, key.to_text().as_bytes(), file::PRIVATE)
                .with_context(|| format!("{}", path.display()))?;
        }
    }
    match remote::current() {
        Some(remote) => remote.update_context(|it| it.key = Some(key.to_text()))?,
        None => install(Path::new("."), key)?,
    }
    Ok(kept)
}

/// Keeps a copy that `down --wipe` does not delete, and returns its path.
///
/// # Errors
/// If it cannot be written.
pub fn keep(key: &MasterKey) -> anyhow::Result<PathBuf> {
    let folder = state_dir::state_home()?.join(KEPT);
    let path = folder.join(key.name());
    file::create_private_folder(&folder)
        .and_then(|()| file::replace(&path, key.to_text().as_bytes(), file::PRIVATE))
        .with_context(|| format!("{}", path.display()))?;
    Ok(path)
}

/// The keys that were kept, and that of the remote cluster.
pub(super) fn known() -> anyhow::Result<Vec<MasterKey>> {
    let files = fs::read_dir(state_dir::state_home()?.join(KEPT)).into_iter().flatten().flatten();
    let of_remote = remote::current().and_then(|_| current(None).ok()?);
    Ok(files.filter_map(|it| read(&it.path()).ok()).chain(of_remote).collect())
}
