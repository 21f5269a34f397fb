//! Where the master key of a cluster is kept. Nodes only get keys that are derived from it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
pub use backup::MasterKey;

use super::{keys, link_keys, remote, state_dir};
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

/// Keeps a copy that `down --wipe` does not delete, and returns its path.
pub(super) fn keep(key: &MasterKey) -> anyhow::Result<PathBuf> {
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
