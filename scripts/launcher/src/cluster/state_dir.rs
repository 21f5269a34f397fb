//! Where clusters are: new ones in the user's state directory, which survives `cargo clean` and belongs to no
//! checkout. Earlier versions kept them in the checkout's `target/cluster`; those stay where they are.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Context;
use nix::unistd::{Uid, User};

use super::state::{self, Folder};

/// The directory of the option `--state`.
static CHOSEN: OnceLock<PathBuf> = OnceLock::new();

/// Makes this absolute path the only place of clusters, for the rest of the process.
pub fn choose(state: PathBuf) {
    CHOSEN.get_or_init(|| state);
}

/// The directory of the option `--state`, if it was given.
pub(crate) fn chosen() -> Option<&'static Path> {
    CHOSEN.get().map(PathBuf::as_path)
}

/// The folder for new clusters.
///
/// # Errors
/// If the user has no home directory.
pub(crate) fn state_home() -> anyhow::Result<PathBuf> {
    if let Some(chosen) = chosen() {
        return Ok(chosen.into());
    }
    let user = || User::from_uid(Uid::effective()).ok().flatten().map(|user| user.dir);
    let folder = state_directory(env::var_os("XDG_STATE_HOME"), env::var_os("HOME"), user);
    let folder = folder.context("no home directory; choose a directory with --state DIR")?;
    Ok(folder.join("coterie"))
}

/// By the XDG Base Directory Specification, which ignores relative paths.
fn state_directory(
    state_home: Option<impl Into<PathBuf>>,
    home: Option<impl Into<PathBuf>>,
    user: impl FnOnce() -> Option<PathBuf>,
) -> Option<PathBuf> {
    let state_home = state_home.map(Into::into).filter(|path: &PathBuf| path.is_absolute());
    let home = || home.map(Into::into).filter(|path: &PathBuf| path.is_absolute()).or_else(user);
    state_home.or_else(|| Some(home()?.join(".local/state")))
}

/// The clusters of the checkout, if there is one and no other place was chosen.
fn earlier() -> Option<PathBuf> {
    state::checkout_clusters().ok().filter(|_| chosen().is_none())
}

/// The file that remembers a failure of KVM.
///
/// # Errors
/// If the user has no home directory.
pub fn kvm_failure() -> anyhow::Result<PathBuf> {
    let in_checkout = crate::image::root().map(|root| root.join("target/kvm-failure"));
    in_checkout.or_else(|_| Ok(state_home()?.join(".kvm-failure")))
}

/// The folder of the cluster with this name, which need not exist.
///
/// # Errors
/// If the name is invalid, or the user has no home directory.
pub fn find(name: &str) -> anyhow::Result<Folder> {
    match earlier().map(|parent| Folder::within(&parent, name)).transpose()? {
        Some(earlier) if earlier.exists() => Ok(earlier),
        _ => Folder::within(&state_home()?, name),
    }
}

/// The folders of all clusters that this command can control, sorted by name. One in the checkout comes
/// before one of the same name in the state directory, and hides it.
///
/// # Errors
/// If the user has no home directory.
pub fn all() -> anyhow::Result<Vec<Folder>> {
    let mut found = Vec::new();
    for parent in earlier().into_iter().chain([state_home()?]) {
        let entries = fs::read_dir(&parent).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let folders = names.filter_map(|name| Folder::within(&parent, &name).ok());
        found.extend(folders.filter(Folder::exists));
    }
    // This keeps the order of equal names.
    found.sort_by(|one, other| one.name().cmp(other.name()));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_directories_are_ignored() {
        let directory = |state: Option<&str>, home: Option<&str>| {
            state_directory(state, home, || Some("/users/known".into())).unwrap()
        };
        assert_eq!(directory(Some("/state"), Some("/users/me")), PathBuf::from("/state"));
        assert_eq!(
            directory(Some("state"), Some("/users/me")),
            PathBuf::from("/users/me/.local/state")
        );
        assert_eq!(directory(None, Some("")), PathBuf::from("/users/known/.local/state"));
    }
}
