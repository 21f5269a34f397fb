//! Opens the disks of nodes that are off, for a restore in place.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;

use anyhow::Context;
use api::activity::Watched;
use api::folder::Relative;
use backup::Device;

use super::Problem;
use crate::Local;

/// Checks that the disk of a node may be overwritten: it is the node's own, or lost.
pub(crate) fn check(cluster: &Local, node: u16) -> anyhow::Result<()> {
    match super::problem(cluster, node)? {
        None | Some(Problem::OldCopy { .. } | Problem::Missing | Problem::Empty) => Ok(()),
        Some(problem) => anyhow::bail!(problem.explain(cluster, node)),
    }
}

/// Opens a disk for durable writes. A lost one is replaced by a blank file, which still counts as lost until
/// it is written.
pub(crate) fn open(cluster: &Local, node: u16) -> anyhow::Result<Box<dyn Device>> {
    let path = super::path(cluster, node);
    let name = || format!("{}", path.display());
    fs::create_dir_all(cluster.join(Relative::node_folder(node)))?;
    // Only its beginning is known to be blank.
    if super::problem(cluster, node)? == Some(Problem::Empty) {
        let kept = (1..)
            .map(|number| path.with_extension(format!("lost-{number}")))
            .find(|it| !it.exists());
        fs::rename(&path, kept.expect("there are fewer files than numbers")).with_context(name)?;
    }
    super::make(&path, cluster)?;
    let file = File::options().read(true).write(true).custom_flags(libc::O_DSYNC).open(&path);
    Ok(Box::new(Watched(file.with_context(name)?)))
}
