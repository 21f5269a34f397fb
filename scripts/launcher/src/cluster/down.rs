//! `down`: stops a cluster, or deletes it.

use std::io::{Write, stdout};

use super::state::Folder;
use super::{change, disks, launch, process, state_dir, strays};
use crate::script;

/// Stops all processes of a cluster. With `wipe`, also deletes its folder and its disks.
///
/// # Errors
/// If another command is changing it, or a process does not exit.
pub fn down(folder: Folder, wipe: bool) -> anyhow::Result<()> {
    let has_stopped = stop_strays(&folder)?;
    if folder.load()?.is_none() {
        if !has_stopped {
            writeln!(stdout(), "cluster '{}' does not exist", folder.name())?;
        }
        return Ok(());
    }
    let (folder, description) = change(folder)?;
    launch::stop_all(&description)?;
    let is_unmounted =
        |node| matches!(disks::problem(&description, node), Ok(Some(disks::Problem::Unmounted)));
    if wipe && description.node_numbers().any(is_unmounted) {
        folder.remove()?;
        let (name, volume) = (folder.name(), description.disk_dir.unwrap_or_default());
        writeln!(
            stdout(),
            "deleted cluster '{name}'; its disks were not found in {}",
            volume.display()
        )?;
    } else if wipe {
        for node in description.node_numbers() {
            let disk = disks::path(&description, node);
            // It may not exist.
            let _ = std::fs::remove_file(disk);
        }
        folder.remove()?;
        writeln!(stdout(), "deleted cluster '{}' and its disks", folder.name())?;
    } else {
        writeln!(
            stdout(),
            "stopped cluster '{}'; its disks are kept (delete them with '{}')",
            folder.name(),
            script::on_cluster(folder.name(), "down --wipe")
        )?;
    }
    Ok(())
}

/// Stops machines of this name that no other command finds. Returns whether there were any.
fn stop_strays(folder: &Folder) -> anyhow::Result<bool> {
    let mut strays = strays::find(&state_dir::all()?);
    strays.retain(|stray| stray.name() == folder.name());
    let is_running = process::running(folder.path()).keys().any(|role| role.is_node());
    let mut has_stopped = false;
    for stray in strays {
        // If the cluster itself is running, it is meant, and not one that was deleted elsewhere.
        if stray.is_lost() && (!is_running || stray.was_in(folder.path())) {
            stray.end()?;
            let (size, name) = (stray.size(), folder.name());
            writeln!(stdout(), "stopped {size} of the deleted cluster '{name}'")?;
            has_stopped = true;
        } else if !folder.exists() {
            eprintln!("{}", stray.describe());
        }
    }
    Ok(has_stopped)
}
